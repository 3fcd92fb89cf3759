#!/usr/bin/env bash
# Packs bin/snipdb and bin/snipctl for the Makefile's targets of the same names, which set BUILD_FLAGS and PYTHON:
#
#   deploy/package/build.sh wheel|package|image-files|source|release VERSION [arm64]
#
#   wheel         bin/wheel: one wheel with the programs and the Python client. It has a folder of its own, because
#                 bin/packages/snipdb-*.whl must match the client alone
#   package       bin/packages: a .deb, an .rpm, a tarball, a container image, the wheel snipdb-server, and the packages
#                 of the Python and TypeScript clients. Also bin/wheel
#   image-files   bin/image: the files of the container image, from which deploy/Dockerfile makes its own
#   source        bin/source: the sources that the LGPL and the MPL ask a distributor of the programs to offer
#   release       packs nothing, and prints the version that the packages of VERSION get; for pip_backend.py
#
# With arm64, it packs the cross-compiled programs in bin/arm64, and the folders are in bin/arm64. The man pages
# and completions still come from the programs in bin, which run on this machine.
#
# The image is made without a container engine: it is one layer with the two static programs,
# in the format that `docker load`, `podman load` and `crane push` read.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
readonly uid=10001 # of the user in the image
readonly target=$1 version=$2 cross=${3:-}
readonly programs=bin${cross:+/$cross}
readonly out=$programs/packages

fail() {
  echo "deploy/package/build.sh: $*" >&2
  exit 1
}

