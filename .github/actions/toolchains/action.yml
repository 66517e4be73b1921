name: Toolchains
description: Installs micromamba and the languages of the tests. rustup installs the version in rust-toolchain.toml by itself.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      id: micromamba
      with:
        init-shell: none
        environment-name: toolchains
        create-args: --channel conda-forge python=3.15 gcc=16 gxx=16 nodejs=26 go=1.27 openjdk=25 maven=3.10
    - shell: bash
      env:
        PREFIX: ${{ steps.micromamba.outputs.environment-path }}
      run: |
        echo "$PREFIX/bin" >> "$GITHUB_PATH"
        echo "JAVA_HOME=$PREFIX/lib/jvm" >> "$GITHUB_ENV"
