#include "client/integrations/proxy/standing_scan.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/text.h"
#include "client/integrations/proxy/standing_query.h"
#include "client/point/point.h"

#define CALL_MS 3000
/* Interval at which an unchanged result is reported to the cluster, unless scans are less frequent. */
#define UNCHANGED_REPORT_MS (3600u * 1000)
#define KEY_SIZE (LIMIT_POLICY + LIMIT_STANDING_ACCOUNT + LIMIT_REASON + 3)
/* Bytes available for the changes in one report. The remaining bytes are for the report's other fields. Each change has
 * some overhead in addition to its strings. */
#define CHANGES_BYTES (LIMIT_STANDING_REPORT_BYTES - 2048)
#define CHANGE_OVERHEAD 32

static void set_problem(struct scanner_scan *scan, const char *what, const char *reason)
{
    char text[LAPSE_ERROR_MESSAGE_SIZE + 128];
    (void)snprintf(text, sizeof text, "%s: %s", what, reason);
    free(scan->problem);
    scan->problem = findings_show(text, LIMIT_REASON);
}

/* --- Leavers ------------------------------------------------------------------------------------------------------ */

/* Writes the subject that owns `account` according to the template `user`. Returns false if the account does not
 * match. */
static bool find_subject(const char *user, const char *account, char out[LIMIT_SUBJECT + 1])
{
    const char *at = strstr(user, DATABASES_NAME);
    size_t len = strlen(account), before = at == NULL ? 0 : (size_t)(at - user);
    if (at == NULL)
        return false;
    const char *after = at + sizeof DATABASES_NAME - 1;
    if (len <= before + strlen(after) || strncmp(account, user, before) != 0 ||
        strcmp(account + len - strlen(after), after) != 0)
        return false;
    (void)snprintf(out, LIMIT_SUBJECT + 1, "user:%.*s", (int)(len - before - strlen(after)), account + before);
    return true;
}

/* Queries the cluster for leavers among the next batch of `accounts`, which maps account names to subjects. Advances
 * `*at`. */
static lapse_result add_some_leavers(struct scanner_scan *scan, json_t *accounts, void **at, struct lapse_error *error)
{
    const char *names[LIMIT_STANDING_BATCH], *subjects[LIMIT_STANDING_BATCH];
    struct lapse_find_leavers_args args = {.names = subjects};
    struct lapse_leavers leavers;
    char detail[LIMIT_SUBJECT + 64];
    for (; *at != NULL && args.n_names < LIMIT_STANDING_BATCH; *at = json_object_iter_next(accounts, *at)) {
        names[args.n_names] = json_object_iter_key(*at);
        subjects[args.n_names++] = json_string_value(json_object_iter_value(*at));
    }
    lapse_result result = lapse_find_leavers(scan->client, &args, CALL_MS, &leavers, error);
    if (!lapse_is_ok(result))
        return result;
    for (size_t i = 0; i < args.n_names && i < leavers.n_states; i++) {
        (void)snprintf(detail, sizeof detail, "is the account of %s, who is %s", subjects[i], leavers.states[i]);
        if (strcmp(leavers.states[i], "no") != 0)
            findings_add(&scan->findings, FINDING_LEFT, names[i], detail);
    }
    lapse_leavers_free(&leavers);
    return result;
}

static lapse_result add_leavers(struct scanner_scan *scan, struct lapse_error *error)
{
    char subject[LIMIT_SUBJECT + 1];
    json_t *accounts = json_object();
    for (size_t i = 0; i < scan->findings.n; i++) {
        const char *name = scan->findings.all[i].name;
        /* jansson rejects names that are not UTF-8. No subject has such a name. */
        if (name != NULL && find_subject(scan->target->database->user, name, subject) &&
            !text_has_hidden(slice_str(subject)))
            (void)json_object_set_new(accounts, name, json_string(subject));
    }
    lapse_result result = lapse_ok();
    for (void *at = json_object_iter(accounts); at != NULL && lapse_is_ok(result);)
        result = add_some_leavers(scan, accounts, &at, error);
    json_decref(accounts);
    return result;
}

