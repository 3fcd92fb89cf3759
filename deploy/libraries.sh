#!/usr/bin/env bash
# Provides the C and C++ libraries of the server: RocksDB 7.8 and its compression libraries. Unless the compiler finds
# them already, it unpacks the packages in libraries.txt into the user's cache folder. That needs only Go.
#
#   deploy/libraries.sh [COMMAND...]         unpacks them, and runs a command such as `go test ./storage` with them
#   deploy/libraries.sh --arm64 COMMAND...   the same, with the cross compiler for arm64
#   deploy/libraries.sh --print VARIABLE     prints CGO_CPPFLAGS or CGO_LDFLAGS for the unpacked libraries, or nothing
#                                            if they aren't needed. It downloads nothing
#   deploy/libraries.sh --are-there          succeeds if they are installed or unpacked
#   deploy/libraries.sh --can-link-statically   succeeds if the compiler has the static C and C++ libraries
#
# LIBRARIES_MIRROR replaces Debian's servers: the URL, or file:///folder, that has debian and debian-security below it.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
readonly root pins=$root/deploy/libraries.txt

fail() {
  echo "deploy/libraries.sh: $*" >&2
  exit 1
}

# compiler runs the C++ compiler. CXX is unquoted because it may include arguments, which Go allows too.
# shellcheck disable=SC2086
compiler() { ${CXX:-g++} "$@"; }

# compiler_lacks FILE succeeds if the compiler is installed but can't find the library FILE.
compiler_lacks() { [ "$(compiler -print-file-name="$1" 2>/dev/null)" = "$1" ]; }

# are_installed succeeds if the compiler finds the right libraries without this script's help, from Debian 12's packages
# or from the user's own installation. The version matters: grocksdb v1.7.15 is written against RocksDB 7.8, and other
# major versions have a different C API. Nodes also send each other RocksDB's files, so all nodes should have the same
# version.
are_installed() {
  # shellcheck disable=SC2086 # the variables have several flags
  compiler ${CGO_CPPFLAGS:-} ${CGO_CXXFLAGS:-} -imacros rocksdb/version.h -x c++ - -o /dev/null ${CGO_LDFLAGS:-} \
    -l:lib{rocksdb,snappy,lz4,zstd,z,bz2,stdc++}.a 2>/dev/null <<<'static_assert(ROCKSDB_MAJOR == 7); int main() {}'
}

# use_folder sets $folder to the place of the unpacked libraries, and exports the flags with which Go finds them. Go's
# build cache doesn't notice a changed library, but it does notice changed flags. So the folder's name includes a
# checksum of the pinned versions.
use_folder() {
  local checksum cache=~/.cache
  checksum=$(grep -v '^#' "$pins" | cksum)
  folder=${XDG_CACHE_HOME:-$cache}/snipdb/libraries-$arch-${checksum%% *}
  export CGO_CPPFLAGS="${CGO_CPPFLAGS:+$CGO_CPPFLAGS }-I$folder/include"
  export CGO_LDFLAGS="${CGO_LDFLAGS:--O2 -g} -L$folder/lib"
  # Package storage links libstdc++.a, which is rarely installed on Fedora and some other systems. If it is missing, link
  # the shared library, and let an empty archive stand in for the static one.
  if compiler_lacks libstdc++.a; then CGO_LDFLAGS+=" -L$folder/empty-libstdc++ -l:libstdc++.so"; fi
}

# check_compiler fails with a clear message if the compiler's glibc or libstdc++ is too old for Debian's libraries.
# Otherwise the linker would fail later, with hundreds of undefined symbols.
check_compiler() {
  compiler -x c++ -E - >/dev/null 2>&1 <<'END' ||
#include <cstddef>
#if !__GLIBC_PREREQ(2, 34) || _GLIBCXX_RELEASE < 11
#error
#endif
END
    fail "Debian's libraries need glibc 2.34 or newer and the libstdc++ of GCC 11 or newer, and ${CXX:-g++} lacks one" \
      "of them. Set CC and CXX to another compiler, or build with Docker: docker compose -f deploy/compose.yaml up"
}

unpack() {
  [[ $folder == /* && $folder != *[[:space:]\'\"]* ]] ||
    fail "Go can't use libraries in $folder. Set XDG_CACHE_HOME to an absolute path without spaces and quotes."
  if [ -d "$folder" ]; then return; fi
  echo "Downloading RocksDB and its compression libraries (6 MB) into $folder" >&2
  # Use the same flags as the Makefile, so that the build that follows can reuse the compiled standard library.
  GOOS='' GOARCH='' CGO_ENABLED=0 go -C "$root" run -trimpath -tags=netgo,osusergo -buildvcs=false \
    ./cmd/internal/unpack "$pins" "$arch" "$folder"
}

# add_empty_archive writes the stand-in that use_folder may name. An empty archive consists of its magic string.
add_empty_archive() {
  local archive=$folder/empty-libstdc++/libstdc++.a
  if [ -e "$archive" ]; then return; fi
  mkdir -p "${archive%/*}"
  echo '!<arch>' >"$archive"
}

case $HOSTTYPE in
  x86_64) arch=amd64 ;;
  aarch64) arch=arm64 ;;
  *) arch=$HOSTTYPE ;;
esac

case ${1:-} in
  --are-there)
    if are_installed; then exit; fi
    use_folder
    [ -d "$folder" ] || exit 1
    exit
    ;;
  --can-link-statically)
    if compiler_lacks libc.a || compiler_lacks libstdc++.a; then exit 1; fi
    exit
    ;;
  --print)
    if are_installed; then exit; fi
    use_folder
    printenv "$2"
    exit
    ;;
  --arm64)
    shift
    export GOARCH=arm64 CGO_ENABLED=1 CC=aarch64-linux-gnu-gcc CXX=aarch64-linux-gnu-g++
    command -v "$CXX" >/dev/null || fail "the cross compiler is missing: apt-get install g++-aarch64-linux-gnu"
    unset CGO_CPPFLAGS CGO_LDFLAGS # they name the libraries of this machine's architecture
    arch=arm64
    ;;
  -*) fail "there is no option $1. The top of this script lists the options." ;;
esac

if ! are_installed; then
  check_compiler
  use_folder
  unpack
  if compiler_lacks libstdc++.a; then add_empty_archive; fi
fi
exec "$@"
