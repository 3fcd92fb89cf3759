#!/usr/bin/env bash
# Installs what is needed to build snipdb: RocksDB 7.8, a C and C++ compiler, make, and the root certificates for the Go
# module proxy. Does nothing if all is there. Before that, it checks that there is a Go that can build snipdb.
#
#   deploy/setup.sh              as make does it
#   deploy/setup.sh packages     without looking for Go, which may not be in root's PATH
#   deploy/setup.sh unattended   without asking for a password: pip hides the output of a build
set -euo pipefail

# grocksdb v1.7.14 is written against RocksDB 7.8; another major version has another C API. Nodes also send each other
# RocksDB's files, so all of them should have the same version.
readonly want_major=7
# The release of Debian that has RocksDB 7.8.
readonly debian=bookworm

# missing_packages prints the Debian packages to install. It looks for the files, not
# the packages, so that a RocksDB built by hand counts.
missing_packages() {
  have_header rocksdb/c.h || echo librocksdb-dev
  command -v "${CC:-gcc}" >/dev/null || echo gcc
  command -v "${CXX:-g++}" >/dev/null || echo g++
  have_header stdlib.h || echo libc6-dev
  command -v make >/dev/null || echo make
  [ -e /etc/ssl/certs/ca-certificates.crt ] || echo ca-certificates
}

# include_dirs prints the compiler's include directories, CGO_CFLAGS included.
include_dirs() {
  printf '%s\n' /usr/include /usr/local/include
  local flag
  for flag in ${CGO_CFLAGS:-}; do
    case $flag in -I*) printf '%s\n' "${flag#-I}" ;; esac
  done
}

have_header() { [ -n "$(find_header "$1")" ]; }

find_header() {
  local dir
  while read -r dir; do
    if [ -e "$dir/$1" ]; then
      echo "$dir/$1"
      return
    fi
  done < <(include_dirs)
}

requirement() {
  cat >&2 <<TEXT
To build snipdb you need:
  - RocksDB 7.8 as a static library with headers, and static libraries of snappy, lz4,
    zstd, zlib, bzip2 and the C library. Other 7.x versions may work, other major versions don't.
  - a C and a C++ compiler (gcc and g++, or set CC and CXX)
  - GNU make
On Debian 12 and 13 this script installs all of it. On other systems install RocksDB by
hand (Ubuntu LTS has version 6 or 8): deploy/manual/INSTALL.md says how to compile it. If it is in
an unusual place, set CGO_CFLAGS=-I<dir> and CGO_LDFLAGS=-L<dir>.
TEXT
}

# check_go fails if Go is missing or too old. A newer go command gets the version in go.mod by itself.
check_go() {
  local want said
  [ -e go.mod ] || return 0 # not in the folder of the source
  want=$(awk '$1 == "go" { print $2 }' go.mod)
  if ! command -v go >/dev/null; then
    echo "deploy/setup.sh: Go is not installed. Install Go $want or newer from https://go.dev/dl/, and add its bin folder to the PATH." >&2
    exit 1
  fi
  if ! said=$(go list -m 2>&1); then
    echo "deploy/setup.sh: snipdb needs Go $want or newer, and this is $(GOTOOLCHAIN=local go env GOVERSION) in $(command -v go)." >&2
    echo "Install it from https://go.dev/dl/: Debian's packages are older. Go said: $said" >&2
    exit 1
  fi
}

check_rocksdb_version() {
  local header major minor patch
  header=$(find_header rocksdb/version.h)
  if [ -z "$header" ]; then
    echo "deploy/setup.sh: rocksdb/version.h is not installed" >&2
    requirement
    exit 1
  fi
  major=$(awk '$2 == "ROCKSDB_MAJOR" { print $3 }' "$header")
  minor=$(awk '$2 == "ROCKSDB_MINOR" { print $3 }' "$header")
  patch=$(awk '$2 == "ROCKSDB_PATCH" { print $3 }' "$header")
  if [ "$major" != "$want_major" ]; then
    echo "deploy/setup.sh: $header is RocksDB $major.$minor.$patch, and snipdb needs $want_major.x (7.8)" >&2
    echo "If it came from Debian, remove it, and run this again: apt-get remove librocksdb-dev" >&2
    requirement
    exit 1
  fi
}

