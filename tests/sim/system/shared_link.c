#include "tests/sim/system/shared_link.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/lib/guard/stream/guard_loop.h"
#include "tests/sim/system/availability.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/envelope.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/workload.h"

#define SITE_POINTS 40
#define SITE_GRANTS 700
#define JUSTIFICATION_BYTES 1000
#define QUEUE_US (50 * MILLISECOND)
#define CHECK_INTERVAL_US (100 * MILLISECOND)
#define RESOURCE "db/site/orders"
#define VALID_SUBJECT LOAD_SUBJECT_PREFIX "staff"
#define REVOKED_SUBJECT LOAD_SUBJECT_PREFIX "leaver"

struct site_point {
    struct process *process;
    struct lapse_guard *guard; /* NULL until it is open. */
    uint32_t lease_ms;
    bool has_recovered;
};

static struct {
    struct host *host;
    struct route link;
    struct site_point points[SITE_POINTS];
    struct lapse_client *requester, *revoker;
    int64_t link_us;          /* The time that one snapshot for each point needs on the link. */
    int64_t snapshots_before; /* The number of snapshots that do not count for the current incident. */
} site;

/* --- Points and grants -------------------------------------------------------------------------------------------- */

static void open_guard(void *arg)
{
    struct site_point *point = arg;
    const struct lapse_guard_options options = {.client = cluster_client_options(ENFORCER),
                                                .id = process_current()->name,
                                                .scope = (const char *const[]){RESOURCE},
                                                .n_scope = 1,
                                                .lease_ms = point->lease_ms,
                                                .check_only = true};
    struct lapse_error error;
    if (!lapse_is_ok(lapse_guard_open(&options, NULL, NULL, &point->guard, &error)))
        oracle_abort("lapse_guard_open", &error);
}

static void start_point(struct site_point *point, struct host *host, uint32_t lease_ms)
{
    static uint32_t n_started;
    char id[NAME_SIZE];
    (void)snprintf(id, sizeof id, "%s%u", host->name, n_started++);
    *point = (struct site_point){.lease_ms = lease_ms};
    point->process = process_start(host, id, open_guard, point);
}

static bool is_permitted(const struct site_point *point, const char *subject)
{
    const struct lapse_guard_query query = {
        .subject = subject, .resource = RESOURCE, .action = ACTION, .dry_run = true};
    struct lapse_guard_decision decision;
    struct process *previous = process_enter(point->process);
    const bool permits = point->guard != NULL && lapse_guard_check(point->guard, &query, &decision);
    process_leave(previous);
    return permits;
}

static void await_start(const struct site_point *point, int64_t timeout_us)
{
    for (const int64_t until_us = sim_now_us() + timeout_us; !is_permitted(point, VALID_SUBJECT);
         thread_sleep(CHECK_INTERVAL_US))
        if (sim_now_us() > until_us)
            oracle_report(AVAILABLE, "%s has not started in %" PRId64 " ms", point->process->name,
                          timeout_us / MILLISECOND);
}

static void request_grant(void *subject)
{
    char justification[JUSTIFICATION_BYTES + 1] = "";
    memset(justification, 'x', JUSTIFICATION_BYTES);
    const struct lapse_request_args args = {.subject = subject,
                                            .resource = RESOURCE,
                                            .actions = (const char *const[]){ACTION},
                                            .n_actions = 1,
                                            .policy = LOAD_POLICY,
                                            .justification = justification,
                                            .duration_ms = 3600000};
    struct lapse_mutation result;
    MUST_SUCCEED(lapse_request, site.requester, &args, &result);
    lapse_mutation_free(&result);
}

/* Requests `n` grants, and delivers their events without the link's limit. */
static void request_grants(const char *subject, uint32_t n)
{
    struct thread *threads[100], **end = threads;
    site.link.bytes_per_second = 0;
    while (n > 0) {
        for (; n > 0 && end < threads + ARRAY_LEN(threads); n--)
            *end++ = thread_spawn(request_grant, (void *)(uintptr_t)subject);
        while (end > threads)
            thread_join(*--end);
    }
    thread_sleep(SECOND);
    site.link.bytes_per_second = BYTES_PER_SECOND_MIN;
}

