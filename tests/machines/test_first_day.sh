#!/usr/bin/env bash
# Usage: tests/machines/test_first_day.sh [DIR [ROUND...]]
#
# Runs the commands of docs/operations/plan.md unchanged, from fresh Debian machines (tests/machines/machines.sh) to the first user's SELECT. DIR
# has the packages (default: build-packages). The script requires root and takes several minutes. The rounds are:
#
#    straight     Installs on a terminal, and counts commands and minutes. Then replaces lost disks and changes settings.
#    interrupted  Kills the scripts before each command that changes something, and runs them again.
#    company      Uses the company's CA, and sudo instead of root.
#    adopted      Creates a plan for a cluster that was installed manually, as the documents described before plans existed.

# shellcheck disable=SC2016 # Other shells expand these variables.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
page=docs/operations/plan.md old_page=docs/operations/install.md
nodes=(lapse1 lapse2 lapse3)
before_plans=47df7c6c # The last commit whose documents did not use a plan.

# Counts each line as one command, except continuation lines, file contents and loop keywords. The commands in a loop count once.
count_commands() {
  awk 'text { text = $1 != "END"; next }
    !continued && !/^ *(for .*do|done|\(|\))$/ { n += 1 + gsub(/ && /, "") }
    { continued = /\\$/; text = /<<.END./ }
    END { print n }'
}

# Includes only the printed commands. The old documents described copying signers and editing lapsed.conf in prose.
commands_before() {
  sed -i 's/```sh$/```bash/' "$old/docs/login.md"
  root=$old runbook $old_page "Do it"
  root=$old runbook docs/operations/backup.md "Do it"
  root=$old runbook docs/login.md "Set it up"
  root=$old runbook docs/databases.md "With a cluster of three nodes"
  root=$old runbook docs/tutorial.md PostgreSQL 1 2 | grep -v '^apt-get'
  runbook $page "Give users access" 2 3 4 | sed '0,/lapse login/{/lapse login/d}'
}

fresh() {
  local name
  for name in "$@"; do
    if [ -d "$work/$name" ]; then machine_wipe "$name"; else machines_start "$name"; fi
    cat "$work/provider.pem" >>"$work/$name/disk/etc/ssl/certs/ca-certificates.crt"
  done
}

# refused WORDS <<<SCRIPT: asserts that SCRIPT fails with an error that contains WORDS.
refused() {
  ! in_plan >"$work/printed" 2>&1 || die "the command succeeded, but should fail with \"$1\": $(tail -n 5 "$work/printed")"
  grep -q "$1" "$work/printed" || die "the error should contain \"$1\": $(tail -n 15 "$work/printed")"
}

# Sets up the company's existing infrastructure: machines, a database and an OpenID provider. The name of a browser identifies its user.
company_before_lapse() {
  [ -z "${provider:-}" ] || kill "$provider"
  fresh admin laptop backup db1 "${nodes[@]}"
  machine_gets_database db1
  on_machine laptop <<<'apt-get install --yes curl' >"$work/log" 2>&1
  PYTHONPATH=$root ip netns exec "$switch-admin" /usr/bin/python3 - "$work/provider".{pem,key} <<'END' &
import sys, threading
from tests.support.issuer import Issuer

class Provider(Issuer):
    def authorize(self, request, form):
        self.person = request.headers["User-Agent"]
        super().authorize(request, form)

with Provider(address=("0.0.0.0", 443)) as provider:
    provider.at("admin.example.net", *sys.argv[1:])
    provider.people = {"dev1": {"preferred_username": "dev1", "groups": []}, "oncall": {"preferred_username": "oncall", "groups": ["dba"]}}
    threading.Event().wait()
END
  provider=$!
}

as_person() {
  { printf '%s\n' "printf '#!/bin/sh\nexec curl -sL -A $1 \"\$1\"\n' >browser-$1; chmod +x browser-$1" \
    "export BROWSER=/root/browser-$1 XDG_CONFIG_HOME=/root/$1"; cat; } | on_machine laptop
}

