# The roles of the plan's parts. run.sh sources this file, and `lapse cluster plan` overwrites it.
#
# A role is written as the arguments of `lapse cluster roles set`, such as "enforcer --scope web/*,api/*". Each part has:
#
#   role[PART]         the role that the plan requires
#   PART/has-role      the role that the plan has last assigned; PART/role-time has the time of that assignment
#   PART/certify-role  exists if the role is to be certified, because `run.sh renew` has renewed the part's certificate
#
# The plan changes a role only while the cluster still has the one in has-role. Any other role is the decision of an
# operator, or the result of an expiry. A scope changes in this order, so that the running service keeps its access:
#
#   add the new patterns --> install the configuration --> an operator restarts the service --> remove the old patterns
# shellcheck shell=bash disable=SC2154 # run.sh defines the global variables.

member_of() { echo "spiffe://$domain/${principal[$1]}"; }
scope_of() { if [[ $1 = *" --scope "* ]]; then echo "${1##* }"; else echo '*'; fi; }

# list_uncovered SCOPE OTHER-SCOPE: prints the patterns of the first scope that the other one does not cover.
list_uncovered() {
  local pattern patterns other others uncovered=
  IFS=, read -ra patterns <<<"$1"
  IFS=, read -ra others <<<"$2"
  for pattern in "${patterns[@]}"; do
    for other in "${others[@]}"; do
      if [[ $pattern = "$other" || ($other = *\* && $pattern = "${other%\*}"*) ]]; then continue 2; fi
    done
    uncovered+=,$pattern
  done
  echo "${uncovered#,}"
}

# includes_role ROLE OTHER-ROLE: succeeds if the first role permits everything that the plan needs the other one for.
includes_role() { [[ " $1 " = *" ${2%% *} "* && -z $(list_uncovered "$(scope_of "$2")" "$(scope_of "$1")") ]]; }
is_same_role() { [ "${1% --scope *}" = "${2% --scope *}" ] && includes_role "$1" "$2" && includes_role "$2" "$1"; }

# Sets `roles` to the cluster's role assignments. The read requires a quorum. After a failure, it is not attempted again.
read_roles() {
  local code=0 remedy
  [ -z "${has_read_failed:-}" ] || return 1
  roles=$(lapse cluster roles list --timeout "${LAPSE_TIMEOUT:-1m}" 2>&1) || code=$?
  case $code in
  0) return 0 ;;
  2) remedy="If a certificate has expired, run: ./run.sh renew. If the role of the plan's operator has expired, another operator runs: lapse cluster roles set $(member_of operator) operator" ;;
  4) remedy="Check that a majority of the nodes is running, the client port (7400) from here, and the next port between the nodes" ;;
  *) remedy="Correct that error" ;;
  esac
  has_read_failed=yes
  postpone cluster "the plan's operator cannot read its state: $(first_error "$roles"). $remedy"
  return 1
}

# read_role PART: sets `actual` to the part's role in the cluster, and `recorded` to has-role. Both may be empty.
read_role() {
  read_roles || { postpone "$1" "its role and settings were not checked, because the cluster's state cannot be read" && return 1; }
  actual=$(awk -v member="$(member_of "$1")" '$1 == member { gsub(",", " ", $2); print $2 ($3 == "-" ? "" : " --scope " $3) }' <<<"$roles")
  recorded=
  [ ! -e "$1/has-role" ] || recorded=$(<"$1/has-role")
}

# set_role PART ROLE
set_role() {
  local words output
  announce "$1: assigning the role $2"
  read -ra words <<<"$2"
  if ! output=$(lapse cluster roles set "$(member_of "$1")" "${words[@]}" --yes --until committed --timeout "${LAPSE_TIMEOUT:-1m}" 2>&1); then
    postpone "$1" "its role could not be assigned: $(first_error "$output")"
    return 1
  fi
  date +%s >"$1/role-time"
  echo "$2" >"$1/has-role"
}

# last_role_change MEMBER: prints the revision of the last audit record about the member's roles, or 0.
last_role_change() {
  local records
  records=$(lapse audit query --type ROLES_CHANGED --output json --timeout "${LAPSE_TIMEOUT:-1m}") || return 1
  { echo 0; grep -F "\"member\":\"$1\"" <<<"$records" | grep -oP '"revision":"?\K[0-9]+' || true; } | sort -n | tail -n 1
}

# assign_first_role PART: an older copy of the plan lacks has-role, so the audit log decides whether the part is new.
# The removal of an earlier part with the same name does not count. has-no-role is empty if its revision was unreadable.
assign_first_role() {
  local revision retired=0
  revision=$(last_role_change "$(member_of "$1")") ||
    { postpone "$1" "its role was not assigned, because the audit log cannot be read; see the error above" && return 1; }
  [ ! -e "removed/$1/has-no-role" ] || retired=$(<"removed/$1/has-no-role")
  ((revision <= ${retired:-$revision})) || { report_role "$1" "its role has expired or was removed" && return 1; }
  set_role "$1" "${role[$1]}"
}

