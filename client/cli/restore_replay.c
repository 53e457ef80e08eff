#include "client/cli/restore_replay.h"

#include <dirent.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <jansson.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_archive.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/flags.h"
#include "client/cli/lists.h"
#include "client/cli/policies.h"
#include "client/cli/policy/policy_diff.h"
#include "client/rpc.h"
#include "proto/grant/chain.h"
#include "proto/grant/lock.h"
#include "proto/policy/change_set.h"

#define HOUR_MS (3600LL * 1000)

typedef lapse_result (*remove_call)(struct lapse_client *client, const struct lapse_remove_args *args,
                                    uint32_t timeout_ms, struct lapse_change *result, struct lapse_error *error);

/* Objects that are removed by name, in this order. An issuer is removed after its accounts. */
static const struct removal {
    const char *gone, *put, *name, *title;
    remove_call call;
} removals[] = {
    {"EVENT_ELIGIBILITY_ENDED", "EVENT_ELIGIBILITY_PUT", "eligibility.name",
     "eligibility removed:", lapse_remove_eligibility},
    {"EVENT_ACCOUNT_REMOVED", "", "account.name", "account removed:", lapse_remove_account},
    {"EVENT_ISSUER_REMOVED", "EVENT_ISSUER_PUT", "issuer.name", "issuer removed:", lapse_remove_issuer},
};

enum known {
    LOCKS, /* The latest event of each lock, by the lock's name. */
    /* The logins that were ended, by subject. Each value is later replaced by the latest possible expiry of the login's
     * certificate. */
    LOGOUTS,
    GRANTS,   /* Grants that have ended. */
    ROLES,    /* The latest roles of each member. */
    EXPIRIES, /* The owner and expiry of each member's roles, if the roles have any. */
    LOST_ROLES,
    SHORTENED,
    BULK_REVOCATIONS, /* Bulk revocations that had not completed in the export. */
    POLICIES,         /* The latest event of each policy, as encoded bytes. */
    BY_HAND,          /* Descriptions of the changes that an operator must repeat. */
    REMOVED,          /* The first of several sets, one for each entry of `removals`. */
    KNOWN = REMOVED + ARRAY_LEN(removals)
};

struct since {
    const struct lapse_cluster_status *status;
    char caller[LIMIT_PRINCIPAL + 1];
    /* The export's hash at the backup's revision differs from the backup's, so the two have different histories. */
    bool other_history;
    bool is_linked;          /* A record has shown that the export continues the restored state. */
    bool is_abandoned;       /* The export continues that state with an earlier restore of it. */
    uint64_t epoch_revision; /* Revision of the export's first EPOCH_STARTED event, or 0. */
    size_t n_rejected;       /* Number of changes that the cluster refused to repeat. */
    int64_t certificate_ms;  /* The longest lifetime of login certificates that an issuer was given after the backup. */
    json_t *known[KNOWN];    /* The changes found in the export: one set of names for each kind of change. */
};

/* --- Reading the export ------------------------------------------------------------------------------------------- */

static void note_by_hand(struct since *since, const char *what, const char *name)
{
    char text[400];
    (void)snprintf(text, sizeof text, "%s %s", what, name);
    json_object_set_new(since->known[BY_HAND], text, json_true());
}

/* Returns whether the event ends a grant. A use of a grant with max_uses counts, because the backup would restore that
 * use. */
static bool ends_grant(const char *type, const json_t *event)
{
    static const char *const types[] = {"EVENT_REVOKED", "EVENT_COMPLETED", "EVENT_EXHAUSTED", "EVENT_CANCELLED",
                                        "EVENT_DENIED"};
    for (size_t i = 0; i < ARRAY_LEN(types); i++)
        if (strcmp(type, types[i]) == 0)
            return true;
    return strcmp(type, "EVENT_USED") == 0 && audit_number(event, "grant.max_uses") > 0;
}

/* Records a lock for each disabled account. Only a SCIM client can disable an account, and it does not send the change
 * twice, so the person is locked instead. The lock is dropped if an operator or a login enabled the account later. An
 * update from the SCIM client alone does not drop it. */
