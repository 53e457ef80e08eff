# The rules of docs/ARCHITECTURE.md.
test('includes run one way', python, args: [files('check_includes.py'), meson.project_source_root()], suite: 'house', timeout: 900)
test('C files are formatted', python, args: [files('check_format.py'), meson.project_source_root()], suite: 'house', timeout: 900)
test('guarantees name their tests', python, args: [files('check_guarantees.py'), meson.project_source_root()], suite: 'house', timeout: 900)
test('links in the documents lead somewhere', python, args: [files('check_links.py'), meson.project_source_root()], suite: 'house', timeout: 900)
test('runbooks stop when a step gives nothing', python, args: [files('check_runbooks.py'), meson.project_source_root()], suite: 'house', timeout: 900)
test('each error has its entry', python, args: [files('check_errors.py'), meson.project_source_root()], suite: 'house', timeout: 900)
test('the page of limits matches the headers', python, args: [files('check_limits.py')], suite: 'house', timeout: 900)
test('each rule of the leases is needed', python, args: files('check_model.py', '../../docs/model/leases.pml'), suite: 'house', timeout: 900)
test('each rule of the exposures is needed', python, args: files('check_model.py', '../../docs/model/exposures.pml'), suite: 'house', timeout: 900)
test('the console\'s pages are complete', python, args: [files('check_pages.py'), meson.project_source_root()], suite: 'house', timeout: 900)
test('each alert has its test', python, args: [files('../e2e/test_monitoring.py'), '--files'], suite: 'house', timeout: 900,
  env: ['LAPSE_BUILD=' + meson.project_build_root()])
test('scripts/test selects suites and counts results', python, args: [files('test_suites.py')], suite: 'house', timeout: 600)
