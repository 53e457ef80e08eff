#!/bin/sh
# Usage: tests/support/isolate.sh COMMAND [ARGUMENT...]
#
# Runs a test without the machine's OpenSSL configuration, and in a new network namespace that has only a loopback interface.
# If the kernel refuses the namespace, or LAPSE_NETWORK is "shared", the test uses the machine's network. The test receives:
#
#   LAPSE_NETWORK          "own" if the test may reconfigure its network, and otherwise "shared"
#   LAPSE_MACHINE_NETWORK  with "own", the file through which root can enter the machine's network namespace
export OPENSSL_CONF=/dev/null

# Other users than root need a user namespace. They keep their ID, and gain no capability that overrides file permissions.
unshare='unshare --net'
if [ "$(id -u)" -ne 0 ]; then
  capabilities=-all,+net_admin,+net_bind_service,+sys_admin
  unshare="$unshare --map-current-user --keep-caps setpriv --inh-caps=$capabilities --ambient-caps=$capabilities"
fi

if [ "${LAPSE_NETWORK:-}" != shared ] && $unshare ip link set lo up 2>/dev/null; then
  export LAPSE_NETWORK=own LAPSE_MACHINE_NETWORK="${LAPSE_MACHINE_NETWORK:-/proc/$PPID/ns/net}"
  exec $unshare sh -c 'ip link set lo up && exec "$@"' sh "$@"
fi
export LAPSE_NETWORK=shared
exec "$@"
