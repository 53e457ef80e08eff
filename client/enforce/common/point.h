/* The life of an enforcement point: agent, proxy and provisioner all live like this.
 *
 *   point_begin          the program starts    point_serve       the program ends    point_end
 *   signals, history, -> what is its own:   -> runs the loop  -> what is its own  -> the guard says goodbye
 *   guard, metrics       ports, databases      until uv_stop                         to the cluster
 *
 * The main thread runs the loop. The guard has a thread of its own, which calls back from point_begin until point_end
 * returns. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_POINT_H
#define LAPSE_CLIENT_ENFORCE_COMMON_POINT_H

#include <uv.h>

#include "client/lib/include/lapse_guard.h"
#include "client/enforce/common/catalog.h"
#include "client/enforce/common/config.h"
#include "client/enforce/common/counters.h"
#include "client/enforce/common/history_file.h"
#include "client/enforce/common/metrics_port.h"
#include "net/tls/tls_watch.h"

struct point;

/* What each program does in its own way. */
struct point_callbacks {
    /* They get the point as `arg`. The point itself logs states and ended grants, and keeps the history. */
    struct lapse_guard_callbacks guard;
    /* SIGHUP: reads the configuration again. Appends the names of the settings that have changed to `changed`, and of
     * those that take a restart to `held`. A failure has changed nothing. */
    lapse_result (*reload)(struct point *point, struct buf *changed, struct buf *held, struct lapse_error *error);
    /* The guard has read the certificate's files again, and so should others who use them. NULL: there are none. */
    void (*renewed)(struct point *point);
    /* SIGTERM or SIGINT came, perhaps not for the first time. */
    void (*stop)(struct point *point, int signal);
    void (*tick)(struct point *point);
    uint32_t tick_ms;
    /* Adds all that it serves, as its settings are now. NULL: it can't say. */
    void (*catalog)(struct point *point, struct point_catalog *catalog);
    /* Writes metrics that only this program has, on a thread of its own. NULL: there are none. */
    void (*metrics)(void *point, struct exposition *page);
};

struct point_options {
    const struct point_config *config; /* borrowed until the end */
    bool accept_new_history;           /* puts aside what is kept of the cluster's history */
    /* Scope, address, locations, and all about sessions; `max_work_ms` is the default of the setting. The rest comes from
     * `config`. */
    struct lapse_guard_options guard;
    struct point_callbacks callbacks;
};

/* A member of the program's own struct. */
struct point {
    const struct point_config *config;
    struct point_callbacks callbacks;
    struct lapse_guard *guard;
    struct history_file *history; /* NULL: nothing is kept */
    struct counters counters;     /* of decisions, for the program to count */
    struct metrics_port metrics;
    struct catalog_sender catalog;
    struct tls_watch certificate;
    uv_loop_t loop;
    uv_signal_t signals[3];
    uv_timer_t timer;
    int64_t starting_log_ms; /* Boot time at which to log why the guard is still starting. */
    bool put_out;            /* another process has taken the point's id: this one denies everything for good */
};

/* Starts threads, so the program forks before. After a failure there is nothing to end. */
lapse_result point_begin(struct point *point, const struct point_options *options,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Runs the loop until a callback calls uv_stop. FAILED_PRECONDITION: `put_out`. */
lapse_result point_serve(struct point *point, struct lapse_error *error) LAPSE_MUST_USE;
/* The program has called uv_close for its own handles. It frees what the guard's callbacks use afterwards. */
void point_end(struct point *point);

/* Whether the guard decides; `line` says it for /readyz, with the reason if it doesn't. */
bool point_is_ready(struct lapse_guard *guard, char line[METRICS_READINESS_SIZE]);

/* For point_begin: the port for Prometheus; ready is who decides. */
lapse_result point_metrics_start(struct point *point, struct lapse_error *error) LAPSE_MUST_USE;

/* How to reach the cluster; points into `config`. */
struct lapse_client_options point_client_options(const struct point_config *config);

#endif
