#include "client/audit/reports/unused.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/node_gaps.h"
#include "client/rpc.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/admin_roles.h"

enum verdict { NEVER_USED, NEVER_REQUESTED, NO_USE_ON_RECORD, USED };

/* The data that is kept for one grant. There may be a million grants. */
struct known_grant {
    char id[GRANT_ID_TEXT_SIZE];
    /* These strings are NULL while only a use or a child of the grant is known. */
    char *subject, *resource, *eligibility;
    uint64_t revision;
    int64_t requested_ms, activated_ms, deadline_ms, ended_ms;
    bool is_used; /* The grant was used or delegated. For a delegated grant, the child grant is checked instead. */
    bool may_be_passed_on;
};

struct known_eligibility {
    struct lapse_eligibility it;
    bool has_ended;
    /* Counts of the eligibility's known requests and grants, as of the last analysis. */
    uint64_t requests, grants, verdicts[USED + 1];
    /* Of the grants with the verdict NO_USE_ON_RECORD, the one whose result is known last, or NULL. */
    const struct known_grant *least_known;
    int64_t final_ms; /* When the result for `least_known` is known; INT64_MAX if that may never happen. */
};

struct unused {
    struct use_gaps *gaps;
    json_t *node_gaps;
    struct known_grant *grants;
    size_t n_grants, grants_capacity;
    struct known_eligibility *eligibilities;
    size_t n_eligibilities, eligibilities_capacity;
    json_t *by_id, *by_name; /* Indexes into `grants` and `eligibilities`. */
    bool is_listed;          /* The eligibilities were read from the cluster's current list, not from audit events. */
    int64_t basis_since_ms;  /* All requests since this time are known, and name their eligibility. */
};

struct unused *unused_new(void)
{
    struct unused *unused = mem_calloc(1, sizeof *unused);
    *unused = (struct unused){.gaps = use_gaps_new(),
                              .node_gaps = node_gaps_new(),
                              .by_id = json_object(),
                              .by_name = json_object(),
                              .basis_since_ms = INT64_MAX};
    return unused;
}

void unused_free(struct unused *unused)
{
    if (unused == NULL)
        return;
    for (size_t i = 0; i < unused->n_grants; i++) {
        free(unused->grants[i].subject);
        free(unused->grants[i].resource);
        free(unused->grants[i].eligibility);
    }
    for (size_t i = 0; i < unused->n_eligibilities; i++)
        codec_release(&schema_eligibility, &unused->eligibilities[i].it);
    use_gaps_free(unused->gaps);
    json_decref(unused->node_gaps);
    json_decref(unused->by_id);
    json_decref(unused->by_name);
    free(unused->grants);
    free(unused->eligibilities);
    free(unused);
}

struct use_gaps *unused_gaps(struct unused *unused)
{
    return unused->gaps;
}

void unused_list_gaps(struct unused *unused, const char *grant_id, const struct use_span *span, json_t *list)
{
    use_gaps_list(unused->gaps, span, list);
    node_gaps_list(unused->node_gaps, grant_id, span->ended_ms != 0, list);
}

/* --- Collecting --------------------------------------------------------------------------------------------------- */

static struct known_grant *grant_of(struct unused *unused, const char *id)
{
    const json_t *index = json_object_get(unused->by_id, id);
    if (index != NULL)
        return &unused->grants[json_integer_value(index)];
    ARRAY_GROW(unused->grants, unused->n_grants, unused->grants_capacity);
    json_object_set_new(unused->by_id, id, json_integer((json_int_t)unused->n_grants));
    struct known_grant *grant = &unused->grants[unused->n_grants++];
    *grant = (struct known_grant){0};
    snprintf(grant->id, sizeof grant->id, "%s", id);
    return grant;
}

