#!/usr/bin/env bash
# Usage: tests/arm64/run.sh [PYTEST-ARGUMENT...]
#
# Cross-compiles Lapse for arm64 in build-arm64/, and runs tests/arm64/test_arm64.py under qemu-user. The tests compare those programs with
# the x86-64 programs in build/. The script requires root, Debian on x86-64, and Linux 6.7 or later.
#
# It installs only the cross compiler. The libraries and the emulator are unpacked into build-arm64/, and the emulator is registered only
# in a private user namespace. Remove build-arm64/ to get current packages.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac

build=$root/build-arm64
sysroot=$build/sysroot emulator=$build/qemu-aarch64 log=$build/build.log

# Writes Meson's description of the target. The programs refer to the loader and the libraries in the sysroot, so they need no variables.
write_cross_file() {
  local libraries=$sysroot/usr/lib/aarch64-linux-gnu
  cat <<END
[binaries]
c = ['aarch64-linux-gnu-gcc', '--sysroot=$sysroot']
ar = 'aarch64-linux-gnu-ar'
strip = 'aarch64-linux-gnu-strip'
pkgconfig = 'pkg-config'
[built-in options]
c_args = ['-g1']
c_link_args = ['-Wl,--dynamic-linker=$libraries/ld-linux-aarch64.so.1,--disable-new-dtags,-rpath=$libraries,-rpath-link=$libraries']
[properties]
sys_root = '$sysroot'
pkg_config_libdir = ['$libraries/pkgconfig', '$sysroot/usr/share/pkgconfig']
needs_exe_wrapper = false
[host_machine]
system = 'linux'
cpu_family = 'aarch64'
cpu = 'aarch64'
endian = 'little'
END
}

# Runs a command in new user, mount and network namespaces, in which every user keeps its ID.
run_in_namespaces() {
  coproc holder { exec unshare --user --mount --net sh -c 'echo ready && exec cat'; }
  read -r _ <&"${holder[0]}" || die 'cannot create a user namespace'
  # shellcheck disable=SC2154 # coproc sets holder_PID.
  echo '0 0 4294967295' | tee "/proc/$holder_PID/uid_map" >"/proc/$holder_PID/gid_map"
  nsenter --target "$holder_PID" --user --mount --net --wd="$root" "$@"
}

# Makes the kernel start arm64 programs in the emulator. The magic number and its mask select the ELF header of such a program.
register_emulator() {
  local magic='\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00'
  local mask='\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff'
  if ! mount -t binfmt_misc none /proc/sys/fs/binfmt_misc; then
    say 'skipped: binfmt_misc in a user namespace requires Linux 6.7 or later'
    exit 77
  fi
  printf '%s' ":arm64:M::$magic:$mask:$emulator:PF" >/proc/sys/fs/binfmt_misc/register
  export QEMU_CPU=neoverse-n1 # This is the CPU of AWS Graviton2 and Ampere Altra.
}

if [ -z "${LAPSE_ARM64_IS_ISOLATED:-}" ]; then
  is_supported_debian && [ "$(uname -m)" = x86_64 ] || { say 'skipped: the suite requires Debian 12 or 13 on x86-64'; exit 77; }
  [ "$(id -u)" -eq 0 ] || die 'the suite requires root; run it with sudo'
  install_missing gcc-aarch64-linux-gnu
  mkdir -p "$build"
  : >"$log"
  [ -x "$emulator" ] || run_step "$log" "Unpacking Debian's arm64 packages" "$root/tests/arm64/sysroot.sh" "$build"
  LAPSE_ARM64_IS_ISOLATED=1 run_in_namespaces "$root/tests/arm64/run.sh" "$@"
  exit
fi

register_emulator
ip link set lo up
if [ ! -f "$build/build.ninja" ]; then
  write_cross_file >"$build/cross.ini"
  run_step "$log" 'Configuring for arm64' meson setup "$build" "$root" --cross-file "$build/cross.ini" \
    -Dwerror=true -Dauto_features=disabled -Dtests=enabled -D{console,proxy,systemd,bench}=enabled
fi
run_step "$log" 'Building for arm64' ninja -C "$build" quick tests/e2e/crash-probe
unset LAPSE_LONG # The additional rounds of scripts/test --all would take hours in the emulator.
run_pytest tests/arm64/test_arm64.py "$@"