static void note_leaver(struct since *since, const char *type, const json_t *event)
{
    const char *person = audit_text(event, "leaver.person");
    char name[LIMIT_PRINCIPAL + LIMIT_OBJECT_NAME + 32];
    bool enabled = strcmp(type, "EVENT_ENABLED") == 0;
    (void)snprintf(name, sizeof name, "subject:%s (%s was disabled)", person, audit_text(event, "leaver.name"));
    if (enabled && audit_text(event, "actor")[0] == '\0' && audit_text(event, "leaver.reason")[0] == '\0')
        return;
    if (enabled)
        json_object_del(since->known[LOCKS], name);
    else if (person[0] == '\0')
        note_by_hand(since, "DISABLED", audit_text(event, "leaver.name"));
    else
        json_object_set_new(since->known[LOCKS], name,
                            json_pack("{s:s, s:s, s:s}", "kind", "LOCK_SUBJECT", "target", person, "reason",
                                      "disabled by a SCIM client after the backup"));
}

static void note_roles(struct since *since, const json_t *event)
{
    const char *member = audit_text(event, "roles.member");
    json_object_set(since->known[ROLES], member, audit_member(event, "roles"));
    json_object_del(since->known[EXPIRIES], member);
    if (audit_member(event, "role_expiry") != NULL && audit_text(event, "role_expiry.ended")[0] == '\0')
        json_object_set(since->known[EXPIRIES], member, audit_member(event, "role_expiry"));
}

static void note_object(struct since *since, const char *type, const json_t *event)
{
    const char *word = audit_word(event, "type"), *bulk_id = audit_text(event, "bulk_revocation.id");
    bool of_account = strncmp(type, "EVENT_ACCOUNT_", 14) == 0;
    /* A login has bound this account to its person, and the next login will bind it again. */
    if (of_account && audit_text(event, "actor")[0] == '\0')
        return;
    for (size_t i = 0; i < ARRAY_LEN(removals); i++) {
        const char *name = audit_text(event, removals[i].name);
        if (strcmp(type, removals[i].gone) == 0)
            json_object_set_new(since->known[REMOVED + i], name, json_true());
        if (strcmp(type, removals[i].put) != 0)
            continue;
        json_object_del(since->known[REMOVED + i], name);
        note_by_hand(since, word, name);
    }
    since->certificate_ms = max_i64(since->certificate_ms, audit_number(event, "issuer.certificate_ms"));
    if (strcmp(type, "EVENT_ACCOUNT_BOUND") == 0)
        note_by_hand(since, word, audit_text(event, "account.name"));
    else if (strcmp(type, "EVENT_SCIM_CLIENT_CHANGED") == 0)
        note_by_hand(since, word, audit_text(event, "scim_client.name"));
    else if (strcmp(type, "EVENT_DISABLED") == 0 || strcmp(type, "EVENT_ENABLED") == 0)
        note_leaver(since, type, event);
    else if (strcmp(type, "EVENT_DOMAINS_CHANGED") == 0)
        note_by_hand(since, word, audit_text(event, "domains"));
    else if (strcmp(type, "EVENT_TASK_ENDED") == 0 && audit_number(event, "task.barrier_id") != 0)
        note_by_hand(since, word, audit_text(event, "task.id"));
    else if (strcmp(type, "EVENT_BULK_REVOCATION_STARTED") == 0)
        json_object_set_new(since->known[BULK_REVOCATIONS], bulk_id,
                            json_string(audit_text(event, "bulk_revocation.reason")));
    else if (strcmp(type, "EVENT_BULK_REVOCATION_COMPLETED") == 0)
        json_object_del(since->known[BULK_REVOCATIONS], bulk_id);
}

/* Returns whether `record`, which has the restored revision or the next one, is in the restored state's hash chain. */
static bool matches_restored_hash(const struct lapse_epoch_start *start, const struct lapse_audit_record *record)
{
    struct chain_head expected;
    if (start->hash.len != sizeof expected.hash)
        return false;
    memcpy(expected.hash, start->hash.data, sizeof expected.hash);
    if (record->revision > start->revision)
        chain_extend(&expected, record->epoch, slice_of(record->event.data, record->event.len));
    return slice_equal(slice_of(expected.hash, sizeof expected.hash), slice_of(record->hash.data, record->hash.len));
}

