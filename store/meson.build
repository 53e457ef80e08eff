# The store knows base and the shared vocabulary: no I/O, no clock, no threads of its own.
store_lib = static_library('lapse-store',
  files(
    'memory/item_pool.c', 'memory/order.c', 'memory/slabs.c', 'memory/strings.c', 'memory/table.c'),
  files(
    'state/barriers.c', 'state/digest.c', 'state/exposure_index.c', 'state/extra_approvals.c', 'state/index.c', 'state/keys.c',
    'state/object_table.c', 'state/parent_index.c', 'state/point_table.c', 'state/records.c', 'state/requesters.c',
    'state/roles.c', 'state/sessions.c', 'state/slots.c', 'state/task_grants.c', 'state/timers.c'),
  files(
    'lookup/accounts_index.c', 'lookup/bulk_revocation_match.c', 'lookup/eligibility_index.c', 'lookup/extensions.c',
    'lookup/groups.c', 'lookup/login_shares.c', 'lookup/role_grants.c', 'lookup/rules.c'),
  files(
    'tasks/task_requests.c', 'tasks/tasks.c'),
  files(
    'enforcement/apply_points.c', 'enforcement/barrier_steps.c', 'enforcement/catalogs.c', 'enforcement/exposure_evidence.c',
    'enforcement/exposure_match.c', 'enforcement/exposures.c', 'enforcement/point_owners.c', 'enforcement/probe_results.c',
    'enforcement/standing_access.c', 'enforcement/use_records.c'),
  files(
    'grants/bulk_revocation_walk.c', 'grants/bulk_revocations.c', 'grants/reviews.c', 'grants/tokens.c', 'grants/transition.c'),
  files(
    'policy/basis.c', 'policy/campaigns.c', 'policy/eligibility.c', 'policy/policies.c', 'policy/policy_usage.c',
    'policy/role_expiry.c'),
  files(
    'identity/accounts.c', 'identity/issuers.c', 'identity/local_domains.c', 'identity/locks.c', 'identity/logins.c',
    'identity/offline_certificates.c', 'identity/responsible.c'),
  files(
    'lifecycle/holds.c', 'lifecycle/leavers.c', 'lifecycle/lifecycle_settings.c', 'lifecycle/movers.c',
    'lifecycle/scim_clients.c', 'lifecycle/scim_resources.c'),
  files(
    'cluster/cluster.c', 'cluster/cluster_time.c', 'cluster/epochs.c', 'cluster/feature_level.c', 'cluster/webhook_cursors.c'),
  files(
    'snapshot/restore.c', 'snapshot/restore_points.c', 'snapshot/snapshot_grant.c', 'snapshot/view.c', 'snapshot/view_points.c'),
  files(
    'operations/apply.c', 'operations/apply_approve.c', 'operations/apply_request.c', 'operations/binding.c',
    'operations/change_sets.c', 'operations/command_validate.c', 'operations/dispatch.c', 'operations/known_names.c',
    'operations/offers.c', 'operations/points.c', 'operations/presenters.c', 'operations/query.c', 'operations/store.c',
    'operations/waiting.c'),
  implicit_include_directories: false, # our limits.h is not libc's
  override_options: busy_options, dependencies: model_dep)
store_dep = declare_dependency(link_with: store_lib, dependencies: model_dep)
