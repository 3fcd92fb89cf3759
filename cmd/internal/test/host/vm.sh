#!/usr/bin/env bash
# Runs a shell script as root on a test host: Debian 13 with systemd, Docker, Compose and Buildx, emulated by QEMU. It needs
# root on a Debian machine, but neither a container engine nor KVM. The test host has no network card.
#
#   vm.sh build      only build the disk image; the first run does that too
#   vm.sh SCRIPT     boot a fresh copy, run SCRIPT with bash, power off, and exit with the script's status
#
# The script runs in /host, which is its own folder, shared for reading and writing. Put packages, images and models there.
# To reboot, it exits with status 194: it is then run again, and $BOOT counts the boots from 1. Docker starts at its first
# use; `systemctl enable docker` starts it at boot. Containers reach the test host as 172.17.0.1.
#
#   VM_DIR=folder    where the image and the logs are; delete it to build again (~/.cache/snipdb-vm)
#   VM_CPU=max       QEMU's CPU model. qemu64 has neither SSE4 nor AVX
#   VM_MEMORY=4G
#   VM_TIMEOUT=7200  seconds, after which the test host is turned off
#
# The test host has one core, whose clock counts instructions while it works (QEMU's icount). Programs see a machine of
# ordinary speed, so neither the emulation nor a busy machine makes them time out.
set -euo pipefail

readonly suite=trixie
readonly packages=(
  linux-image-amd64 initramfs-tools zstd kmod systemd-sysv udev dbus
  docker.io docker-cli docker-compose docker-buildx iptables apparmor
  ca-certificates poppler-utils curl jq procps iproute2 sudo python3 busybox-static
)
readonly dir=${VM_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/snipdb-vm}
readonly root=$dir/root
export DEBIAN_FRONTEND=noninteractive LC_ALL=C

fail() {
  echo "vm.sh: $1" >&2
  exit 1
}

# step runs a command with its output in build.log, and says how long it took.
step() {
  local name=$1 start=$SECONDS
  shift
  trap 'tail -n 20 "$dir/build.log" >&3; echo "vm.sh: failed to $name; see $dir/build.log" >&3' EXIT
  "$@" >>"$dir/build.log" 2>&1
  trap - EXIT
  echo "vm.sh: $((SECONDS - start)) s to $name" >&2
}

# debian_mirror prints the address from which apt gets Debian's packages, or nothing on another system.
debian_mirror() {
  # shellcheck disable=SC2016 # apt-get expands $(REPO_URI), not the shell
  apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | awk 'NR == 1'
}

have_tools() { hash qemu-system-x86_64 debootstrap mke2fs 2>/dev/null && [ -n "$(debian_mirror)" ]; }

install_tools() {
  apt-get update
  apt-get install -y --no-install-recommends qemu-system-x86 debootstrap debian-archive-keyring e2fsprogs
}

# inside runs a command in a chroot of the system that is being built. The command's mounts disappear when it exits.
inside() { unshare --mount --pid --fork --mount-proc="$root/proc" chroot "$root" "$@"; }

# put writes standard input to a file of the new system, with the mode $2.
put() { install -D -m "${2:-644}" /dev/stdin "$root$1"; }

install_base() {
  rm -rf "$root"
  debootstrap --variant=minbase "$suite" "$root" "$(debian_mirror)"
}

