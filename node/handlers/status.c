/* Calls about the cluster itself: its status, roles and members. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/handlers/backups.h"
#include "node/handlers/handlers_internal.h"
#include "node/health/certificate_monitor.h"
#include "node/health/disk_monitor.h"
#include "node/health/node_health.h"
#include "node/membership/endpoints.h"
#include "node/shared/stream_counts.h"
#include "proto/api/codec.h"
#include "proto/api/convert.h"
#include "proto/model.h"

static const char *link_of(const struct core_context *context, uint64_t id)
{
    if (id == context->config.node_id)
        return "self";
    return peers_is_up(context->peers, id, true) ? "connected" : "unreachable";
}

static void fill_member(const struct core_context *context, const struct replica_member *member,
                        lapse_v1_NodeStatus *node)
{
    static const char *const roles[] = {"standby", "voter", "spare"};
    node->id = member->id;
    (void)snprintf(node->address, sizeof node->address, "%s", member->address);
    (void)snprintf(node->role, sizeof node->role, "%s",
                   (size_t)member->role < ARRAY_LEN(roles) ? roles[member->role] : "unknown");
    (void)snprintf(node->link, sizeof node->link, "%s", link_of(context, member->id));
    struct validity certificate;
    node->certificate_expires_ms =
        peers_certificate(context->peers, member->id, &certificate) ? certificate.until_s * 1000 : 0;
    struct peer_program program = context_get_program(context, member->id);
    (void)snprintf(node->version, sizeof node->version, "%s", program.release);
    node->level = program.level;
}

static lapse_result append_findings(const struct findings *findings, struct buf *response)
{
    struct wire_writer writer = wire_writer(response);
    for (size_t i = 0; i < findings->n; i++) {
        const struct finding *finding = &findings->list[i];
        const struct finding_spec *spec = &finding_specs[finding->kind];
        const size_t mark = wire_begin(&writer, lapse_v1_StatusResponse_findings_tag);
        wire_put_bytes(&writer, lapse_v1_Finding_name_tag, slice_str(spec->name));
        wire_put_bytes(&writer, lapse_v1_Finding_category_tag, slice_str(spec->category));
        wire_put_bytes(&writer, lapse_v1_Finding_severity_tag, slice_str(finding_severity_name(finding->severity)));
        wire_put_bytes(&writer, lapse_v1_Finding_culprit_tag, slice_str(finding->culprit));
        wire_put_bytes(&writer, lapse_v1_Finding_summary_tag, slice_str(finding->summary));
        wire_put_bytes(&writer, lapse_v1_Finding_remedy_tag, slice_str(spec->remedy));
        wire_end(&writer, mark);
    }
    return proto_written(&writer);
}

static void fill_health(struct core_call *call, lapse_v1_StatusResponse *message, struct findings *findings)
{
    struct diagnosis diagnosis;
    node_health_diagnose(call->handlers->parts.health, &diagnosis);
    CHECK(diagnosis.n_members == message->nodes_count);
    for (uint32_t i = 0; i < diagnosis.n_members; i++) {
        const struct diagnosis_member *member = &diagnosis.members[i];
        lapse_v1_NodeStatus *node = &message->nodes[i];
        node->sync_us = (uint64_t)member->sync_us;
        node->pause_ms = member->health.pause_ms;
        node->round_trip_us = (uint64_t)member->round_trip_us;
        node->log_index = member->health.log_index;
        node->lag_entries = member->lag_entries;
        node->audit_revision = member->health.audit.newest;
        node->audit_missing_records = member->audit_missing_records;
        CHECK(slice_to_cstr(slice_str(diagnosis_condition_name(member->condition)), node->condition,
                            sizeof node->condition));
        CHECK(slice_to_cstr(slice_str(member->problem), node->problem, sizeof node->problem));
    }
    _Static_assert(ARRAY_LEN(message->lost_audit_records) == AUDIT_INVENTORY_GAPS, "all lost ranges fit");
    for (uint32_t i = 0; i < diagnosis.n_lost_audit_ranges; i++)
        message->lost_audit_records[message->lost_audit_records_count++] =
            (lapse_v1_RevisionRange){diagnosis.lost_audit_ranges[i].first, diagnosis.lost_audit_ranges[i].last};
    node_health_collect_findings(call->handlers->parts.health, &diagnosis, call->time_ms,
                                 (call->roles & (ROLE_OPERATOR | ROLE_AUDITOR)) != 0, findings);
    _Static_assert(sizeof message->verdict == DIAGNOSIS_VERDICT_SIZE, "the verdict fits");
    diagnosis_write_verdict(&diagnosis, findings, message->verdict);
}

static void fill_replica(const struct core_context *context, lapse_v1_StatusResponse *message)
{
    const struct replica_member *members = NULL;
    const struct replica_status status = context_get_status(context);
    (void)snprintf(message->state, sizeof message->state, "%s",
                   status.state == REPLICA_LEADER      ? "leader"
                   : status.state == REPLICA_CANDIDATE ? "candidate"
                                                       : "follower");
    message->leader_id = status.leader;
    message->term = status.term;
    message->commit_index = status.commit_index;
    message->applied_index = status.applied_index;
    message->snapshot_index = status.snapshot_index;
    message->time_ms = status.time_ms;
    uint32_t n = replica_members(context->replica, &members);
    for (uint32_t i = 0; i < n && i < ARRAY_LEN(message->nodes); i++)
        fill_member(context, &members[i], &message->nodes[message->nodes_count++]);
}

static void fill_store(const struct store *store, lapse_v1_StatusResponse *message)
{
    struct store_counts counts;
    struct store_digest digest = store_digest(store);
    store_counts(store, &counts);
    message->epoch = store_epoch(store);
    message->applied_ms = store_time_ms(store);
    message->level = store_level(store);
    message->revision = store_revision(store);
    struct slice domains = local_domains_list(store_local_domains(store));
    CHECK(slice_to_cstr(domains, message->domains, sizeof message->domains));
    const struct leader_preference preference = store_preference(store);
    message->has_preference = preference.set_ms != 0;
    message->preference.set_ms = preference.set_ms;
    for (uint32_t i = 0; i < preference.n_nodes; i++)
        message->preference.nodes[message->preference.nodes_count++].id = preference.nodes[i].id;
    message->live_grants = counts.live;
    message->ended_grants = counts.ended;
    (void)snprintf(message->digest, sizeof message->digest, "%016" PRIx64 "%016" PRIx64, digest.words[0],
                   digest.words[1]);
}

/* `field` points to a bytes member of a generated struct. It is a macro because each such member has its own type. */
#define FILL_BYTES(field, from) fill_bytes((field)->bytes, sizeof(field)->bytes, &(field)->size, (from))
static void fill_bytes(uint8_t *bytes, size_t capacity, pb_size_t *size, struct slice from)
{
    CHECK(from.len <= capacity);
    if (from.len > 0)
        memcpy(bytes, from.data, from.len);
    *size = (pb_size_t)from.len;
}

