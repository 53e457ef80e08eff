unit_programs += {'proto': [files(
    'api/convert_fixture.c', 'api/test_authzen.c', 'api/test_convert.c', 'api/test_convert_points.c',
    'api/test_json.c', 'api/test_json_call.c', 'api/test_json_transcoder.c', 'api/test_reflection.c',
    'grant/test_grant.c', 'grant/test_principal.c', 'policy/test_issuer.c', 'policy/test_policy.c',
    'policy/test_policy_codec.c', 'policy/test_policy_decide.c') + echo_service,
  [proto_dep, json_dep, authzen_dep]]}
json_probe = executable('json-probe', 'json_probe.c', implicit_include_directories: false, dependencies: json_dep)
test('json mapping', python, suite: 'unit', timeout: 300, args: [files('test_json_mapping.py'), meson.project_source_root(), json_probe])
checked += json_probe
