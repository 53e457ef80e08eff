# The store depends only on base and proto. It uses no I/O, clock or threads.
store_sources = [
  files(
    'memory/item_pool.c', 'memory/sorted_list.c', 'memory/slabs.c', 'memory/strings.c', 'memory/table.c'),
  files(
    'state/accessors.c', 'state/barriers.c', 'state/digest.c', 'state/exposure_index.c', 'state/extra_approvals.c',
    'state/grant_keys.c', 'state/index.c', 'state/keys.c', 'state/object_table.c', 'state/parent_index.c', 'state/point_table.c', 'state/records.c',
    'state/requesters.c', 'state/roles.c', 'state/sessions.c', 'state/slots.c', 'state/subject_index.c',
    'state/task_grants.c', 'state/timers.c'),
  files(
    'lookup/account_lookup.c', 'lookup/accounts_index.c', 'lookup/bulk_revocation_match.c', 'lookup/campaign_lookup.c',
    'lookup/cluster_lookup.c', 'lookup/eligibility_index.c', 'lookup/extensions.c', 'lookup/grant_filter.c',
    'lookup/grant_state.c', 'lookup/groups.c', 'lookup/hold_lookup.c', 'lookup/leaver_lookup.c', 'lookup/lock_lookup.c',
    'lookup/login_lookup.c', 'lookup/login_quotas.c', 'lookup/object_orders.c',
    'lookup/permissions.c', 'lookup/point_lookup.c', 'lookup/policy_index.c',
    'lookup/review_index.c', 'lookup/role_expiry_lookup.c', 'lookup/role_grants.c', 'lookup/role_lookup.c', 'lookup/rules.c',
    'lookup/scim_lookup.c'),
  files(
    'changes/barrier_storage.c', 'changes/events.c', 'changes/objects.c'),
  files(
    'tasks/earlier_denials.c', 'tasks/task_requests.c', 'tasks/tasks.c'),
  files(
    'enforcement/apply_points.c', 'enforcement/barrier_queries.c', 'enforcement/barrier_steps.c',
    'enforcement/catalogs.c', 'enforcement/exposure_evidence.c',
    'enforcement/exposure_match.c', 'enforcement/exposure_operations.c', 'enforcement/exposure_search.c',
    'enforcement/exposure_summary.c', 'enforcement/exposures.c', 'enforcement/point_owners.c',
    'enforcement/probe_results.c', 'enforcement/standing_access.c', 'enforcement/use_records.c',
    'enforcement/validate_points.c'),
  files(
    'grants/bulk_revocation_walk.c', 'grants/bulk_revocations.c', 'grants/families.c', 'grants/mover_queue.c',
    'grants/retention.c', 'grants/reviews.c', 'grants/task_end.c', 'grants/token_index.c', 'grants/tokens.c',
    'grants/transition.c'),
  files(
    'policy/basis.c', 'policy/campaigns.c', 'policy/eligibility.c', 'policy/policies.c', 'policy/policy_decision.c',
    'policy/policy_usage.c', 'policy/role_expiry.c'),
  files(
    'identity/accounts.c', 'identity/issuers.c', 'identity/leaver_records.c', 'identity/lifted_locks.c',
    'identity/local_domains.c', 'identity/lock_records.c', 'identity/locks.c', 'identity/login_records.c', 'identity/logins.c',
    'identity/offline_certificates.c', 'identity/responsible.c'),
  files(
    'lifecycle/hold_commands.c', 'lifecycle/holds.c', 'lifecycle/leavers.c', 'lifecycle/lifecycle_settings.c',
    'lifecycle/movers.c', 'lifecycle/scim_clients.c', 'lifecycle/scim_resources.c'),
  files(
    'cluster/cluster.c', 'cluster/cluster_time.c', 'cluster/epochs.c', 'cluster/feature_level.c', 'cluster/webhook_cursors.c'),
  files(
    'operations/apply.c', 'operations/apply_advance.c', 'operations/apply_approve.c', 'operations/apply_end.c',
    'operations/apply_request.c', 'operations/apply_roles.c', 'operations/binding.c', 'operations/change_sets.c',
    'operations/command_needs.c', 'operations/command_table.c', 'operations/command_validate.c', 'operations/decision.c',
    'operations/known_names.c', 'operations/limit_usage.c', 'operations/object_kinds.c', 'operations/offers.c', 'operations/points.c',
    'operations/presenters.c', 'operations/query.c', 'operations/remaining_access.c', 'operations/store.c',
    'operations/waiting.c'),
  files(
    'snapshot/restore.c', 'snapshot/restore_points.c', 'snapshot/snapshot_grant.c', 'snapshot/view.c', 'snapshot/view_points.c')]
store_lib = static_library('lapse-store', store_sources,
  implicit_include_directories: false, # store/limits.h must not hide the C library's limits.h.
  override_options: busy_options, dependencies: model_dep)
store_dep = declare_dependency(link_with: store_lib, dependencies: model_dep)
