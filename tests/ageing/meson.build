# Tests real processes on an accelerated clock. tests/suites.sh declares their suites.

shared_module('shifted-clock', 'shifted_clock.c', override_options: ['b_sanitize=none'],
  dependencies: [dependency('dl'), threads_dep])
