#!/usr/bin/env bash
# Installs what is needed to build snipdb: RocksDB 7.8, a C and C++ compiler, make, and the root certificates for the Go
# module proxy. Does nothing if all is there. Before that, it checks that there is a Go that can build snipdb.
# If it can't, its first line says how to build with Docker instead, so it prints nothing until its checks have passed.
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

# fail prints the way with Docker, then each argument as a line, and exits.
fail() {
  echo "Can't build here. deploy/Dockerfile needs only Docker: docker compose -f deploy/compose.yaml up" >&2
  printf 'deploy/setup.sh: ' >&2
  printf '%s\n' "$@" >&2
  exit 1
}

readonly requirements="To build snipdb without Docker you need:
  - RocksDB 7.8 as a static library with headers, and static libraries of snappy, lz4,
    zstd, zlib, bzip2 and the C library. Other 7.x versions may work, other major versions don't.
  - a C and a C++ compiler (gcc and g++, or set CC and CXX)
  - GNU make
On Debian 12 and 13 this script installs all of it. On other Linux systems install RocksDB by
hand (Ubuntu LTS has version 6 or 8): deploy/manual/INSTALL.md says how to compile it. If it is in
an unusual place, set CGO_CFLAGS=-I<dir> and CGO_LDFLAGS=-L<dir>."

# check_go fails if Go is missing or too old. A newer go command gets the version in go.mod by itself.
check_go() {
  local want said
  [ -e go.mod ] || return 0 # not in the folder of the source
  want=$(awk '$1 == "go" { print $2 }' go.mod)
  if ! command -v go >/dev/null; then
    fail "Go is not installed. Install Go $want or newer from https://go.dev/dl/, and add its bin folder to the PATH."
  fi
  if ! said=$(go list -m 2>&1); then
    fail "snipdb needs Go $want or newer, and this is $(GOTOOLCHAIN=local go env GOVERSION) in $(command -v go)." \
      "Install it from https://go.dev/dl/: Debian's packages are older. Go said: $said"
  fi
}

check_rocksdb_version() {
  local header major minor patch
  header=$(find_header rocksdb/version.h)
  [ -n "$header" ] || fail "rocksdb/version.h is not installed" "$requirements"
  major=$(awk '$2 == "ROCKSDB_MAJOR" { print $3 }' "$header")
  minor=$(awk '$2 == "ROCKSDB_MINOR" { print $3 }' "$header")
  patch=$(awk '$2 == "ROCKSDB_PATCH" { print $3 }' "$header")
  if [ "$major" != "$want_major" ]; then
    fail "$header is RocksDB $major.$minor.$patch, and snipdb needs $want_major.x (7.8)" \
      "If it came from Debian, remove it, and run this again: apt-get remove librocksdb-dev" "$requirements"
  fi
}

# rocksdb_candidate prints the version of RocksDB that apt would install, or nothing if apt knows none.
# Without LC_ALL, apt would translate the words that this looks for.
rocksdb_candidate() {
  LC_ALL=C apt-cache policy librocksdb-dev | awk '$1 == "Candidate:" && $2 != "(none)" { print $2 }'
}

# debian_mirror prints the address from which apt gets Debian's packages, or nothing on another system.
debian_mirror() {
  # shellcheck disable=SC2016 # apt-get replaces the name
  apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | awk 'NR == 1'
}

# check_rocksdb_source fails if apt can get RocksDB 7.8 neither as this system's package nor from a mirror of Debian.
# Its argument has the warnings of apt-get update, which succeeds even if it can't reach a mirror.
check_rocksdb_source() {
  local candidate
  candidate=$(rocksdb_candidate)
  if [[ $candidate != "$want_major".* && -z $(debian_mirror) ]]; then
    fail "this system's librocksdb-dev is ${candidate:-not available}, and snipdb needs $want_major.x (7.8)" \
      ${1:+"$1"} "$requirements"
  fi
}

# check_root fails if nothing can be installed.
check_root() {
  if [ "$(id -u)" != 0 ] && ! command -v sudo >/dev/null; then
    fail "these packages are missing, and installing them needs root, without sudo here: $1" \
      "Run this once, and then make again:" \
      "  su -c 'cd \"$PWD\" && deploy/setup.sh packages'"
  fi
}

# check_unattended fails if installing needs a password. pip may delete this copy of the source, so the advice has a clone.
check_unattended() {
  if [ "$(id -u)" != 0 ] && ! sudo -n true 2>/dev/null; then
    fail "these packages are missing, and installing them needs root: $1" \
      "Run this once as root, in a clone of snipdb, and then try again:" \
      "  deploy/setup.sh packages"
  fi
}

as_root() {
  if [ "$(id -u)" = 0 ]; then
    "$@"
  else
    sudo -p '[sudo] password for %p, to install the packages that snipdb is built with: ' "$@"
  fi
}

# install_packages installs Debian packages.
install_packages() {
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null ||
    fail "apt-get could not install $*"
}

# install_rocksdb installs RocksDB 7.8: this system's package if it has that version, else the static library of the
# older Debian, into /usr/local.
install_rocksdb() {
  local candidate dir
  candidate=$(rocksdb_candidate)
  if [[ $candidate == "$want_major".* ]]; then
    install_packages librocksdb-dev
    return
  fi
  echo "deploy/setup.sh: this system has RocksDB ${candidate:-not at all}; installing 7.8 of Debian 12 into /usr/local"
  install_packages libsnappy-dev liblz4-dev libzstd-dev zlib1g-dev libbz2-dev
  dir=$(mktemp -d)
  mkdir -p "$dir"/{lists,cache/archives}/partial
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(debian_mirror) $debian main" \
    >"$dir/sources.list"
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
  local missing package said others=()
  missing=$(missing_packages | tr '\n' ' ')
  missing=${missing% }
  if [ -n "$missing" ] && ! command -v apt-get >/dev/null; then
    fail "missing (Debian package names): $missing" "$requirements"
  fi
  # RocksDB comes first, so that nobody installs Go or types a password in vain. On a new system apt knows no package
  # yet, and can tell only after its update.
  if have_header rocksdb/c.h; then
    check_rocksdb_version
  elif [ -n "$(rocksdb_candidate)" ]; then
    check_rocksdb_source
  fi
  if [ "${1:-}" != packages ]; then check_go; fi
  if [ -z "$missing" ]; then return; fi

  if [ "${1:-}" = unattended ]; then check_unattended "$missing"; fi
  check_root "$missing"
  said=$(as_root apt-get update -qq 2>&1) || fail "apt-get update failed, and these are missing: $missing" "$said"
  have_header rocksdb/c.h || check_rocksdb_source "$said"

  echo "deploy/setup.sh: installing missing packages, which takes about a minute: $missing"
  for package in $missing; do
    if [ "$package" != librocksdb-dev ]; then others+=("$package"); fi
  done
  if [ "${#others[@]}" -gt 0 ]; then install_packages "${others[@]}"; fi
  have_header rocksdb/c.h || install_rocksdb
  check_rocksdb_version
  echo "deploy/setup.sh: done"
}

main "$@"