install_packages() {
  printf '#!/bin/sh\nexit 101\n' | put /usr/sbin/policy-rc.d 755 # start no service on the building machine
  printf 'MODULES=list\nCOMPRESS=zstd\nCOMPRESSLEVEL=1\nRESUME=none\n' | put /etc/initramfs-tools/conf.d/vm
  inside apt-get update
  inside apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "${packages[@]}"
  printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic >>"$root/etc/initramfs-tools/modules"
  inside update-initramfs -u
  inside apt-get clean
  rm -rf "$root"/usr/sbin/policy-rc.d "$root"/var/lib/apt/lists/* "$root"/etc/apt/sources.list
}

configure() {
  echo testhost | put /etc/hostname
  echo '127.0.0.1 localhost testhost' | put /etc/hosts
  # Point DNS at the test host's own addresses, where no name server runs, so that look-ups fail at once. Without its
  # dns setting, Docker would fall back to a public name server.
  echo 'nameserver 127.0.0.1' | put /etc/resolv.conf
  echo '{"bip": "172.17.0.1/16", "dns": ["172.17.0.1"]}' | put /etc/docker/daemon.json
  put /etc/fstab <<'END'
/dev/vda / ext4 defaults 0 0
host /host 9p trans=virtio,version=9p2000.L,msize=512000 0 0
control /control 9p trans=virtio,version=9p2000.L 0 0
END
  mkdir -p "$root"/{host,control}
  put /etc/systemd/system/vm-script.service <<'END'
[Unit]
RequiresMountsFor=/host /control
After=multi-user.target
[Service]
User=root
WorkingDirectory=/host
ExecStart=/usr/local/sbin/vm-script
[Install]
WantedBy=multi-user.target
END
  put /usr/local/sbin/vm-script 755 <<'END'
#!/bin/bash
exec >>/control/output 2>&1
echo >>/control/boots
BOOT=$(wc -l </control/boots)
echo "vm.sh: $(cut -d . -f 1 /proc/uptime) s to boot, by the test host's clock"
BOOT=$BOOT bash "$(</control/script)"
status=$?
echo "vm.sh: $SECONDS s to run the script, by the test host's clock"
if [ $status = 194 ]; then exec systemctl reboot; fi
echo $status >/control/status
exec systemctl poweroff
END
  inside systemctl enable vm-script.service docker.socket
  inside systemctl disable docker.service containerd.service
  # Mask the units that only cost time here. Docker loads its own AppArmor profile, so it doesn't need apparmor.service.
  inside systemctl mask apparmor.service getty.target apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
    fstrim.timer ldconfig.service systemd-hwdb-update.service
}

make_disk() {
  cp -L "$root/vmlinuz" "$root/initrd.img" "$dir/"
  rm -f "$dir/disk.new"
  mke2fs -q -t ext4 -d "$root" "$dir/disk.new" 16G # a sparse file
  mv "$dir/disk.new" "$dir/disk.raw"
  rm -rf "$root"
}

build() {
  mkdir -p "$dir"
  have_tools || step 'install QEMU and debootstrap' install_tools
  [ ! -e "$dir/disk.raw" ] || return 0
  [ -n "$(debian_mirror)" ] || fail 'apt knows no Debian mirror'
  step 'install the base system' install_base
  step 'install the kernel, systemd and Docker' install_packages
  step 'configure the test host' configure
  step 'make the disk image' make_disk
}

run() {
  local script=$1 start=$SECONDS
  control=$(mktemp -d)
  qemu=
  trap '[ -z "$qemu" ] || kill "$qemu" 2>/dev/null; rm -rf "$control"' EXIT
  echo "./${script##*/}" >"$control/script"
  : >"$control/output"
  # The CPU features ERMS and FSRM are off, because they make programs copy memory with an instruction that QEMU
  # emulates byte by byte. With snapshot=on, changes to the disk survive a reboot, and are dropped when QEMU exits.
  TMPDIR=$dir timeout "${VM_TIMEOUT:-7200}" qemu-system-x86_64 -nodefaults -display none -nic none \
    -machine q35 -accel tcg -cpu "${VM_CPU:-max},-erms,-fsrm" -smp 1 -icount shift=0 -m "${VM_MEMORY:-4G}" \
    -kernel "$dir/vmlinuz" -initrd "$dir/initrd.img" \
    -append 'root=/dev/vda rw console=ttyS0 quiet mitigations=off no5lvl no_timer_check cryptomgr.notests' \
    -drive "file=$dir/disk.raw,format=raw,if=virtio,snapshot=on" -device virtio-rng-pci -serial "file:$dir/console.log" \
    -virtfs "local,path=${script%/*},mount_tag=host,security_model=none" \
    -virtfs "local,path=$control,mount_tag=control,security_model=none" </dev/null &
  qemu=$!
  tail -n +1 -f --pid "$qemu" "$control/output" &
  wait
  qemu=
  echo "vm.sh: $((SECONDS - start)) s from power on to power off" >&2
  [ -s "$control/status" ] || fail "the script hasn't finished; see VM_TIMEOUT and $dir/console.log"
  exit "$(<"$control/status")"
}

exec 3>&2
[[ $# = 1 && ($1 = build || -f $1) ]] || fail 'usage: vm.sh build | vm.sh SCRIPT'
[ "$(id -u)" = 0 ] || fail 'this needs root'
build
[ "$1" = build ] || run "$(realpath "$1")"
