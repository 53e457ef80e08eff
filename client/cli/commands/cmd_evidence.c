/* lapse evidence: the history of one grant or task, with proof. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/arrays.h"
#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/ended_calls.h"
#include "client/cli/output.h"
#include "client/cli/flags.h"
#include "client/audit/records/record_source.h"
#include "client/audit/records/signed_records.h"
#include "client/audit/records/use_source.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/lib/api.h"

/* The command reads all records since the grant's first record if there are at most CHAIN_MIN, plus CHAIN_PER_RECORD
 * for each record about the grant. That is faster than having a node sign each of the grant's records. */
#define CHAIN_MIN 1000u
#define CHAIN_PER_RECORD 200u
/* Additional timeout for each record that a node signs individually. */
#define SIGNED_RECORD_MS 2

struct timeline {
    const char *grant_id;
    bool lists_all_sessions, is_stale;
    struct audit_source source;
    struct grant_evidence *evidence; /* NULL until the first record arrives. */
    struct audit_proof proof;
    uint64_t *revisions; /* Revisions of the grant's records. */
    size_t n, capacity;
    uint64_t ended;        /* Revision at which the grant ended; 0 if it has not ended. */
    struct unused *points; /* Collects the reports of enforcement points. */
};

/* Adds a record. The first record shows whether the audit history is available from revision 1. */
static void add_record(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct timeline *timeline = arg;
    if (timeline->evidence == NULL) {
        timeline->evidence = evidence_new(timeline->grant_id, record->revision == 1);
        if (timeline->lists_all_sessions)
            evidence_list_all_sessions(timeline->evidence);
    }
    evidence_add(timeline->evidence, record, event);
    if (timeline->source.client == NULL
            ? audit_member(event, "grant") == NULL && audit_member(event, "use") == NULL
            : audit_equals(event, "type", "EVENT_POINT_ENDED") || audit_equals(event, "type", "EVENT_POINT_FENCED"))
        unused_add_record(timeline->points, record);
}

/* --- From the cluster: the grant's records, and then the same records with their proof ---------------------------- */

static void add_revision(void *arg, const struct lapse_audit_record *record)
{
    struct timeline *timeline = arg;
    ARRAY_GROW(timeline->revisions, timeline->n, timeline->capacity);
    timeline->revisions[timeline->n++] = record->revision;
}

static void add_streamed(void *arg, const struct lapse_audit_record *record)
{
    struct timeline *timeline = arg;
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL);
    if (event != NULL)
        add_record(timeline, record, event);
    if (audit_equals(event, "grant.id", timeline->grant_id) && audit_number(event, "grant.ended_ms") != 0)
        timeline->ended = record->revision;
    add_revision(timeline, record);
    json_decref(event);
}

static void add_lost_point(void *arg, const struct lapse_point *point)
{
    const struct timeline *timeline = arg;
    use_gaps_add_lost_point(unused_gaps(timeline->points), point);
}

static void discard_records(struct timeline *timeline)
{
    evidence_free(timeline->evidence);
    timeline->evidence = NULL;
    timeline->n = 0;
}

/* Reads the grant's records without verifying them. Their number is not known in advance, so a stream that times out
 * while it delivers records is repeated with the longest timeout. */
static lapse_result read_unverified(struct timeline *timeline, struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {add_streamed, NULL, add_lost_point};
    const struct lapse_evidence_args args = {timeline->grant_id};
    const struct audit_source *source = &timeline->source;
    lapse_result result = lapse_audit_evidence(source->client, &args, source->timeout_ms, &callbacks, timeline, error);
    if (result.code != LAPSE_DEADLINE_EXCEEDED || timeline->n == 0)
        return result;
    discard_records(timeline);
    return lapse_audit_evidence(source->client, &args, LIMIT_CALL_MS, &callbacks, timeline, error);
}

/* Gets the revocation's progress, which a node keeps for a limited time. Returns false if it is not available. */
static bool get_barrier(const struct timeline *timeline, struct lapse_barrier_view *view)
{
    /* The barrier of a bulk revocation can be queried only by its ID. The barrier of an ancestor's revocation may be
     * visible to the caller only through this grant's ID. */
    const struct lapse_get_barrier_args by_grant = {.grant_id = timeline->grant_id},
                                        by_id = {.barrier = evidence_barrier_id(timeline->evidence)};
    const struct audit_source *source = &timeline->source;
    return source->client != NULL && by_id.barrier != 0 &&
           (lapse_is_ok(lapse_get_barrier(source->client, &by_id, source->timeout_ms, view, NULL)) ||
            lapse_is_ok(lapse_get_barrier(source->client, &by_grant, source->timeout_ms, view, NULL)));
}