first_select() {
  local asking grant=
  say "plan.md: Give users access"
  runbook $page "Give users access" 1 | sed 's/login.corp.example/admin.example.net/' | on_machine admin
  runbook $page "Give users access" 2 | on_machine laptop >"$work/log" 2>&1 || die "$(tail -n 5 "$work/log")"
  : >"$work/dev1"
  runbook $page "Give users access" 3 | as_person dev1 >"$work/dev1" 2>&1 &
  asking=$!
  until grant=$(grep -oE -m 1 '\b[0-9A-Z]{26}\b' "$work/dev1" | head -n 1) && [ -n "$grant" ]; do
    kill -0 $asking 2>/dev/null || die "dev1 could not request access: $(cat "$work/dev1")"
    sleep 0.2
  done
  { echo "GRANT=$grant"; runbook $page "Give users access" 4; } | as_person oncall
  wait $asking || die "dev1's query returned no result: $(cat "$work/dev1")"
  grep '4711 | new' "$work/dev1"
}

no_key_has_travelled() {
  local name key
  say "each key is on one machine"
  for name in admin backup db1 "${nodes[@]}"; do
    grep -rlI 'BEGIN PRIVATE KEY' "$work/$name/disk"/{etc/lapse,root,tmp} 2>/dev/null | while read -r key; do
      echo "$(openssl pkey -in "$key" -pubout | sha256sum | cut -c -16) ${key#"$work/"}"
    done || true
  done >"$work/keys"
  [ "$(wc -l <"$work/keys")" -ge 9 ] && [ -z "$(cut -d ' ' -f 1 "$work/keys" | sort | uniq -d)" ] || die "$(cat "$work/keys")"
  [ "$(grep -o ' admin/.*' "$work/keys")" = " admin/disk/root/prod/pki/operator.key" ] || die "keys in clear text: $(cat "$work/keys")"
}

# has_only_packages MACHINE PACKAGE...
has_only_packages() {
  local installed
  installed=$(on_machine "$1" <<<"dpkg-query -W -f '\${db:Status-Status} \${Package}\n' '*lapse*'" | sed -n 's/^installed //p' | xargs)
  [ "$installed" = "${*:2}" ] || die "$1 should have only the packages ${*:2}, but has: $installed"
}

node_pids() {
  local node
  for node in "${nodes[@]}"; do on_machine "$node" <<<'systemctl show --value -p MainPID lapsed'; done
}

round_straight() {
  local began n name pids typed="a passphrase for tests"
  company_before_lapse
  say "plan.md: Install the nodes"
  began=$SECONDS
  runbook $page "Install the nodes" >"$work/admin/disk/root/commands"
  # The passphrase is typed only at its prompt, because apt would consume earlier input.
  : >"$work/terminal"
  # shellcheck disable=SC2094
  { for n in 'Passphrase of' 'Repeat the passphrase'; do
      until grep -q "$n" "$work/terminal"; do sleep 0.2; [ ! -e "$work/over" ] || exit; done
      echo "$typed"
    done
    until [ -e "$work/over" ]; do sleep 0.2; done
  } | { nsenter -t "$(pgrep -P "${machine_pid[admin]}" | head -n 1)" --mount --uts --ipc --net --pid -- \
    env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin SHELL=/bin/bash script -qec 'cd /root; . <(echo set -e; cat commands)' /dev/null \
    >"$work/terminal" && n=0 || n=$?; echo "$n" >"$work/over"; }
  sed -n '/^The plan for/,$p' "$work/terminal"
  [ "$(cat "$work/over")" = 0 ] || die "the commands have failed: $(tail -n 5 "$work/terminal")"
  ! grep -q "$typed" "$work/terminal" || die "the terminal shows the passphrase"
  first_select
  n=$({ runbook $page "Install the nodes"; runbook $page "Give users access"; } | count_commands)
  figures="$n commands, $(((SECONDS - began) / 60)) min $(((SECONDS - began) % 60)) s"
  figures+="; without a plan: $(commands_before | count_commands) commands"
  say "$figures"
  [ "$n" -le 15 ] || die "more than 15 commands"
  no_key_has_travelled
  for name in backup "${nodes[@]}"; do has_only_packages "$name" lapse-client lapse-server; done
  has_only_packages db1 lapse-client lapse-proxy
  has_only_packages admin lapse-client
  on_machine db1 <<<'PGPASSWORD=shop psql -h localhost -U shop orders -c ""' || die "the application is locked out"

  say "a second run without the CA keys changes nothing"
  pids=$(node_pids)
  in_plan <<<'mkdir ../safe; mv pki/*ca.key ../safe; was=$(lapse cluster roles list); ./run.sh >/dev/null; mv ../safe/* pki; [ "$(lapse cluster roles list)" = "$was" ]'
  [ "$(node_pids)" = "$pids" ] || die "a node was restarted without a reason"

  say "a setting changes in the plan, and one on a machine"
  in_plan <<<"printf '[log]\nlevel = warn\n' >>node1/lapsed.conf; ./run.sh nodes" | grep 'node1 was restarted'
  on_machine lapse1 <<<"grep 'level = warn' /etc/lapse/lapsed.conf; echo '# by hand' >>/etc/lapse/lapsed.conf"
  refused 'was changed on this machine' <<<"echo '# in the plan' >>node1/lapsed.conf; ./run.sh nodes"
  in_plan <<<'scp lapse1:/etc/lapse/lapsed.conf node1; grep "by hand" node1/lapsed.conf'

  say "another plan leaves a node's data alone"
  refused 'has data of another node or cluster' <<<'lapse cluster plan --out ../other lapse1.example.org; ../other/run.sh'

  say "a node that has lost its data cannot rejoin with its old ID"
  on_machine lapse2 <<<'systemctl stop lapsed; rm -r /var/lib/lapse/*'
  refused 'must not rejoin' <<<'rm node2/initialised; ./run.sh nodes' # Only the machine records the earlier initialization.
  fresh lapse2
  refused 'must not rejoin' <<<'touch node2/initialised; ./run.sh' # Only the plan records the earlier initialization.
  on_machine lapse2 <<<'[ -z "$(ls /var/lib/lapse)" ]'
  in_plan <<<'lapse cluster plan --out . --replace lapse2.example.org lapse2.example.org; ./run.sh; lapse cluster status' | sed -n '/^NODE /,$p' | tee "$work/printed"
  grep -qE '^4 +lapse2.* voter' "$work/printed" && ! grep -q '^2 ' "$work/printed" || die "node 4 has not replaced node 2"
}