lapse_result scan_begin(struct scanner_scan *scan, const struct standing_target *target, struct lapse_error *error)
{
    const struct lapse_client_options options = point_client_options(target->point);
    struct lapse_error cause;
    *scan = (struct scanner_scan){.target = target, .known = json_object()};
    scan->has_scanned = lapse_is_ok(standing_query_database(target->database, &scan->findings, &cause));
    if (!scan->has_scanned) {
        findings_free(&scan->findings);
        set_problem(scan, "the scan failed", cause.message);
    }
    lapse_result result = lapse_client_new(&options, &scan->client, error);
    if (lapse_is_ok(result))
        result = add_leavers(scan, error);
    findings_finish(&scan->findings, &target->database->standing);
    if (scan->findings.is_truncated)
        set_problem(scan, "the list is truncated",
                    "there are more findings than the cluster stores per database; the most urgent ones are listed");
    else if (!lapse_is_ok(result) && scan->has_scanned)
        set_problem(scan, "cannot query the cluster for users who have left the organization", error->message);
    return result;
}

void scan_end(struct scanner_scan *scan)
{
    lapse_client_free(scan->client);
    findings_free(&scan->findings);
    json_decref(scan->known);
    free(scan->problem);
}

/* --- The cluster's stored findings -------------------------------------------------------------------------------- */

static const char *key_of(const char *kind, const char *account, const char *detail, char key[KEY_SIZE])
{
    (void)snprintf(key, KEY_SIZE, "%s\n%s\n%s", kind, account, detail);
    return key;
}

json_t *scan_find_stored(const struct scanner_scan *scan, const struct scanner_finding *finding)
{
    char key[KEY_SIZE];
    return json_object_get(scan->known, key_of(finding_kinds[finding->kind], finding->account, finding->detail, key));
}

/* Returns a report without changes. */
static struct lapse_standing_scan describe_scan(const struct scanner_scan *scan)
{
    const struct standing_target *target = scan->target;
    return (struct lapse_standing_scan){.resource = target->database->resource,
                                        .program = "proxy",
                                        .database = target->database->name,
                                        .interval_ms =
                                            (uint32_t)max_i64(target->database->standing.every_ms, UNCHANGED_REPORT_MS),
                                        .problem = scan->problem == NULL ? "" : scan->problem};
}

static lapse_result read_findings(struct scanner_scan *scan, const char *name, struct lapse_error *error)
{
    char key[KEY_SIZE], token[LIMIT_OBJECT_NAME + 1] = "";
    do {
        const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = token, .prefix = name};
        struct lapse_standing_finding_list list;
        lapse_result result = lapse_list_standing_findings(scan->client, &args, CALL_MS, &list, error);
        if (!lapse_is_ok(result))
            return result;
        for (const struct lapse_standing_finding *it = list.findings; it < ARRAY_END(list.findings, list.n_findings);
             it++)
            (void)json_object_set_new(scan->known, key_of(it->kind, it->account, it->detail, key),
                                      json_pack("{s:s, s:s, s:s, s:b, s:I}", "kind", it->kind, "account", it->account,
                                                "detail", it->detail, "expected", it->expected, "first_seen_ms",
                                                (json_int_t)it->first_seen_ms));
        (void)snprintf(token, sizeof token, "%s", list.next_page_token);
        lapse_standing_finding_list_free(&list);
    } while (*token != '\0');
    return lapse_ok();
}

lapse_result scan_read_stored(struct scanner_scan *scan, struct lapse_error *error)
{
    _Static_assert(LIMIT_STANDING_SCANS_PER_PRINCIPAL <= LIMIT_PAGE, "all scans of a principal must fit in one page");
    const struct lapse_standing_scan now = describe_scan(scan);
    struct lapse_standing_scan_list list;
    lapse_result result = lapse_list_standing_scans(
        scan->client, &(struct lapse_list_objects_args){.page_size = LIMIT_PAGE, .mine = true}, CALL_MS, &list, error);
    if (!lapse_is_ok(result))
        return result;
    for (const struct lapse_standing_scan *it = list.scans; it < ARRAY_END(list.scans, list.n_scans); it++) {
        if (strcmp(it->resource, now.resource) != 0 || strcmp(it->program, now.program) != 0 ||
            strcmp(it->database, now.database) != 0)
            continue;
        /* The stored report is current only if the next scan is due within the interval that the report announced. */
        scan->is_current = !it->more && it->interval_ms == now.interval_ms && strcmp(it->problem, now.problem) == 0 &&
                           list.time_ms - it->reported_ms + scan->target->database->standing.every_ms < now.interval_ms;
        result = read_findings(scan, it->name, error);
    }
    lapse_standing_scan_list_free(&list);
    return result;
}

