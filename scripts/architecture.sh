# shellcheck shell=bash disable=SC2034
# Sourced by the scripts that build for an architecture. Reads ARCH (amd64 or arm64, by default that of this machine), and sets:
#   arch       its name in Debian and in container images
#   machine    its name in `uname -m` and in Rust's targets
#   cross      the prefix of the cross compiler's programs, or nothing for this machine's architecture

machine=${ARCH:-$(uname -m)}
case $machine in
  amd64 | x86_64) arch=amd64 machine=x86_64 ;;
  arm64 | aarch64) arch=arm64 machine=aarch64 ;;
  "$(uname -m)") arch=$machine ;;
  *)
    echo "${0##*/}: unknown architecture $machine; expected amd64 or arm64" >&2
    exit 2
    ;;
esac
cross=
[[ $machine == "$(uname -m)" ]] || cross=$machine-linux-gnu-

install_cross() { # install_cross PACKAGE: installs its variant for the other architecture, if there is one
  [[ -z $cross ]] || scripts/install-packages "$1-${machine/_/-}-linux-gnu"
}
