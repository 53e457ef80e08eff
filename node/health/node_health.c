#include "node/health/node_health.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "net/tls/kept_crls.h"
#include "node/audit/audit_feed.h"
#include "node/health/certificate_monitor.h"
#include "node/health/disk_monitor.h"
#include "node/health/memory_monitor.h"
#include "node/health/node_health_internal.h"
#include "node/membership/membership.h"
#include "node/points/leases.h"
#include "node/shared/member_metrics.h"
#include "node/webhooks/webhooks.h"

#define REPORT_INTERVAL_MS 1000
/* An idle node's sync latency becomes unknown after this time, so that a past problem is not reported indefinitely. */
#define SYNC_VALID_MS 60000
/* A response is overdue after this time plus two round trips. A TCP retransmission timeout takes at least 200 ms. */
#define RESPONSE_MS 100
/* A member is slow if its response was overdue in this many of the last 64 rounds. */
#define OVERDUE_ROUNDS_MIN 4
/* Time after a member's start until all reports reflect its new process. */
#define NEW_MEMBER_MS (2 * REPORT_INTERVAL_MS)
/* A point with a history mismatch keeps reconnecting, so the mismatch is resolved once none has occurred for this
 * time. */
#define HISTORY_LOST_MS 60000

static uint32_t clamp_u32(int64_t value)
{
    return (uint32_t)min_i64(max_i64(value, 0), UINT32_MAX);
}

/* --- This node ---------------------------------------------------------------------------------------------------- */

/* A pause is the time by which a round is late, whether the process was stopped, waited for a CPU, or was busy. */
static void measure_pauses(struct node_health *health, int64_t now_ms)
{
    const uint32_t pause_ms = health->round_ms == 0 ? 0 : clamp_u32(now_ms - health->round_ms - HOUSEKEEPING_MS);
    const int64_t now_s = now_ms / 1000;
    struct health_second *current = &health->seconds[now_s % HEALTH_PAUSE_SECONDS];
    health->round_ms = now_ms;
    health->was_late = pause_ms >= RESPONSE_MS;
    if (current->second != now_s)
        *current = (struct health_second){.second = now_s};
    current->pause_ms = clamp_u32(max_i64(current->pause_ms, pause_ms));
    current->long_pauses += pause_ms >= DIAGNOSIS_LONG_PAUSE_MS;
    health->own.pause_ms = health->own.long_pauses = 0;
    for (const struct health_second *past = health->seconds; past < health->seconds + HEALTH_PAUSE_SECONDS; past++) {
        if (now_s - past->second >= HEALTH_PAUSE_SECONDS)
            continue;
        health->own.pause_ms = clamp_u32(max_i64(health->own.pause_ms, past->pause_ms));
        health->own.long_pauses += past->long_pauses;
    }
}

/* Returns the median of the samples. Missing samples are 0, so a single slow sync after an idle period is ignored. */
static uint32_t find_median(const uint32_t samples[HEALTH_SYNC_SAMPLES])
{
    uint32_t median = 0;
    for (uint32_t i = 0; i < HEALTH_SYNC_SAMPLES; i++) {
        uint32_t at_least = 0;
        for (uint32_t k = 0; k < HEALTH_SYNC_SAMPLES; k++)
            at_least += samples[k] >= samples[i];
        if (at_least > HEALTH_SYNC_SAMPLES / 2 && samples[i] > median)
            median = samples[i];
    }
    return median;
}

static void measure_syncs(struct node_health *health, int64_t now_ms)
{
    uint32_t *samples = health->sync_samples_us;
    uint64_t syncs_us;
    const uint64_t syncs = log_get_sync_totals(health->context->log, &syncs_us);
    if (syncs > health->syncs) {
        memmove(samples + 1, samples, (HEALTH_SYNC_SAMPLES - 1) * sizeof *samples);
        samples[0] = clamp_u32((int64_t)((syncs_us - health->syncs_us) / (syncs - health->syncs)));
        health->syncs = syncs;
        health->syncs_us = syncs_us;
        health->synced_ms = now_ms;
    }
    health->own.sync_us = now_ms - health->synced_ms < SYNC_VALID_MS ? find_median(samples) : 0;
}

