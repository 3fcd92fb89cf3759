#!/usr/bin/env bash
# Makes sure that this machine can build snipdb, and does nothing if it can. It checks Go, installs a missing compiler,
# make or root certificates if there is apt, and gets RocksDB from libraries.sh. Only apt needs root.
# If a tool is missing, the first line of the error message says how to build with Docker instead.
#
#   deploy/setup.sh              the default, which `make setup` runs
#   deploy/setup.sh unattended   never asks for a password; for pip, which would hide the prompt
#   deploy/setup.sh packages     installs only apt's packages. This doesn't need Go, which may not be in root's PATH
#   deploy/setup.sh installs-rocksdb   changes nothing, and succeeds if a default run would install RocksDB with apt
set -euo pipefail

readonly mode=${1:-}

have() { command -v "${1%% *}" >/dev/null; } # CC and CXX may have arguments

# missing_packages prints the Debian package name of each missing tool.
missing_packages() {
  have "${CC:-gcc}" || echo gcc
  have "${CXX:-g++}" || echo g++
  have make || echo make
  have awk || echo gawk # the smallest images of Fedora lack it
  # Check the root certificates only on systems with apt, because other systems keep them elsewhere.
  if have apt-get && [ ! -e /etc/ssl/certs/ca-certificates.crt ]; then echo ca-certificates; fi
}

# fail prints how to build with Docker, then each argument as a line, and exits.
fail() {
  echo "Can't build here. deploy/Dockerfile needs only Docker: docker compose -f deploy/compose.yaml up" >&2
  printf 'deploy/setup.sh: ' >&2
  printf '%s\n' "$@" >&2
  exit 1
}

# check_go fails if Go is missing, or can't switch to the version that it must build with. That is the toolchain in go.mod
# if the installed Go is older, or the one in GOTOOLCHAIN, which make sets for an untested Go (see toolchain.sh).
check_go() {
  local key want toolchain said installed
  while read -r key want && [ "$key" != go ]; do :; done <go.mod
  while read -r key toolchain && [ "$key" != toolchain ]; do :; done <go.mod
  if ! have go; then
    fail "Go is not installed. Install Go $want or newer from https://go.dev/dl/, and add its bin folder to the PATH."
  fi
  if said=$(go list -m 2>&1); then return; fi
  installed="$(GOTOOLCHAIN=local go env GOVERSION) in $(command -v go)"
  if [[ ${GOTOOLCHAIN:-} == go* ]]; then toolchain=$GOTOOLCHAIN; fi
  # The installed Go may be new enough, and only the download of the toolchain has failed.
  if GOTOOLCHAIN=local go list -m &>/dev/null; then
    fail "$installed can't build snipdb with the toolchain $toolchain." \
      "Install that version from https://go.dev/dl/, or set GOTOOLCHAIN=local to try your own. Go said: $said"
  fi
  fail "snipdb needs Go $want or newer, and this is $installed." "Install it from https://go.dev/dl/. Go said: $said"
}

# check_can_install fails if these packages can't be installed.
check_can_install() {
  if ! have apt-get; then
    fail "these are missing: $*" \
      "Install make and a C and C++ compiler, or name them in CC and CXX. On Fedora: dnf install gcc-c++ make gawk"
  fi
  if [ "$EUID" = 0 ]; then return; fi
  if ! have sudo || { [ "$mode" = unattended ] && ! sudo -n true 2>/dev/null; }; then
    fail "these packages are missing, and installing them needs root: $*" \
      "Run this once as root, and then try again:" \
      "  apt-get update && apt-get install $*"
  fi
}

as_root() {
  if [ "$EUID" = 0 ]; then
    "$@"
  else
    sudo -p '[sudo] password for %p, to install the packages that snipdb is built with: ' "$@"
  fi
}

install_packages() {
  local said
  check_can_install "$@"
  said=$(as_root apt-get update -qq 2>&1) || fail "apt-get update failed, and these are missing: $*" "$said"
  echo "deploy/setup.sh: installing missing packages, which takes about a minute: $*"
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null ||
    fail "apt-get could not install $*"
}

is_debian_12() { [[ -r /etc/os-release && $(</etc/os-release) == *VERSION_CODENAME=bookworm* ]]; }

# installs_rocksdb succeeds if this script should install RocksDB with apt. The advantage of apt's RocksDB is that a
# plain `go build` finds it. Among the systems with apt, only Debian 12 has version 7.8. By default, only root installs
# RocksDB this way: it isn't worth a sudo password, because libraries.sh provides RocksDB without one.
installs_rocksdb() {
  if ! have apt-get || ! is_debian_12 || [ -e /usr/include/rocksdb/c.h ]; then return 1; fi
  if [ "$mode" = packages ]; then return 0; fi
  # Don't use apt if the libraries are already there or come from a mirror, because such a machine may have no network.
  [ "$EUID" = 0 ] && [ -z "${LIBRARIES_MIRROR:-}" ] && ! "${0%/*}/libraries.sh" --are-there
}

main() {
  local missing
  if [[ $OSTYPE != linux* ]]; then fail "the server runs only on Linux. For snipctl alone: make build-snipctl"; fi
  # Check Go first, so that nobody types a sudo password only to learn that Go is missing.
  if [ "$mode" != packages ]; then check_go; fi
  mapfile -t missing < <(missing_packages)
  if installs_rocksdb; then missing+=(librocksdb-dev); fi
  if [ "${#missing[@]}" -gt 0 ]; then install_packages "${missing[@]}"; fi
  if [ "$mode" != packages ]; then deploy/libraries.sh; fi
}

if [ "$mode" = installs-rocksdb ]; then installs_rocksdb; else main; fi
