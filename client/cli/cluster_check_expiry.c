/* Checks when certificates and administrative roles expire. Only the node to which an enforcement point is connected
 * knows that point's certificate, so each node is queried. */
#include <inttypes.h>

#include "base/limits.h"
#include "base/minmax.h"
#include "client/cli/cluster_check.h"
#include "client/cli/lists.h"
#include "client/lib/text/value.h"

#define DAY_MS (24 * 3600 * 1000LL)
/* An expiry within this time causes a warning, like the alert LapseCertificateExpiring. */
#define WARNING_MS (30 * DAY_MS)
/* A certificate that expires within this time fails the check, because it could expire over a weekend. */
#define FAILED_MS (3 * DAY_MS)

#define RENEW "Renew the certificate: docs/operations/certificates.md"

static int64_t get_remaining_ms(const struct cluster_check *check, int64_t expires_ms)
{
    return expires_ms - check->best->status.wall_ms;
}

static void report_certificate(struct cluster_check *check, const char *what, int64_t expires_ms, const char *remedy)
{
    char when[96];
    const int64_t left_ms = get_remaining_ms(check, expires_ms);
    value_format_time(expires_ms, check->best->status.wall_ms, when, sizeof when);
    if (left_ms >= WARNING_MS || remedy == NULL)
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "%s expires %s", what, when);
    else
        cluster_check_report(check, left_ms < FAILED_MS ? CLUSTER_CHECK_FAILED : CLUSTER_CHECK_WARNING, remedy,
                             "%s expires %s", what, when);
}

static void report_unlisted(struct cluster_check *check, const struct lapse_error *error)
{
    cluster_check_report(check, CLUSTER_CHECK_WARNING, "Run the check again, with the operator role.",
                         "not checked: %s", error->message);
}

static void check_nodes(struct cluster_check *check)
{
    int64_t ca_expires_ms = INT64_MAX;
    for (const struct cluster_check_node *node = check->nodes; node < check->nodes + check->n_nodes; node++) {
        cluster_check_set_target(check, "certificate", "node %" PRIu64, node->status.node_id);
        report_certificate(check, "its earliest-expiring certificate", node->status.first_certificate_expires_ms,
                           RENEW);
        ca_expires_ms = min_i64(ca_expires_ms, node->status.ca_expires_ms);
    }
    cluster_check_set_target(check, "certificate", "CA");
    report_certificate(check, "the earliest-expiring CA certificate", ca_expires_ms,
                       "Replace the CA certificate: docs/operations/certificates.md#replace-the-ca");
}

static void check_offline_certificates(struct cluster_check *check)
{
    struct lapse_role_list roles;
    struct lapse_error error;
    cluster_check_set_target(check, "certificate", "offline certificates");
    if (!lapse_is_ok(lapse_list_roles(check->best->client, NULL, check->cli->timeout_ms, &roles, &error))) {
        report_unlisted(check, &error);
        return;
    }
    for (size_t i = 0; i < roles.n_bindings; i++) {
        const struct lapse_role_binding *binding = &roles.bindings[i];
        cluster_check_set_target(check, "certificate", "%s", binding->member);
        if (binding->certificate_expires_ms != 0)
            report_certificate(check, "the offline certificate", binding->certificate_expires_ms, RENEW);
    }
    lapse_role_list_free(&roles);
}

/* --- Enforcement points ------------------------------------------------------------------------------------------- */

struct point_totals {
    size_t registered, checked;
};

/* A certificate with more than a third of its lifetime left is listed without a warning, because an issuer of
 * short-lived certificates has not had a reason to renew it yet. */
static void check_point(struct cluster_check *check, const struct lapse_point *point)
{
    const int64_t left_ms = get_remaining_ms(check, point->certificate_expires_ms);
    const bool is_due = left_ms < (point->certificate_expires_ms - point->certificate_issued_ms) / 3;
    char what[LIMIT_PRINCIPAL + 32];
    if (left_ms >= WARNING_MS)
        return;
    (void)snprintf(what, sizeof what, "the certificate of %s", point->principal);
    cluster_check_set_target(check, "certificate", "point %s", point->id);
    report_certificate(check, what, point->certificate_expires_ms, is_due ? RENEW : NULL);
}

