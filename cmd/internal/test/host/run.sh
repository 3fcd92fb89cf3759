#!/usr/bin/env bash
# Runs one suite of `make test-host`, after `make package`:
#
#   cmd/internal/test/host/run.sh service|docker|kubernetes
#
# The test host has no network, so this script first puts all that the suite needs into bin/host/SUITE. Then vm.sh runs
# guest/SUITE.sh with that folder as /host. Downloads and the last release's package are kept in bin/host/cache.
set -euo pipefail
cd "$(dirname "$0")/../../../.."

readonly here=cmd/internal/test/host suite=${1:-}
readonly cache=$PWD/bin/host/cache shared=$PWD/bin/host/$suite

fail() {
  echo "test-host: $1" >&2
  exit 1
}

# provide NAME FUNCTION makes the cached folder NAME available to the test host. If the cache lacks the folder, provide
# first calls FUNCTION with the path of a folder to fill. FUNCTION may use $scratch for temporary files.
provide() {
  local folder=$cache/$1 scratch=$cache/$1.scratch
  if [ ! -d "$folder" ]; then
    echo "test-host: preparing $1"
    rm -rf "$folder.new" "$scratch"
    mkdir -p "$folder.new"
    "$2" "$folder.new"
    rm -rf "$scratch"
    mv "$folder.new" "$folder"
  fi
  cp -al "$folder" "$shared/"
}

package_last_release() {
  git clone --quiet --no-checkout . "$scratch"
  git -C "$scratch" checkout --quiet "$LAST_RELEASE"
  # A release may not compile with a later Go than its own.
  GOTOOLCHAIN=$(sed -n 's/^go /go/p' "$scratch/go.mod") \
    make -C "$scratch" package VERSION="$LAST_RELEASE" PYTHON=false # no wheels
  cp "$scratch"/bin/packages/*.deb "$1"
}

download_model() { HF_HUB_CACHE=$1 bin/snipdb pull sentence-transformers/all-MiniLM-L6-v2; }

# make_base_image makes a stand-in for both base images of the Dockerfile: a minimal Debian, whose apt installs poppler
# from a local folder. The commands `go` and `make` in this image do nothing, because the emulator would take hours to
# compile snipdb.
make_base_image() {
  local mirror
  # shellcheck disable=SC2016 # apt-get expands $(REPO_URI), not the shell
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | awk 'NR == 1')
  unshare --mount debootstrap --variant=minbase trixie "$scratch" "$mirror" >/dev/null
  chroot "$scratch" sh -e <<'END'
apt-get clean
apt-get update -qq
apt-get install -qq --download-only --no-install-recommends poppler-utils poppler-data
mkdir /packages
mv /var/cache/apt/archives/*.deb /packages
echo 'deb [trusted=yes] file:/packages ./' >/etc/apt/sources.list
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/no-sync
ln -s /usr/bin/true /usr/local/bin/go
ln -s /usr/bin/true /usr/local/bin/make
rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /usr/share/doc/* /usr/share/locale/* /usr/share/man/*/*
END
  (cd "$scratch/packages" && dpkg-scanpackages . >Packages)
  tar -C "$scratch" -cf "$1/debian.tar" .
}

download_kubernetes() {
  hash micromamba || fail "Kubernetes' servers come from conda-forge; install micromamba first"
  micromamba create -y -q -p "$scratch" -c conda-forge kubernetes-{server,node,client}=1.34 etcd coredns cni-plugins
  cp -L "$scratch"/bin/{etcd,coredns,kubectl,kubelet,kube-{apiserver,controller-manager,scheduler,proxy}} "$1"
  find "$scratch" -type f \( -name ptp -o -name host-local -o -name loopback \) -exec cp -t "$1" {} +
}

# The guest's own Python is too old for the client.
download_python() {
  hash micromamba || fail "the guest's Python comes from conda-forge; install micromamba first"
  micromamba create -y -q -p "$scratch" -c conda-forge "python=$(<.python-version)"
  cp -a "$scratch"/{bin,lib} "$1"
}

provide_hub() {
  provide models download_model
  CGO_ENABLED=0 go build -o "$shared/hub" "./$here/hub"
}

[[ $suite =~ ^(service|docker|kubernetes)$ ]] || fail 'the suites are service, docker and kubernetes'
"$here/vm.sh" build
rm -rf "$shared"
mkdir -p "$shared"
cp -r "$here"/guest/* deploy README.md bin/packages/*.{deb,image.tar} httpapi/files/testdata/crane.pdf "$shared"
mkdir "$shared/image"
tar -xOf bin/packages/*.image.tar layer.tar.gz | tar -xz --no-same-owner -C "$shared/image"
case $suite in
  service)
    provide "release-$LAST_RELEASE" package_last_release
    provide_hub
    ;;
  docker)
    provide base-image make_base_image
    provide_hub
    provide interpreter download_python
    python3 -m pip install --quiet --target "$shared/python" ./httpapi/clients/python
    ;;
  kubernetes)
    provide kubernetes download_kubernetes
    ;;
esac
exec "$here/vm.sh" "$shared/$suite.sh"