static bool has_recent_rollback(struct node_health *health)
{
    const uint64_t rollbacks = audit_feed_get_status(health->sources.audit)->rollbacks + health->edge_mismatches;
    const int64_t now_ms = clock_boot_ms();
    if (rollbacks != health->rollbacks)
        health->rollback_ms = now_ms;
    health->rollbacks = rollbacks;
    return rollbacks > 0 && now_ms - health->rollback_ms < HISTORY_LOST_MS;
}

static bool has_skipped_webhook_event(const struct node_health *health)
{
    struct webhook_state state;
    for (uint32_t i = 0; webhooks_get_state(health->sources.webhooks, i, &state); i++)
        if (state.skip_reason != NULL)
            return true;
    return false;
}

static void measure_faults(struct node_health *health)
{
    struct peer_health *own = &health->own;
    const enum replica_memory memory = memory_monitor_state(health->sources.memory);
    const struct audit_status *audit = audit_feed_get_status(health->sources.audit);
    const struct replica_status status = context_get_status(health->context);
    const bool is_ca_file_outdated = kept_crls_summarize(&own->crls);
    own->faults =
        (leases_loss_reason(health->sources.leases) != NULL ? PEER_FAULT_NO_LEASE : 0) |
        (disk_monitor_is_low(health->sources.disk) ? PEER_FAULT_DISK_LOW : 0) |
        (disk_monitor_is_filling(health->sources.disk) ? PEER_FAULT_DISK_FILLING : 0) |
        (memory == REPLICA_MEMORY_TIGHT ? PEER_FAULT_MEMORY_TIGHT : 0) |
        (memory == REPLICA_MEMORY_SHORT ? PEER_FAULT_MEMORY_SHORT : 0) |
        (certificate_monitor_get_error(health->sources.certificates) != NULL ? PEER_FAULT_CERTIFICATE_REJECTED : 0) |
        (audit->corrupt > 0 ? PEER_FAULT_AUDIT_CORRUPT : 0) | (audit->disputes > 0 ? PEER_FAULT_AUDIT_DISPUTED : 0) |
        (health->is_disk_copy_on_write ? PEER_FAULT_COPY_ON_WRITE : 0) |
        (disk_monitor_has_missing_files(health->sources.disk) ? PEER_FAULT_FILES_MISSING : 0) |
        (audit_feed_is_unwritable(health->sources.audit) ? PEER_FAULT_AUDIT_UNWRITABLE : 0) |
        (has_skipped_webhook_event(health) ? PEER_FAULT_WEBHOOK_SKIPPED : 0) |
        (status.is_replaying ? PEER_FAULT_REPLAYING : 0) | (has_recent_rollback(health) ? PEER_FAULT_HISTORY_LOST : 0) |
        (is_ca_file_outdated ? PEER_FAULT_CA_FILE_OUTDATED : 0);
    own->clock_offset_s = clamp_u32(llabs(health->context->time_ahead_ms) / 1000);
    own->certificate_expires_s = certificate_monitor_find_first(health->sources.certificates).until_s;
    own->ca_expires_s = tls_identity_authority_validity(peers_identity(health->context->peers)).until_s;
}

static uint64_t get_own_log_index(const struct replica_status *status)
{
    return status->applied_index < status->stored_index ? status->applied_index : status->stored_index;
}

/* --- The other members -------------------------------------------------------------------------------------------- */

/* Returns the time for which a response has been overdue, or 0. */
static int64_t compute_overdue_ms(const struct health_peer *peer, const struct replica_peer_status *status)
{
    if (status->awaited_us == 0 || status->awaited_us != peer->awaited_us)
        return 0;
    return max_i64(peer->waited_ms - RESPONSE_MS - 2 * status->round_trip_us / 1000, 0);
}

