unit_programs += {
  'store': [files(
    'governance/governed_fixture.c', 'governance/store_policy_fixture.c', 'governance/test_campaign_scope.c', 'governance/test_store_approvals.c',
    'governance/test_store_cluster_time.c', 'governance/test_store_domains.c', 'governance/test_store_probes.c', 'governance/test_store_standing.c', 'governance/test_store_eligibility.c',
    'governance/test_store_extensions.c', 'governance/test_store_locks.c', 'governance/logins_fixture.c', 'governance/test_store_accounts.c', 'governance/test_store_logins.c', 'governance/test_store_policies.c',
    'governance/test_store_policy_limits.c', 'governance/test_store_provenance.c', 'governance/test_store_reviews.c',
    'governance/admin_roles_fixture.c', 'governance/test_store_admin_roles_model.c', 'governance/test_store_role_grants.c', 'governance/test_store_role_expiries.c',
    'governance/movers_fixture.c', 'governance/test_store_movers.c', 'governance/test_store_movers_random.c',
    'governance/test_store_tokens.c', 'points_fixture.c', 'test_store_use.c', 'store_fixture.c', 'store_model.c', 'test_command.c',
    'governance/test_store_leavers.c', 'governance/test_store_person.c', 'governance/test_store_responsible.c',
    'governance/tasks_fixture.c', 'governance/test_store_task_abuse.c', 'governance/test_store_task_refusals.c', 'governance/test_store_tasks.c',
    'governance/test_store_change_sets.c', 'governance/test_store_presenters.c', 'governance/test_store_point_extensions.c',
    'test_store_offers.c',
    'test_object_table.c', 'test_store.c', 'test_store_barriers.c', 'test_store_bulk_revocations.c', 'test_store_bulk_revocations_random.c',
    'test_store_many_points.c', 'test_store_model.c', 'test_store_named_barriers.c', 'test_store_exposure_windows.c', 'test_store_exposures.c',
    'test_store_points.c', 'test_store_points_model.c',
    'test_store_rules.c', 'test_store_shares.c', 'test_store_snapshot.c', 'test_subject_index.c'),
    [store_dep, threads_dep]],
  # Counts executed basic blocks, so it has its own instrumented copy of the store, with a fixed hash seed.
  'store-growth': [files('governance/admin_roles_fixture.c', 'governance/governed_fixture.c', 'governance/logins_fixture.c', 'store_fixture.c', 'test_store_growth.c'),
    declare_dependency(dependencies: model_dep, link_with: static_library('lapse-store-counted', store_sources, dependencies: model_dep,
      c_args: ['-fsanitize-coverage=trace-pc', '-Dgetentropy=get_fixed_entropy', '-g0'], implicit_include_directories: false,
      override_options: ['optimization=0', 'b_sanitize=none'], build_by_default: false))],
  # Tests compatibility with nodes of the next release.
  'store-next': [files('points_fixture.c', 'random/random_commands.c', 'random/random_logins.c', 'store_fixture.c', 'test_store_levels.c', 'test_store_twins.c') +
    next_levels, [store_dep, threads_dep]],
}
store_fixture = files('store_fixture.c')
