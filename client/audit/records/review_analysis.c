/* Computes the findings of `lapse review`.
 *
 *   eligibility   dormant, expires soon, broad       checked individually
 *   roles         wide                               checked individually
 *   grants        broad, long, without a ticket,     grouped by (subject, resource), and sorted by start time:
 *                 renewed, standing                  |==|  |===|====|     |==|
 *                                                    a run: each grant starts within gap_ms after the earlier ones end
 *                                                    the share: the part of the period that their union covers
 *                 probe                              a prober's short grants; replaces all findings but standing access
 */
#include "client/audit/records/review_analysis.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/duration.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_match.h"
#include "client/limits.h"

struct analysis {
    const struct review_input *facts;
    const struct review_limits *limits;
    struct review_result *review;
};

const char *review_kind_name(enum review_kind kind)
{
    static const char *const names[REVIEW_KINDS] = {"DORMANT", "ENDS_SOON", "BROAD",     "LONG", "NO_TICKET",
                                                    "RENEWED", "STANDING",  "WIDE_ROLE", "PROBE"};
    CHECK(kind < REVIEW_KINDS);
    return names[kind];
}

static void add_finding(struct analysis *a, struct review_finding about, const char *format, ...) LAPSE_PRINTF(3, 4);
static void add_finding(struct analysis *a, struct review_finding about, const char *format, ...)
{
    struct review_result *review = a->review;
    char detail[512];
    va_list args;
    va_start(args, format);
    vsnprintf(detail, sizeof detail, format, args);
    va_end(args);
    ARRAY_GROW(review->findings, review->n, review->capacity);
    about.name = mem_strdup(about.name == NULL ? "" : about.name);
    about.principal = mem_strdup(about.principal);
    about.what = mem_strdup(about.what);
    about.detail = mem_strdup(detail);
    review->findings[review->n++] = about;
}

void review_free(struct review_result *review)
{
    for (size_t i = 0; i < review->n; i++) {
        free((void *)review->findings[i].name);
        free((void *)review->findings[i].principal);
        free((void *)review->findings[i].what);
        free((void *)review->findings[i].detail);
    }
    free(review->findings);
    *review = (struct review_result){0};
}

static const char *format_span(int64_t ms, char out[32])
{
    duration_format(ms, out, 32);
    return out;
}

/* --- Patterns ----------------------------------------------------------------------------------------------------- */

bool review_member_is_wide(const char *member)
{
    static const char scheme[] = "spiffe://";
    size_t len = strlen(member);
    if (len == 0 || member[len - 1] != '*')
        return false;
    size_t skip = strncmp(member, scheme, strlen(scheme)) == 0 ? strlen(scheme) : 0;
    /* Skip the principal's kind or trust domain. The name follows the kind; in a SPIFFE ID, it follows the first
     * segment of the path. */
    const char *rest = strpbrk(member + skip, skip > 0 ? "/" : ":");
    if (rest == NULL)
        return true;
    if (skip > 0)
        rest = strchr(rest + 1, '/');
    return rest == NULL || rest[1] == '*';
}

/* --- Eligibility -------------------------------------------------------------------------------------------------- */

static void check_dormancy(struct analysis *a, const struct lapse_eligibility *e, struct review_finding about)
{
    char text[32];
    int64_t now_ms = a->facts->now_ms, since_ms = e->used_ms > 0 ? e->used_ms : e->put_ms;
    about.kind = REVIEW_DORMANT;
    about.number = now_ms - since_ms;
    if (about.number < a->limits->dormant_ms)
        return;
    if (e->uses == 0)
        add_finding(a, about, "never used since the eligibility was set %s ago", format_span(about.number, text));
    else
        add_finding(a, about, "not used for %s; earlier uses: %" PRIu64, format_span(about.number, text), e->uses);
}

static void check_expiry(struct analysis *a, const struct lapse_eligibility *e, struct review_finding about)
{
    char text[32];
    about.kind = REVIEW_ENDS_SOON;
    about.number = e->expires_ms - a->facts->now_ms;
    if (about.number <= a->limits->expires_ms)
        add_finding(a, about, "expires in %s; certify the eligibility if it is still needed",
                    format_span(about.number > 0 ? about.number : 1, text));
}

static void check_breadth(struct analysis *a, const struct lapse_eligibility *e, struct review_finding about)
{
    about.kind = REVIEW_BROAD;
    if (review_member_is_wide(e->member))
        add_finding(a, about, "applies to every name with this prefix");
    for (size_t i = 0; i < e->n_resources; i++)
        if (audit_resource_is_wide(e->resources[i])) {
            about.what = e->resources[i];
            add_finding(a, about, "the whole subtree may be requested, %s",
                        e->n_actions == 0 ? "for any action" : "for some actions");
        }
}