/* Records whether the member's response is overdue, and returns true if that has happened repeatedly. */
static bool measure_member(struct node_health *health, uint64_t id, struct health_peer *peer)
{
    const struct replica_peer_status status = replica_get_peer_status(health->context->replica, id);
    struct peer_last_hello hello = {0};
    if (peer->id != id || peer->incarnation != status.incarnation)
        *peer = (struct health_peer){.id = id, .incarnation = status.incarnation, .started_ms = health->round_ms};
    /* A response may have arrived unread during a pause of this node, so a late round adds no waiting time. */
    if (status.awaited_us != peer->awaited_us)
        peer->waited_ms = health->was_late ? 0 : health->round_ms - status.awaited_us / 1000;
    else if (!health->was_late)
        peer->waited_ms += HOUSEKEEPING_MS;
    peer->awaited_us = status.awaited_us;
    peer->overdue_rounds = peer->overdue_rounds << 1 | (compute_overdue_ms(peer, &status) > 0);
    /* The delays of a member that has paused are no evidence of a network problem. */
    const bool has_paused =
        peers_last_hello(health->context->peers, id, &hello) && hello.health.pause_ms >= RESPONSE_MS;
    return !has_paused && __builtin_popcountll(peer->overdue_rounds) >= OVERDUE_ROUNDS_MIN;
}

static void measure_members(struct node_health *health, uint64_t commit_index)
{
    const struct replica_member *members = NULL;
    const uint32_t n = replica_members(health->context->replica, &members);
    health->own.slow_members = health->own.connected_members = health->own.reached_members = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct peer_last_hello hello;
        if (members[i].id == health->context->config.node_id) {
            health->own.connected_members |= 1u << i;
            health->own.reached_members |= 1u << i;
            continue;
        }
        health->own.slow_members |= (uint32_t)measure_member(health, members[i].id, &health->peers[i]) << i;
        if (!peers_last_hello(health->context->peers, members[i].id, &hello))
            continue;
        const struct replica_peer_status status = replica_get_peer_status(health->context->replica, members[i].id);
        health->own.connected_members |= 1u << i;
        /* A spare could be promoted before its first response is overdue, so it counts only after a response. */
        if (compute_overdue_ms(&health->peers[i], &status) < DIAGNOSIS_UNRESPONSIVE_MS &&
            (members[i].role == REPLICA_VOTER || status.round_trip_us != 0))
            health->own.reached_members |= 1u << i;
        /* A node that is catching up learns the commit index only from the other members' reports. */
        commit_index = max_u64(commit_index, hello.health.log_index);
        /* Each backup is confirmed to only one node. */
        node_health_record_backup(health, hello.health.last_backup_s);
        node_health_record_audit_backup(health, hello.health.last_audit_backup_s);
        node_health_record_serving_since(health, hello.health.serving_since_s);
    }
    memmove(health->committed + 1, health->committed, HEALTH_BEHIND_ROUNDS * sizeof *health->committed);
    health->committed[0] = commit_index;
}

/* --- Diagnosis ---------------------------------------------------------------------------------------------------- */

/* Compares a member's log index with the commit index at the time of its report, which is `age_ms` old. A report that
 * is overdue counts as current, so the lag of a failed member grows. */
static void fill_lag(const struct node_health *health, int64_t age_ms, struct diagnosis_member *member)
{
    const uint64_t index = member->health.log_index;
    const uint64_t committed = health->committed[min_i64(age_ms, REPORT_INTERVAL_MS) / HOUSEKEEPING_MS + 1];
    member->lag_entries = committed > index ? committed - index : 0;
    member->is_behind = member->is_voter && member->lag_entries > 0 && index < health->committed[HEALTH_BEHIND_ROUNDS];
}

