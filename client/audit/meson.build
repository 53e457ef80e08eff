# Offline verification of audit records, and the reports that are derived from them. This library uses no network.
audit_deps = [text_dep, client_dep, jansson_dep, zlib_dep]
audit_lib = static_library('lapse-audit',
  files(
    'auditor/audit_archive.c', 'auditor/audit_event.c',
    'auditor/audit_file.c', 'auditor/audit_keys.c', 'auditor/audit_match.c',
    'auditor/audit_ocsf.c', 'auditor/audit_readable.c', 'auditor/audit_statements.c', 'auditor/audit_verify.c'),
  files(
    'reports/audit_evidence.c', 'reports/audit_evidence_barrier.c', 'reports/audit_evidence_document.c',
    'reports/audit_evidence_layout.c', 'reports/layout.c', 'reports/layout_html.c', 'reports/layout_text.c',
    'reports/unused.c', 'reports/use_gaps.c', 'reports/use_sum.c',
    'reports/task_timeline.c',
    'reports/html_page.c', 'reports/html_plot.c', 'reports/record_range.c', 'reports/report_document.c', 'reports/report_probes.c', 'reports/report_gather.c', 'reports/report_grants.c',
    'reports/report_layout.c', 'reports/report_standing.c', 'reports/calls.c', 'reports/exposure_trail.c', 'reports/session_end.c', 'reports/undo.c', 'reports/who.c', 'reports/who_layout.c'),
  implicit_include_directories: false, dependencies: audit_deps)
audit_dep = declare_dependency(link_with: audit_lib, dependencies: audit_deps)