# release prints the version of the packages for that of the programs. Debian, RPM and pip can't order commits, so the
# commit's date stands before its hash.
release() {
  local number commit date
  number=$(<deploy/VERSION)
  commit=${1#"$number"}
  commit=${commit#[+-]}
  date=$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd 2>/dev/null || echo 0)
  echo "$number${commit:++$date.${commit//[+-]/.}}"
}

# archive packs files with the same owner and time on every machine.
archive() { tar --sort=name --mtime="@$time" --numeric-owner "$@"; }

digest() { sha256sum "$1" | cut -d ' ' -f 1; }

empty_folder() { rm -rf "$1" && mkdir -p "$1"; }

# notice prints the value of a field in the notices.
notice() { sed -n "s/^$1: //p" "$notices"; }

# stage_programs puts the programs and their notices where they are installed.
stage_programs() {
  local name
  install -D -m 644 "$notices" "$1/usr/share/doc/snipdb/copyright"
  for name in snipdb snipctl; do
    install -D -m 755 "$programs/$name" "$1/usr/bin/$name"
    "${cross:+aarch64-linux-gnu-}strip" "$1/usr/bin/$name" # of what only debuggers read
    if readelf --dynamic "$1/usr/bin/$name" | grep -q NEEDED; then
      fail "$programs/$name needs shared libraries. make build needs the static C and C++ libraries for a package;" \
        "on Fedora: dnf install glibc-static libstdc++-static"
    fi
  done
}

# stage lays out the files of the packages as they are installed.
stage() {
  local name
  install -D -m 644 deploy/snipdb.service "$1/usr/lib/systemd/system/snipdb.service"
  install -D -m 644 deploy/package/snipdb.yaml "$1/etc/snipdb/snipdb.yaml"
  stage_programs "$1"
  mkdir -p "$1"/usr/share/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
  for name in snipdb snipctl; do
    deploy/package/manpage.sh "bin/$name" "$version" | gzip -9n >"$1/usr/share/man/man1/$name.1.gz"
    "bin/$name" completion bash >"$1/usr/share/bash-completion/completions/$name"
    "bin/$name" completion zsh >"$1/usr/share/zsh/vendor-completions/_$name"
    "bin/$name" completion fish >"$1/usr/share/fish/vendor_completions.d/$name.fish"
  done
}

# image_files lays out the files of the image: the programs with their notices, root certificates and the user. The
# two folders in var are for volumes, of the data and of shared models. The caller gives them to the user, because a new
# volume gets the owner of the folder that it covers.
image_files() (
  root=$1
  umask 022 # the user must be able to read what root owns
  mkdir -p "$root"/{tmp,var/lib/snipdb,var/cache/snipdb}
  chmod 1777 "$root/tmp"
  stage_programs "$root"
  install -D -m 644 {,"$root"}/etc/ssl/certs/ca-certificates.crt
  install -D -m 644 {,"$root"}/usr/share/doc/ca-certificates/copyright ||
    echo "deploy/package/build.sh: the image lacks the license of its root certificates" >&2
  echo "snipdb:x:$uid:$uid::/var/lib/snipdb:/sbin/nologin" >"$root/etc/passwd"
  echo "snipdb:x:$uid:" >"$root/etc/group"
)

# image makes the image in the folder root, and packs it into one file.
image() {
  local root=$1 to=$2 config
  image_files "$root"
  archive -C "$root" --owner=0 --group=0 -cf "$root.tar" etc tmp usr
  archive -C "$root" --owner=$uid --group=$uid -rf "$root.tar" var/lib/snipdb var/cache/snipdb

  config=$(<deploy/package/image.json)
  config=${config/@ARCH@/"$arch"}
  config=${config/@CREATED@/"$(date -u -d "@$time" +%FT%TZ)"}
  config=${config/@VERSION@/"$version"}
  config=${config/@LICENSES@/"$(notice License-Expression)"}
  config=${config/@LAYER@/"$(digest "$root.tar")"}
  rm -r "$root"
  mkdir "$root"
  gzip -n <"$root.tar" >"$root/layer.tar.gz"
  echo "$config" >"$root/config.json"
  config=$(digest "$root/config.json").json
  mv "$root/config.json" "$root/$config"
  echo "[{\"Config\":\"$config\",\"RepoTags\":[\"snipdb:$tag\"],\"Layers\":[\"layer.tar.gz\"]}]" >"$root/manifest.json"
  archive -C "$root" --owner=0 --group=0 -cf "$to" manifest.json "$config" layer.tar.gz
}

has_python() { "$PYTHON" -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null; }

# full_wheel makes the wheel with the staged programs and the Python client.
full_wheel() {
  empty_folder "$programs/wheel"
  "$PYTHON" deploy/package/wheels.py snipdb "$release" "$arch" "$1/usr/bin" "$notices" "$programs/wheel"
}

# wheels makes the two wheels with the staged programs, and those of the Python client and the frameworks.
wheels() {
  local client
  if ! has_python || ! "$PYTHON" -m venv "$dir/venv" >/dev/null 2>&1; then
    echo "deploy/package/build.sh: no wheels were made; they need Python 3.15 with venv" >&2
    return
  fi
  "$PYTHON" deploy/package/wheels.py snipdb-server "$release" "$arch" "$1/usr/bin" "$notices" "$out"
  mkdir "$dir/clients"
  for client in httpapi/clients/python*; do # their build backend takes a license only from their own folder
    mkdir "$dir/clients/${client##*/}"
    cp -r LICENSE "$client"/{pyproject.toml,README.md,src} "$dir/clients/${client##*/}"
  done
  SOURCE_DATE_EPOCH=$time "$dir/venv/bin/pip" wheel --quiet --no-deps --wheel-dir "$out" "$dir"/clients/*
  full_wheel "$1"
}

# npm_package makes what `npm pack` would, without needing Node.js.
npm_package() {
  archive -C httpapi/clients/typescript --owner=0 --group=0 --transform 's,^,package/,' \
    -czf "$out/snipdb-${release%%+*}.tgz" package.json README.md cjs src -C "$PWD" LICENSE
}

packages() {
  local format folder=snipdb-$release-linux-$arch
  empty_folder "$out"
  stage "$dir/stage"
  # nfpm expands no variables in this field.
  sed "s/^license: .*/license: $(notice License-Expression)/" deploy/package/nfpm.yaml >"$dir/nfpm.yaml"
  for format in deb rpm; do
    ARCH=$arch RELEASE=$release STAGE=$dir/stage go run "$nfpm" package -f "$dir/nfpm.yaml" -p "$format" -t "$out" >/dev/null
  done
  mkdir "$dir/$folder"
  cp -r "$dir"/stage/{etc,usr} "$dir/$folder/"
  archive -C "$dir" --owner=0 --group=0 -czf "$out/$folder.tar.gz" "$folder"
  image "$dir/image" "$out/$folder.image.tar"
  wheels "$dir/stage"
  npm_package
}

# glibc_source downloads the source package of the linked C library into a folder. apt uses a state directory of its
# own for that, because few systems have the lists of source packages.
glibc_source() (
  package=$(notice Glibc-Source)
  [ -n "$package" ] || fail "the C library isn't from a Debian package, so its source can't be downloaded"
  mkdir -p "$1" "$dir"/apt/{lists,cache/archives}/partial
  # shellcheck disable=SC2016 # apt-get replaces the names
  apt-get indextargets --format 'deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(REPO_URI) $(RELEASE) main' \
    'Created-By: Packages' 'Origin: Debian' | sort -u >"$dir/apt/sources.list"
  [ -s "$dir/apt/sources.list" ] || fail "apt knows no Debian mirror; run apt-get update first"
  apt=(apt-get -qq -o Dir::Etc::SourceList="$dir/apt/sources.list" -o Dir::Etc::SourceParts=-
    -o Dir::State::Lists="$dir/apt/lists" -o Dir::Cache="$dir/apt/cache" -o APT::Sandbox::User="$(id -un)")
  cd "$1"
  "${apt[@]}" update
  "${apt[@]}" source --download-only "$package" >/dev/null ||
    fail "can't download $package. If Debian has replaced that version, upgrade this system and build the packages again"
)

# sources packs this repository's files, the modules that it needs, and glibc.
sources() {
  local folder=snipdb-$release-source-$arch
  empty_folder "$programs/source"
  glibc_source "$dir/$folder/glibc"
  mkdir "$dir/$folder/snipdb"
  git ls-files -z | xargs -0 cp --parents -t "$dir/$folder/snipdb"
  go mod vendor -o "$dir/$folder/snipdb/vendor"
  cp "$notices" "$dir/$folder/"
  archive -C "$dir" --owner=0 --group=0 -czf "$programs/source/$folder.tar.gz" "$folder"
}

main() {
  local compiler=${CC:-gcc}
  case $cross in
    '') ;;
    arm64) compiler=aarch64-linux-gnu-gcc ;;
    *) fail "ARCH=$cross can't be built here; use ARCH=arm64, or no ARCH for this machine's" ;;
  esac
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  arch=${cross:-$(go env GOARCH)}
  time=$(git log -1 --format=%ct 2>/dev/null || date +%s)
  release=$(release "$version")
  tag=${release//+/-} # a tag has no plus sign
  notices=$dir/NOTICES
  GOFLAGS="${GOFLAGS:-} $BUILD_FLAGS" go run ./cmd/internal/notices "$version" "$arch" "$compiler" >"$notices"

  case $target in
    wheel)
      has_python || fail "the wheel needs Python 3.15 or newer: install it, or name it in PYTHON"
      stage_programs "$dir/stage"
      full_wheel "$dir/stage"
      ls -sh "$programs"/wheel/*
      ;;
    package)
      packages
      ls -sh "$out"/* "$programs"/wheel/* 2>/dev/null || true # without Python there is no wheel
      ;;
    image-files)
      empty_folder "$programs/image"
      image_files "$programs/image"
      ;;
    source)
      sources
      ls -sh "$programs"/source/*
      ;;
  esac
}

if [ "$target" = release ]; then release "$version"; else main; fi
