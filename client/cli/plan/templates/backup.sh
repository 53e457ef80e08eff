#!/bin/bash
# Sets up the backups of the cluster @NAME@ and of its audit log on @HOST@.
# Run it on that machine as root, with the other files of this directory. run.sh does this for you.
#
#   install.sh prepare   installs the packages, and creates a key and its signing request in /etc/lapse/plan/@TOKEN@/backup/backup.csr
#   install.sh start     starts the timers and takes the first backups. Requires backup.pem, ca.pem and the operator role
#
# If this directory has a program named copy-backups, it is run after each audit backup to copy the backups to another site.
#
# `lapse cluster plan` overwrites this file.
set -euo pipefail
cd "$(dirname "$0")"
part=backup token=@TOKEN@ identity=spiffe://@DOMAIN@/workload/backup
. ./common.sh

step_prepare() {
  is_ours backup.env
  install_package lapse-server
  request backup $identity
}

run_now() { systemctl restart "$1" || die "$1 failed:"$'\n'"$(journalctl -u "$1" -n 5 -o cat)"; }

start_audit_backup() {
  if ! systemctl cat lapse-audit-backup.timer &>/dev/null; then
    echo "$part on $HOSTNAME: warning: the audit log is not backed up; upgrade the package lapse-server, and run run.sh again" >&2
    return
  fi
  if [ -e copy-backups ] && is_new copy-backups; then
    install_file copy-backups /etc/lapse/copy-backups 755
    run_now lapse-audit-backup
    remember copy-backups
  elif ! systemctl is-enabled --quiet lapse-audit-backup.timer; then
    run_now lapse-audit-backup
  fi
  systemctl enable --quiet --now lapse-audit-backup.timer
}

step_start() {
  install_certificate backup lapse-backup $identity
  install_file ca.pem /etc/lapse/ca.pem
  remember ca.pem
  install_file backup.env /etc/lapse/backup.env
  if is_new backup.env; then
    systemctl enable --quiet --now lapse-backup.timer
    run_now lapse-backup
    remember backup.env
  fi
  start_audit_backup
}

run_step "$@"
