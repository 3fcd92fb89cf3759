#!/usr/bin/env bash
# `make package`: packs bin/snipdb and bin/snipctl as a .deb, an .rpm, a tarball, a container image and a wheel, and
# makes the packages of the Python and TypeScript clients. The files go to bin/packages.
#
#   deploy/package/build.sh VERSION [arm64]
#
# With arm64, it packs the cross-compiled programs in bin/arm64, and the files go to bin/arm64/packages. The man pages
# and completions still come from the programs in bin, which run on this machine.
#
# The image is made without a container engine: it is one layer with the two static programs,
# in the format that `docker load`, `podman load` and `crane push` read.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0
readonly uid=10001 # of the user in the image
readonly version=$1 cross=${2:-}
readonly programs=bin${cross:+/$cross}
readonly out=$programs/packages

# release prints a version that Debian and RPM can order. A build between two releases is newer than the first one;
# one without any release has its date.
release() {
  if [[ $1 =~ ^v?([0-9]+\.[0-9]+\.[0-9]+)(-(.*))?$ ]]; then
    echo "${BASH_REMATCH[1]}${BASH_REMATCH[3]:++${BASH_REMATCH[3]//-/.}}"
  else
    echo "0.0.0+$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd 2>/dev/null || echo 0).${1//-/.}"
  fi
}

# archive packs files with the same owner and time on every machine.
archive() { tar --sort=name --mtime="@$time" --numeric-owner "$@"; }

digest() { sha256sum "$1" | cut -d ' ' -f 1; }

# stage lays out the files of the packages as they are installed.
stage() {
  local name
  install -D -m 644 deploy/snipdb.service "$1/usr/lib/systemd/system/snipdb.service"
  install -D -m 644 deploy/package/snipdb.yaml "$1/etc/snipdb/snipdb.yaml"
  install -D -m 644 LICENSE "$1/usr/share/doc/snipdb/copyright"
  mkdir -p "$1"/usr/share/{man/man1,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
  for name in snipdb snipctl; do
    install -D -m 755 "$programs/$name" "$1/usr/bin/$name"
    "${cross:+aarch64-linux-gnu-}strip" "$1/usr/bin/$name" # of what only debuggers read
    if readelf --dynamic "$1/usr/bin/$name" | grep -q NEEDED; then
      echo "deploy/package/build.sh: $programs/$name needs shared libraries; build it with make build" >&2
      exit 1
    fi
    deploy/package/manpage.sh "bin/$name" "$version" | gzip -9n >"$1/usr/share/man/man1/$name.1.gz"
    "bin/$name" completion bash >"$1/usr/share/bash-completion/completions/$name"
    "bin/$name" completion zsh >"$1/usr/share/zsh/vendor-completions/_$name"
    "bin/$name" completion fish >"$1/usr/share/fish/vendor_completions.d/$name.fish"
  done
}

# image makes the image from the staged programs. Only root certificates and the user are added.
image() {
  local files=$1 root=$2 to=$3 config
  mkdir -p "$root"/{usr/bin,etc/ssl/certs,tmp,var/lib/snipdb}
  chmod 1777 "$root/tmp"
  ln "$files"/usr/bin/* "$root/usr/bin/"
  cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
  echo "snipdb:x:$uid:$uid::/var/lib/snipdb:/sbin/nologin" >"$root/etc/passwd"
  echo "snipdb:x:$uid:" >"$root/etc/group"
  archive -C "$root" --owner=0 --group=0 -cf "$root.tar" etc tmp usr
  archive -C "$root" --owner=$uid --group=$uid -rf "$root.tar" var/lib/snipdb

  config="{\"architecture\":\"$arch\",\"os\":\"linux\",\"created\":\"$(date -u -d "@$time" +%FT%TZ)\",\"config\":{
    \"User\":\"$uid:$uid\",\"Env\":[\"PATH=/usr/bin\",\"SNIPDB_DATA_DIR=/var/lib/snipdb\"],
    \"Entrypoint\":[\"snipdb\"],\"Cmd\":[\"serve\"],\"WorkingDir\":\"/var/lib/snipdb\",
    \"Volumes\":{\"/var/lib/snipdb\":{}},\"ExposedPorts\":{\"8001/tcp\":{},\"7001/tcp\":{}},
    \"Labels\":{\"org.opencontainers.image.version\":\"$version\",\"org.opencontainers.image.licenses\":\"Apache-2.0\"}},
    \"rootfs\":{\"type\":\"layers\",\"diff_ids\":[\"sha256:$(digest "$root.tar")\"]}}"
  rm -r "$root"
  mkdir "$root"
  gzip -n <"$root.tar" >"$root/layer.tar.gz"
  echo "$config" >"$root/config.json"
  config=$(digest "$root/config.json").json
  mv "$root/config.json" "$root/$config"
  echo "[{\"Config\":\"$config\",\"RepoTags\":[\"snipdb:$tag\"],\"Layers\":[\"layer.tar.gz\"]}]" >"$root/manifest.json"
  archive -C "$root" --owner=0 --group=0 -cf "$to" manifest.json "$config" layer.tar.gz
}

# wheels makes the wheel with the staged programs, and those of the Python client and the frameworks.
wheels() {
  if ! python3 -m venv "$dir/venv" >/dev/null 2>&1; then
    echo "deploy/package/build.sh: no wheels were made; they need python3 and python3-venv" >&2
    return
  fi
  python3 deploy/package/server_wheel.py "$release" "$arch" "$1/usr/bin" "$out"
  SOURCE_DATE_EPOCH=$time "$dir/venv/bin/pip" wheel --quiet --no-deps --wheel-dir "$out" ./httpapi/clients/python*
}

# npm_package makes what `npm pack` would, without needing Node.js.
npm_package() {
  local from=httpapi/clients/typescript number
  number=$(sed -n 's/^  "version": "\(.*\)",$/\1/p' $from/package.json)
  archive -C $from --owner=0 --group=0 --transform 's,^,package/,' -czf "$out/snipdb-$number.tgz" \
    package.json README.md cjs src
}

main() {
  local format folder
  if [ -n "$cross" ] && [ "$cross" != arm64 ]; then
    echo "deploy/package/build.sh: ARCH=$cross can't be built here; use ARCH=arm64, or no ARCH for this machine's" >&2
    exit 1
  fi
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  arch=${cross:-$(go env GOARCH)}
  time=$(git log -1 --format=%ct 2>/dev/null || date +%s)
  release=$(release "$version")
  tag=${release//+/-} # a tag has no plus sign
  rm -rf "$out"
  mkdir -p "$out"

  stage "$dir/stage"
  for format in deb rpm; do
    ARCH=$arch RELEASE=$release STAGE=$dir/stage go run "$nfpm" package -f deploy/package/nfpm.yaml -p "$format" -t "$out" >/dev/null
  done
  folder=snipdb-$release-linux-$arch
  mkdir "$dir/$folder"
  cp -r "$dir"/stage/{etc,usr} "$dir/$folder/"
  archive -C "$dir" --owner=0 --group=0 -czf "$out/$folder.tar.gz" "$folder"
  image "$dir/stage" "$dir/image" "$out/snipdb-$release-linux-$arch.image.tar"
  wheels "$dir/stage"
  npm_package
  ls -sh "$out"
}

main