# check_root fails if nothing can be installed.
check_root() {
  if [ "$(id -u)" != 0 ] && ! command -v sudo >/dev/null; then
    cat >&2 <<TEXT
deploy/setup.sh: these packages are missing, and installing them needs root, without sudo here: $1
Run this once, and then make again:
  su -c 'cd "$PWD" && deploy/setup.sh packages'
TEXT
    exit 1
  fi
}

# check_unattended fails if installing needs a password. pip may delete this copy of the source, so the advice has a clone.
check_unattended() {
  if [ "$(id -u)" != 0 ] && ! sudo -n true 2>/dev/null; then
    cat >&2 <<TEXT
deploy/setup.sh: these packages are missing, and installing them needs root: $1
Run this once as root, in a clone of snipdb, and then try again:
  deploy/setup.sh packages
TEXT
    exit 1
  fi
}

as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

# install_packages installs Debian packages.
install_packages() {
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null
}

# install_rocksdb installs RocksDB 7.8: this system's package if it has that version, else the static library of the
# older Debian, into /usr/local.
install_rocksdb() {
  local candidate mirror dir
  candidate=$(apt-cache policy librocksdb-dev | awk '$1 == "Candidate:" { print $2 }')
  case $candidate in
    "$want_major".*)
      install_packages librocksdb-dev
      return
      ;;
  esac
  # shellcheck disable=SC2016 # apt-get replaces the name
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | head -n 1)
  if [ -z "$mirror" ]; then
    echo "deploy/setup.sh: this system's librocksdb-dev is ${candidate:-not available}, and snipdb needs $want_major.x (7.8)" >&2
    requirement
    exit 1
  fi
  echo "deploy/setup.sh: this system has RocksDB ${candidate:-not at all}; installing 7.8 of Debian 12 into /usr/local"
  install_packages libsnappy-dev liblz4-dev libzstd-dev zlib1g-dev libbz2-dev
  dir=$(mktemp -d)
  mkdir -p "$dir"/{lists,cache/archives}/partial
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $debian main" >"$dir/sources.list"
  (
    cd "$dir"
    apt() {
      apt-get -qq -o Dir::Etc::SourceList="$dir/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$dir/lists" \
        -o Dir::Cache="$dir/cache" -o APT::Sandbox::User="$(id -un)" "$@"
    }
    apt update
    apt download librocksdb-dev
    dpkg-deb --extract librocksdb-dev_*.deb files
  )
  as_root mkdir -p /usr/local/include /usr/local/lib
  as_root cp -r "$dir/files/usr/include/rocksdb" /usr/local/include/
  as_root cp "$dir"/files/usr/lib/*/librocksdb.a /usr/local/lib/
  rm -rf "$dir"
}

main() {
  local missing package others=()
  missing=$(missing_packages | tr '\n' ' ')
  missing=${missing% }
  if [ -n "$missing" ] && ! command -v apt-get >/dev/null; then
    echo "deploy/setup.sh: missing (Debian package names): $missing" >&2
    requirement
    exit 1
  fi
  if [ "${1:-}" != packages ]; then check_go; fi
  if [ -n "$missing" ]; then
    if [ "${1:-}" = unattended ]; then check_unattended "$missing"; fi
    check_root "$missing"
    echo "deploy/setup.sh: installing missing packages, which takes about a minute: $missing"
    as_root apt-get update -qq
    for package in $missing; do
      if [ "$package" != librocksdb-dev ]; then others+=("$package"); fi
    done
    if [ "${#others[@]}" -gt 0 ]; then install_packages "${others[@]}"; fi
    if ! have_header rocksdb/c.h; then install_rocksdb; fi
    echo "deploy/setup.sh: done"
  fi
  check_rocksdb_version
}

main "$@"
