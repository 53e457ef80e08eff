/* lapse.v1.Cluster: the cluster's status, roles and leadership. */
#include <stdio.h>

#include "base/check.h"
#include "net/host_port.h"
#include "node/api/service_parse.h"
#include "node/api/services.h"
#include "proto/api/convert.h"
#include "proto/command/levels.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/lock.h"
#include "proto/grant/principal.h"
#include "proto/model.h"

static lapse_result prepare_list_members(const struct unary_request *request, struct core_call *call,
                                         struct lapse_error *error)
{
    const lapse_v1_ListMembersRequest *message = UNARY_MESSAGE(request, ListMembersRequest);
    (void)error;
    if (message->linearizable)
        call->op = CORE_MEMBERS_LINEARIZABLE;
    return lapse_ok();
}

static lapse_result prepare_set_roles(const struct unary_request *request, struct core_call *call,
                                      struct lapse_error *error)
{
    const lapse_v1_SetRolesRequest *message = UNARY_MESSAGE(request, SetRolesRequest);
    struct command command = {.type = COMMAND_SET_ROLES};
    if (!message->has_binding)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "binding is missing: specify the principal and its roles");
    lapse_result result = proto_roles_borrow(&message->binding, &command.set_roles.roles, error);
    if (lapse_is_ok(result))
        result =
            parse_scope(call, message->binding.scope, message->binding.scope_count, &command.set_roles.scope, error);
    if (lapse_is_ok(result))
        result = parse_wait(call, WAIT_FIELDS(message), error);
    if (!lapse_is_ok(result))
        return result;
    command.set_roles.member = slice_str(message->binding.member);
    return parse_command(call, &command, message->request_id, NULL, error);
}

static lapse_result prepare_set_domain(const struct unary_request *request, struct core_call *call,
                                       struct lapse_error *error)
{
    const lapse_v1_SetDomainRequest *message = UNARY_MESSAGE(request, SetDomainRequest);
    /* Refuse to remove the trust domain of the caller's own certificate, so that the caller remains an operator and can
     * add the domain again. The store cannot check this, because it has only names and no certificates. */
    if (!message->is_local &&
        slice_equal(principal_trust_domain(slice_str(request->certified)), slice_str(message->domain)))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "your own certificate belongs to this trust domain, so you would lock yourself out. Ask an "
                          "operator with a certificate from another trust domain to make this change");
    struct command command = {.type = COMMAND_SET_LOCAL_DOMAIN,
                              .set_local_domain = {.domain = slice_str(message->domain), .add = message->is_local}};
    return parse_command(call, &command, message->request_id, NULL, error);
}

/* Registers the certificate that the caller presented on this connection. */
static lapse_result prepare_register_certificate(const struct unary_request *request, struct core_call *call,
                                                 struct lapse_error *error)
{
    const lapse_v1_RegisterCertificateRequest *message = UNARY_MESSAGE(request, RegisterCertificateRequest);
    struct command command = {.type = COMMAND_REGISTER_CERTIFICATE,
                              .register_certificate.expires_ms = call->certificate.until_s * 1000};
    return parse_command(call, &command, message->request_id, NULL, error);
}

static lapse_result prepare_report_probe(const struct unary_request *request, struct core_call *call,
                                         struct lapse_error *error)
{
    const lapse_v1_ReportProbeRequest *message = UNARY_MESSAGE(request, ReportProbeRequest);
    struct command command = {.type = COMMAND_REPORT_PROBE_RESULT};
    lapse_result result = parse_nested(request->bytes, lapse_v1_ReportProbeRequest_report_tag, "report",
                                       &command.report_probe_result.result, error);
    return lapse_is_ok(result) ? parse_command(call, &command, message->request_id, NULL, error) : result;
}

static lapse_result prepare_open(const struct unary_request *request, struct core_call *call, struct lapse_error *error)
{
    const lapse_v1_OpenRequest *message = UNARY_MESSAGE(request, OpenRequest);
    struct command command = {
        .type = COMMAND_OPEN_CLUSTER,
        .open_cluster = {.epoch = message->epoch,
                         .signature = slice_of(message->signature.bytes, message->signature.size)}};
    return parse_command(call, &command, message->request_id, NULL, error);
}

static lapse_result prepare_set_time(const struct unary_request *request, struct core_call *call,
                                     struct lapse_error *error)
{
    const lapse_v1_SetTimeRequest *message = UNARY_MESSAGE(request, SetTimeRequest);
    if (message->keep_grants && message->revoke_grants)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "keep_grants and revoke_grants are mutually exclusive");
    struct command command = {.type = COMMAND_SET_TIME,
                              .set_time = {.time_ms = message->time_ms,
                                           .grants = message->keep_grants     ? TIME_GRANTS_KEEP
                                                     : message->revoke_grants ? TIME_GRANTS_REVOKE
                                                                              : TIME_GRANTS_UNSPECIFIED}};
    return parse_command(call, &command, message->request_id, NULL, error);
}