/* Returns whether points have just confirmed the termination of sessions whose ends are not recorded yet. */
static bool expects_session_ends(const struct timeline *timeline)
{
    const struct lapse_list_exposures_args args = {.selector.grant_id = timeline->grant_id, .page_size = 1};
    const struct audit_source *source = &timeline->source;
    struct lapse_barrier_view view;
    struct lapse_exposure_list list;
    if (timeline->is_stale || timeline->evidence == NULL || !evidence_lacks_session_end(timeline->evidence) ||
        !get_barrier(timeline, &view))
        return false;
    const bool is_confirmed = view.barrier.outcome == LAPSE_OUTCOME_ENFORCED && view.barrier.enforced > 0;
    const int64_t until_ms = view.barrier.done_ms + REPORT_DELAY_MS;
    lapse_barrier_view_free(&view);
    if (!is_confirmed || !lapse_is_ok(lapse_list_exposures(source->client, &args, source->timeout_ms, &list, NULL)))
        return false;
    const bool is_expected = list.n_exposures == 0 && list.time_ms <= until_ms;
    lapse_exposure_list_free(&list);
    return is_expected;
}

/* Returns whether a grant has just ended, and a node is about to record its last uses. `started_ms` is the boot time at
 * which the command started to wait, because this machine's clock may differ from the cluster's. */
static bool expects_last_uses(const struct timeline *timeline, int64_t started_ms)
{
    return !timeline->is_stale && timeline->evidence != NULL && clock_boot_ms() < started_ms + REPORT_DELAY_MS &&
           evidence_awaits_node(timeline->evidence, clock_wall_ms() - REPORT_DELAY_MS);
}

/* Adds the revisions of lock events. Locks also affect other grants, so a node does not return them with this grant's
 * records. */
static lapse_result add_locks(struct timeline *timeline, uint64_t first, uint64_t newest, struct lapse_error *error)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_LOCKED, LAPSE_EVENT_UNLOCKED};
    static const struct lapse_audit_callbacks callbacks = {add_revision, NULL};
    const struct lapse_audit_tail_args locks = {
        {.types = types, .n_types = ARRAY_LEN(types)}, first, timeline->ended != 0 ? timeline->ended : newest};
    lapse_result result =
        record_source_read(timeline->source.client, timeline->source.timeout_ms, &locks, &callbacks, timeline, error);
    qsort(timeline->revisions, timeline->n, sizeof *timeline->revisions, compare_u64);
    return result;
}

static void follow_exposure(void *arg, const struct lapse_audit_record *record)
{
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL);
    if (event != NULL)
        evidence_add(arg, record, event);
    json_decref(event);
}

/* Adds the events of the grant's exposures. An exposure may concern many grants, so a node does not return its events
 * with this grant's records. */
static lapse_result add_exposures(struct timeline *timeline, struct grant_evidence *streamed, uint64_t newest,
                                  struct lapse_error *error)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_EXPOSURE_OPENED, LAPSE_EVENT_EXPOSURE_RESOLVED};
    static const struct lapse_audit_callbacks callbacks = {follow_exposure, NULL};
    const struct lapse_audit_tail_args args = {
        {.types = types, .n_types = ARRAY_LEN(types)}, evidence_first(streamed), newest};
    lapse_result result =
        record_source_read(timeline->source.client, timeline->source.timeout_ms, &args, &callbacks, streamed, error);
    const char *id;
    json_t *exposure;
    json_object_foreach (evidence_exposures(streamed), id, exposure) {
        /* An exposure's ID is the revision of the event that opened it. */
        const int64_t revisions[] = {audit_number(exposure, "id"), audit_number(exposure, "resolved_revision")};
        for (size_t i = 0; i < ARRAY_LEN(revisions); i++)
            if ((uint64_t)revisions[i] >= args.from_revision)
                add_revision(timeline, &(struct lapse_audit_record){.revision = (uint64_t)revisions[i]});
    }
    return result;
}

/* Reads the evidence from the cluster. Auditors may read all intermediate records. For other callers, a node signs each
 * record that they may read. */