static void on_record(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct since *since = arg;
    const struct lapse_epoch_start *start = &since->status->epoch_start;
    const char *type = audit_text(event, "type");
    if (record->revision == start->revision || record->revision == start->revision + 1) {
        since->other_history |= !matches_restored_hash(start, record);
        since->is_linked = !since->other_history;
    }
    if (strcmp(type, "EVENT_EPOCH_STARTED") == 0) {
        since->is_abandoned |= record->revision == start->revision + 1;
        since->epoch_revision = since->epoch_revision == 0 ? record->revision : since->epoch_revision;
    }
    /* The revisions of two histories are not comparable. An epoch starts at the time of the restored state. */
    if (since->is_linked ? record->revision <= start->revision : audit_number(event, "time_ms") <= start->time_ms)
        return;
    if (lock_is_of_leaver(slice_str(audit_text(event, "lock.name"))))
        return; /* This event needs no handling, because it results from the leaver's other events. */
    if (strcmp(type, "EVENT_LOCKED") == 0) {
        bool is_login = strcmp(audit_text(event, "lock.kind"), "LOCK_LOGIN") == 0;
        json_object_set(since->known[is_login ? LOGOUTS : LOCKS],
                        audit_text(event, is_login ? "lock.subject" : "lock.name"), audit_member(event, "lock"));
    } else if (strcmp(type, "EVENT_UNLOCKED") == 0) {
        /* The backup still has a lock that was removed later. An operator may want to remove it again. */
        const char *name = audit_text(event, "lock.name");
        if (json_object_del(since->known[LOCKS], name) != 0 && audit_text(event, "actor")[0] != '\0')
            note_by_hand(since, audit_word(event, "type"), name);
    } else if (strcmp(type, "EVENT_ROLES_CHANGED") == 0)
        note_roles(since, event);
    else if (strncmp(type, "EVENT_POLICY_", 13) == 0)
        json_object_set_new(since->known[POLICIES], audit_text(event, "policy.name"),
                            json_stringn_nocheck((const char *)record->event.data, record->event.len));
    else if (ends_grant(type, event))
        json_object_set_new(since->known[GRANTS], audit_text(event, "grant.id"), json_true());
    else
        note_object(since, type, event);
}

/* The export must continue the backup's history without a gap. With --keys, a node must have signed it. */
static lapse_result check_export(const struct since *since, const struct audit_proof *proof, struct lapse_error *error)
{
    const struct audit_verdict *verdict = &proof->verdict;
    uint64_t revision = since->status->epoch_start.revision;
    if (strcmp(verdict->cluster, since->status->cluster) != 0 || since->other_history)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the export belongs to another cluster, or to another history of this cluster");
    if (verdict->first > revision + 1 || verdict->last < revision)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the export contains records %" PRIu64 " to %" PRIu64 ", but the records after %" PRIu64
                          " are required; use an export that starts before that record and extends beyond it",
                          verdict->first, verdict->last, revision);
    if (proof->with_keys && verdict->signed_to < verdict->last)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "no signed head covers the export's last record (%" PRIu64
                          "), so the export may be forged; use another copy, or omit --keys if you trust this one",
                          verdict->last);
    return lapse_ok();
}

/* --- Changes that cannot be repeated ------------------------------------------------------------------------------ */

/* Reports a change that the cluster has rejected, such as the removal of the last operator, and continues. Removing an
 * object that does not exist is not an error. */
static lapse_result tolerate_rejection(struct since *since, lapse_result result, const struct lapse_error *error)
{
    if (result.code == LAPSE_FAILED_PRECONDITION) {
        since->n_rejected++;
        fputs("lapse: change not reapplied: ", stderr);
        output_text(stderr, error->message);
        fputc('\n', stderr);
    }
    return result.code == LAPSE_FAILED_PRECONDITION || result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
}

static lapse_result release_change(lapse_result result, struct lapse_change *change)
{
    if (lapse_is_ok(result))
        lapse_change_free(change);
    return result;
}

/* --- Roles -------------------------------------------------------------------------------------------------------- */

static bool has_string(json_t *strings, const char *text)
{
    size_t i;
    json_t *one;
    json_array_foreach (strings, i, one) {
        if (strcmp(json_string_value(one), text) == 0)
            return true;
    }
    return false;
}

