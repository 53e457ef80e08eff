#!/bin/bash
# Installs an agent on @HOST@.
# Run it on that machine as root, with the other files of this directory. run.sh does this for you.
#
#   install.sh prepare   installs the packages, and creates a key and its signing request in
#                        /etc/lapse/plan/@TOKEN@/@PART@/agent.csr
#   install.sh start     starts the service, or reloads it. Requires agent.pem, ca.pem and the enforcer role
#   install.sh certificate
#                        installs only agent.pem and ca.pem
#   install.sh trust     installs only ca.pem
#   install.sh remove    stops the service, and deletes its key
#
# `lapse cluster plan` overwrites this file. Your own settings belong in agent.conf.
set -euo pipefail
cd "$(dirname "$0")"
part=@PART@ token=@TOKEN@
identity=spiffe://@DOMAIN@/proxy/$part
. ./common.sh

step_prepare() {
  is_ours agent.conf
  install_package lapse-agent
  refuse_older_crls
  request agent $identity
}

# Prints the settings that a reload does not apply.
startup_settings() { awk '{ gsub(/^[ \t]+|[ \t\r]+$/, "") } /^\[/ { is_live = /^\[ *(map |log *\])/ } !is_live && /^[^#;[]/' "$1"; }
list_scope() { sed -nE 's/^\s*scope\s*[=:]\s*(\S+).*/\1/p' "$1" | sort; }

suggest_restart() { echo "$part has $1. A restart closes its sessions if a listener or a port has changed, or if its scope is narrower, so run this at a suitable time: systemctl restart lapse-agent"; }

step_certificate() {
  install_ca_file
  install_certificate agent lapse-agent $identity
}

step_start() {
  local running=$state/agent.conf.running
  step_certificate
  lapse agent --config agent.conf --check-config >/dev/null
  note_running_config lapse-agent agent.conf
  install_file agent.conf /etc/lapse/agent.conf
  if ! systemctl is-active --quiet lapse-agent; then
    systemctl enable --quiet --now lapse-agent || die_with_log lapse-agent
  elif [ -n "$(comm -23 <(list_scope /etc/lapse/agent.conf) <(list_scope "$running"))" ]; then
    # A reload would apply maps for resources that the running agent denies, because they are outside its scope.
    suggest_restart "a new scope, so none of its new settings and maps is in effect yet"
  else
    ! is_new agent.conf || systemctl reload lapse-agent || die_with_log lapse-agent
    cmp -s <(startup_settings /etc/lapse/agent.conf) <(startup_settings "$running") || suggest_restart "new settings"
  fi
  remember agent.conf
}

step_remove() { uninstall agent agent.conf lapse-agent; }

run_step "$@"
