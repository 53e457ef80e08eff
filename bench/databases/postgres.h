/* Runs the PostgreSQL server in its own directory. PostgreSQL cannot run as root, so root starts it as the user
 * "nobody". */
#ifndef LAPSE_BENCH_DATABASES_POSTGRES_H
#define LAPSE_BENCH_DATABASES_POSTGRES_H

#include "bench/databases/databases.h"

/* Copies a file, such as a key, into the directory, and makes it readable for the server's user. */
lapse_result postgres_copy(const struct bench_databases *databases, const char *from, const char *name,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Starts a process as the server's user. */
lapse_result postgres_run_as(const struct bench_databases *databases, struct process *process, char *const *args,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Starts the server, and returns when it responds and has pgbench's tables. */
lapse_result postgres_start(struct bench_databases *databases, struct lapse_error *error) LAPSE_MUST_USE;

#endif