round_interrupted() {
  local name runs=1 steps=''
  company_before_lapse
  # Bash runs this hook before each command of the scripts. It kills the script once at each location, and records the location in a file, because
  # its output may be redirected to a log. It must not match regular expressions, which would overwrite the script's BASH_REMATCH.
  cat >"$work/interrupt" <<'END'
interrupt() {
  local changes='@(mv|cp|???owner|chown|touch|date|apt-get install|systemctl @(enable|restart)|output=|sql @(--single|-c ?SELECT pg_catalog)|with_passphrase|lapse @(cluster roles|profile add))*'
  [[ $BASH_COMMAND != '"step_$step"'* ]] || echo "$step" >/root/step
  [[ $BASH_COMMAND = $changes ]] || return 0
  local place="${0##*/} ${BASH_LINENO[*]:0:3} $BASH_COMMAND"
  if grep -qsxF "$place" /root/interrupted; then return 0; fi
  echo "$place" >>/root/interrupted
  kill -KILL $$ "$BASHPID"
}
if [[ $0 = */run.sh || $0 = */install.sh ]]; then set -T; trap interrupt DEBUG; fi
END
  for name in admin lapse2 db1 backup; do
    cp "$work/interrupt" "$work/$name/disk/root"
    echo 'export BASH_ENV=/root/interrupt' >"$work/$name/disk/root/.bashrc"
  done
  printf 'ControlMaster auto\nControlPath /run/ssh-%%h\nControlPersist yes\n' >>"$work/admin/disk/root/.ssh/config" # Reuses connections.
  # Also kills apt between unpacking and configuring.
  echo 'post-invoke=if [ $DPKG_HOOK_ACTION = unpack ] && mkdir /root/apt-killed; then echo dpkg --configure >/root/interrupted; pkill -KILL apt-get; fi' \
    >"$work/lapse1/disk/etc/dpkg/dpkg.cfg.d/interrupt"
  say "plan.md: Install the nodes, with interruptions"
  runbook $page "Install the nodes" 1 2 | on_machine admin >"$work/log" 2>&1 || die "$(tail -n 5 "$work/log")"
  : >"$work/kills"
  until { echo 'cd; . ./.bashrc'; echo "$(runbook $page "Install the nodes" 3) $steps"; } | in_plan >"$work/printed" 2>&1; do
    (cd "$work" && grep -sH '' ./*/disk/root/interrupted || true) | sed 's,^\./,killed on ,; s,/disk/root/interrupted:,: ,' >"$work/kills.new"
    grep -vxFf "$work/kills" "$work/kills.new" | tee "$work/kills.last" ||
      die "run.sh failed without an interruption: $(tail -n 20 "$work/printed")"
    mv "$work/kills.new" "$work/kills"
    runs=$((runs + 1)) steps=''
    # Repeating the finished steps takes most of the time, so only every tenth run repeats them. The other runs start at the step that was killed.
    # After a kill on another machine, run.sh has continued, so all steps are repeated.
    ((runs % 10 == 0)) || grep -qv '^killed on admin:' "$work/kills.last" ||
      steps=$(grep -o "$(<"$work/admin/disk/root/step").*" <<<'keys prepare sign nodes others revoke check')
  done
  [ "$(wc -l <"$work/kills")" -gt 40 ] && [ -d "$work/lapse1/disk/root/apt-killed" ] ||
    die "too few kills: the interruptions don't work"
  say "run.sh finished in run $runs"
  in_plan <<<./run.sh >"$work/printed" 2>&1 || die "repeating all steps failed: $(tail -n 20 "$work/printed")"
  first_select
  no_key_has_travelled
}

round_company() {
  fresh admin lapse1
  on_machine lapse1 >"$work/log" 2>&1 <<'END'
apt-get install --yes sudo
useradd -m deploy
install -D -o deploy -m 600 .ssh/authorized_keys /home/deploy/.ssh/authorized_keys
rm .ssh/authorized_keys
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
END
  runbook $page "Install the nodes" 1 | on_machine admin >"$work/log" 2>&1
  say "installing with the company's CA"
  on_machine admin <<'END'
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=company -keyout company.key -out company-ca.pem 2>/dev/null
lapse cluster plan --out prod lapse1.example.org --packages . --external-ca company-ca.pem
printf 'User deploy\n' >>.ssh/config
END
  refused 'pki/node1.csr' <<<'./run.sh'
  local sign='sign() { openssl x509 -req -in pki/$1.csr -CA ../company-ca.pem -CAkey ../company.key -copy_extensions $2 -out pki/$1.pem; }'
  refused 'lacks the name spiffe://example.org/lapse/node/1' <<<"$sign; sign operator copy; sign node1 none; ./run.sh"
  in_plan <<<"$sign; sign node1 copy; ./run.sh; lapse whoami; [ ! -e pki/ca.key ]"
}

round_adopted() {
  local began pids
  fresh admin "${nodes[@]}"
  began=$SECONDS
  root=$old runbook $old_page "Do it" | on_machine admin >"$work/log" 2>&1 || die "$(tail -n 5 "$work/log")"
  say "manual installation of only the three nodes: $(root=$old runbook $old_page "Do it" | count_commands) commands, $((SECONDS - began)) s"
  pids=$(node_pids)
  on_machine admin <<<'apt-get install --yes openssl' >"$work/log" 2>&1
  runbook $page "Adopt a manually installed cluster" | in_plan
  [ "$(node_pids)" = "$pids" ] || die "a node was restarted"
  in_plan <<<'./run.sh renew node2; ssh lapse2 cat /etc/lapse/node.pem | cmp - pki/node2.pem; ! ssh lapse2 cat /etc/lapse/node.key | cmp -s - pki/node2.key'
}

machines_begin "${1:-$root/build-packages}"
code=
trap 'code=$?; [ -z "${provider:-}" ] || kill "$provider"; machines_end "$code"' EXIT
old=$work/before
mkdir "$old"
git -C "$root" archive $before_plans docs | tar -x -C "$old"
sed -i 's/lapse_[*]/lapse-client_*/' "$old/$old_page" # The command's package has been renamed.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=provider -addext subjectAltName=DNS:admin.example.net \
  -keyout "$work/provider.key" -out "$work/provider.pem" 2>/dev/null
[ $# -gt 1 ] || set -- "" straight interrupted company adopted
for round in "${@:2}"; do "round_$round"; done
say "the first day works${figures:+: $figures}"
