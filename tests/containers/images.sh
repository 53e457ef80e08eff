# Builds container images for tests, without a registry. Source this file after scripts/lib.sh, as root.
#
#    images_begin                   Call once. Installs Podman and selects the tests' own image storage, which is kept as a cache.
#    images_build TARGET TAG        Builds a target of dist/containers/Containerfile from source.
#    images_build TARGET TAG BUILD  Packages the programs of the build directory BUILD instead, which takes seconds.
#    images_build_postgres          Builds $postgres_image, a substitute for the official PostgreSQL image.
# shellcheck shell=bash disable=SC2154

images_cache=/var/tmp/lapse-images
base_image=localhost/lapse-test-debian:12
postgres_image=localhost/lapse-test-postgres:15

images_begin() {
  [ "$(id -u)" -eq 0 ] || die "only root can build the test images; run: sudo $0"
  install_missing podman runc netavark aardvark-dns iptables debootstrap ca-certificates
  mkdir -p "$images_cache/tmp"
  export CONTAINERS_STORAGE_CONF=$images_cache/storage.conf CONTAINERS_CONF=$images_cache/containers.conf
  cat >"$CONTAINERS_STORAGE_CONF" <<END
[storage]
driver = "overlay"
graphroot = "$images_cache/storage"
runroot = "/run/lapse-images/storage"
END
  # These limits are accepted on every machine. The runtime is runc, because crun rejects cgroups version 1.
  cat >"$CONTAINERS_CONF" <<END
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "runc"
tmp_dir = "/run/lapse-images/libpod"
[network]
network_backend = "netavark"
network_config_dir = "$images_cache/networks"
END
}

# Creates $base_image, a substitute for the official Debian image, unless it exists.
images_build_base() (
  local tree=$images_cache/debian
  flock 9
  ! podman image exists "$base_image" || return 0
  say "creating $base_image"
  rm -rf "$tree"
  debootstrap --variant=minbase bookworm "$tree" "$(debian_mirror bookworm)" >"$tree.log" || die "$(tail -n 5 "$tree.log")"
  echo force-unsafe-io >"$tree/etc/dpkg/dpkg.cfg.d/container"
  printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$tree/usr/sbin/policy-rc.d"
  tar -C "$tree" --exclude '*.deb' -c . | podman import --quiet --change 'ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin' - "$base_image"
  rm -rf "$tree" "$tree.log"
) 9>"$images_cache/lock"

# Builds use the host's network, so that Podman does not change the machine's firewall. Cache mounts are stored in TMPDIR.
images_podman_build() {
  TMPDIR=$images_cache/tmp podman build --network host --pull=never --build-arg "BASE_IMAGE=$base_image" "$@"
}

images_build() (
  local target=$1 tag=$2 build=${3:-} options=() stage
  if [ -z "$build" ] || [ "$target" = demo ]; then images_build_base; fi
  if [ -n "$build" ]; then
    stage=$(mktemp -d -p "$images_cache/tmp")
    trap 'rm -rf "$stage"' EXIT
    "$root/dist/containers/collect" "$build" "$stage/rootfs"
    options=(--build-context "build=$stage") # This directory replaces the stage that compiles.
  fi
  images_podman_build "${options[@]}" --file "$root/dist/containers/Containerfile" --target "$target" --tag "$tag" "$root"
)

images_build_postgres() {
  images_build_base
  images_podman_build --tag "$postgres_image" "$root/tests/containers/postgres"
}
