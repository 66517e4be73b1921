name: Prepare
description: Installs micromamba, and restores the compiled libraries and the downloaded tools of earlier runs.

inputs:
  cache:
    description: Name of the cache. Jobs with the same name must compile the same libraries.
    required: true

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        cache-directories: ~/.cache/strom
        cache-on-failure: true
        save-if: ${{ github.ref == 'refs/heads/main' }}
