name: Prepare
description: Installs the toolchains, and restores the compiled libraries and the downloaded tools of earlier runs.

inputs:
  cache:
    description: Name of the cache. Jobs with the same name must compile the same libraries.
    required: true

runs:
  using: composite
  steps:
    - uses: ./.github/actions/toolchains
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        cache-directories: ~/.cache/strom
        cache-on-failure: true
        save-if: ${{ github.ref == 'refs/heads/main' }}
