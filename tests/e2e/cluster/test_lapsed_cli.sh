#!/usr/bin/env bash
# Tests the command line of lapsed: rejected input, messages and exit codes.
#
# Usage: test_lapsed_cli.sh LAPSED SOURCE-ROOT
set -u
lapsed=$1
root=$2
. "$(dirname "$0")/../../support/logs.sh"
dir=$(create_test_directory)
trap 'remove_test_directory $? "$dir"' EXIT
umask 077
failed=0
n=0

# expect CODE TEXT COMMAND...: asserts the exit code, and that stdout or stderr contains the fixed string TEXT.
expect() {
  local code=$1 text=$2 out got
  shift 2
  n=$((n + 1))
  out=$("$@" 2>&1)
  got=$?
  if [ "$got" -ne "$code" ] || ! grep -qF -- "$text" <<<"$out"; then
    failed=$((failed + 1))
    printf 'FAILED: %s\n  expected exit code %s and "%s"\n  got %s: %s\n' "${*//$dir/DIR}" "$code" "$text" "$got" "$out"
  fi
}
# hold WHAT COMMAND...: asserts that the command succeeds.
hold() {
  local what=$1
  shift
  n=$((n + 1))
  "$@" || { failed=$((failed + 1)); printf 'FAILED: %s\n' "$what"; }
}

operator=spiffe://example.org/user/operator
members=1=127.0.0.1:7401,2=127.0.0.1:7411,3=127.0.0.1:7421
init() {
  "$lapsed" init --cluster prod --members "$members" --operator "$operator" "$@"
}

# --- Help and version -------------------------------------------------------------------------------------------------
expect 0 'Usage: lapsed' "$lapsed" --help
expect 0 '--raft-heartbeat-ms, LAPSED_RAFT_HEARTBEAT_MS' "$lapsed" --help
expect 0 'Usage: lapsed' "$lapsed" help
expect 0 'lapsed 1.' "$lapsed" --version
for command in init join confirm-move verify inspect; do
  expect 0 "Usage: lapsed $command" "$lapsed" "$command" --help
  expect 0 'Example' "$lapsed" "$command" --help
done

expect 0 'warning: the cluster has no recovery key' init --node-id 1 --data-dir "$dir/without-key"