void unused_add_grant(void *arg, const struct lapse_grant *grant)
{
    struct unused *unused = arg;
    if (*grant->parent != '\0' && grant->activated_ms != 0)
        grant_of(unused, grant->parent)->is_used = true;
    struct known_grant *known = grant_of(unused, grant->id);
    /* No enforcement point checks a grant of a Lapse role, so it is never reported as unused. */
    bool is_role = grant->activated_ms != 0 && admin_role_of_resource(slice_str(grant->resource)) != 0;
    known->is_used = known->is_used || grant->times_used > 0 || grant->uses > 0 || is_role;
    if (known->subject == NULL) {
        known->subject = mem_strdup(grant->subject);
        known->resource = mem_strdup(grant->resource);
    }
    if (known->eligibility == NULL && *grant->basis.eligibility != '\0')
        known->eligibility = mem_strdup(grant->basis.eligibility);
    if (grant->revision < known->revision)
        return;
    known->revision = grant->revision;
    known->requested_ms = grant->requested_ms;
    known->activated_ms = grant->activated_ms;
    known->deadline_ms = grant->deadline_ms;
    known->ended_ms = grant->ended_ms;
    known->may_be_passed_on = grant->delegation_depth > 0 || *grant->rule == '\0';
}

int64_t unused_parents_since_ms(const struct unused *unused)
{
    int64_t since_ms = INT64_MAX;
    for (const struct known_grant *grant = unused->grants; grant < ARRAY_END(unused->grants, unused->n_grants); grant++)
        if (grant->may_be_passed_on && !grant->is_used && grant->activated_ms != 0)
            since_ms = min_i64(since_ms, grant->activated_ms);
    return since_ms;
}

void unused_add_older_record(void *arg, const struct lapse_audit_record *record)
{
    struct unused *unused = arg;
    struct lapse_event event;
    if (!lapse_is_ok(codec_decode(&schema_event, slice_of(record->event.data, record->event.len), &event, NULL)))
        return;
    if (event.grant.activated_ms != 0 && json_object_get(unused->by_id, event.grant.parent) != NULL)
        grant_of(unused, event.grant.parent)->is_used = true;
    codec_release(&schema_event, &event);
}

static void put_eligibility(struct unused *unused, const struct lapse_eligibility *eligibility)
{
    const json_t *index = json_object_get(unused->by_name, eligibility->name);
    if (index == NULL) {
        ARRAY_GROW(unused->eligibilities, unused->n_eligibilities, unused->eligibilities_capacity);
        json_object_set_new(unused->by_name, eligibility->name, json_integer((json_int_t)unused->n_eligibilities));
    }
    struct known_eligibility *known =
        &unused->eligibilities[index == NULL ? unused->n_eligibilities++ : (size_t)json_integer_value(index)];
    if (index != NULL)
        codec_release(&schema_eligibility, &known->it);
    codec_copy(&schema_eligibility, eligibility, &known->it);
    known->has_ended = *eligibility->ended != '\0';
}

void unused_add_eligibility(struct unused *unused, const struct lapse_eligibility *eligibility)
{
    unused->is_listed = true;
    put_eligibility(unused, eligibility);
}

void unused_add_event(struct unused *unused, const struct lapse_event *event)
{
    use_gaps_add_event(unused->gaps, event);
    if (event->type == LAPSE_EVENT_USE_RECORDED)
        node_gaps_add(unused->node_gaps, &event->use);
    if (event->type == LAPSE_EVENT_USE_RECORDED)
        grant_of(unused, event->use.grant_id)->is_used = true;
    else if (*event->grant.id != '\0')
        unused_add_grant(unused, &event->grant);
    else if (*event->eligibility.name != '\0' && !unused->is_listed)
        put_eligibility(unused, &event->eligibility);
    else if (event->type == LAPSE_EVENT_INITIALIZED)
        unused->basis_since_ms = event->time_ms;
}

