/* A guard knows only an upper bound of cluster time, so it may terminate a session within this interval:
 *
 *   <-- round trip of the last renewal, and 2 % of its age --|-- the guard's thread is scheduled -->
 *                                                       deadline */
#include "tests/sim/system/deadlines.h"

#include <inttypes.h>

#include "base/minmax.h"
#include "tests/sim/system/ageing.h"
#include "tests/sim/system/availability.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/workload.h"

/* Allowance for timers and cluster times that are rounded to milliseconds. */
#define ROUNDING_US (3 * MILLISECOND)
/* The longest time for which the feature preemption plausibly suspends a guard's thread. */
#define PREEMPTION_US (100 * MILLISECOND)
/* A guard has received an extension after this time, unless a fault or a persistent condition has delayed it. */
#define DELIVERY_MS 2000
/* The error of a healthy node's cluster time, apart from its round trip: a heartbeat, a preemption, and drift. */
#define NODE_ERROR_US (150 * MILLISECOND)
/* The time after a fault until all nodes and guards have caught up. */
#define RECOVERY_US (5 * SECOND)
/* Unlike ALL_FAULTS, this set includes restores, skips and changes of the membership. */
#define ANY_FAULT (~(feature_set)0)

/* --- Late terminations -------------------------------------------------------------------------------------------- */

/* Returns whether the guard's timers fire on time. They do not count a skip, as they do not count a suspension of the
 * machine, so the guard notices a skip only at its next ping or attempt to connect. */
static bool has_running_timers(const struct instance *instance)
{
    return instance_has_guard(instance) && instance->process->state == PROCESS_RUNNING &&
           ageing_skipped_since(sim_now_us() - instance->point->lease_ms * MILLISECOND) == 0;
}

/* A guard without a lease cannot learn that cluster time has jumped forward, so only true time counts for it. */
static bool is_overdue(const struct known_session *session)
{
    const struct instance *instance = session->instance;
    const struct known_grant *grant = session->grant;
    return oracle_is_past_deadline(instance, grant) && has_running_timers(instance) &&
           (sim_now_us() > grant->deadline_us || instance_is_deciding(instance));
}

void deadlines_check_sessions(void)
{
    const int64_t allowed_us = feature_is_enabled(WITH_PREEMPTION) ? PREEMPTION_US : ROUNDING_US;
    for (uint32_t i = 0; i < world.n_sessions && !history_is_frozen(); i++) {
        struct known_session *session = world.sessions[i];
        if (session->handle == NULL || session->grant == NULL || session->must_end)
            continue;
        if (!is_overdue(session))
            session->overdue_us = 0;
        else if (session->overdue_us == 0)
            session->overdue_us = sim_now_us();
        else if (sim_now_us() - session->overdue_us > allowed_us &&
                 !faults_occurred(FEATURE_BIT(WITH_POINT_PAUSE), session->instance->point, sim_now_us() - allowed_us,
                                  FOREVER))
            oracle_report(NEVER_LATE, "%s keeps %s after the deadline of grant-%u", session->instance->point->id,
                          session->description, session->grant->number);
    }
}

/* --- Early terminations ------------------------------------------------------------------------------------------- */

/* The latest cluster time that any leader has had, and the true time with skips at which it was read. */
static struct {
    int64_t time_us, read_us;
} leader_clock;

/* The cluster time that the guards on each host may assume. A restarting agent passes its estimate to its successor. */
static struct estimate {
    int64_t time_us, sent_us; /* The cluster time of the latest pong, and the host's clock when its ping was sent. */
    int64_t earlier_us;       /* The highest cluster time that earlier pongs have justified. */
} estimates[HOSTS_MAX];

/* Returns the current cluster time. While no leader has a later time, the earlier leaders' time continues at the rate
 * of the slowest clock. */
static int64_t read_cluster_time_us(void)
{
    const int64_t now_us = sim_now_us() + sim_skipped_us();
    int64_t time_us = leader_clock.time_us + (now_us - leader_clock.read_us) * 99 / 100;
    for (const struct cluster_node *node = cluster.nodes; node < cluster.nodes + cluster.n_nodes; node++) {
        const struct replica_status status = cluster_get_status(node);
        if (status.state == REPLICA_LEADER)
            time_us = max_i64(time_us, status.time_ms * MILLISECOND);
    }
    leader_clock.time_us = max_i64(time_us, history_time_ms() * MILLISECOND);
    leader_clock.read_us = now_us;
    return leader_clock.time_us;
}

