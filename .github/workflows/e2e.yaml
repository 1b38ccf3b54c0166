# Runs the acceptance suite on real K3s, kubeadm and k0s nodes. The release workflow waits for these jobs.
name: Acceptance

on:
  push:
    branches: [main]
  schedule:
    - cron: "29 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  e2e:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        tool: [k3d, kind, k0s]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: azure/setup-helm@v5
      - run: npm ci

      - if: matrix.tool == 'k3d'
        run: |
          curl -fsS https://raw.githubusercontent.com/k3d-io/k3d/main/install.sh | bash
          k3d cluster create starling --agents 2
      - if: matrix.tool == 'kind'
        uses: helm/kind-action@v1
        with:
          cluster_name: starling
          config: spec/e2e/kind.yaml
      - if: matrix.tool == 'k0s'
        run: |
          spec/e2e/k0s-in-docker "$RUNNER_TEMP/kubeconfig"
          echo "KUBECONFIG=$RUNNER_TEMP/kubeconfig" >> "$GITHUB_ENV"
      - run: kubectl wait nodes --all --for=condition=Ready --timeout=5m

      - run: npm run e2e -- --context "$TOOL-starling" --output-dir diagnostics
        env:
          TOOL: ${{ matrix.tool }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: diagnostics-${{ matrix.tool }}
          path: diagnostics