/* Returns the roles that are in both `now` and `then`. */
static struct lapse_role_binding intersect_roles(const struct lapse_role_binding *now, const json_t *then,
                                                 const char *role_names[ITEM_ROLES_MAX])
{
    struct lapse_role_binding left = {.member = now->member, .roles = role_names};
    for (size_t i = 0; i < now->n_roles && left.n_roles < ITEM_ROLES_MAX; i++) {
        if (!has_string(audit_member(then, "roles"), now->roles[i]))
            continue;
        role_names[left.n_roles++] = now->roles[i];
        if (strcmp(now->roles[i], "enforcer") == 0) {
            left.scope = now->scope;
            left.n_scope = now->n_scope;
        }
    }
    return left;
}

static bool is_as_then(const struct lapse_role_binding *left, const json_t *then)
{
    json_t *scope = audit_member(then, "scope");
    bool same =
        json_array_size(audit_member(then, "roles")) == left->n_roles && json_array_size(scope) == left->n_scope;
    for (size_t i = 0; i < left->n_scope && same; i++)
        same = has_string(scope, left->scope[i]);
    return same;
}

static lapse_result compare_member(struct cli *cli, struct since *since, const struct lapse_role_binding *now,
                                   const json_t *then, bool acts, struct lapse_error *error)
{
    const char *role_names[ITEM_ROLES_MAX];
    struct lapse_roles_change change;
    const struct lapse_set_roles_args args = {.binding = intersect_roles(now, then, role_names)};
    bool fewer = args.binding.n_roles < now->n_roles, own = strcmp(now->member, since->caller) == 0;
    if (acts)
        return fewer && !own ? tolerate_rejection(
                                   since, lapse_set_roles(cli->client, &args, cli->timeout_ms, &change, error), error)
                             : lapse_ok();
    if (fewer && !own)
        json_object_set_new(since->known[LOST_ROLES], now->member, json_true());
    if ((fewer && own) || !is_as_then(&args.binding, then))
        note_by_hand(since, "ROLES_CHANGED", now->member);
    return lapse_ok();
}

/* Compares the backup's roles with the export's. Records lost roles, or removes them if `acts` is set. Added roles and
 * changed scopes are left to an operator. The caller's own roles are not removed either, because an operator must
 * remain able to open the cluster. */
static lapse_result compare_roles(struct cli *cli, struct since *since, bool acts, struct lapse_error *error)
{
    const char *member;
    json_t *then;
    struct lapse_role_list list;
    lapse_result result = lapse_list_roles(cli->client, NULL, cli->timeout_ms, &list, error);
    if (!lapse_is_ok(result))
        return result;
    json_object_foreach (since->known[ROLES], member, then) {
        struct lapse_role_binding now = {.member = member};
        for (size_t i = 0; i < list.n_bindings; i++)
            if (strcmp(list.bindings[i].member, member) == 0)
                now = list.bindings[i];
        if (lapse_is_ok(result))
            result = compare_member(cli, since, &now, then, acts, error);
    }
    lapse_role_list_free(&list);
    return result;
}

struct role_expiry_walk {
    struct cli *cli;
    struct since *since;
    bool acts;
};

/* Compares a role expiry in the backup with the export's. If `acts` is set, restores an earlier expiry. A time in the
 * past cannot be set, so such roles get the shortest duration and expire immediately. A later expiry is left to an
 * operator. */
static lapse_result compare_expiry(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct role_expiry_walk *walk = arg;
    const struct lapse_role_expiry *now = item;
    struct since *since = walk->since;
    const json_t *then = json_object_get(since->known[EXPIRIES], now->member);
    const int64_t expires_ms = audit_number(then, "expires_ms");
    if (then == NULL || (expires_ms == now->expires_ms && strcmp(audit_text(then, "owner"), now->owner) == 0))
        return lapse_ok();
    const bool shortens = expires_ms < now->expires_ms && strcmp(now->member, since->caller) != 0;
    if (shortens)
        json_object_set_new(since->known[SHORTENED], now->member, json_true());
    else
        note_by_hand(since, "ROLES_CHANGED", now->member);
    if (!shortens || !walk->acts)
        return lapse_ok();
    struct lapse_change change;
    struct cli *cli = walk->cli;
    struct lapse_set_role_expiry_args args = {.binding.member = now->member,
                                              .owner = audit_text(then, "owner"),
                                              .expires_ms = expires_ms > now_ms ? expires_ms : -1};
    lapse_result result = lapse_set_role_expiry(cli->client, &args, cli->timeout_ms, &change, error);
    if (result.code == LAPSE_OUT_OF_RANGE) { /* The expiry has just passed. */
        args.expires_ms = -1;
        result = lapse_set_role_expiry(cli->client, &args, cli->timeout_ms, &change, error);
    }
    return tolerate_rejection(since, release_change(result, &change), error);
}