static void fill_epoch(const struct store *store, lapse_v1_StatusResponse *message)
{
    struct epoch_start start = {0};
    const struct object *key = store_object(store, OBJECT_CLUSTER, slice_str(CLUSTER_RECOVERY_KEY));
    lapse_v1_EpochStart *epoch_start = &message->epoch_start;
    if (key != NULL)
        FILL_BYTES(&message->recovery_key, key->value);
    message->has_epoch_start = store_epoch_start(store, &start);
    if (!message->has_epoch_start)
        return;
    CHECK(slice_to_cstr(start.cluster, epoch_start->cluster, sizeof epoch_start->cluster));
    CHECK(slice_to_cstr(start.opened_by, epoch_start->opened_by, sizeof epoch_start->opened_by));
    epoch_start->epoch = start.epoch;
    epoch_start->revision = start.revision;
    epoch_start->time_ms = start.time_ms;
    epoch_start->opened_ms = start.opened_ms;
    FILL_BYTES(&epoch_start->hash, start.hash);
    FILL_BYTES(&epoch_start->signature, start.signature);
}

static void fill_certificates(struct core_call *call, lapse_v1_StatusResponse *message)
{
    struct role_binding binding;
    if ((call->roles & (ROLE_OPERATOR | ROLE_AUDITOR)) == 0)
        return;
    for (uint32_t i = 0; store_role_at(core_call_store(call), i, &binding); i++) {
        if (binding.certificate_expires_ms == 0 || message->certificates_count == ARRAY_LEN(message->certificates))
            continue;
        lapse_v1_OfflineCertificate *certificate = &message->certificates[message->certificates_count++];
        CHECK(slice_to_cstr(binding.member, certificate->name, sizeof certificate->name));
        certificate->expires_ms = binding.certificate_expires_ms;
    }
}