static lapse_result validate_name(uint32_t kind, struct slice name, struct lapse_error *error)
{
    if (kind == LOCK_SUBJECT)
        return name.len == 1 && name.data[0] == '*' ? lapse_ok() : member_validate(name, error);
    return kind == LOCK_RESOURCE ? resource_validate(name, true, error) : point_id_validate(name, error);
}

static lapse_result prepare_find(const struct unary_request *request, struct core_call *call, struct lapse_error *error)
{
    lapse_v1_FindRequest *message = UNARY_MESSAGE(request, FindRequest);
    uint32_t kind = message->kind == 0 ? LOCK_SUBJECT : (uint32_t)message->kind;
    lapse_result result = lapse_ok();
    if (kind == LOCK_SUBJECT)
        result = principal_canonicalize(message->name, call->own, "name", error);
    if (lapse_is_ok(result) && message->name[0] == '\0' && kind == LOCK_SUBJECT)
        (void)snprintf(message->name, sizeof message->name, "%s", call->principal);
    if (lapse_is_ok(result))
        result = validate_name(kind, slice_str(message->name), error);
    if (lapse_is_ok(result))
        call->state.find = (struct core_find){kind, core_call_keep(call, slice_str(message->name))};
    return result;
}

static lapse_result prepare_transfer(const struct unary_request *request, struct core_call *call,
                                     struct lapse_error *error)
{
    const lapse_v1_TransferLeadershipRequest *message = UNARY_MESSAGE(request, TransferLeadershipRequest);
    (void)error;
    call->state.node.id = message->node_id;
    return lapse_ok();
}

static lapse_result prepare_prefer(const struct unary_request *request, struct core_call *call,
                                   struct lapse_error *error)
{
    const lapse_v1_PreferRequest *message = UNARY_MESSAGE(request, PreferRequest);
    struct leader_preference preference = {0};
    struct buf value;
    for (pb_size_t i = 0; i < message->nodes_count; i++)
        preference.nodes[preference.n_nodes++].id = message->nodes[i].id;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&value);
    leader_preference_write(&writer, &preference);
    struct command command = {.type = COMMAND_PREFER_LEADER, .prefer_leader.preference = buf_slice(&value)};
    lapse_result result = parse_command(call, &command, message->request_id, NULL, error);
    buf_free(&value);
    return result;
}