void unused_add_record(void *unused, const struct lapse_audit_record *record)
{
    struct lapse_event event;
    if (!lapse_is_ok(codec_decode(&schema_event, slice_of(record->event.data, record->event.len), &event, NULL)))
        return;
    unused_add_event(unused, &event);
    codec_release(&schema_event, &event);
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

const char *unused_explain(const struct use_knowledge *known, char detail[UNUSED_DETAIL_SIZE])
{
    char clock[AUDIT_CLOCK_SIZE];
    if (known->until_ms == 0)
        snprintf(detail, UNUSED_DETAIL_SIZE, "no use on record; %s", known->reason);
    else if (known->until_ms == INT64_MAX)
        snprintf(detail, UNUSED_DETAIL_SIZE, "never used");
    else
        snprintf(detail, UNUSED_DETAIL_SIZE, "never used, up to %s", audit_clock(known->until_ms, clock));
    if (known->final_ms != 0)
        cstr_append(detail, UNUSED_DETAIL_SIZE, "; the result is final by %s", audit_clock(known->final_ms, clock));
    return detail;
}

static void evaluate_grant(const struct unused *unused, const struct known_grant *grant, struct use_knowledge *known)
{
    const struct use_span span = {grant->resource, grant->activated_ms, grant->deadline_ms, grant->ended_ms};
    use_gaps_evaluate(unused->gaps, &span, known);
}

struct finding {
    enum verdict verdict;
    bool is_active; /* At least one of the finding's grants is active. */
    json_t *json;
    size_t order;
};

struct findings {
    struct finding *all;
    size_t n, capacity;
};

/* Appends a finding, and takes ownership of `json`. `final_ms` is as in struct use_knowledge. */
static void add_finding(struct findings *findings, enum verdict verdict, bool is_active, int64_t final_ms, json_t *json)
{
    static const char *const names[] = {"NEVER_USED", "NEVER_REQUESTED", "NO_USE_ON_RECORD", "USED"};
    CHECK(json != NULL);
    json_object_set_new(json, "finding", json_string(names[verdict]));
    if (final_ms != 0)
        json_object_set_new(json, "final_ms", json_integer(final_ms));
    ARRAY_GROW(findings->all, findings->n, findings->capacity);
    findings->all[findings->n] = (struct finding){verdict, is_active, json, findings->n};
    findings->n++;
}

/* The grants of one subject for one resource that have the same verdict. */
struct group {
    const struct known_grant *newest;
    size_t n, n_active;
    struct use_knowledge known; /* The result for the newest grant. */
};

static void end_group(struct findings *findings, enum verdict verdict, struct group *group)
{
    const struct known_grant *newest = group->newest;
    char detail[UNUSED_DETAIL_SIZE + 128], explanation[UNUSED_DETAIL_SIZE];
    if (group->n == 0)
        return;
    unused_explain(&group->known, explanation);
    if (group->n == 1)
        snprintf(detail, sizeof detail, "%s grant %s: %s", group->n_active > 0 ? "active" : "ended", newest->id,
                 explanation);
    else
        snprintf(detail, sizeof detail, "%zu grants, %zu of them active; the newest is %s: %s", group->n,
                 group->n_active, newest->id, explanation);
    add_finding(findings, verdict, group->n_active > 0, group->known.final_ms,
                json_pack("{s:s, s:s, s:s, s:s, s:I, s:o}", "eligibility", "", "grant", newest->id, "who",
                          newest->subject, "what", newest->resource, "number", (json_int_t)group->n, "detail",
                          audit_truncated_text(detail)));
    group->n = group->n_active = 0;
}

static int compare_access(const struct known_grant *a, const struct known_grant *b)
{
    int order = strcmp(a->resource, b->resource);
    return order != 0 ? order : strcmp(a->subject, b->subject);
}

static int compare_grants(const void *x, const void *y)
{
    const struct known_grant *const *a = x, *const *b = y;
    int order = compare_access(*a, *b);
    return order != 0 ? order : strcmp((*a)->id, (*b)->id);
}

/* Returns the eligibility that allowed the grant, or NULL if there is none or it has been replaced since. */
static struct known_eligibility *eligibility_of(const struct unused *unused, const struct known_grant *grant)
{
    const json_t *index = grant->eligibility == NULL ? NULL : json_object_get(unused->by_name, grant->eligibility);
    struct known_eligibility *known = index == NULL ? NULL : &unused->eligibilities[json_integer_value(index)];
    return known != NULL && grant->requested_ms >= known->it.put_ms ? known : NULL;
}

/* Counts each eligibility's grants. Returns a new, sorted array of the activated grants without any use. */
static const struct known_grant **without_use(struct unused *unused, size_t *n)
{
    const struct known_grant **sorted = mem_calloc(unused->n_grants + 1, sizeof *sorted);
    *n = 0;
    for (struct known_eligibility *e = unused->eligibilities;
         e < ARRAY_END(unused->eligibilities, unused->n_eligibilities); e++)
        *e = (struct known_eligibility){.it = e->it, .has_ended = e->has_ended};
    for (const struct known_grant *grant = unused->grants; grant < ARRAY_END(unused->grants, unused->n_grants);
         grant++) {
        struct known_eligibility *eligibility = eligibility_of(unused, grant);
        if (eligibility != NULL) {
            eligibility->requests++;
            eligibility->grants += grant->activated_ms != 0;
            eligibility->verdicts[USED] += grant->is_used;
        }
        if (grant->activated_ms != 0 && !grant->is_used)
            sorted[(*n)++] = grant;
    }
    qsort(sorted, *n, sizeof *sorted, compare_grants);
    return sorted;
}

static void find_grants(struct unused *unused, int64_t from_ms, int64_t to_ms, struct findings *findings)
{
    struct group groups[NO_USE_ON_RECORD + 1] = {{0}};
    struct use_knowledge known;
    size_t n;
    const struct known_grant **sorted = without_use(unused, &n);
    for (size_t i = 0; i < n; i++) {
        const struct known_grant *grant = sorted[i];
        evaluate_grant(unused, grant, &known);
        const enum verdict verdict = known.until_ms != 0 ? NEVER_USED : NO_USE_ON_RECORD;
        const int64_t final_ms = known.final_ms != 0 ? known.final_ms : INT64_MAX;
        struct known_eligibility *eligibility = eligibility_of(unused, grant);
        if (eligibility != NULL)
            eligibility->verdicts[verdict]++;
        if (eligibility != NULL && verdict == NO_USE_ON_RECORD && final_ms >= eligibility->final_ms) {
            eligibility->least_known = grant;
            eligibility->final_ms = final_ms;
        }
        if (grant->activated_ms < to_ms && (grant->ended_ms == 0 || grant->ended_ms > from_ms)) {
            groups[verdict].newest = grant;
            groups[verdict].n++;
            groups[verdict].n_active += grant->ended_ms == 0;
            groups[verdict].known = known;
        }
        if (i + 1 == n || compare_access(grant, sorted[i + 1]) != 0) {
            end_group(findings, NEVER_USED, &groups[NEVER_USED]);
            end_group(findings, NO_USE_ON_RECORD, &groups[NO_USE_ON_RECORD]);
        }
    }
    free(sorted);
}

/* --- Eligibility -------------------------------------------------------------------------------------------------- */

/* Classifies an eligibility. The cluster's list has its current request count, whereas a record has only the count at
 * the time when it was set or certified. */
static enum verdict classify_eligibility(const struct unused *unused, const struct known_eligibility *e, char *detail,
                                         size_t size, int64_t *final_ms)
{
    char clock[AUDIT_CLOCK_SIZE], explanation[UNUSED_DETAIL_SIZE];
    const bool has_all = unused->is_listed ? e->requests >= e->it.uses : unused->basis_since_ms <= e->it.put_ms;
    const enum verdict verdict = e->verdicts[USED] > 0                       ? USED
                                 : !has_all || e->verdicts[NO_USE_ON_RECORD] ? NO_USE_ON_RECORD
                                 : e->requests == 0                          ? NEVER_REQUESTED
                                                                             : NEVER_USED;
    if (verdict == NEVER_REQUESTED)
        snprintf(detail, size, "never requested since the eligibility was set at %s", audit_clock(e->it.put_ms, clock));
    else if (verdict == USED)
        snprintf(detail, size, "grants that were used: %" PRIu64 " of %" PRIu64, e->verdicts[USED], e->grants);
    else if (verdict == NEVER_USED)
        snprintf(detail, size, "requested, and never used; requests: %" PRIu64 ", grants: %" PRIu64, e->requests,
                 e->grants);
    else
        snprintf(detail, size, "no use on record; grants checked: %" PRIu64 "%s", e->grants,
                 has_all ? "" : ", and there may be older ones");
    *final_ms = 0;
    if (verdict == NO_USE_ON_RECORD && e->least_known != NULL) {
        struct use_knowledge known;
        evaluate_grant(unused, e->least_known, &known);
        cstr_append(detail, size, "; grant %s: %s", e->least_known->id, unused_explain(&known, explanation));
        *final_ms = has_all ? known.final_ms : 0;
    }
    return verdict;
}

static uint32_t slices_of(const char *const *strings, size_t n, struct slice slices[LIMIT_ELIGIBILITY_PATTERNS])
{
    uint32_t i = 0;
    for (; i < n && i < LIMIT_ELIGIBILITY_PATTERNS; i++)
        slices[i] = slice_str(strings[i]);
    return i;
}

/* Returns whether this eligibility still needs certification in the campaign. The store applies the same test when the
 * campaign is due. */
static bool waits_for(const struct lapse_campaign *source, const struct lapse_eligibility *item)
{
    struct campaign campaign = {0};
    struct eligibility eligibility = {.member = slice_str(item->member)};
    campaign.n_members = slices_of(source->members, source->n_members, campaign.members);
    campaign.n_resources = slices_of(source->resources, source->n_resources, campaign.resources);
    eligibility.n_resources = slices_of(item->resources, item->n_resources, eligibility.resources);
    return item->revision < source->revision && campaign_covers(&campaign, &eligibility);
}

/* Adds findings for the campaign's eligibilities, or for all unused eligibilities if `campaign` is NULL. */
static void find_eligibility(const struct unused *unused, const struct lapse_campaign *campaign,
                             struct findings *findings)
{
    char detail[UNUSED_DETAIL_SIZE + 160];
    int64_t final_ms;
    for (size_t i = 0; i < unused->n_eligibilities; i++) {
        const struct known_eligibility *e = &unused->eligibilities[i];
        const enum verdict verdict = classify_eligibility(unused, e, detail, sizeof detail, &final_ms);
        if (!e->has_ended && (campaign == NULL ? verdict != USED : waits_for(campaign, &e->it)))
            add_finding(findings, verdict, false, final_ms,
                        json_pack("{s:s, s:s, s:s, s:s, s:I, s:s}", "eligibility", e->it.name, "grant", "", "who",
                                  e->it.member, "what", e->it.n_resources == 0 ? "" : e->it.resources[0], "number",
                                  (json_int_t)e->grants, "detail", detail));
    }
}

/* --- All findings ------------------------------------------------------------------------------------------------- */

static int compare_findings(const void *x, const void *y)
{
    const struct finding *a = x, *b = y;
    return a->verdict != b->verdict       ? (int)a->verdict - (int)b->verdict
           : a->is_active != b->is_active ? b->is_active - a->is_active
                                          : (a->order > b->order) - (a->order < b->order);
}

static json_t *collect_findings(struct unused *unused, int64_t from_ms, int64_t to_ms,
                                const struct lapse_campaign *campaign)
{
    struct findings findings = {0};
    json_t *array = json_array();
    find_grants(unused, from_ms, to_ms, &findings);
    find_eligibility(unused, campaign, &findings);
    if (findings.n > 0)
        qsort(findings.all, findings.n, sizeof *findings.all, compare_findings);
    for (size_t i = 0; i < findings.n; i++)
        json_array_append_new(array, findings.all[i].json);
    free(findings.all);
    return array;
}

json_t *unused_findings(struct unused *unused, int64_t from_ms, int64_t to_ms)
{
    return collect_findings(unused, from_ms, to_ms, NULL);
}

json_t *unused_campaign_items(struct unused *unused, const struct lapse_campaign *campaign)
{
    /* Pass an empty period, so that the findings include eligibilities but no grants. */
    return collect_findings(unused, 0, 0, campaign);
}

void unused_layout(struct layout *layout, const char *title, const json_t *findings, size_t total)
{
    static const struct layout_field columns[] = {{"Finding", "finding"},         {"Subject", "who"},
                                                  {"Resource", "what"},           {"Detail", "detail"},
                                                  {"Eligibility", "eligibility"}, {0}};
    layout_add(layout, BLOCK_SECTION, "%s", title);
    if (!layout_table(layout, findings, columns))
        layout_add(layout, BLOCK_PARAGRAPH, "None.");
    if (total > json_array_size(findings))
        layout_add(layout, BLOCK_PARAGRAPH,
                   "These are the first %zu of %zu findings. `lapse review` lists all of them.",
                   json_array_size(findings), total);
}
