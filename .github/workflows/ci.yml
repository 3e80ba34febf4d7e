# .ci/run for each change, and the slow parts every night. This workflow passes actionlint, but has never run.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  change:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      SHOAL_BASE_COMMIT: ${{ github.event.pull_request.base.sha || github.event.before }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # older releases are built from the history
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Test as root, for namespaces and control groups
        run: |
          sudo git config --system --add safe.directory '*'
          sudo --preserve-env=SHOAL_BASE_COMMIT env "PATH=$PATH" .ci/run

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        # Not rdma, arm64 and debian13, which take their packages from a Debian host's sources.
        part: [long-e2e, simulations, seeds, new-seeds, planted, unprivileged, asan, tsan, fuzz, tidy, fleet, engines, conformance, differential]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Test as root, for namespaces and control groups
        run: |
          sudo git config --system --add safe.directory '*'
          sudo env "PATH=$PATH" CI=true tools/test --only ${{ matrix.part }}