# report_role PART DIFFERENCE
report_role() {
  local arguments=${role[$1]}
  [[ $arguments != *" --scope "* ]] || arguments="${arguments% *} '$(scope_of "$arguments")'"
  rm -f "$1/role-time" # A restore must not repeat the plan's assignment.
  postpone "$1" "$2, which run.sh does not undo. See why with 'lapse audit query --type ROLES_CHANGED'. To assign the plan's role, run: lapse cluster roles set $(member_of "$1") $arguments"
}

# widen_role PART: gives the part all that its new configuration needs, and takes nothing away. If the part lacks
# something that the plan must not assign, it postpones the part and returns 1.
widen_role() {
  local actual recorded wanted=${role[$1]} both
  read_role "$1" || return 1
  both=$(list_uncovered "$(scope_of "${recorded:-$wanted}")" "$(scope_of "$wanted")")
  both=$wanted${both:+,$both}
  if [[ -z $actual && -z $recorded ]]; then
    assign_first_role "$1"
  elif [ -z "$actual" ]; then
    report_role "$1" "its role has expired or was removed" && return 1
  elif is_same_role "$actual" "$wanted"; then
    echo "$wanted" >"$1/has-role"
  elif is_same_role "$actual" "$both"; then
    echo "$both" >"$1/has-role"
  elif is_same_role "$actual" "$recorded"; then
    set_role "$1" "$both"
  elif includes_role "$actual" "$wanted" && is_same_role "${recorded:-$wanted}" "$wanted"; then
    warn "$1 has the role '$actual', but the plan requires only '$wanted'"
  else
    report_role "$1" "its role was changed outside this copy of the plan to '$actual'" && return 1
  fi
}

# narrow_role PART REGISTERED-SCOPE: removes the patterns that the plan no longer has, once the service does not use them.
narrow_role() {
  local actual recorded unwanted
  read_role "$1" || return 1
  if ! is_same_role "$actual" "$recorded" || is_same_role "$actual" "${role[$1]}"; then return 0; fi
  unwanted=$(list_uncovered "$2" "$(scope_of "${role[$1]}")")
  if [ -z "$unwanted" ]; then
    set_role "$1" "${role[$1]}"
  else
    postpone "$1" "its role keeps $unwanted, which the running service requires. At a suitable time, run on ${host[$1]}: systemctl restart ${package[$1]}"
  fi
}

# certify_role PART: extends a workload's role in the name of the plan's operator. A role that a campaign reviews, or
# that an operator has changed or assigned only briefly, needs a decision that a routine renewal must not make.
certify_role() {
  local actual recorded member table expiries output
  [ -e "$1/certify-role" ] || return 0
  member=$(member_of "$1")
  read_role "$1" || return 1
  if ! { table=$(lapse cluster roles list --standing) && expiries=$(lapse cluster roles list --standing --output json); }; then
    postpone "$1" "the expiry of its role cannot be read; see the error above"
    return 1
  fi
  if ! is_same_role "$actual" "${role[$1]}" || grep -qP "^\Q$member\E .* campaign \S+ requires" <<<"$table" ||
    grep -qP "\"member\": ?\"\Q$member\E\".*\"short_lived\": ?true" <<<"$expiries"; then
    postpone "$1" "its role was not extended, because it awaits a campaign's review or was changed by an operator. If it is still needed, run: lapse cluster roles certify $member"
    rm "$1/certify-role"
    return 1
  fi
  announce "$1: extending its role"
  if ! output=$(lapse cluster roles certify "$member" --reason "run.sh has renewed the certificate" 2>&1); then
    postpone "$1" "its role could not be extended: $(first_error "$output")"
    return 1
  fi
  rm "$1/certify-role"
}

# report_kept_role PART: if all operators' roles expire together, the cluster keeps them until one of them is certified.
report_kept_role() {
  local member table
  member=$(member_of "$1")
  if ! table=$(lapse cluster roles list --standing --timeout "${LAPSE_TIMEOUT:-1m}" 2>&1); then
    postpone "$1" "the expiry of its role cannot be read: $(first_error "$table")"
  elif grep -qP "^\Q$member\E .* EXPIRED: " <<<"$table"; then
    postpone "$1" "its role has expired, and is kept only until another operator's role is certified. If it is still needed, run: lapse cluster roles certify $member"
  fi
}

# After a renewal, shows when the roles expire. A person's role is never extended here, because that needs a second person.
show_role_expiries() {
  [ -e renewal ] && read_roles || return 0
  announce "roles that expire; renewing a person's certificate does not extend them"
  lapse cluster roles list --standing || { postpone cluster "the expiry of the roles cannot be read; see the error above" && return; }
  echo "For each person who needs a role until the next renewal, another operator runs: lapse cluster roles certify MEMBER"
  rm renewal
}