static void fill_peer(const struct node_health *health, const struct health_peer *peer, struct diagnosis_member *member)
{
    const struct replica_peer_status status = replica_get_peer_status(health->context->replica, member->id);
    struct peer_last_hello hello;
    member->is_connected = peers_last_hello(health->context->peers, member->id, &hello);
    if (!member->is_connected)
        return;
    member->is_new = peer->incarnation != status.incarnation || health->round_ms - peer->started_ms < NEW_MEMBER_MS;
    member->overdue_ms = compute_overdue_ms(peer, &status);
    member->round_trip_us = status.round_trip_us;
    member->health = hello.health;
    fill_lag(health, (int64_t)(uv_now(health->context->loop) - hello.received_ms), member);
}

void node_health_diagnose(const struct node_health *health, struct diagnosis *diagnosis)
{
    const struct replica_member *members = NULL;
    const uint32_t n = replica_members(health->context->replica, &members);
    const struct replica_status status = context_get_status(health->context);
    *diagnosis = (struct diagnosis){.self = status.id,
                                    .leader = status.leader,
                                    .has_quorum = health->context->has_served && health->context->has_quorum,
                                    .n_members = n};
    _Static_assert(sizeof diagnosis->full_disks == REPLICA_SPACE_SIZE, "the names of all nodes fit");
    if (!replica_short_of_space(health->context->replica, diagnosis->full_disks, sizeof diagnosis->full_disks))
        diagnosis->full_disks[0] = '\0';
    for (uint32_t i = 0; i < n; i++) {
        struct diagnosis_member *member = &diagnosis->members[i];
        member->id = members[i].id;
        member->is_voter = members[i].role == REPLICA_VOTER;
        if (member->id != status.id) {
            fill_peer(health, &health->peers[i], member);
            continue;
        }
        member->is_connected = true;
        member->health = health->own;
        member->health.log_index = get_own_log_index(&status);
        fill_lag(health, 0, member);
    }
    member_audits_diagnose(health, diagnosis);
    diagnosis_evaluate(diagnosis);
}

static bool reaches_majority(const struct node_health *health)
{
    struct diagnosis diagnosis;
    node_health_diagnose(health, &diagnosis);
    return diagnosis_reaches_majority(&diagnosis);
}

const char *node_health_explain_no_quorum(const struct node_health *health)
{
    const char *reason = "no leader yet: an election requires more than half of the nodes to be running and connected. "
                         "Start the missing nodes, or retry";
    if (membership_is_rejected(health->sources.membership))
        reason =
            "at least one other node rejects this node because this node was removed or its version is too old: use "
            "another node";
    else if (disk_monitor_is_stalled(health->sources.disk))
        reason = "this node's disk is stalled: use another node";
    else if (context_get_status(health->context).leader != 0)
        reason = "timeout: no quorum responded. Retry, or check `lapse cluster status`";
    else if (health->context->is_closing)
        reason = "this node is stopping: use another node";
    else if (replica_find_missing_initial_member(health->context->replica) != 0)
        reason = "no leader yet: a new cluster requires all of its initial members. Start the node that this node's "
                 "log names as missing";
    else if (reaches_majority(health))
        reason =
            "no leader yet, although this node reaches more than half of the nodes. Retry, or check `lapse cluster "
            "status` for slow disks, pauses and network problems";
    return reason;
}

static void publish_metrics(const struct node_health *health, const struct diagnosis *diagnosis)
{
    struct member_metrics members[LIMIT_PEERS];
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const struct diagnosis_member *member = &diagnosis->members[i];
        members[i] =
            (struct member_metrics){.id = member->id,
                                    .condition = diagnosis_condition_name(member->condition),
                                    .values = {[MEMBER_METRIC_SYNC] = (double)member->sync_us / 1e6,
                                               [MEMBER_METRIC_PAUSE] = member->health.pause_ms / 1e3,
                                               [MEMBER_METRIC_ROUND_TRIP] = (double)member->round_trip_us / 1e6,
                                               [MEMBER_METRIC_LAG] = (double)member->lag_entries,
                                               [MEMBER_METRIC_LOCAL] = member->id == health->context->config.node_id}};
    }
    member_metrics_set(members, diagnosis->n_members);
}

/* --- Reports ------------------------------------------------------------------------------------------------------ */

