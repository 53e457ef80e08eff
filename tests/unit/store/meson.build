unit_programs += {
  'store': [files(
    'admin_roles_fixture.c', 'cluster/test_cluster_time.c', 'enforcement/test_barriers.c',
    'enforcement/test_exposure_windows.c', 'enforcement/test_exposures.c', 'enforcement/test_many_points.c',
    'enforcement/test_named_barriers.c', 'enforcement/test_points.c', 'enforcement/test_points_model.c',
    'enforcement/test_report_batches.c',
    'enforcement/test_probe_results.c', 'enforcement/test_standing_access.c', 'enforcement/test_use_records.c',
    'governed_fixture.c', 'grants/test_bulk_revocations.c', 'grants/test_bulk_revocations_random.c',
    'grants/test_provenance.c', 'grants/test_reviews.c', 'grants/test_scheduled_grants.c', 'grants/test_tokens.c', 'identity/test_accounts.c',
    'identity/test_local_domains.c', 'identity/test_locks.c', 'identity/test_logins.c',
    'identity/test_former_users.c',
    'identity/test_person_locks.c', 'identity/test_responsible.c', 'lifecycle/test_leavers.c',
    'lifecycle/test_movers.c', 'lifecycle/test_movers_random.c', 'logins_fixture.c', 'lookup/test_extensions.c',
    'lookup/test_role_grants.c', 'lookup/test_rules.c', 'movers_fixture.c', 'operations/test_apply_approve.c',
    'operations/test_change_sets.c', 'operations/test_command.c', 'operations/test_offers.c',
    'operations/test_point_extensions.c', 'operations/test_presenters.c', 'points_fixture.c',
    'policy/test_admin_roles_model.c', 'policy/test_campaign_scope.c', 'policy/test_eligibility.c',
    'policy/test_policies.c', 'policy/test_policy_limits.c', 'policy/test_role_expiry.c', 'snapshot/test_snapshot.c',
    'state/test_object_table.c', 'state/test_subject_index.c', 'store_fixture.c', 'store_model.c',
    'store_policy_fixture.c', 'tasks/test_task_abuse.c', 'tasks/test_task_refusals.c', 'tasks/test_tasks.c',
    'tasks_fixture.c', 'test_store.c', 'test_store_model.c', 'test_store_quotas.c'),
    [store_dep, threads_dep]],
  # Counts executed basic blocks, so it has its own instrumented copy of the store, with a fixed hash seed.
  'store-growth': [files(
    'admin_roles_fixture.c', 'governed_fixture.c', 'logins_fixture.c', 'store_fixture.c', 'test_store_growth.c'),
    declare_dependency(dependencies: model_dep, link_with: static_library('lapse-store-counted', store_sources, dependencies: model_dep,
      c_args: ['-fsanitize-coverage=trace-pc', '-Dgetentropy=get_fixed_entropy', '-g0'], implicit_include_directories: false,
      override_options: ['optimization=0', 'b_sanitize=none'], build_by_default: false))],
  # Tests compatibility with nodes of the next release.
  'store-next': [files(
    'cluster/test_feature_level.c', 'points_fixture.c', 'random_commands.c', 'random_logins.c',
    'snapshot/test_restore_equivalence.c', 'store_fixture.c') +
    next_levels, [store_dep, threads_dep]],
}
store_fixture = files('store_fixture.c')
