/* lapse probe: whether access really ends, as seen from outside.
 *
 *   main thread: signals, systemd      a thread for each door: round, pause, round, ...      HTTP: /metrics
 *
 * Doors of one resource take turns. A server that is silent holds up these alone. */
#ifndef LAPSE_CLIENT_ENFORCE_PROBE_PROBE_H
#define LAPSE_CLIENT_ENFORCE_PROBE_PROBE_H

#include <stdio.h>

#include "client/enforce/probe/config.h"

/* The worst that was found at any door. */
enum probe_verdict { PROBE_RIGHT, PROBE_NOT_KNOWN, PROBE_FAULT };

/* Until SIGTERM or SIGINT. */
lapse_result probe_run(const struct probe_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* One round at each door, side by side; a line about each is written to `out` as soon as it is known. */
enum probe_verdict probe_once(const struct probe_config *config, FILE *out);

#endif