static lapse_result read_cluster(struct timeline *timeline, struct lapse_error *error)
{
    struct audit_source *source = &timeline->source;
    struct lapse_audit_head newest = {0};
    lapse_result result = read_unverified(timeline, error);
    const int64_t started_ms = clock_boot_ms();
    while (lapse_is_ok(result) && (expects_session_ends(timeline) || expects_last_uses(timeline, started_ms))) {
        (void)usleep(REPORT_POLL_INTERVAL_US);
        discard_records(timeline);
        result = read_unverified(timeline, error);
    }
    if (lapse_is_ok(result) && timeline->evidence != NULL)
        result = lapse_audit_head(source->client, NULL, source->timeout_ms, &newest, error);
    if (!lapse_is_ok(result) || timeline->evidence == NULL)
        return result;
    struct grant_evidence *streamed = timeline->evidence;
    const uint64_t first = evidence_first(streamed);
    const bool is_auditor =
        record_source_check(source->client, source->timeout_ms, first, error).code != LAPSE_PERMISSION_DENIED;
    const bool is_near = newest.head.revision - first <= CHAIN_MIN + CHAIN_PER_RECORD * timeline->n;
    const int64_t signed_timeout_ms = source->timeout_ms + (is_auditor ? 0 : (int64_t)timeline->n * SIGNED_RECORD_MS);
    struct signed_records wanted = {source->client, (uint32_t)min_i64(signed_timeout_ms, LIMIT_CALL_MS), &newest,
                                    source->keys};
    timeline->evidence = NULL;
    if (is_auditor && (source->keys != NULL || is_near)) {
        source->from = first;
        result = audit_source_read(source, add_record, timeline, &timeline->proof, error);
    } else {
        if (is_auditor)
            result = add_exposures(timeline, streamed, newest.head.revision, error);
        if (is_auditor && lapse_is_ok(result))
            result = add_locks(timeline, first, newest.head.revision, error);
        wanted.grant_id = is_auditor ? NULL : timeline->grant_id;
        wanted.revisions = timeline->revisions;
        wanted.n = timeline->n;
        if (lapse_is_ok(result))
            result = signed_records_read(&wanted, add_record, timeline, &timeline->proof, error);
    }
    if (!is_auditor && result.code == LAPSE_UNIMPLEMENTED) {
        evidence_free(timeline->evidence);
        timeline->evidence = streamed;
        streamed = NULL;
        snprintf(timeline->proof.text, sizeof timeline->proof.text,
                 "not verified: the node's signature does not cover all of these records; an auditor can verify them");
        result = lapse_ok();
    }
    evidence_free(streamed);
    lapse_audit_head_free(&newest);
    return result;
}

/* --- Assembling the evidence -------------------------------------------------------------------------------------- */

static void add_barrier(struct timeline *timeline)
{
    struct lapse_barrier_view view;
    if (!get_barrier(timeline, &view))
        return;
    evidence_barrier(timeline->evidence, &view.barrier);
    lapse_barrier_view_free(&view);
}

/* Adds the grant's open exposures. */
static lapse_result add_open_exposures(struct timeline *timeline, struct lapse_error *error)
{
    char token[1024] = "";
    const struct lapse_list_exposures_args args = {
        .selector.grant_id = timeline->grant_id, .page_size = LIMIT_PAGE, .page_token = token};
    struct lapse_exposure_list list;
    lapse_result result;
    do {
        result = lapse_list_exposures(timeline->source.client, &args, timeline->source.timeout_ms, &list, error);
        if (!lapse_is_ok(result))
            break;
        /* An empty first page means that no exposure is open. A later one means nothing. */
        if (list.n_exposures > 0 || *token == '\0')
            evidence_set_open_exposures(timeline->evidence, list.exposures, list.n_exposures);
        snprintf(token, sizeof token, "%s", list.next_page_token);
        lapse_exposure_list_free(&list);
    } while (*token != '\0');
    /* Only operators and auditors may query a grant that the cluster has dropped. The cluster keeps a grant while an
     * exposure lists it, so a denial means that there is no exposure. */
    return result.code == LAPSE_PERMISSION_DENIED ? lapse_ok() : result;
}

/* Finds the gaps in the grant's records, and evaluates whether it was used. A caller who may not list enforcement
 * points has received the lost ones with the grant's records, and never sees that a grant was not used. */
static void evaluate_use(struct timeline *timeline, bool may_list_points)
{
    const struct audit_source *source = &timeline->source;
    struct lapse_error error;
    if (may_list_points && !lapse_is_ok(use_source_gaps(source->client, source->timeout_ms,
                                                        evidence_first(timeline->evidence), timeline->points, &error)))
        evidence_note_unknown_gaps(timeline->evidence, clock_wall_ms(), error.message);
    else
        evidence_classify_use(timeline->evidence, unused_gaps(timeline->points));
}

static int exit_code_of(const json_t *document)
{
    size_t i;
    json_t *check;
    json_array_foreach (audit_member(document, "checks"), i, check)
        if (audit_equals(check, "what", "Exposure") && audit_equals(check, "status", "OPEN"))
            return CLI_FAILED;
    if (audit_equals(document, "enforcement.current_outcome", "OUTCOME_FAILED"))
        return CLI_FAILED;
    return json_is_true(audit_member(document, "not_ended"))  ? CLI_NOT_ENDED
           : json_is_true(audit_member(document, "complete")) ? CLI_OK
                                                              : CLI_UNPROVEN;
}