/* Returns the highest cluster time that the pongs justify. Two clocks that each drift by 1 % differ by up to 1/48. */
static int64_t extrapolate_us(const struct estimate *estimate, const struct host *host)
{
    const int64_t age_us = host_clock_us(host) - estimate->sent_us;
    return max_i64(estimate->earlier_us, estimate->time_us + age_us + age_us / 48);
}

/* Returns the highest cluster time that a node may report now. A follower's upper bound includes its round trip to the
 * leader. It keeps growing while a fault or a persistent condition separates the two, so no limit applies then. */
static int64_t limit_node_time_us(void)
{
    int64_t round_trip_us = 0;
    for (uint32_t i = 1; i < cluster.n_nodes; i++)
        round_trip_us = max_i64(round_trip_us, network_round_trip_us(cluster.nodes[0].host, cluster.nodes[i].host));
    const int64_t limit_us = read_cluster_time_us() + 2 * round_trip_us + NODE_ERROR_US;
    const bool is_disturbed = availability_has_profile() || history_is_frozen() ||
                              faults_occurred(ANY_FAULT, NULL, sim_now_us() - RECOVERY_US, FOREVER);
    return is_disturbed ? INT64_MAX : limit_us;
}

void deadlines_record_pong(int64_t sent_us, int64_t time_us, bool is_renewal)
{
    const struct host *host = process_current()->host;
    struct estimate *estimate = &estimates[host->index];
    const struct estimate next = {min_i64(time_us, limit_node_time_us()), sent_us, extrapolate_us(estimate, host)};
    /* Only a renewal obliges the guard to lower its estimate. */
    const bool is_higher = next.time_us - next.sent_us >= estimate->time_us - estimate->sent_us;
    if (sent_us >= estimate->sent_us && (is_renewal || is_higher))
        *estimate = next;
}

/* Returns an extension that the session's guard must have received, and that is still active at `time_ms`, or NULL. */
static const struct known_grant *find_delivered_extension(const struct known_session *session, int64_t time_ms)
{
    const struct known_grant *grant = session->grant;
    for (uint32_t i = grant->number + 1; i < world.n_grants; i++) {
        const struct known_grant *other = world.grants[i];
        if (other->original == grant->original && other->state == GRANT_ACTIVE && other->ended_us == FOREVER &&
            other->max_uses == 0 && other->deadline_ms > time_ms &&
            sim_now_us() - other->requested_us > DELIVERY_MS * MILLISECOND &&
            !faults_occurred(ANY_FAULT, session->instance->point, other->requested_us - RECOVERY_US, FOREVER))
            return other;
    }
    return NULL;
}

void deadlines_check_expiry(const struct known_session *session)
{
    const struct instance *instance = session->instance;
    const struct access *access = session->access;
    const struct host *host = instance->process->host;
    /* The oracle does not know when a login expires, which also ends the sessions of its tokens. */
    if (access->token != NULL && access->login != NULL && ageing_may_have_passed(LOGIN_MS, 0))
        return;
    /* A restarting agent terminates the sessions that would expire before its successor has started. */
    const bool may_hand_over = feature_is_enabled(WITH_HANDOVERS) && instance->guard == NULL;
    const int64_t horizon_us = may_hand_over ? HANDOVER_GAP_MS * MILLISECOND : 0;
    const int64_t time_us =
        max_i64(read_cluster_time_us(), extrapolate_us(&estimates[host->index], host)) + horizon_us + ROUNDING_US;
    const int64_t early_us = session->grant->deadline_ms * MILLISECOND - time_us;
    oracle_count(COUNT_EXPIRED_SESSIONS);
    if (early_us > 0)
        oracle_report(NOT_EARLY, "%s terminates %s at least %" PRId64 " us before the deadline of grant-%u",
                      instance->point->id, session->description, early_us, session->grant->number);
    /* The session of a role belongs to one grant. */
    if (instance->point->kind == POINT_CUSTOM || availability_has_profile())
        return;
    const struct known_grant *extension = find_delivered_extension(session, time_us / MILLISECOND);
    if (extension != NULL)
        oracle_report(NOT_EARLY, "%s terminates %s although grant-%u extends it%s", instance->point->id,
                      session->description, extension->number, access->token != NULL ? " for its token" : "");
}

void deadlines_check_move(const struct known_session *session)
{
    const struct known_grant *token = session->access->token, *grant = session->grant;
    if (token != NULL && grant->original != token->original)
        oracle_report(NEVER_LATE, "%s moves %s to grant-%u, which does not extend the grant of its token",
                      session->instance->point->id, session->description, grant->number);
}
