name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The release checks also run every night, so that a release does not begin with their failures.
  schedule:
    - cron: "17 3 * * *"
  workflow_call:
    inputs:
      release:
        description: Run the release checks instead of the gate
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON((inputs.release || github.event_name == 'schedule') && '["1/4", "2/4", "3/4", "4/4"]' || '["gate"]') }}
    # The tests download containerd from the machine's Debian mirror, which Ubuntu does not have. They also need root to
    # install packages, run containerd and create network namespaces.
    container:
      image: node:26-bookworm
      options: --privileged --init --cgroupns=host
      volumes:
        # Containerd's snapshots cannot be stored on the container's overlay file system.
        - /tmp
        # The runner's conda downloads Helm.
        - /usr/share/miniconda:/usr/share/miniconda
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      # Git refuses to clone a repository that another user owns unless it is marked as safe.
      # Skipped tests appear as warnings. The Kubernetes suite is among them, because the runner has only cgroup v2.
      - name: Run all checks
        env:
          PART: ${{ matrix.part }}
        run: |
          git config --system --add safe.directory "$PWD"
          git config --system --add safe.directory "$PWD/.git"
          PATH=$PATH:/usr/share/miniconda/condabin
          if [ "$PART" = gate ]; then
            .ci/run
          else
            npm ci
            npm test -- --release --shard "$PART"
          fi

  # The gate's few seeds miss rare faults. These sweeps use virtual time, so they need no idle machine.
  # spec/support/known-misses.ts lists the accepted misses, so a failure is a regression.
  sweeps:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        part:
          - mirror/registry/transfer/generated/mixes
          - sim/busy-node
          - sim/detection
          - sim/first-rollout
          - sim/flight-slots
          - sim/flights
          - sim/link-bound
          - sim/long-waits
          - sim/membership
          - sim/rules
          - sim/slow-nodes
          - sim/sources
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci
      - run: npm run bench -- limits --part "$PART"
        env:
          PART: ${{ matrix.part }}
