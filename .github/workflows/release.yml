name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write
  packages: write
  # For the signatures.
  id-token: write

jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: .ci/as-root scripts/publish
        env:
          # The binaries must run on Debian 12.
          BUILD_IMAGE: rust:1-bookworm
          REGISTRY: ghcr.io/${{ github.repository_owner }}
          REGISTRY_USER: ${{ github.actor }}
          GH_TOKEN: ${{ github.token }}
