# The store knows base and the shared vocabulary: no I/O, no clock, no threads of its own.
store_lib = static_library('lapse-store',
  files(
    'memory/item_pool.c', 'memory/order.c', 'memory/slabs.c', 'memory/strings.c', 'memory/table.c'),
  files(
    'state/barriers.c', 'state/digest.c', 'state/exposure_index.c', 'state/extra_approvals.c', 'state/index.c', 'state/keys.c',
    'state/object_table.c', 'state/parent_index.c', 'state/point_table.c', 'state/records.c', 'state/requesters.c', 'state/roles.c',
    'state/sessions.c', 'state/slots.c', 'state/task_grants.c', 'state/timers.c'),
  files(
    'governance/accounts.c', 'governance/accounts_index.c', 'governance/campaigns.c', 'governance/certificates.c', 'governance/change_sets.c', 'governance/cluster.c', 'governance/cluster_time.c', 'governance/domains.c', 'governance/doors.c', 'governance/eligibility.c', 'governance/eligibility_index.c', 'governance/epochs.c', 'governance/extensions.c', 'governance/feature_level.c', 'governance/governance.c',
    'governance/leavers.c', 'governance/scim_resources.c', 'governance/scim_senders.c'),
  files(
    'governance/groups.c', 'governance/hooks.c', 'governance/issuers.c', 'governance/locks.c', 'governance/login_shares.c', 'governance/logins.c', 'governance/policies.c', 'governance/policy_usage.c',
    'governance/reviews.c', 'governance/role_grants.c', 'governance/role_terms.c', 'governance/rules.c', 'governance/standing.c', 'governance/tokens.c', 'governance/transition.c'),
  files(
    'governance/basis.c', 'governance/holds.c', 'governance/lifecycle.c', 'governance/movers.c', 'governance/responsible.c'),
  files(
    'governance/task_requests.c', 'governance/tasks.c'),
  files(
    'enforcement/apply_points.c', 'enforcement/barrier_steps.c', 'enforcement/bulk_revocation_match.c',
    'enforcement/bulk_revocation_walk.c', 'enforcement/bulk_revocations.c', 'enforcement/point_owners.c',
    'enforcement/catalogs.c', 'enforcement/exposure_evidence.c', 'enforcement/exposure_match.c',
    'enforcement/exposures.c', 'enforcement/use_records.c'),
  files(
    'snapshot/restore.c', 'snapshot/restore_points.c', 'snapshot/snapshot_grant.c', 'snapshot/view.c',
    'snapshot/view_points.c'),
  files(
    'operations/apply.c', 'operations/apply_approve.c', 'operations/apply_request.c', 'operations/binding.c',
    'operations/command_validate.c', 'operations/known.c', 'operations/offers.c', 'operations/points.c', 'operations/presenters.c', 'operations/query.c', 'operations/store.c', 'operations/waiting.c'),
  implicit_include_directories: false, # our limits.h is not libc's
  override_options: busy_options, dependencies: model_dep)
store_dep = declare_dependency(link_with: store_lib, dependencies: model_dep)