static lapse_result compare_expiries(struct cli *cli, struct since *since, bool acts, struct lapse_error *error)
{
    const struct lapse_list_objects_args all = {.page_token = cli->page_token};
    if (json_object_size(since->known[EXPIRIES]) == 0)
        return lapse_ok();
    return cli_list_each(cli, &cli_role_expiries, &all, compare_expiry, &(struct role_expiry_walk){cli, since, acts},
                         error);
}

/* --- Policies ----------------------------------------------------------------------------------------------------- */

/* Reports a policy for the operator to apply, unless the cluster already has the version in the export's latest event.
 * Policies are not applied automatically, because one version can both deny and allow access. */
static lapse_result compare_policy(struct cli *cli, struct since *since, const char *name, const json_t *bytes,
                                   struct lapse_error *error)
{
    struct lapse_event event;
    struct policy *now = NULL, *then = NULL;
    lapse_result result =
        codec_decode(&schema_event, slice_of(json_string_value(bytes), json_string_length(bytes)), &event, error);
    if (!lapse_is_ok(result))
        return result;
    if (event.type == LAPSE_EVENT_POLICY_APPLIED)
        result = policy_from_message(&event.policy, &then, error);
    if (lapse_is_ok(result))
        result = policy_fetch(cli, name, &now, error);
    if (lapse_is_ok(result) && (now == NULL || then == NULL ? now != then : !policy_same(now, then)))
        note_by_hand(since, then == NULL ? "POLICY_REMOVED" : "POLICY_APPLIED", name);
    policy_free(now);
    policy_free(then);
    codec_release(&schema_event, &event);
    return result;
}

/* --- Logouts ------------------------------------------------------------------------------------------------------ */

/* Computes how long each logged-out user must be locked. The nodes accept no login from before the restore. Enforcement
 * points, however, recognize an ended login by the lock on its key, which the cluster cannot set again. The user is
 * therefore locked until the certificate of that key has expired. */
static lapse_result find_certificate_expiries(struct cli *cli, struct since *since, struct lapse_error *error)
{
    int64_t lasts_ms = max_i64(HOUR_MS, since->certificate_ms);
    const char *subject;
    json_t *logout;
    void *next;
    struct lapse_issuer_list list;
    const struct lapse_list_objects_args all = {.page_size = LIMIT_ISSUERS};
    lapse_result result = lapse_list_issuers(cli->client, &all, cli->timeout_ms, &list, error);
    if (!lapse_is_ok(result))
        return result;
    for (size_t i = 0; i < list.n_issuers; i++)
        lasts_ms = list.issuers[i].certificate_ms > lasts_ms ? list.issuers[i].certificate_ms : lasts_ms;
    lapse_issuer_list_free(&list);
    json_object_foreach_safe (since->known[LOGOUTS], next, subject, logout) {
        int64_t until_ms = audit_number(logout, "locked_ms") + lasts_ms;
        if (until_ms > since->status->time_ms)
            json_object_set_new(since->known[LOGOUTS], subject, json_integer(until_ms));
        else
            json_object_del(since->known[LOGOUTS], subject);
    }
    return result;
}

/* Sets the lock, unless the target has a lock that lasts at least as long. Below feature level 4, a new lock would
 * replace that one. */
static lapse_result set_lock(struct cli *cli, const struct lapse_lock *lock, struct lapse_error *error)
{
    struct lapse_lock_list list;
    struct lapse_change change;
    const lapse_result result = cli_find_lock(cli, lock->kind, lock->target, &list, error);
    if (!lapse_is_ok(result))
        return result;
    const bool is_covered = list.n_locks > 0 && (list.locks[0].until_ms == 0 ||
                                                 (lock->until_ms != 0 && list.locks[0].until_ms >= lock->until_ms));
    lapse_lock_list_free(&list);
    if (is_covered)
        return result;
    const struct lapse_lock_args args = {.lock = *lock, .wait = LAPSE_WAIT_COMMITTED};
    return release_change(lapse_lock(cli->client, &args, cli->timeout_ms, &change, error), &change);
}

