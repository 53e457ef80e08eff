/* Lists when certificates and administrative roles expire. The nodes' findings determine which are due. */
#include <inttypes.h>

#include "base/limits.h"
#include "base/minmax.h"
#include "client/cli/cluster_check.h"
#include "client/cli/lists.h"

static void list_certificate(struct cluster_check *check, const char *what, int64_t expires_ms)
{
    if (cluster_check_passes(check))
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "%s expires %s", what,
                             output_time(expires_ms, check->best->status.wall_ms).text);
}

static void list_certificates(struct cluster_check *check)
{
    const struct lapse_cluster_status *status = &check->best->status;
    int64_t ca_expires_ms = status->ca_expires_ms;
    for (const struct cluster_check_node *node = check->nodes; node < check->nodes + check->n_nodes; node++) {
        cluster_check_set_target(check, "certificate", "node %" PRIu64, node->status.node_id);
        list_certificate(check, "its earliest-expiring certificate", node->status.first_certificate_expires_ms);
        ca_expires_ms = min_i64(ca_expires_ms, node->status.ca_expires_ms);
    }
    cluster_check_set_target(check, "certificate", "CA");
    list_certificate(check, "the earliest-expiring CA certificate", ca_expires_ms);
    for (size_t i = 0; i < status->n_certificates; i++) {
        cluster_check_set_target(check, "certificate", "%s", status->certificates[i].name);
        list_certificate(check, "the offline certificate", status->certificates[i].expires_ms);
    }
}

static void report_unlisted(struct cluster_check *check, const struct lapse_error *error)
{
    cluster_check_report(check, CLUSTER_CHECK_WARNING, "Run the check again, with the operator role.",
                         "not checked: %s", error->message);
}

/* Roles that were assigned for less than 30 days are meant to expire, so they cause no finding. */
static lapse_result list_role(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct cluster_check *check = arg;
    const struct lapse_role_expiry *expiry = item;
    char roles[64] = "";
    (void)error;
    if (!expiry->short_lived)
        return lapse_ok();
    for (size_t i = 0; i < expiry->n_roles; i++)
        cstr_append(roles, sizeof roles, "%s%s", i == 0 ? "" : ", ", expiry->roles[i]);
    cluster_check_set_target(check, "role", "%s", expiry->member);
    if (cluster_check_passes(check))
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "the assignment of %s expires %s", roles,
                             output_time(expiry->expires_ms, now_ms).text);
    return lapse_ok();
}

static void list_roles(struct cluster_check *check)
{
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = check->cli->page_token};
    struct lapse_error error;
    if (lapse_is_ok(cli_list_each(check->cli, &cli_role_expiries, &args, list_role, check, &error)))
        return;
    cluster_check_set_target(check, "role", "%s", "");
    report_unlisted(check, &error);
}

void cluster_check_expiries(struct cluster_check *check)
{
    list_certificates(check);
    if (check->best->serves)
        list_roles(check);
}
