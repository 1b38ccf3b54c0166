# Publishes a version when its tag is pushed. `npm run release -- VERSION` prepares the commit to tag.
#
#   npm package, SBOM, checksums   assets of the GitHub release
#   image (amd64 and arm64)        ghcr.io/OWNER/REPOSITORY:VERSION
#   Helm chart                     oci://ghcr.io/OWNER/charts/starling
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

concurrency: release-${{ github.ref }}

jobs:
  test:
    uses: ./.github/workflows/ci.yaml

  release-checks:
    uses: ./.github/workflows/ci.yaml
    with:
      release: true

  publish:
    needs: [test, release-checks]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - uses: azure/setup-helm@v5
      - uses: docker/setup-buildx-action@v4

      # Registries accept only lower-case repository names.
      - name: Derive the version and repository names
        run: |
          {
            echo "VERSION=${GITHUB_REF_NAME#v}"
            echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}"
            echo "CHARTS=oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
          } >> "$GITHUB_ENV"

      - name: Build the package and the chart
        run: |
          npm ci
          npm run release -- "$VERSION" --image "$IMAGE"

      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"

      # The image is published first because the chart refers to it.
      - name: Publish the image
        run: |
          docker buildx build --push --platform linux/amd64,linux/arm64 \
            --build-arg "REVISION=$GITHUB_SHA" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --tag "$IMAGE:$VERSION" .

      - name: Publish the chart
        run: helm push "release/$VERSION/starling-chart-$VERSION.tgz" "$CHARTS"

      - name: Publish the package
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          changelog="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md"
          options=(--verify-tag --title "Starling $VERSION" --notes "See the [changelog]($changelog).")
          if [[ $VERSION == *-* ]]; then options+=(--prerelease); fi
          gh release create "$GITHUB_REF_NAME" "${options[@]}" "release/$VERSION"/*