# --- Usage errors -----------------------------------------------------------------------------------------------------
expect 64 'did you mean verify?' "$lapsed" verfy
expect 64 'lapsed --config /etc/lapse/lapsed.conf' "$lapsed" /etc/lapse/lapsed.conf
expect 64 'Try: lapsed --help' "$lapsed" nonsense
expect 64 'did you mean --raft-heartbeat-ms?' "$lapsed" --raft-heartbeats-ms 10
expect 64 '--raft-heartbeat-ms: "x"' "$lapsed" --raft-heartbeat-ms x
expect 64 'needs a value' "$lapsed" --config
expect 64 'given twice' "$lapsed" --node-id 1 --node-id 1
expect 64 'given twice' "$lapsed" --config a --config=b
expect 64 'given twice' "$lapsed" --version --version
expect 64 'unexpected argument' "$lapsed" --node-id 1 extra
expect 64 '--dir requires --dev' "$lapsed" --dir "$dir"
expect 64 'omit --config' "$lapsed" --dev --config x
expect 64 'takes no value' "$lapsed" --check-config=yes
# Runs init without the given flag and its value.
without() {
  local given=(--cluster c --members '1=h:1' --operator "$operator" --node-id 1 --data-dir "$dir/never") kept=() i
  for ((i = 0; i < ${#given[@]}; i += 2)); do
    [ "${given[i]}" = "$1" ] || kept+=("${given[i]}" "${given[i + 1]}")
  done
  "$lapsed" init "${kept[@]}"
}
for flag in --cluster --members --operator --node-id --data-dir; do
  expect 64 "$flag is missing" without "$flag"
done
expect 64 'did you mean --members?' "$lapsed" init --member 1=h:1
expect 64 '--node-id is missing' "$lapsed" join --cluster demo-0123456789abcdef --data-dir "$dir/never"
expect 64 '--data-dir is missing' "$lapsed" verify
expect 64 "specify exactly one backup file" "$lapsed" inspect
expect 64 'Try: lapsed verify --help' "$lapsed" verify

# --- Invalid arguments of init ----------------------------------------------------------------------------------------
bad() { # bad TEXT NAME MEMBERS OPERATOR NODE-ID: asserts that init rejects these arguments with TEXT.
  expect 64 "$1" "$lapsed" init --cluster "$2" --members "$3" --operator "$4" --node-id "$5" --data-dir "$dir/never"
}
bad '--cluster: invalid name "Prod"' Prod "$members" "$operator" 1
bad '--cluster: "" is not valid' '' "$members" "$operator" 1
bad '--operator:' prod "$members" user:operator 1
bad '--node-id: invalid node ID "0"' prod "$members" "$operator" 0
bad '--node-id: invalid node ID "-1"' prod "$members" "$operator" -1
bad '--node-id: 4 is not one of --members' prod "$members" "$operator" 4
bad 'node ID 1 is given twice' prod 1=h:1,1=h:2 "$operator" 1
bad 'h port 1 is given twice' prod 1=h:1,2=H:1 "$operator" 1
bad 'no port' prod 1=h "$operator" 1
bad '1=host:port' prod h:1 "$operator" 1
bad 'invalid node ID' prod 0=h:1 "$operator" 1
bad "other nodes cannot connect to" prod 1=0.0.0.0:7401 "$operator" 1
bad "other nodes cannot connect to" prod 1=h:0 "$operator" 1
bad 'at most 9 members' prod 1=h:1,2=h:2,3=h:3,4=h:4,5=h:5,6=h:6,7=h:7,8=h:8,9=h:9,10=h:10 "$operator" 1
bad 'brackets' prod 1=::1:7401 "$operator" 1
hold 'a refused init makes nothing' test ! -e "$dir/never"

# --- The same arguments of init create the same cluster on every node, and no directory is initialised twice. ---------
expect 0 'cluster prod-' init --node-id 1 --data-dir "$dir/1"
first=$(init --node-id 2 --data-dir "$dir/2" | sed 's/:.*//')
members=3=127.0.0.1:7421,2=127.0.0.1:7411,1=127.0.0.1:7401
second=$(init --node-id 3 --data-dir "$dir/3" | sed 's/:.*//')
hold 'the order of members does not matter' test "$first" = "$second"
hold 'the id is the name and 16 digits' grep -qE '^cluster prod-[0-9a-f]{16}$' <<<"$first"
other=$(init --node-id 3 --data-dir "$dir/4" --token t | sed 's/:.*//')
hold 'a token makes another cluster' test "$first" != "$other"
other=$(init --node-id 3 --data-dir "$dir/wide" --no-policy | sed 's/:.*//')
hold 'so does another first policy' test -n "$other" -a "$first" != "$other"
expect 64 '--no-policy is valid only with --dev' "$lapsed" --no-policy
expect 73 'is not empty' init --node-id 1 --data-dir "$dir/1"
mkdir "$dir/5" && echo precious >"$dir/5/file"
expect 73 'is not empty' init --node-id 1 --data-dir "$dir/5"
hold 'what was there is untouched' grep -q precious "$dir/5/file"
expect 74 "cannot create" init --node-id 1 --data-dir "$dir/no/such/parent"
mkdir "$dir/6" && chmod 755 "$dir/6"
expect 77 'accessible to other users' init --node-id 1 --data-dir "$dir/6"
hold 'the data is inaccessible to other users' test -z "$(find "$dir/1" -perm /077)"
members=1=127.0.0.1:7401,2=127.0.0.1:7411
expect 0 'warning: a cluster of 2 members' init --node-id 1 --data-dir "$dir/7"

# --- The join command -------------------------------------------------------------------------------------------------
expect 0 'is ready to join cluster demo-0123456789abcdef' "$lapsed" join --cluster demo-0123456789abcdef --node-id 4 --data-dir "$dir/8"
expect 73 'is not empty' "$lapsed" join --cluster demo-0123456789abcdef --node-id 4 --data-dir "$dir/8"
mkdir -m 700 "$dir/10" && mkdir "$dir/10/lost+found" "$dir/10/.old"
# lost+found makes this look like the root of a dedicated file system.
expect 0 'is ready to join cluster' "$lapsed" join --cluster demo-0123456789abcdef --node-id 4 --data-dir "$dir/10"
expect 64 '--cluster is missing' "$lapsed" join --node-id 4 --data-dir "$dir/9"

# --- The verify command -----------------------------------------------------------------------------------------------
for i in 1 2 3 8; do
  expect 0 'no errors found' "$lapsed" verify --data-dir "$dir/$i"
done
mkdir "$dir/empty"
expect 78 'run lapsed init' "$lapsed" verify --data-dir "$dir/empty"
expect 78 'cannot open' "$lapsed" verify --data-dir "$dir/none"
segment=$(find "$dir/2" -name '*.segment' | head -n 1)
hold 'a segment is there' test -n "$segment"
printf 'XXXX' | dd of="$segment" bs=1 seek=64 conv=notrunc status=none
before=$(cksum "$dir"/2/*)
expect 65 'segment' "$lapsed" verify --data-dir "$dir/2"
hold 'verify changes nothing' test "$before" = "$(cksum "$dir"/2/*)"

# --- Configuration ----------------------------------------------------------------------------------------------------
for file in node.pem node.key authorities.pem; do echo x >"$dir/$file"; done
sed "s,/etc/lapse,$dir,; s,^# data-dir = .*,data-dir = $dir/1," "$root/dist/lapsed.conf" >"$dir/lapsed.conf"
expect 74 'node.pem contains no usable PEM certificate' "$lapsed" --config "$dir/lapsed.conf" --check-config
expect 0 "data-dir = $dir/1" "$lapsed" --config "$dir/lapsed.conf" --print-config
"$lapsed" --config "$dir/lapsed.conf" --print-config >"$dir/printed.conf"
"$lapsed" --config "$dir/printed.conf" --print-config >"$dir/again.conf"
hold 'a printed configuration prints itself' cmp "$dir/printed.conf" "$dir/again.conf"
# Every default that the example file shows must be the actual default. Settings without a default are removed before the comparison.
sed '/^\[scim\]/,/^\[webhooks\]/{/^# [a-z-]* = /d}; /^# login = /d; /^# scim = /d; s,^# \([a-z-]* = \),\1,; /^deny-list/d; /^data-dir/d; /^join/d; /^file/d; /^hosts/d; /^bulk-requesters/d' "$root/dist/lapsed.conf" >"$dir/defaults.conf"
hold 'the example shows the defaults' cmp -s <("$lapsed" --config "$dir/defaults.conf" --print-config) \
  <("$lapsed" --config "$root/dist/lapsed.conf" --print-config)
expect 78 "can't be opened" "$lapsed" --config "$dir/none.conf"
expect 78 'node.id is not set' "$lapsed" --check-config
expect 78 'LAPSED_NODE_ID: "x"' env LAPSED_NODE_ID=x "$lapsed" --check-config
expect 78 'did you mean LAPSED_NODE_ID?' env LAPSED_NODE_IDS=1 "$lapsed" --check-config
expect 78 'raft.heartbeat-ms' "$lapsed" --config "$dir/lapsed.conf" --raft-heartbeat-ms 100 --check-config
echo 'colour = grey' >>"$dir/lapsed.conf"
expect 78 "lapsed.conf:$(wc -l <"$dir/lapsed.conf"): log.colour: unknown setting" "$lapsed" --config "$dir/lapsed.conf"
chmod 644 "$dir/node.key"
expect 78 'chmod 600' "$lapsed" --config "$dir/printed.conf"

# --- A development cluster starts, serves, stops, and restarts with its data. -----------------------------------------
pid=
code=
trap 'code=$?; if [ -n "$pid" ]; then kill -9 "$pid"; fi; remove_test_directory "$code" "$dir"' EXIT
start_dev() {
  exec 9</proc/self/ns/net && flock 9 # Two nodes that start at the same time would choose the same ports.
  : >"$dir/out" # Otherwise the previous node's output would match, and this node would be signalled before it handles signals.
  "$lapsed" --dev --dir "$dir/dev" >"$dir/out" 2>"$dir/err" 9>&- &
  pid=$!
  until grep -q 'Press Ctrl-C to stop' "$dir/out"; do
    kill -0 "$pid" 2>/dev/null || { cat "$dir/err"; return 1; }
    sleep 0.05
  done
  exec 9>&-
}
stop_dev() {
  kill -"$1" "$pid"
  wait "$pid"
  local code=$?
  pid=
  return $code
}
metrics() {
  curl -sS --max-time 20 "$(sed -n 's,^Metrics: \(.*\)/metrics$,\1,p' "$dir/out")$1"
}
hold 'a cluster for development starts' start_dev
hold 'it is ready' test "$(metrics /readyz)" = ready
hold 'it leads itself' grep -q '^lapse_is_leader 1$' <(metrics /metrics)
hold 'its environment can be sourced' bash -euc ". '$dir/dev/env' && test -r \"\$LAPSE_KEY\" && test -n \"\$LAPSE_ENDPOINTS\""
hold 'it survives a reload' kill -HUP "$pid"
expect 74 'in use' "$lapsed" verify --data-dir "$dir/dev/data"
hold 'SIGTERM stops it with 0' stop_dev TERM
hold 'it starts again' start_dev
hold 'SIGINT stops it with 0' stop_dev INT
expect 0 'no errors found' "$lapsed" verify --data-dir "$dir/dev/data"

# --- Startup failures -------------------------------------------------------------------------------------------------
conf=(--config "$dir/dev/lapsed.conf" --listen-client 127.0.0.1:0 --listen-peer 127.0.0.1:0 --listen-http 127.0.0.1:0)
expect 0 'the configuration is valid' "$lapsed" "${conf[@]}" --check-config
expect 0 'is still empty: run lapsed init' "$lapsed" "${conf[@]}" --data-dir "$dir/empty" --check-config
expect 78 'which needs a certificate for spiffe://' "$lapsed" "${conf[@]}" --node-id 2 --check-config
expect 78 'run lapsed init' "$lapsed" "${conf[@]}" --data-dir "$dir/empty"
expect 78 'belongs to node 1' "$lapsed" "${conf[@]}" --node-id 2
expect 74 'node.pem' "$lapsed" "${conf[@]}" --tls-certificate "$dir/node.pem"
expect 77 'accessible to other users' "$lapsed" "${conf[@]}" --data-dir "$dir/6"
expect 74 'listen.http' "$lapsed" "${conf[@]:0:6}" --listen-http 192.0.2.1:7402

# --- Group access, as the fsGroup of a Kubernetes pod produces it -----------------------------------------------------
key=$(sed -n 's/^key = //p' "$dir/dev/lapsed.conf")
# Runs a command until its node serves, and then stops the node. serve COMMAND...
serve() {
  : >"$dir/err"
  "$@" 2>"$dir/err" &
  pid=$!
  await_log serving
  stop_dev TERM
}
await_log() {
  until grep -q "$1" "$dir/err"; do
    kill -0 "$pid" 2>/dev/null || { cat "$dir/err"; return 1; }
    sleep 0.05
  done
}
node=(timeout --foreground 60 "$lapsed" "${conf[@]}")
shared=(env LAPSE_GROUP_ACCESS=yes "${node[@]}")
for case in "$key 440 78" "$dir/dev/data 2770 77" "$dir/dev/data/audit.key 660 78"; do
  read -r file mode code <<<"$case"
  chmod "$mode" "$file"
  expect "$code" 'set LAPSE_GROUP_ACCESS=yes' "${node[@]}"
  expect "$code" 'set LAPSE_GROUP_ACCESS=yes' env LAPSE_GROUP_ACCESS=no "${node[@]}"
  hold "$file may have mode $mode with the setting" serve "${shared[@]}"
  for permission in r w x; do
    chmod "o=$permission" "$file"
    expect "$code" 'accessible to other users' "${shared[@]}"
  done
  chmod o= "$file"
  if [ "$(id -u)" -eq 0 ]; then
    chgrp 54321 "$file"
    expect "$code" 'this process is not in its group' "${shared[@]}"
    hold "$file may belong to a supplementary group" serve setpriv --groups 54321 "${shared[@]}"
  fi
  chmod g= "$file"
done

# --- With --await-data, the data directory determines the node ID. ----------------------------------------------------
sed '/^id = /d' "$dir/dev/lapsed.conf" >"$dir/shared.conf"
cp "$key" "$dir/node-1.key"
awaiting=("$lapsed" --config "$dir/shared.conf" "${conf[@]:2}" --await-data --data-dir "$dir/awaited" --tls-key "$dir/node-\${node-id}.key")
start_awaiting() {
  : >"$dir/err"
  timeout --foreground 60 "${awaiting[@]}" 2>"$dir/err" &
  pid=$!
  await_log 'waiting for lapsed init'
}
expect 78 'is still empty' "${awaiting[@]}" --check-config
hold 'a node waits for its data' start_awaiting
hold 'SIGTERM stops the waiting node with 0' stop_dev TERM
hold 'the node has created nothing' test ! -e "$dir/awaited"
hold 'a node waits again' start_awaiting
expect 0 'node 1 of 2' init --node-id 1 --data-dir "$dir/awaited"
hold 'the node starts after init' await_log serving
hold 'SIGTERM stops the started node with 0' stop_dev TERM
expect 0 "key = $dir/node-1.key" "${awaiting[@]}" --print-config
expect 78 'belongs to node 1' "${awaiting[@]}" --node-id 2
printf 'XXXX' | dd of="$dir/awaited/identity" bs=1 seek=16 conv=notrunc status=none
expect 65 'identity' "${awaiting[@]}"

# --- Damaged data -----------------------------------------------------------------------------------------------------
segment=$(find "$dir/dev/data" -name '*.segment' | sort | head -n 1)
printf 'XXXX' | dd of="$segment" bs=1 seek=64 conv=notrunc status=none
expect 65 'DATA_LOSS' "$lapsed" "${conf[@]}"

printf '%s checks, %s failed\n' "$n" "$failed"
[ "$failed" -eq 0 ]
