# Publishes a version when its tag is pushed. `npm run release -- VERSION` prepares the commit to tag.
#
#   npm package, SBOM, checksums   assets of the GitHub release
#   kubectl plugin, Krew manifest  assets of the GitHub release
#   image (amd64 and arm64)        ghcr.io/OWNER/REPOSITORY:VERSION
#   Helm chart                     oci://ghcr.io/OWNER/charts/starling
#
# Each gets a signed attestation of its provenance. SECURITY.md shows how to verify them.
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

  acceptance:
    uses: ./.github/workflows/e2e.yaml

  # Each executable is built on its own platform, so that it starts once before its release, and macOS can sign it.
  executables:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    # The release omits this executable if it does not start. See `isOptional` in scripts/executables.ts.
    continue-on-error: ${{ matrix.runner == 'macos-15-intel' }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci
      - run: npm run executable
      - uses: actions/upload-artifact@v7
        with:
          name: executable-${{ matrix.runner }}
          path: release/*.tar.gz
          if-no-files-found: error

  publish:
    needs: [test, release-checks, acceptance, executables]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
      artifact-metadata: write
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: azure/setup-helm@v5
      - uses: docker/setup-buildx-action@v4

      # Registries accept only lower-case repository names.
      - name: Derive the version and repository names
        run: |
          {
            echo "VERSION=${GITHUB_REF_NAME#v}"
            echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}"
            echo "CHARTS=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
          } >> "$GITHUB_ENV"

      - uses: actions/download-artifact@v8
        with:
          pattern: executable-*
          merge-multiple: true
          path: ${{ runner.temp }}/executables

      - name: Build the package, the chart and the Krew manifest
        run: |
          npm ci
          npm run release -- "$VERSION" --image "$IMAGE" --executables "$RUNNER_TEMP/executables" \
            --url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"

      # This comes before any upload, so that a repository that cannot attest publishes nothing.
      - name: Attest the package, the executables and the other release files
        uses: actions/attest@v4
        with:
          subject-path: release/${{ env.VERSION }}/*

      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"

      # The image is published first because the chart refers to it.
      - name: Publish the image
        id: image
        run: |
          docker buildx build --push --platform linux/amd64,linux/arm64 \
            --build-arg "REVISION=$GITHUB_SHA" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --metadata-file "$RUNNER_TEMP/image.json" \
            --tag "$IMAGE:$VERSION" .
          digest=$(jq --exit-status --raw-output '."containerimage.digest"' "$RUNNER_TEMP/image.json")
          echo "digest=$digest" >> "$GITHUB_OUTPUT"

      - name: Attest the image
        uses: actions/attest@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true

      - name: Publish the chart
        id: chart
        # Naming the shell turns on pipefail.
        shell: bash
        run: |
          helm push "release/$VERSION/starling-chart-$VERSION.tgz" "oci://$CHARTS" 2>&1 | tee "$RUNNER_TEMP/chart.log"
          digest=$(grep --only-matching --perl-regexp '^Digest: \K\S+' "$RUNNER_TEMP/chart.log")
          echo "digest=$digest" >> "$GITHUB_OUTPUT"

      - name: Attest the chart
        uses: actions/attest@v4
        with:
          subject-name: ${{ env.CHARTS }}/starling
          subject-digest: ${{ steps.chart.outputs.digest }}
          push-to-registry: true

      - name: Publish the package
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          changelog="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md"
          options=(--verify-tag --title "Starling $VERSION" --notes "See the [changelog]($changelog).")
          if [[ $VERSION == *-* ]]; then options+=(--prerelease); fi
          gh release create "$GITHUB_REF_NAME" "${options[@]}" "release/$VERSION"/*
