/* Prepares a cluster that was just started: waits until it accepts writes, sets roles and the policy. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "bench/lapse/cluster_internal.h"
#include "client/rpc.h"

#define POLL_US 10000
#define CALL_MS 2000
#define WRITERS "spiffe://bench.lapse/workload/writer*"

struct cluster_wait cluster_wait_begin(const char *what)
{
    return (struct cluster_wait){clock_boot_ms() + CLUSTER_TIMEOUT_MS, what};
}

lapse_result cluster_wait_more(struct cluster *cluster, const struct cluster_wait *wait, struct lapse_error *error)
{
    lapse_result result = system_check(&cluster->system, error);
    if (lapse_is_ok(result) && clock_boot_ms() > wait->until_ms)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "timed out waiting for %s after %d s", wait->what,
                          CLUSTER_TIMEOUT_MS / 1000);
    usleep(POLL_US);
    return lapse_is_ok(result) ? bench_check_interrupted(error) : result;
}

lapse_result cluster_client(struct cluster *cluster, const char *user, uint32_t node, struct lapse_client **client,
                            struct lapse_error *error)
{
    struct cluster_user as;
    cluster_user(&cluster->system, user, node, &as);
    return lapse_client_new(&as.options, client, error);
}

/* Performs one attempt at a setup step. */
typedef lapse_result (*cluster_step)(struct cluster *cluster, const void *arg, struct lapse_error *error);

/* Retries the step until it succeeds, or until it fails with a permanent error. */
static lapse_result retry_step(struct cluster *cluster, cluster_step step, const void *arg, const char *what,
                               struct lapse_error *error)
{
    struct cluster_wait wait = cluster_wait_begin(what);
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result)) {
        struct lapse_error refused;
        lapse_result tried = step(cluster, arg, &refused);
        if (lapse_is_ok(tried))
            return tried;
        bool may_work =
            tried.code == LAPSE_DEADLINE_EXCEEDED || tried.code == LAPSE_UNAVAILABLE || tried.code == LAPSE_UNKNOWN;
        result = may_work ? cluster_wait_more(cluster, &wait, error)
                          : lapse_fail(error, tried.code, "%s: %s", what, refused.message);
    }
    return result;
}

static lapse_result transfer_leadership(struct cluster *cluster, const void *arg, struct lapse_error *error)
{
    const struct lapse_transfer_args args = {*(const uint32_t *)arg};
    struct lapse_transfer transfer;
    struct lapse_error failure;
    /* A node that is not ready to lead causes various errors, all of which are temporary here. */
    if (!lapse_is_ok(lapse_transfer_leadership(cluster->admin, &args, CALL_MS, &transfer, &failure)))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s", failure.message);
    return lapse_ok();
}

lapse_result cluster_transfer_leadership(struct system *system, uint32_t node, struct lapse_error *error)
{
    return retry_step(cluster_of(system), transfer_leadership, &node, "a transfer of the leadership", error);
}

static lapse_result give_roles(struct cluster *cluster, const void *arg, struct lapse_error *error)
{
    struct lapse_roles_change change;
    return lapse_set_roles(cluster->admin,
                           &(struct lapse_set_roles_args){.binding = *(const struct lapse_role_binding *)arg}, CALL_MS,
                           &change, error);
}

static lapse_result apply_policy(struct cluster *cluster, const void *arg, struct lapse_error *error)
{
    struct lapse_change change;
    lapse_result result = lapse_apply_policy(cluster->admin, arg, CALL_MS, &change, error);
    if (lapse_is_ok(result))
        lapse_change_free(&change);
    return result;
}

/* Applies a policy under which the writers' requests need no approval. All other requests need one approver, as without
 * a policy. */
static lapse_result policy_set(struct cluster *cluster, struct lapse_error *error)
{
    static const char *const writer[] = {WRITERS}, *const all[] = {"*"};
    static const struct lapse_policy_rule rules[] = {{.name = "writer",
                                                      .requesters = writer,
                                                      .n_requesters = 1,
                                                      .subjects = all,
                                                      .n_subjects = 1,
                                                      .resources = all,
                                                      .n_resources = 1,
                                                      .automatic = true},
                                                     {.name = "people",
                                                      .requesters = all,
                                                      .n_requesters = 1,
                                                      .subjects = all,
                                                      .n_subjects = 1,
                                                      .resources = all,
                                                      .n_resources = 1}};
    static const struct lapse_apply_policy_args args = {
        .policy = {.name = "bench", .priority = 1, .rules = rules, .n_rules = ARRAY_LEN(rules)}};
    return retry_step(cluster, apply_policy, &args, "the benchmark's policy", error);
}

static lapse_result roles_set(struct cluster *cluster, struct lapse_error *error)
{
    static const char *const both[] = {"requester", "operator"}, *const requester[] = {"requester"},
                             *const approver[] = {"approver"}, *const enforcer[] = {"enforcer"};
    static const struct lapse_role_binding bindings[] = {
        {.member = WRITERS, .roles = both, .n_roles = 2},
        {.member = "spiffe://bench.lapse/user/dev1", .roles = requester, .n_roles = 1},
        {.member = "spiffe://bench.lapse/user/oncall", .roles = approver, .n_roles = 1},
        {.member = "spiffe://bench.lapse/workload/proxy*", .roles = enforcer, .n_roles = 1}};
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < ARRAY_LEN(bindings) && lapse_is_ok(result); i++)
        result = retry_step(cluster, give_roles, &bindings[i], "the first writes", error);
    return result;
}

static lapse_result note_version(struct cluster *cluster, const void *arg, struct lapse_error *error)
{
    struct lapse_cluster_status status;
    (void)arg;
    lapse_result result = lapse_cluster_status(cluster->admin, NULL, CALL_MS, &status, error);
    if (!lapse_is_ok(result))
        return result;
    snprintf(cluster->system.version, sizeof cluster->system.version, "%s", status.version);
    lapse_cluster_status_free(&status);
    return result;
}

/* Waits until every node has a leader. Otherwise the first measurement would include the time that the last node needs
 * to find it. */
static lapse_result wait_for_followers(struct cluster *cluster, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t node = 1; node <= cluster->system.n_nodes && lapse_is_ok(result); node++) {
        struct cluster_wait wait = cluster_wait_begin("every node to follow a leader");
        struct lapse_client *client;
        bool follows = false;
        result = cluster_client(cluster, "operator", node, &client, error);
        if (!lapse_is_ok(result))
            return result;
        while (lapse_is_ok(result) && !follows) {
            struct lapse_cluster_status status = {0};
            follows = lapse_is_ok(lapse_cluster_status(client, NULL, CALL_MS, &status, NULL)) && status.leader_id != 0;
            lapse_cluster_status_free(&status);
            if (!follows)
                result = cluster_wait_more(cluster, &wait, error);
        }
        lapse_client_free(client);
    }
    return result;
}

lapse_result cluster_set_up(struct cluster *cluster, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (cluster->is_ours) {
        result = roles_set(cluster, error);
        if (lapse_is_ok(result))
            result = policy_set(cluster, error);
        if (lapse_is_ok(result))
            result = wait_for_followers(cluster, error);
    }
    return lapse_is_ok(result) ? retry_step(cluster, note_version, NULL, "the cluster's version", error) : result;
}