/* --- The difference ----------------------------------------------------------------------------------------------- */

/* Computes the changes, with removals first because they free capacity. Returns their number. The strings are borrowed
 * from the scan. */
static size_t find_changes(struct scanner_scan *scan, struct lapse_standing_finding *changes)
{
    const char *key;
    json_t *known;
    size_t n = 0;
    for (size_t i = 0; i < scan->findings.n; i++)
        if ((known = scan_find_stored(scan, &scan->findings.all[i])) != NULL)
            (void)json_object_set_new(known, "stays", json_true());
    json_object_foreach (scan->known, key, known) {
        if (json_object_get(known, "stays") == NULL)
            changes[n++] = (struct lapse_standing_finding){
                json_string_value(json_object_get(known, "kind")), json_string_value(json_object_get(known, "account")),
                json_string_value(json_object_get(known, "detail")), json_is_true(json_object_get(known, "expected")),
                .gone = true};
    }
    for (size_t i = 0; i < scan->findings.n; i++) {
        const struct scanner_finding *found = &scan->findings.all[i];
        known = scan_find_stored(scan, found);
        if (known == NULL || json_is_true(json_object_get(known, "expected")) != found->expected)
            changes[n++] = (struct lapse_standing_finding){finding_kinds[found->kind], found->account, found->detail,
                                                           found->expected};
    }
    return n;
}

/* Returns how many changes fit into one report. If the cluster's list of findings is full, removals are sent separately
 * from additions. */
static size_t count_batch(const struct lapse_standing_finding *changes, size_t n, bool is_full)
{
    size_t bytes = 0, i = 0;
    for (; i < n && i < LIMIT_STANDING_BATCH && !(is_full && changes[i].gone != changes[0].gone); i++) {
        bytes += strlen(changes[i].kind) + strlen(changes[i].account) + strlen(changes[i].detail) + CHANGE_OVERHEAD;
        if (bytes > CHANGES_BYTES)
            break;
    }
    return i;
}

lapse_result scan_report(struct scanner_scan *scan, struct lapse_error *error)
{
    const size_t n_known = json_object_size(scan->known);
    struct lapse_standing_finding *changes = mem_calloc(n_known + scan->findings.n + 1, sizeof *changes);
    struct lapse_report_standing_args args = {.scan = describe_scan(scan)};
    struct lapse_change change;
    lapse_result result = lapse_ok();
    /* A failed scan is no evidence that a finding is gone. */
    const size_t n = scan->has_scanned ? find_changes(scan, changes) : 0;
    args.scan.more = n > 0 || !scan->is_current;
    for (size_t done = 0; args.scan.more && lapse_is_ok(result); done += args.scan.n_changes) {
        args.scan.changes = changes + done;
        args.scan.n_changes = count_batch(changes + done, n - done, n_known + n > LIMIT_STANDING_FINDINGS_PER_SCAN);
        args.scan.more = done + args.scan.n_changes < n;
        result = lapse_report_standing(scan->client, &args, CALL_MS, &change, error);
        if (lapse_is_ok(result))
            lapse_change_free(&change);
    }
    free(changes);
    if (result.code != LAPSE_RESOURCE_EXHAUSTED || n == 0)
        return result;
    /* The cluster's list is now out of date and must not appear complete. Report that once. */
    struct lapse_error ignored;
    set_problem(scan, "the list is out of date", error->message);
    args.scan = describe_scan(scan);
    if (lapse_is_ok(scan_read_stored(scan, &ignored)) && !scan->is_current &&
        lapse_is_ok(lapse_report_standing(scan->client, &args, CALL_MS, &change, &ignored)))
        lapse_change_free(&change);
    return result;
}