void handle_status(struct core_call *call)
{
    lapse_v1_StatusResponse *message = mem_calloc(1, sizeof *message);
    struct findings findings = {0};
    (void)snprintf(message->cluster, sizeof message->cluster, "%s", call->context->cluster);
    (void)snprintf(message->join_id, sizeof message->join_id, "%s", call->context->identity);
    (void)snprintf(message->version, sizeof message->version, "%s", LAPSE_VERSION);
    message->node_id = call->context->config.node_id;
    message->ca_expires_ms = tls_identity_authority_validity(peers_identity(call->context->peers)).until_s * 1000;
    message->watchers = (uint64_t)stream_counts_get(call->handlers->parts.streams, STREAM_WATCH);
    fill_replica(call->context, message);
    fill_health(call, message, &findings);
    fill_store(core_call_store(call), message);
    fill_epoch(core_call_store(call), message);
    const struct cluster_time *time = store_cluster_time(core_call_store(call));
    message->has_cluster_time = true;
    message->cluster_time.unverified = time->unverified;
    message->cluster_time.slow_until_ms = time->slow_until_ms > message->time_ms ? time->slow_until_ms : 0;
    message->wall_ms = clock_wall_ms();
    fill_certificates(call, message);
    message->disk_free_bytes = log_free_bytes(call->context->log);
    message->disk_is_low = disk_monitor_is_low(call->handlers->parts.disk);
    message->last_backup_ms = backups_get_newest_s(call->handlers->parts.backups) * 1000;
    message->first_certificate_expires_ms =
        certificate_monitor_find_first(call->handlers->parts.certificates).until_s * 1000;
    const lapse_result result = proto_encode(lapse_v1_StatusResponse_fields, message, &call->response);
    core_call_finish(call, lapse_is_ok(result) ? append_findings(&findings, &call->response) : result);
    findings_free(&findings);
    free(message);
}

void handle_roles(struct core_call *call)
{
    struct role_binding binding;
    lapse_result result = PROTO_ENCODE(&call->response, list_roles_response, PROTO_POSITION(*call));
    for (uint32_t i = 0; lapse_is_ok(result) && store_role_at(core_call_store(call), i, &binding); i++)
        result = PROTO_ENCODE_ITEM(&call->response, role_binding, API_FIELD_LIST_ROLES_RESPONSE_BINDINGS, &binding);
    core_call_finish(call, result);
}

void handle_members(struct core_call *call)
{
    endpoints_publish(call->handlers->parts.endpoints);
    const struct slice bytes = endpoints_get_encoded(call->handlers->parts.endpoints);
    if (bytes.len == 0)
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node has not joined a cluster yet; retry at another node");
    else
        core_call_finish(call, buf_append(&call->response, bytes.data, bytes.len));
}
