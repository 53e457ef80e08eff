/* A PostgreSQL server for the benchmark, and the proxies in front of it. All clients use TLS with client certificates:
 *
 *   client --> PostgreSQL                                         DATABASE_DIRECT
 *   client --> PgBouncer, session pooling --socket--> PostgreSQL  DATABASE_PGBOUNCER
 *   client --> lapse proxy --socket--> PostgreSQL                 DATABASE_PROXY
 *   client --> lapse proxy, which records each statement          DATABASE_LOGGED
 *
 * The proxy admits a user with a grant for item 0, or for DATABASES_ITEM(i), which has the same subject and resource.
 * The database does not sync, because its disk is not being measured. */
#ifndef LAPSE_BENCH_DATABASES_DATABASES_H
#define LAPSE_BENCH_DATABASES_DATABASES_H

#include "bench/harness/process.h"
#include "bench/harness/system.h"

/* Returns the i-th item whose grant has the same subject and resource as item 0. Items cycle through 1,000 subjects and
 * 200 resources (bench/lapse/cluster_items.c). */
#define DATABASES_ITEM(i) ((i) * 1000u)
#define DATABASES_CONNINFO_SIZE (4 * PROCESS_PATH_SIZE)

enum database_way { DATABASE_DIRECT, DATABASE_PGBOUNCER, DATABASE_PROXY, DATABASE_LOGGED, DATABASE_WAYS };

struct bench_databases {
    const struct system *system;
    /* The caller sets these members and `system`. `scale` is pgbench's scale factor, in units of 100,000 rows. */
    uint32_t connections_max, scale;
    char dir[PROCESS_PATH_SIZE], programs[PROCESS_PATH_SIZE / 2];
    uint16_t ports[DATABASE_LOGGED];
    struct process server, bouncer, proxy;
};

/* Starts all processes. A NOT_FOUND error names the package to install. Call databases_stop() even after a failure. */
lapse_result databases_start(struct bench_databases *databases, struct lapse_error *error) LAPSE_MUST_USE;
void databases_stop(struct bench_databases *databases);
/* Returns UNAVAILABLE if a process has exited. */
lapse_result databases_check(struct bench_databases *databases, struct lapse_error *error) LAPSE_MUST_USE;
/* Writes a client's libpq connection string. */
void databases_conninfo(const struct bench_databases *databases, enum database_way way,
                        char out[DATABASES_CONNINFO_SIZE]);

/* A load of pgbench's select-only transactions. Each client has its own connection. */
struct pgbench_load {
    const char *protocol; /* "simple" or "prepared". */
    uint32_t clients;
    uint32_t seconds; /* Duration of the run; 0 runs only a few transactions, as a functional check. */
};
struct pgbench_outcome {
    double per_s;
    double us; /* CPU time of the proxy or pooler per transaction, including a share of the logins. */
};
/* Runs pgbench. Returns DEADLINE_EXCEEDED if no transaction completed within the duration, which includes the
 * logins. */
lapse_result pgbench_run(const struct bench_databases *databases, enum database_way way,
                         const struct pgbench_load *load, struct pgbench_outcome *outcome,
                         struct lapse_error *error) LAPSE_MUST_USE;

#endif