static lapse_result prepare_add_node(const struct unary_request *request, struct core_call *call,
                                     struct lapse_error *error)
{
    const lapse_v1_AddNodeRequest *message = UNARY_MESSAGE(request, AddNodeRequest);
    struct host_port address;
    if (message->node_id == 0 || message->node_id > INT64_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid node_id: it must be a positive number that this cluster has never used");
    lapse_result result = host_port_parse(message->address, &address, error);
    if (!lapse_is_ok(result))
        return result;
    call->state.node.id = message->node_id;
    call->state.node.address = core_call_keep(call, slice_str(message->address));
    call->state.node.update_address = message->update_address;
    return lapse_ok();
}

static lapse_result prepare_remove_node(const struct unary_request *request, struct core_call *call,
                                        struct lapse_error *error)
{
    const lapse_v1_RemoveNodeRequest *message = UNARY_MESSAGE(request, RemoveNodeRequest);
    (void)error;
    call->state.node =
        (struct core_node){.id = message->node_id, .discard_audit_records = message->discard_audit_records};
    return lapse_ok();
}

static lapse_result prepare_backup(const struct unary_request *request, struct core_call *call,
                                   struct lapse_error *error)
{
    const lapse_v1_BackupRequest *message = UNARY_MESSAGE(request, BackupRequest);
    (void)error;
    call->op = message->backup_id == 0 ? CORE_BACKUP : CORE_BACKUP_READ;
    call->state.backup = (struct core_backup_cursor){message->backup_id, message->offset};
    return lapse_ok();
}

static lapse_result prepare_confirm_backup(const struct unary_request *request, struct core_call *call,
                                           struct lapse_error *error)
{
    const lapse_v1_ConfirmBackupRequest *message = UNARY_MESSAGE(request, ConfirmBackupRequest);
    if (message->audit_epoch == 0 && message->time_ms <= 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid time_ms: use the value from the last BackupChunk of the backup");
    call->state.confirmed =
        (struct core_backup_confirmation){message->time_ms, message->audit_epoch, message->audit_revision};
    return lapse_ok();
}

/* Joins the point ids, separated by spaces. */
static struct slice join_points(struct core_call *call, const lapse_v1_UpgradeRequest *message)
{
    char text[sizeof message->skip_points] = "";
    for (pb_size_t i = 0; i < message->skip_points_count; i++)
        cstr_append(text, sizeof text, "%s%s", i == 0 ? "" : " ", message->skip_points[i]);
    return core_call_keep(call, slice_str(text));
}

static lapse_result check_points(const lapse_v1_UpgradeRequest *message, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (pb_size_t i = 0; i < message->skip_points_count && lapse_is_ok(result); i++)
        result = point_id_validate(slice_str(message->skip_points[i]), error);
    return result;
}

static lapse_result prepare_upgrade(const struct unary_request *request, struct core_call *call,
                                    struct lapse_error *error)
{
    const lapse_v1_UpgradeRequest *message = UNARY_MESSAGE(request, UpgradeRequest);
    lapse_result result = check_points(message, error);
    if (!lapse_is_ok(result))
        return result;
    call->state.upgrade = (struct core_upgrade){.level = message->level == 0 ? level_newest() : message->level,
                                                .dry_run = message->dry_run,
                                                .skip_points = join_points(call, message)};
    struct command command = {.type = COMMAND_SET_FEATURE_LEVEL,
                              .set_feature_level = {.feature_level = call->state.upgrade.level,
                                                    .points_to_fence = call->state.upgrade.skip_points}};
    /* Every cluster has at least the first feature level, so a request for that level needs no command. */
    return command.set_feature_level.feature_level == LEVEL_FIRST
               ? result
               : parse_command(call, &command, message->request_id, NULL, error);
}

static const struct grpc_method methods[] = {
    UNARY_METHOD("/lapse.v1.Cluster/Status", StatusRequest, CORE_STATUS, NULL),
    UNARY_METHOD("/lapse.v1.Cluster/ListMembers", ListMembersRequest, CORE_MEMBERS, prepare_list_members),
    UNARY_METHOD("/lapse.v1.Cluster/SetRoles", SetRolesRequest, CORE_SET_ROLES, prepare_set_roles),
    UNARY_METHOD("/lapse.v1.Cluster/SetDomain", SetDomainRequest, CORE_COMMIT, prepare_set_domain),
    UNARY_METHOD("/lapse.v1.Cluster/RegisterCertificate", RegisterCertificateRequest, CORE_COMMIT,
                 prepare_register_certificate),
    UNARY_METHOD("/lapse.v1.Cluster/ReportProbe", ReportProbeRequest, CORE_COMMIT, prepare_report_probe),
    UNARY_METHOD("/lapse.v1.Cluster/Open", OpenRequest, CORE_COMMIT, prepare_open),
    UNARY_METHOD("/lapse.v1.Cluster/SetTime", SetTimeRequest, CORE_COMMIT, prepare_set_time),
    UNARY_METHOD("/lapse.v1.Cluster/Find", FindRequest, CORE_FIND, prepare_find),
    UNARY_METHOD("/lapse.v1.Cluster/ListRoles", ListRolesRequest, CORE_ROLES, NULL),
    UNARY_METHOD("/lapse.v1.Cluster/TransferLeadership", TransferLeadershipRequest, CORE_TRANSFER, prepare_transfer,
                 .is_strict = true),
    UNARY_METHOD("/lapse.v1.Cluster/Prefer", PreferRequest, CORE_PREFER, prepare_prefer),
    UNARY_METHOD("/lapse.v1.Cluster/AddNode", AddNodeRequest, CORE_ADD_NODE, prepare_add_node, .is_strict = true),
    UNARY_METHOD("/lapse.v1.Cluster/RemoveNode", RemoveNodeRequest, CORE_REMOVE_NODE, prepare_remove_node,
                 .is_strict = true),
    UNARY_METHOD("/lapse.v1.Cluster/Backup", BackupRequest, CORE_BACKUP, prepare_backup),
    UNARY_METHOD("/lapse.v1.Cluster/ConfirmBackup", ConfirmBackupRequest, CORE_BACKUP_CONFIRM, prepare_confirm_backup,
                 .is_strict = true),
    UNARY_METHOD("/lapse.v1.Cluster/Upgrade", UpgradeRequest, CORE_UPGRADE, prepare_upgrade, .is_strict = true),
};

const struct edge_service service_cluster = {methods, ARRAY_LEN(methods)};