static int print_evidence(struct cli *cli, const struct timeline *timeline)
{
    const struct audit_verdict *v = &timeline->proof.verdict;
    const struct evidence_proof proof = {.verified = timeline->proof.with_keys && v->signed_to == v->last,
                                         .text = timeline->proof.text,
                                         .cluster = v->cluster,
                                         .from = v->first,
                                         .signed_to = v->signed_to,
                                         .node_id = v->signed_by,
                                         .signed_ms = v->signed_ms};
    json_t *document = evidence_document(timeline->evidence, &proof, clock_wall_ms());
    const int code = exit_code_of(document);
    output_document(cli, document, evidence_layout);
    return code;
}

static int cmd_evidence(struct cli *cli)
{
    struct timeline timeline = {.grant_id = cli->operands[0],
                                .lists_all_sessions = cli_given(cli, "all-sessions"),
                                .is_stale = cli_given(cli, "stale"),
                                .points = unused_new()};
    struct lapse_error error;
    lapse_result result = record_flags_parse(cli, &timeline.source, &error);
    const bool may_list_points =
        lapse_is_ok(result) && timeline.source.client != NULL &&
        use_source_points(timeline.source.client, timeline.source.timeout_ms, unused_gaps(timeline.points), &error)
                .code != LAPSE_PERMISSION_DENIED;
    if (lapse_is_ok(result))
        result = cli_given(cli, "export") || cli_given(cli, "archive")
                     ? audit_source_read(&timeline.source, add_record, &timeline, &timeline.proof, &error)
                     : read_cluster(&timeline, &error);
    if (lapse_is_ok(result) && (timeline.evidence == NULL || !evidence_found(timeline.evidence)))
        result = lapse_fail(&error, LAPSE_NOT_FOUND, "no audit record found for grant %s", timeline.grant_id);
    if (lapse_is_ok(result))
        add_barrier(&timeline);
    if (lapse_is_ok(result) && timeline.source.client != NULL && !timeline.is_stale)
        result = add_open_exposures(&timeline, &error);
    if (lapse_is_ok(result) && evidence_needs_points(timeline.evidence))
        evaluate_use(&timeline, may_list_points);
    int code = lapse_is_ok(result) ? print_evidence(cli, &timeline) : cli_fail_records(&error);
    record_flags_free(&timeline.source);
    evidence_free(timeline.evidence);
    unused_free(timeline.points);
    free(timeline.revisions);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag evidence_flags[] = {
    {.name = "all-sessions", .kind = CLI_SWITCH, .help = "list every session instead of summarizing the ordinary ones"},
    DOCUMENT_FLAG,
    EXPORT_FLAG,
    ARCHIVE_FLAG,
    KEYS_FLAG,
    END,
};
EXAMPLES(evidence_examples) = {
    {
        .what = "show the request, approvals, use and end of a grant",
        .text = "lapse evidence $GRANT",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    {
        .what = "create an HTML page for an auditor",
        .text = "lapse evidence $GRANT --format html >evidence.html",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    NO_EXAMPLES,
};
const struct cli_command command_evidence = {
    .name = "evidence",
    .operands = GRANT_ID,
    .operands_min = 1,
    .operands_max = 1,
    .summary = "show the complete history of a grant or task, with proof",
    .details =
        "Shows the grant's request, reason, policy, approvals, uses, sessions, end, receipts, exposures and "
        "review. The command also reports whether any record is missing, and whether the records pass "
        "verification. For a task, which has the id of its first grant, it shows one timeline of all the "
        "task's grants. The timeline includes the AI agent, its responsible person, its login claims, each "
        "tool call, and the requests that were rejected or sent to manual approval.\n\n"
        "The first 50 sessions of a grant are listed. Later sessions are checked as well, but are only counted "
        "unless they have no recorded end, outlived the grant or have another finding. After a successful revocation, "
        "the command waits up to 5 s for the enforcement points to report the ends of the sessions. Checks, "
        "short sessions and the requests on a reverse proxy's connections have no record of their own, and the verdict "
        "states how many uses were only counted. The verdict also names each enforcement point or node that may have "
        "lost records of "
        "the grant, for example in a crash.\n\n"
        "Auditors and operators may query every grant. Other users may query grants that they requested, are "
        "the subject of or are responsible for, even long after the grants have ended. An approver who may close the "
        "open review of a break-glass grant may query that grant. With --keys, auditors "
        "also read and verify all intervening records, which proves that no record was omitted.\n\n"
        "The exit code is 5 or 7 if a session may be open, as for `lapse revoke`. Otherwise it is 0 if the evidence is "
        "complete, 12 if something is missing or still in progress, and 11 if records fail verification. The "
        "evidence is never complete while the grant has an open exposure. An exposure that was resolved by an "
        "attestation is shown as ATTESTED.",
    .flags = evidence_flags,
    .examples = evidence_examples,
    .run = cmd_evidence,
    .remote = true,
    .offline = "export",
    .reads = true,
};
