#!/usr/bin/env bash
# Usage: tests/arm64/sysroot.sh DIR
#
# Unpacks Debian's arm64 packages of the libraries that Lapse uses into DIR/sysroot, and the emulator into DIR/qemu-aarch64.
# The packages come from this machine's apt sources. The script has its own apt state, so it adds no architecture to dpkg and installs nothing.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
'' | -*) die "a directory is required; see tests/arm64/sysroot.sh --help" ;;
esac

dir=$(realpath -m "$1")
state=$dir/apt sysroot=$dir/sysroot
codename=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
mapfile -t libraries < <(printf '%s\n' "${packages[@]}" | grep -- '-dev$' | grep -v clang)
# The emulator of Debian 12 ignores MADV_WIPEONFORK, so it comes from backports, as libraft does.
suffix=$([ "$codename" != bookworm ] || echo /bookworm-backports)

rm -rf "$state" "$sysroot"
mkdir -p "$state/lists/partial" "$state/archives/partial" "$sysroot/usr/lib"
: >"$state/status"
cat >"$state/apt.conf" <<CONF
Dir::State "$state";
Dir::State::status "$state/status";
Dir::Cache "$state";
APT::Architecture "arm64";
APT::Install-Recommends "false";
APT::Sandbox::User "$(id -un)";
#clear APT::Architectures;
APT::Architectures { "arm64"; };
#clear APT::Update;
CONF
apt-get -q -c "$state/apt.conf" update
apt-get -q -c "$state/apt.conf" install --download-only --yes "${libraries[@]}" libstdc++6 "libraft-dev$suffix" "libraft0$suffix"

ln -s usr/lib "$sysroot/lib"
for package in "$state"/archives/*.deb; do
  dpkg-deb --fsys-tarfile "$package" | tar -x -C "$sysroot" --keep-directory-symlink
done
# An absolute link would refer to a file of this machine.
find "$sysroot" -type l -lname '/*' -print0 | while IFS= read -r -d '' link; do ln -sfn "$sysroot$(readlink "$link")" "$link"; done

(cd "$state" && apt-get -q -o APT::Sandbox::User="$(id -un)" download "qemu-user$suffix")
dpkg-deb --fsys-tarfile "$state"/qemu-user_*.deb | tar -x -C "$state" ./usr/bin/qemu-aarch64
mv "$state/usr/bin/qemu-aarch64" "$dir" # The emulator appears last, so its presence shows that DIR is complete.
rm -rf "$state"
