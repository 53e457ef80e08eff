/* The PostgreSQL server, in its own directory. It refuses to run as root: then it runs as nobody. */
#ifndef LAPSE_BENCH_DATABASES_POSTGRES_H
#define LAPSE_BENCH_DATABASES_POSTGRES_H

#include "bench/databases/databases.h"

/* Copies a file so that servers which aren't root can read it; keys, too. */
lapse_result postgres_copy(const struct databases *databases, const char *from, const char *name,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Starts a process as the server's user. */
lapse_result postgres_run_as(const struct databases *databases, struct process *process, char *const *args,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Returns when the server answers and has pgbench's tables. */
lapse_result postgres_start(struct databases *databases, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts only an empty server, which listens on a Unix socket in a new directory. Call databases_stop() after a failure,
 * too. */
lapse_result postgres_start_local(struct databases *databases, struct lapse_error *error) LAPSE_MUST_USE;

#endif