/* Locks a subject that was logged out, until `until_ms`. */
static lapse_result lock_out(struct cli *cli, struct since *since, const char *subject, int64_t until_ms,
                             struct lapse_error *error)
{
    const struct lapse_lock lock = {.kind = LAPSE_LOCK_SUBJECT,
                                    .target = subject,
                                    .reason =
                                        "logged out after the backup; locked until that login's certificate expires",
                                    .until_ms = until_ms};
    return tolerate_rejection(since, set_lock(cli, &lock, error), error);
}

/* --- Repeating revocations and removals --------------------------------------------------------------------------- */

static lapse_result lock_again(struct cli *cli, const json_t *was, struct lapse_error *error)
{
    const char *kind = audit_text(was, "kind");
    const struct lapse_lock again = {.kind = strcmp(kind, "LOCK_SUBJECT") == 0    ? LAPSE_LOCK_SUBJECT
                                             : strcmp(kind, "LOCK_RESOURCE") == 0 ? LAPSE_LOCK_RESOURCE
                                                                                  : LAPSE_LOCK_POINT,
                                     .target = audit_text(was, "target"),
                                     .reason = audit_text(was, "reason"),
                                     .until_ms = audit_number(was, "until_ms")};
    const struct lapse_offboard_args offboard = {
        .subject = again.target, .reason = again.reason, .wait = LAPSE_WAIT_COMMITTED};
    struct lapse_change change;
    return json_is_true(json_object_get(was, "offboarded"))
               ? release_change(lapse_offboard(cli->client, &offboard, cli->timeout_ms, &change, error), &change)
               : set_lock(cli, &again, error);
}

static lapse_result remove_again(struct cli *cli, struct since *since, const struct removal *removal, const char *name,
                                 struct lapse_error *error)
{
    struct lapse_change change;
    const struct lapse_remove_args args = {.name = name, .reason = "removed after the backup"};
    return tolerate_rejection(
        since, release_change(removal->call(cli->client, &args, cli->timeout_ms, &change, error), &change), error);
}

/* Revokes or cancels a grant. An unknown or ended grant needs no revocation. */
static lapse_result revoke_again(struct cli *cli, const char *id, struct lapse_error *error)
{
    struct lapse_mutation mutation;
    const struct lapse_end_args args = {
        .grant_id = id, .reason = "ended after the backup", .wait = LAPSE_WAIT_COMMITTED};
    lapse_result result = lapse_revoke(cli->client, &args, cli->timeout_ms, &mutation, error);
    if (result.code == LAPSE_FAILED_PRECONDITION) /* The grant may still be pending. */
        result = lapse_cancel(cli->client, &args, cli->timeout_ms, &mutation, error);
    if (lapse_is_ok(result))
        lapse_mutation_free(&mutation);
    return result.code == LAPSE_NOT_FOUND || result.code == LAPSE_FAILED_PRECONDITION ? lapse_ok() : result;
}

#define EACH(result, names, name, value, call)                                                                         \
    json_object_foreach (names, name, value) {                                                                         \
        if (lapse_is_ok(result))                                                                                       \
            (result) = (call);                                                                                         \
    }

static lapse_result repeat_removals(struct cli *cli, struct since *since, struct lapse_error *error)
{
    const char *name;
    json_t *value;
    lapse_result result = lapse_ok();
    EACH(result, since->known[LOCKS], name, value, lock_again(cli, value, error));
    EACH(result, since->known[LOGOUTS], name, value, lock_out(cli, since, name, json_integer_value(value), error));
    for (size_t i = 0; i < ARRAY_LEN(removals); i++)
        EACH(result, since->known[REMOVED + i], name, value, remove_again(cli, since, &removals[i], name, error));
    if (since->status->live_grants > 0)
        EACH(result, since->known[GRANTS], name, value, revoke_again(cli, name, error));
    if (lapse_is_ok(result))
        result = compare_roles(cli, since, true, error);
    /* Do this last, because setting roles after they have expired would give them a new expiry. */
    return lapse_is_ok(result) ? compare_expiries(cli, since, true, error) : result;
}

/* --- Entry point -------------------------------------------------------------------------------------------------- */