static lapse_result check_points_at(struct cluster_check *check, const struct cluster_check_node *node,
                                    struct point_totals *totals, struct lapse_error *error)
{
    char token[sizeof check->cli->page_token] = "";
    const struct lapse_list_points_args args = {.page_size = LIMIT_PAGE, .page_token = token};
    do {
        struct lapse_point_list page;
        lapse_result result = lapse_list_points(node->client, &args, check->cli->timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        for (size_t i = 0; i < page.n_points; i++) {
            const struct lapse_point *point = &page.points[i];
            if (point->fenced || point->absent_since_ms != 0)
                continue;
            totals->registered += node == check->best;
            if (point->certificate_expires_ms != 0) {
                totals->checked++;
                check_point(check, point);
            }
        }
        (void)snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_point_list_free(&page);
    } while (token[0] != '\0');
    return lapse_ok();
}

/* Returns whether no earlier endpoint leads to the same node. */
static bool is_first_endpoint(const struct cluster_check *check, const struct cluster_check_node *node)
{
    for (const struct cluster_check_node *other = check->nodes; other < node; other++)
        if (other->serves && other->status.node_id == node->status.node_id)
            return false;
    return true;
}

static void check_points(struct cluster_check *check)
{
    struct point_totals totals = {0};
    struct lapse_error error;
    for (const struct cluster_check_node *node = check->nodes; node < check->nodes + check->n_nodes; node++) {
        if (!node->serves || !is_first_endpoint(check, node) ||
            lapse_is_ok(check_points_at(check, node, &totals, &error)))
            continue;
        cluster_check_set_target(check, "certificate", "points at node %" PRIu64, node->status.node_id);
        report_unlisted(check, &error);
    }
    cluster_check_set_target(check, "certificate", "points");
    if (totals.checked < totals.registered)
        cluster_check_report(
            check, CLUSTER_CHECK_WARNING,
            "Start the points that are down, finish any upgrade of the nodes, and run the check again.",
            "not checked: %zu of %zu registered enforcement points, for which no node reports a certificate",
            totals.registered - totals.checked, totals.registered);
    else if (totals.registered > 0)
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "checked all %zu registered enforcement points",
                             totals.registered);
}

/* --- Roles -------------------------------------------------------------------------------------------------------- */

/* Roles that were assigned for less than 30 days are meant to expire, so they are listed without a warning. */
static lapse_result check_role(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct cluster_check *check = arg;
    const struct lapse_role_expiry *expiry = item;
    char when[96], roles[64] = "";
    (void)error;
    if (expiry->expires_ms == 0 || expiry->expires_ms - now_ms >= WARNING_MS)
        return lapse_ok();
    for (size_t i = 0; i < expiry->n_roles; i++)
        cstr_append(roles, sizeof roles, "%s%s", i == 0 ? "" : ", ", expiry->roles[i]);
    value_format_time(expiry->expires_ms, now_ms, when, sizeof when);
    cluster_check_set_target(check, "role", "%s", expiry->member);
    cluster_check_report(check, expiry->short_lived ? CLUSTER_CHECK_OK : CLUSTER_CHECK_WARNING,
                         expiry->short_lived ? NULL
                                             : "If it is still needed, extend it: lapse cluster roles certify --help",
                         "the assignment of %s expires %s", roles, when);
    return lapse_ok();
}

static void check_roles(struct cluster_check *check)
{
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = check->cli->page_token};
    struct lapse_error error;
    if (lapse_is_ok(cli_list_each(check->cli, &cli_role_expiries, &args, check_role, check, &error)))
        return;
    cluster_check_set_target(check, "role", "%s", "");
    report_unlisted(check, &error);
}

void cluster_check_expiries(struct cluster_check *check)
{
    check_nodes(check);
    if (!check->best->serves)
        return;
    check_offline_certificates(check);
    check_points(check);
    check_roles(check);
}
