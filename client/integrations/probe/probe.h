/* `lapse probe` verifies from the outside that access stops after a revocation or a deadline.
 *
 *   main thread: signals, systemd      one thread per target: round, pause, round, ...      HTTP: /metrics
 *
 * Targets of the same resource are probed one at a time. An unresponsive server delays only the targets of its
 * resource. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROBE_PROBE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROBE_PROBE_H

#include <stdio.h>

#include "client/integrations/probe/config.h"

/* The worst result of any target. */
enum probe_verdict { PROBE_PASSED, PROBE_INCONCLUSIVE, PROBE_FAULT };

/* Runs until SIGTERM or SIGINT. */
lapse_result probe_run(const struct probe_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Runs one round on each target, concurrently. Writes one line per target to `out` as soon as its result is known. */
enum probe_verdict probe_once(const struct probe_config *config, FILE *out);

#endif
