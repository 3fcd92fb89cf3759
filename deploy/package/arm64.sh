#!/usr/bin/env bash
# Runs a command with the environment in which Go cross-compiles for arm64:
#
#   deploy/package/arm64.sh go build ./cmd/snipdb
#
# The first call downloads Debian 12's arm64 packages of RocksDB and its compression libraries, and unpacks them into
# bin/arm64/sysroot. apt uses a state directory of its own for that, so it needs neither root nor multiarch, and the
# system stays as it is.
set -euo pipefail

readonly debian=bookworm # the release that has RocksDB 7.8
readonly libraries=(librocksdb-dev libsnappy-dev liblz4-dev libzstd-dev zlib1g-dev libbz2-dev)
sysroot=$(cd "$(dirname "$0")/../.." && pwd)/bin/arm64/sysroot
readonly sysroot

fail() {
  echo "deploy/package/arm64.sh: $1" >&2
  exit 1
}

private_apt() {
  apt-get -qq -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$PWD/lists" \
    -o Dir::State::Status=/dev/null -o Dir::Cache="$PWD/cache" -o APT::Sandbox::User="$(id -un)" \
    -o APT::Architecture=arm64 -o APT::Architectures=arm64 "$@"
}

# make_sysroot renames the directory into place as its last step, so an interrupted download leaves no partial sysroot.
make_sysroot() (
  # shellcheck disable=SC2016 # apt-get replaces the name
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | sed -n 1p) || true
  [ -n "$mirror" ] || fail "apt knows no Debian mirror. Cross-compiling needs Debian 12 or 13; there, run apt-get update first"
  echo "deploy/package/arm64.sh: downloading RocksDB for arm64 into $sysroot" >&2
  mkdir -p "${sysroot%/*}"
  dir=$(mktemp -d "$sysroot.XXXXXX")
  trap 'rm -rf "$dir"' EXIT
  cd "$dir"
  mkdir -p {lists,cache/archives}/partial
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $debian main" >sources.list
  private_apt update
  private_apt download "${libraries[@]}"
  for package in *.deb; do dpkg-deb --extract "$package" files; done
  # The links to shared libraries point to packages that aren't here. The linker must take the static ones.
  find files -name '*.so' -delete
  mv -T files "$sysroot"
)

command -v aarch64-linux-gnu-g++ >/dev/null || fail "the cross compiler is missing: apt-get install g++-aarch64-linux-gnu"
[ -d "$sysroot" ] || make_sysroot

export GOARCH=arm64 CGO_ENABLED=1 CC=aarch64-linux-gnu-gcc CXX=aarch64-linux-gnu-g++
export CGO_CPPFLAGS="-I$sysroot/usr/include" CGO_LDFLAGS="-O2 -L$sysroot/usr/lib/aarch64-linux-gnu"
exec "$@"
