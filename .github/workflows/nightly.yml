name: Long tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        target: [sim SEEDS=20000, chaos, upgrade, compat, drill, containers, tutorial]
    steps:
      - uses: actions/checkout@v5
        with:
          # Some tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.target }}
      - run: .ci/as-root make ${{ matrix.target }}
        env:
          # `make containers` runs the binary on Debian 12.
          BUILD_IMAGE: rust:1-bookworm