/* Returns when each point has received the revocation, or has been deregistered. */
static void revoke_grants(void)
{
    const struct lapse_bulk_revoke_args args = {
        .filter.subject = REVOKED_SUBJECT, .reason = "has left", .wait = LAPSE_WAIT_RECEIVED};
    struct lapse_bulk_revoke_result result;
    MUST_SUCCEED(lapse_bulk_revoke, site.revoker, &args, &result);
}

static int64_t count_snapshots(void)
{
    uint64_t n = 0;
    for (const struct site_point *point = site.points; point < site.points + SITE_POINTS; point++)
        n += point->guard != NULL ? point->guard->shared->registrations + point->guard->shared->resyncs : 0;
    return (int64_t)n;
}

/* --- Incidents ---------------------------------------------------------------------------------------------------- */

static void partition_from_nodes(const struct host *host, int change)
{
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++) {
        network_route(node->host, host)->partitions += change;
        network_route(host, node->host)->partitions += change;
    }
}

static void start_site(void)
{
    for (struct site_point *point = site.points; point < site.points + SITE_POINTS; point++)
        start_point(point, site.host, LIMIT_LEASE_MS_DEFAULT);
}

static void cut_link(void)
{
    request_grants(REVOKED_SUBJECT, 1);
    partition_from_nodes(site.host, 1);
    revoke_grants();
    thread_sleep(sim_between(0, 3 * SECOND));
    partition_from_nodes(site.host, -1);
}

/* The events of this revocation would occupy the link for several leases. */
static void revoke_in_bulk(void)
{
    request_grants(REVOKED_SUBJECT, SITE_GRANTS);
    revoke_grants();
}

/* The following functions run in a thread of their own while the site recovers. */

static void start_nearby_point(void *unused)
{
    static struct site_point point;
    thread_sleep(sim_between(0, 3 * SECOND));
    start_point(&point, process_current()->host, LIMIT_LEASE_MS_DEFAULT);
    await_start(&point, site.link_us / 3);
}

/* Freezes or partitions a node. Each point that has not completed its snapshot there needs another one. */
static void lose_node(void *unused)
{
    const struct cluster_node *node = &cluster.nodes[sim_below(cluster.n_nodes)];
    const bool is_frozen = sim_chance(50);
    thread_sleep(2 * SECOND);
    for (const struct site_point *point = site.points; point < site.points + SITE_POINTS; point++)
        site.snapshots_before +=
            slice_starts_with(slice_str(point->guard->shared->endpoint), slice_str(node->host->name));
    sim_trace("%s %s", is_frozen ? "freezes" : "partitions", node->host->name);
    process_set_paused(node->process, is_frozen);
    partition_from_nodes(node->host, !is_frozen);
}

static const struct incident {
    const char *name;
    void (*cause)(void);
    void (*during_recovery)(void *unused); /* May be NULL. */
} incidents[] = {
    {"a simultaneous start", start_site, start_nearby_point},
    {"a cut", cut_link, NULL},
    {"a bulk revocation", revoke_in_bulk, NULL},
    {"a cut and the loss of a node", cut_link, lose_node},
};

/* --- The oracle --------------------------------------------------------------------------------------------------- */

static uint32_t count_recovered(const struct incident *incident)
{
    uint32_t n = 0;
    for (struct site_point *point = site.points; point < site.points + SITE_POINTS; point++) {
        const bool permits = is_permitted(point, VALID_SUBJECT);
        if (is_permitted(point, REVOKED_SUBJECT))
            oracle_report(NO_PERMIT_AFTER_SUCCESS, "%s permits a revoked grant", point->process->name);
        if (point->has_recovered && !permits)
            oracle_report(AVAILABLE, "%s has lost its lease again after %s", point->process->name, incident->name);
        point->has_recovered = permits;
        n += permits;
    }
    return n;
}