/* Drops expired entries from the export, and compares the rest with the cluster. */
static lapse_result compare_with_cluster(struct cli *cli, struct since *since, struct lapse_error *error)
{
    const char *name;
    json_t *value;
    void *next;
    json_object_foreach_safe (since->known[LOCKS], next, name, value) {
        int64_t until_ms = audit_number(value, "until_ms");
        if (until_ms != 0 && until_ms <= since->status->time_ms)
            json_object_del(since->known[LOCKS], name);
    }
    json_object_foreach (since->known[BULK_REVOCATIONS], name, value) {
        note_by_hand(since, "REVOKE_MATCHING", json_string_value(value));
    }
    lapse_result result = cli_own_name(cli, since->caller, error);
    EACH(result, since->known[POLICIES], name, value, compare_policy(cli, since, name, value, error));
    if (lapse_is_ok(result) && json_object_size(since->known[LOGOUTS]) > 0)
        result = find_certificate_expiries(cli, since, error);
    if (lapse_is_ok(result))
        result = compare_expiries(cli, since, false, error);
    return lapse_is_ok(result) ? compare_roles(cli, since, false, error) : result;
}

static void print_names(FILE *out, const char *title, json_t *names)
{
    const char *name;
    json_t *value;
    json_object_foreach (names, name, value) {
        fprintf(out, "  %s ", title);
        output_text(out, name);
        fputc('\n', out);
    }
}

static void print_report(FILE *out, const struct since *since, const struct audit_verdict *verdict)
{
    fprintf(out, "Changes after the backup, up to revision %" PRIu64 ":\n  grants revoked: %zu\n", verdict->last,
            json_object_size(since->known[GRANTS]));
    print_names(out, "locked:", since->known[LOCKS]);
    print_names(out, "logged out, so locked until the login's certificate expires:", since->known[LOGOUTS]);
    for (size_t i = 0; i < ARRAY_LEN(removals); i++)
        print_names(out, removals[i].title, since->known[REMOVED + i]);
    print_names(out, "lost roles:", since->known[LOST_ROLES]);
    print_names(out, "roles expire earlier:", since->known[SHORTENED]);
    print_names(out, "other changes, which you must reapply manually:", since->known[BY_HAND]);
}

struct replay {
    struct cli *cli;
    const struct lapse_cluster_status *status;
    bool acts;
    bool has_other_history; /* An archive was skipped because its hashes differ from the restored state's. */
    bool has_original;      /* A source continues the restored state in the epoch of that state. */
    size_t n_histories;     /* Number of sources that continue the restored state. */
    size_t n_missing;       /* Number of changes that an operator must reapply. */
};

/* Returns why an archive of this cluster does not lead through the restored state. Returns NULL if it does, or if it
 * lacks the records that would show that. */
static const char *explain_skip(const struct since *since, const struct audit_verdict *verdict)
{
    if (since->is_linked || strcmp(verdict->cluster, since->status->cluster) != 0)
        return NULL;
    if (since->other_history)
        return "belongs to another history of this cluster";
    if (verdict->last < since->status->epoch_start.revision)
        return "ends before the restored revision";
    return since->epoch_revision == verdict->first ? "starts with the restore of a newer backup" : NULL;
}

/* Lists the changes of a skipped archive that are newer than the restored state, and counts them as missing. */
static lapse_result report_skipped(struct replay *replay, struct since *since, const struct audit_verdict *verdict,
                                   struct lapse_error *error)
{
    const lapse_result result = compare_with_cluster(replay->cli, since, error);
    size_t n = since->status->live_grants > 0 ? json_object_size(since->known[GRANTS]) : 0;
    for (size_t i = 0; i < KNOWN; i++)
        if (i == LOCKS || i == LOGOUTS || i == LOST_ROLES || i == SHORTENED || i == BY_HAND || i >= REMOVED)
            n += json_object_size(since->known[i]);
    if (lapse_is_ok(result) && n > 0) {
        fputs("You must reapply all of its changes manually.\n", stderr);
        print_report(stderr, since, verdict);
    }
    replay->n_missing += n;
    replay->has_other_history |= since->other_history;
    return result;
}

/* Reports and reapplies the changes of one history. With `may_skip`, a history of this cluster that does not lead
 * through the restored state is reported instead of rejected. */
