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
        target: [sim SEEDS=20000, sim-claims, chaos, chaos-deletions, upgrade, compat, drill, containers, tutorial]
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

  kubernetes:
    name: recovery on Kubernetes
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: containers
      - run: .ci/as-root sh -ec 'make setup; scripts/setup-clients; scripts/image strom:nightly'
        env:
          BUILD_IMAGE: rust:1-bookworm
      - run: |
          kind create cluster --wait 5m --config - <<END
          kind: Cluster
          apiVersion: kind.x-k8s.io/v1alpha4
          nodes: [{role: control-plane}, {role: worker}, {role: worker}, {role: worker}]
          END
          kind load docker-image strom:nightly
          kubectl wait --for=condition=Ready nodes --all --timeout=5m
      - run: .ci/as-root tests/deploy/kubernetes/run --image strom:nightly --recovery
