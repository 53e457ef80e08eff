plan_template_files = files('../../../dist/monitoring/lapse-alerts.yml',
  'templates/agent.conf', 'templates/agent.sh', 'templates/restore.sh', 'templates/roles.sh',
  'templates/backup.env', 'templates/backup.sh', 'templates/common.sh', 'templates/database.conf', 'templates/lapsed.conf', 'templates/node.sh', 'templates/plan.conf',
  'templates/prometheus.yml', 'templates/proxy.conf', 'templates/proxy.sh', 'templates/roles.sql', 'templates/run.sh')
plan_sources = [files(
  'plan.c',
  'plan_write.c',
),
  custom_target('plan templates', input: ['embed_templates.py', plan_template_files], output: 'plan_templates.h',
    depend_files: files('../../../proto/embed.py'), command: [python, '@INPUT0@', '@OUTPUT@', plan_template_files])]
