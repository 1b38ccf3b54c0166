# The package bundles its dependencies, so a user's own `npm audit` cannot see them. This audit is not part of .ci/run,
# because a new advisory would then fail every unrelated change.
name: Audit

on:
  schedule:
    - cron: "43 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - name: Audit this branch
        run: npm audit --package-lock-only --omit=dev
      # A fix on the branch does not reach users until the next release.
      - name: Audit the latest release
        if: ${{ !cancelled() }}
        run: |
          if tag=$(git describe --tags --abbrev=0 --match 'v[0-9]*' --exclude '*-*'); then
            git checkout "$tag"
            npm audit --package-lock-only --omit=dev
          fi