static lapse_result replay_history(struct replay *replay, const struct audit_source *source, bool may_skip,
                                   struct lapse_error *error)
{
    struct audit_proof proof;
    struct since since = {.status = replay->status};
    for (size_t i = 0; i < KNOWN; i++)
        since.known[i] = json_object();
    lapse_result result = audit_source_read(source, on_record, &since, &proof, error);
    const char *skip_reason = lapse_is_ok(result) && may_skip ? explain_skip(&since, &proof.verdict) : NULL;
    if (skip_reason != NULL) {
        fprintf(stderr, "The archive is skipped, because it %s.\n", skip_reason);
        result = report_skipped(replay, &since, &proof.verdict, error);
    } else if (lapse_is_ok(result)) {
        result = check_export(&since, &proof, error);
        if (lapse_is_ok(result))
            result = compare_with_cluster(replay->cli, &since, error);
        if (lapse_is_ok(result))
            print_report(stderr, &since, &proof.verdict);
        if (lapse_is_ok(result) && replay->acts)
            result = repeat_removals(replay->cli, &since, error);
        replay->n_histories++;
        replay->has_original |= !since.is_abandoned;
        replay->n_missing += json_object_size(since.known[BY_HAND]) + since.n_rejected;
    }
    for (size_t i = 0; i < KNOWN; i++)
        json_decref(since.known[i]);
    return result;
}

static int is_epoch_archive(const struct dirent *entry)
{
    return fnmatch(AUDIT_ARCHIVE_EPOCH_PREFIX "[0-9]*", entry->d_name, 0) == 0;
}

/* Replays the exports as one history, or each former epoch if `source` is the directory of an audit backup. The newest
 * epoch alone would not suffice, because it may be an abandoned restore of the same backup. */
static lapse_result replay_source(struct replay *replay, const struct audit_source *source, struct lapse_error *error)
{
    struct dirent **epochs = NULL;
    const int n = source->n_files == 1 ? scandir(source->files[0], &epochs, is_epoch_archive, versionsort) : 0;
    lapse_result result = n > 0 ? lapse_ok() : replay_history(replay, source, false, error);
    for (int i = 0; i < n; i++) {
        char path[PATH_MAX + NAME_MAX + 1], *files[] = {path};
        const struct audit_source archive = {.files = files, .n_files = 1, .keys = source->keys};
        const uint64_t epoch = strtoull(epochs[i]->d_name + strlen(AUDIT_ARCHIVE_EPOCH_PREFIX), NULL, 10);
        (void)snprintf(path, sizeof path, "%s/%s", source->files[0], epochs[i]->d_name);
        if (lapse_is_ok(result) && epoch != replay->status->epoch_start.epoch) {
            fprintf(stderr, "Reading %s.\n", path);
            result = replay_history(replay, &archive, true, error);
        }
        free(epochs[i]);
    }
    free(epochs);
    /* A wrong directory must not open the cluster without its locks. */
    if (lapse_is_ok(result) && replay->has_other_history && replay->n_histories == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the audit backup belongs to another history of this cluster; specify "
                          "the correct directory, or omit --export if there is none");
    return result;
}

/* Fails if a change since the backup is still missing, because it may have restricted access. */
static lapse_result check_complete(const struct replay *replay, struct lapse_error *error)
{
    if (replay->n_missing == 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "%s %zu of the changes listed above could not be reapplied automatically; reapply or review "
                      "each one, and then add --accept-missing-changes",
                      replay->status->epoch_start.opened_ms == 0 ? "the cluster was not opened, because"
                                                                 : "the cluster is open, but",
                      replay->n_missing);
}

int restore_replay(struct cli *cli, const struct lapse_cluster_status *status, bool acts)
{
    struct lapse_error error;
    struct audit_source source;
    struct replay replay = {.cli = cli, .status = status, .acts = acts};
    lapse_result result = record_flags_parse(cli, &source, &error);
    if (lapse_is_ok(result) && cli_given(cli, "export"))
        result = replay_source(&replay, &source, &error);
    if (lapse_is_ok(result) && !replay.has_original)
        fprintf(stderr,
                "lapse: warning: any locks, offboardings, logouts, revocations and changes of roles or policies after "
                "revision %" PRIu64 " are lost, so the affected users can obtain access again. Repeat those changes, "
                "%s\n",
                status->epoch_start.revision,
                cli_given(cli, "export") ? "because the export lacks the original records after that revision"
                                         : "or specify an audit backup that contains them with --export DIR");
    if (lapse_is_ok(result) && acts && !cli_given(cli, "accept-missing-changes"))
        result = check_complete(&replay, &error);
    record_flags_free(&source);
    return lapse_is_ok(result) ? CLI_OK : cli_fail_records(&error);
}