/* Returns true if the other members should receive the report before it is due. */
static bool has_urgent_change(const struct peer_health *previous, const struct peer_health *current)
{
    return current->slow_members != previous->slow_members || current->audit.oldest != previous->audit.oldest ||
           current->audit.n_gaps != previous->audit.n_gaps || current->faults != previous->faults ||
           current->certificate_expires_s != previous->certificate_expires_s ||
           current->connected_members != previous->connected_members ||
           current->reached_members != previous->reached_members || current->ca_expires_s != previous->ca_expires_s;
}

void node_health_report_now(struct node_health *health)
{
    if (health->context->is_closing)
        return;
    measure_faults(health);
    peers_set_health(health->context->peers, &health->own);
    peers_send_position(health->context->peers);
}

void node_health_record_backup(struct node_health *health, int64_t time_s)
{
    health->own.last_backup_s = max_i64(health->own.last_backup_s, time_s);
}

void node_health_record_audit_backup(struct node_health *health, int64_t time_s)
{
    health->own.last_audit_backup_s = max_i64(health->own.last_audit_backup_s, time_s);
}

int64_t node_health_get_audit_backup_s(const struct node_health *health)
{
    return health->own.last_audit_backup_s;
}

void node_health_record_serving_since(struct node_health *health, int64_t time_s)
{
    if (time_s > 0 && (health->own.serving_since_s == 0 || time_s < health->own.serving_since_s))
        health->own.serving_since_s = time_s;
}

int64_t node_health_get_serving_since_s(const struct node_health *health)
{
    return health->own.serving_since_s;
}

void node_health_set_webhooks(struct node_health *health, struct webhook_set webhooks)
{
    health->own.webhooks = webhooks;
}

void node_health_count_history_mismatch(struct node_health *health)
{
    health->edge_mismatches++;
}

void node_health_housekeep(struct node_health *health)
{
    const int64_t now_ms = clock_boot_ms();
    const struct peer_health previous = health->own;
    const struct replica_status status = context_get_status(health->context);
    measure_pauses(health, now_ms);
    measure_syncs(health, now_ms);
    measure_faults(health);
    measure_members(health, status.commit_index);
    if (health->context->has_served)
        node_health_record_serving_since(health, store_time_ms(context_store(health->context)) / 1000);
    health->own.is_known = true;
    health->own.log_index = get_own_log_index(&status);
    health->own.disk_stalled_ms = clamp_u32(status.disk_stalled_ms);
    member_audits_compare(health);
    peers_set_health(health->context->peers, &health->own);
    point_health_scan(health);
    if (now_ms - health->sent_ms >= REPORT_INTERVAL_MS || has_urgent_change(&previous, &health->own)) {
        health->sent_ms = now_ms;
        peers_send_position(health->context->peers);
    }
    struct diagnosis diagnosis;
    node_health_diagnose(health, &diagnosis);
    crl_lag_update(health->crl_lags, &diagnosis, now_ms, max_i64(status.time_ms, tls_time_ms()));
    publish_metrics(health, &diagnosis);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

struct node_health *node_health_open(const struct core_context *context, const struct health_sources *sources)
{
    struct node_health *health = mem_calloc(1, sizeof *health);
    health->context = context;
    health->sources = *sources;
    health->scim_mapping = mem_calloc(1, sizeof *health->scim_mapping);
    health->is_disk_copy_on_write = disk_is_copy_on_write(context->disk);
    side_file_open(&health->lost_points_file, context->disk, "lost-points", LOST_POINTS_BYTES);
    if (lapse_is_ok(side_file_read(&health->lost_points_file, NULL)))
        lost_points_decode(&health->lost_points, buf_slice(&health->lost_points_file.image));
    return health;
}

void node_health_close(struct node_health *health)
{
    if (health != NULL)
        side_file_close(&health->lost_points_file);
}

void node_health_free(struct node_health *health)
{
    point_states_free(&health->points);
    free(health->scim_mapping);
    free(health);
}