static void check_incident(const struct incident *incident)
{
    site.snapshots_before = count_snapshots();
    incident->cause();
    for (struct site_point *point = site.points; point < site.points + SITE_POINTS; point++)
        point->has_recovered = false;
    const int64_t began_us = sim_now_us();
    CHECK(count_recovered(incident) < SITE_POINTS / 2);
    if (incident->during_recovery != NULL)
        (void)thread_spawn(incident->during_recovery, NULL);
    uint32_t n_recovered;
    while ((n_recovered = count_recovered(incident)) < SITE_POINTS && sim_now_us() - began_us < site.link_us * 3 / 2)
        thread_sleep(CHECK_INTERVAL_US);
    const int64_t snapshots = count_snapshots() - site.snapshots_before;
    char figures[200];
    (void)snprintf(figures, sizeof figures,
                   "after %s, %u of %d points have recovered in %" PRId64 " %% of the link's time, with %" PRId64
                   " snapshots",
                   incident->name, n_recovered, SITE_POINTS, 100 * (sim_now_us() - began_us) / site.link_us, snapshots);
    sim_trace("%s", figures);
    if (n_recovered < SITE_POINTS || 10 * snapshots > 12 * SITE_POINTS)
        oracle_report(AVAILABLE, "%s", figures);
}

/* Removes the quorum, so that the nodes refuse all renewals, and counts the pings after the lease has expired. */
static void check_ping_rate(const struct site_point *point)
{
    const int64_t lease_us = point->lease_ms * MILLISECOND, usual = 2 * lease_us / guard_ping_interval_us(lease_us);
    for (uint32_t i = 0; i < SITE_POINTS; i++)
        process_kill(site.points[i].process);
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        partition_from_nodes(cluster.nodes[i].host, 1);
    thread_sleep(lease_us + 2 * SECOND);
    const uint64_t first = point->guard->writer->state.next_ping;
    thread_sleep(2 * lease_us);
    const int64_t pings = (int64_t)(point->guard->writer->state.next_ping - first);
    if (pings < usual || pings > 2 * usual + 1)
        oracle_report(AVAILABLE, "a point without a lease has sent %" PRId64 " pings instead of the usual %" PRId64,
                      pings, usual);
}

void shared_link_run(void)
{
    static struct site_point first, with_long_lease;
    const int64_t delay_us = sim_spread(MILLISECOND, POINT_ROUND_TRIP_US_MAX) / 2;
    sim_trace("the site has a round trip of %" PRId64 " ms", 2 * delay_us / MILLISECOND);
    site.link.queue_us_max = QUEUE_US;
    site.host = host_new("site", 0);
    site.requester = cluster_connect("user:dev-load0", NULL);
    site.revoker = cluster_connect(OPERATOR, NULL);
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++) {
        *network_route(node->host, site.host) = (struct route){.delay_us = delay_us, .bottleneck = &site.link};
        *network_route(site.host, node->host) =
            (struct route){.delay_us = delay_us, .bytes_per_second = BYTES_PER_SECOND_MIN};
    }
    network_set_segment_size(4 * 1400);
    request_grants(LOAD_SUBJECT_PREFIX "others", SITE_GRANTS);
    request_grants(VALID_SUBJECT, 1);
    /* A single point shows the size of a snapshot. */
    start_point(&first, site.host, LIMIT_LEASE_MS_DEFAULT);
    await_start(&first, 10 * SECOND);
    process_kill(first.process);
    site.link_us = SITE_POINTS * site.link.sent_bytes * SECOND / BYTES_PER_SECOND_MIN;
    start_point(&with_long_lease, process_current()->host, 15000);
    for (const struct incident *incident = incidents; incident < incidents + ARRAY_LEN(incidents); incident++)
        check_incident(incident);
    check_ping_rate(&with_long_lease);
}
