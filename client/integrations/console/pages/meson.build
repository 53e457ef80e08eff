# The files that the console serves. client/integrations/console/pages.h provides them by name.
console_pages = files(
  'agents.js', 'api.js', 'app.js', 'applications.js', 'cluster.js', 'connect.js', 'data.js', 'denials.js', 'probes.js', 'evidence.js', 'exposures.js', 'holds.js', 'icon.svg', 'index.html', 'licences.txt', 'live.js',
  'lock.js', 'my_access.js', 'observable.js', 'outage.js', 'policy.js', 'admin_roles.js', 'preact.js', 'preview.js', 'queue.js', 'receipts.js', 'request.js', 'reviews.js', 'revoke.js',
  'refresh.js', 'route.js', 'session.js', 'standing.js', 'style.css', 'text.js', 'time.js', 'ui.js', 'unusual.js', 'waiting.js',
  'bundles.js', 'grant_dialogs.js', 'lock_status.js', 'htm.js', 'preact_core.js', 'preact_hooks.js',
)
