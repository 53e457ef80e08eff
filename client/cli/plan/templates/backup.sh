#!/bin/bash
# Lets @HOST@ back up the cluster @NAME@ each night. Run it there as root, with the other files of this directory; run.sh does that.
#
#   install.sh prepare   the packages; a key, and its signing request in /etc/lapse/plan/@TOKEN@/backup/backup.csr
#   install.sh start     the timer, and a first backup. Needs backup.pem, ca.pem, and the role operator for its identity
#
# `lapse cluster plan` writes this file anew.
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
    systemctl restart lapse-backup || die "the backup has failed:"$'\n'"$(journalctl -u lapse-backup -n 5 -o cat)"
    remember backup.env
  fi
}

run_step "$@"
