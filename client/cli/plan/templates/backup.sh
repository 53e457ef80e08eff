#!/bin/bash
# Sets up a nightly backup of the cluster @NAME@ on @HOST@.
# Run it on that machine as root, with the other files of this directory. run.sh does this for you.
#
#   install.sh prepare   installs the packages, and creates a key and its signing request in /etc/lapse/plan/@TOKEN@/backup/backup.csr
#   install.sh start     starts the timer and takes a first backup. Requires backup.pem, ca.pem and the operator role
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

step_start() {
  install_certificate backup lapse-backup $identity
  install_file ca.pem /etc/lapse/ca.pem
  remember ca.pem
  install_file backup.env /etc/lapse/backup.env
  if is_new backup.env; then
    systemctl enable --quiet --now lapse-backup.timer
    systemctl restart lapse-backup || die "the backup failed:"$'\n'"$(journalctl -u lapse-backup -n 5 -o cat)"
    remember backup.env
  fi
}

run_step "$@"