/* --- Roles -------------------------------------------------------------------------------------------------------- */

static bool has_privileged_role(const struct lapse_role_binding *binding)
{
    for (size_t i = 0; i < binding->n_roles; i++)
        if (strcmp(binding->roles[i], "requester") != 0)
            return true;
    return false;
}

/* Reports a role assignment to all principals of a kind, and an assignment to a name prefix of any role other than
 * requester. */
static void check_role(struct analysis *a, const struct lapse_role_binding *binding)
{
    char roles[128] = "";
    size_t len = strlen(binding->member);
    bool wide = review_member_is_wide(binding->member), prefix = len > 0 && binding->member[len - 1] == '*';
    if (!wide && !(prefix && has_privileged_role(binding)))
        return;
    for (size_t i = 0; i < binding->n_roles; i++)
        cstr_append(roles, sizeof roles, "%s%s", i == 0 ? "" : ",", binding->roles[i]);
    add_finding(a, (struct review_finding){.kind = REVIEW_WIDE_ROLE, .principal = binding->member, .what = roles},
                wide ? "applies to every name with this prefix"
                     : "any certificate with a matching name has these roles");
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

static int compare_spans(const void *x, const void *y)
{
    const struct review_span *a = x, *b = y;
    int order = strcmp(a->subject, b->subject);
    if (order == 0)
        order = strcmp(a->resource, b->resource);
    if (order == 0)
        order = a->begin_ms < b->begin_ms ? -1 : a->begin_ms > b->begin_ms;
    return order != 0 ? order : a->end_ms < b->end_ms ? -1 : a->end_ms > b->end_ms;
}

/* The active periods of one subject's grants for one resource. */
struct group {
    const struct review_span *spans;
    size_t n;
};

static struct review_finding about_group(enum review_kind kind, struct group group, int64_t number)
{
    return (struct review_finding){
        .kind = kind, .principal = group.spans->subject, .what = group.spans->resource, .number = number};
}

static void check_broad_grants(struct analysis *a, struct group group)
{
    if (audit_resource_is_wide(group.spans->resource))
        add_finding(a, about_group(REVIEW_BROAD, group, (int64_t)group.n), "the whole subtree was granted %zu time%s",
                    group.n, audit_plural((int64_t)group.n));
}

static void check_long_grants(struct analysis *a, struct group group)
{
    char longest_text[32], limit_text[32];
    int64_t longest_ms = 0;
    size_t n = 0;
    for (size_t i = 0; i < group.n; i++) {
        n += group.spans[i].length_ms > a->limits->long_ms;
        longest_ms = group.spans[i].length_ms > longest_ms ? group.spans[i].length_ms : longest_ms;
    }
    if (n > 0)
        add_finding(a, about_group(REVIEW_LONG, group, longest_ms),
                    "%zu grant%s lasted more than %s; the longest lasted %s", n, audit_plural((int64_t)n),
                    format_span(a->limits->long_ms, limit_text), format_span(longest_ms, longest_text));
}

static void check_tickets(struct analysis *a, struct group group)
{
    size_t n = 0;
    for (size_t i = 0; i < group.n; i++)
        n += *group.spans[i].ticket == '\0';
    if (n > 0)
        add_finding(a, about_group(REVIEW_NO_TICKET, group, (int64_t)n), "%zu of %zu grant%s without a ticket", n,
                    group.n, audit_plural((int64_t)group.n));
}

static void end_run(struct analysis *a, struct group run, int64_t until_ms)
{
    char text[32];
    if (run.n >= a->limits->in_a_row)
        add_finding(a, about_group(REVIEW_RENEWED, run, (int64_t)run.n), "%zu consecutive grant%s, %s in total", run.n,
                    audit_plural((int64_t)run.n), format_span(until_ms - run.spans->begin_ms, text));
}

static void check_runs(struct analysis *a, struct group group)
{
    struct group run = {group.spans, 1};
    int64_t until_ms = run.spans->end_ms;
    for (size_t i = 1; i < group.n; i++) {
        const struct review_span *span = &group.spans[i];
        if (span->begin_ms > until_ms + a->limits->gap_ms) {
            end_run(a, run, until_ms);
            run = (struct group){span, 0};
            until_ms = span->end_ms;
        }
        run.n++;
        until_ms = span->end_ms > until_ms ? span->end_ms : until_ms;
    }
    end_run(a, run, until_ms);
}

static void check_share(struct analysis *a, struct group group)
{
    char covered[32], period[32];
    const int64_t period_ms = a->facts->now_ms - a->facts->from_ms;
    int64_t ms = 0, until_ms = a->facts->from_ms; /* `ms` is how much of the period the grants cover. */
    for (size_t i = 0; i < group.n; i++) {
        int64_t begin = group.spans[i].begin_ms > until_ms ? group.spans[i].begin_ms : until_ms;
        int64_t end = group.spans[i].end_ms < a->facts->now_ms ? group.spans[i].end_ms : a->facts->now_ms;
        ms += end > begin ? end - begin : 0;
        until_ms = end > until_ms ? end : until_ms;
    }
    int64_t percent = (int64_t)((double)ms * 100 / (double)period_ms);
    if (percent > a->limits->standing_share)
        add_finding(a, about_group(REVIEW_STANDING, group, percent), "had access %" PRId64 "%% of the time: %s of %s",
                    percent, format_span(ms, covered), format_span(period_ms, period));
}

static bool is_prober(const struct analysis *a, const char *subject)
{
    for (size_t i = 0; i < a->facts->n_roles; i++) {
        const struct lapse_role_binding *binding = &a->facts->roles[i];
        for (size_t k = 0; k < binding->n_roles; k++)
            if (strcmp(binding->member, subject) == 0 && strcmp(binding->roles[k], "prober") == 0)
                return true;
    }
    return false;
}

/* Returns whether the group consists of a prober's short grants. A group with even one long grant is reviewed like any
 * other group. */
static bool is_probe_group(const struct analysis *a, struct group group)
{
    for (size_t i = 0; i < group.n; i++)
        if (group.spans[i].length_ms > LIMIT_PROBE_GRANT_MS)
            return false;
    return is_prober(a, group.spans->subject);
}

static void report_probe_grants(struct analysis *a, struct group group)
{
    add_finding(a, about_group(REVIEW_PROBE, group, (int64_t)group.n),
                "%zu short grant%s of a prober; compare with the probe results in `lapse report`", group.n,
                audit_plural((int64_t)group.n));
}

/* --- The analysis ------------------------------------------------------------------------------------------------- */

typedef void eligibility_check(struct analysis *a, const struct lapse_eligibility *e, struct review_finding about);
typedef void group_check(struct analysis *a, struct group group);

void review_analyze(const struct review_input *input, const struct review_limits *limits, struct review_result *review)
{
    static eligibility_check *const checks[REVIEW_KINDS] = {
        [REVIEW_DORMANT] = check_dormancy, [REVIEW_ENDS_SOON] = check_expiry, [REVIEW_BROAD] = check_breadth};
    static group_check *const group_checks[REVIEW_KINDS] = {
        [REVIEW_BROAD] = check_broad_grants, [REVIEW_LONG] = check_long_grants, [REVIEW_NO_TICKET] = check_tickets,
        [REVIEW_RENEWED] = check_runs,       [REVIEW_STANDING] = check_share,   [REVIEW_PROBE] = report_probe_grants};
    struct analysis a = {input, limits, review};
    struct review_span *spans = mem_calloc(input->n_spans + 1, sizeof *spans);
    CHECK(input->from_ms < input->now_ms);
    *review = (struct review_result){0};
    for (size_t i = 0; i < input->n_spans; i++)
        spans[i] = input->spans[i];
    qsort(spans, input->n_spans, sizeof *spans, compare_spans);
    for (int kind = 0; kind < REVIEW_KINDS; kind++) {
        for (size_t i = 0; checks[kind] != NULL && i < input->n_eligibilities; i++) {
            const struct lapse_eligibility *e = &input->eligibilities[i];
            checks[kind](&a, e,
                         (struct review_finding){.name = e->name,
                                                 .principal = e->member,
                                                 .what = e->n_resources == 0 ? "" : e->resources[0]});
        }
        for (size_t i = 0, n; group_checks[kind] != NULL && i < input->n_spans; i += n) {
            for (n = 1; i + n < input->n_spans && strcmp(spans[i].subject, spans[i + n].subject) == 0 &&
                        strcmp(spans[i].resource, spans[i + n].resource) == 0;
                 n++)
                ;
            const struct group group = {spans + i, n};
            /* Always check for standing access, because a real prober does not have access most of the time. */
            if (kind == REVIEW_STANDING || is_probe_group(&a, group) == (kind == REVIEW_PROBE))
                group_checks[kind](&a, group);
        }
        for (size_t i = 0; kind == REVIEW_WIDE_ROLE && i < input->n_roles; i++)
            check_role(&a, &input->roles[i]);
    }
    free(spans);
}
