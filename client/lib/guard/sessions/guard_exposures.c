#include "client/lib/guard/sessions/guard_exposures.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/sha256.h"
#include "client/lib/guard/limits.h"
#include "proto/command/levels.h"
#include "proto/grant/grant.h"
#include "proto/model.h"

/* Number of recent entries that are searched for a duplicate when a session is closed without a verified termination. A
 * few suffice, because the tool calls of one grant are terminated together. */
#define DUPLICATES_WINDOW 32

void guard_exposures_init(struct guard_exposures *exposures)
{
    *exposures = (struct guard_exposures){.after_revision = UINT64_MAX};
    TAILQ_INIT(&exposures->entries);
    buf_init(&exposures->open_grants, LIMIT_EXPOSURE_REPORT_BYTES);
    guard_exposures_reset(exposures);
}

/* Prevents further sessions from joining an aggregate. Does nothing for other entries. */
static void seal_aggregate(struct guard_exposures *exposures, struct unverified_entry *entry)
{
    if (entry->key.len == 0)
        return;
    HASH_DEL(exposures->aggregates, entry);
    buf_free(&entry->key);
    entry->key = (struct buf){0};
}

static void free_entry(struct guard_exposures *exposures, struct unverified_entry *entry)
{
    seal_aggregate(exposures, entry);
    exposures->n_bytes -= entry->encoded.len;
    TAILQ_REMOVE(&exposures->entries, entry, in_set);
    buf_free(&entry->encoded);
    free(entry);
}

void guard_exposures_free(struct guard_exposures *exposures)
{
    while (!TAILQ_EMPTY(&exposures->entries))
        free_entry(exposures, TAILQ_FIRST(&exposures->entries));
    buf_free(&exposures->open_grants);
}

/* Discards the report in flight, so that the next report describes its new sessions again. */
static void discard_in_flight(struct guard_exposures *exposures)
{
    if (exposures->in_flight.version != 0)
        exposures->after_revision = min_u64(exposures->after_revision, exposures->in_flight.after_revision);
    exposures->in_flight = (struct exposure_report){0};
}

/* Requests a report of the observation, if there is one, and if the cluster would accept that report. */
static void renew_observation(struct guard_exposures *exposures)
{
    if (random_id_is_zero(&exposures->observation.id))
        return;
    exposures->observation.version = ++exposures->version;
    if (exposures->only_checks && exposures->level < LEVEL_SEVENTH)
        exposures->committed.version = exposures->version;
}

/* The cluster assumes that a newly registered instance has version 1 of the set of unverified sessions, and that this
 * version is empty. */
void guard_exposures_reset(struct guard_exposures *exposures)
{
    const bool is_empty =
        TAILQ_EMPTY(&exposures->entries) && exposures->open_grants.len == 0 && exposures->presenters_len == 0;
    exposures->version = is_empty ? 1 : 2;
    exposures->committed = (struct exposure_report){.version = 1};
    discard_in_flight(exposures);
    exposures->after_revision = TAILQ_EMPTY(&exposures->entries) ? UINT64_MAX : min_u64(exposures->after_revision, 1);
    exposures->wanted_revision = 0;
    /* The cluster's history after the reset may have lower revisions. A scan that is running now completes, but does
     * not count as evidence. */
    exposures->scan.wanted = exposures->scan.started = exposures->scan.verified = 0;
    renew_observation(exposures);
}

void guard_exposures_set_level(struct guard_exposures *exposures, uint32_t level)
{
    exposures->version += exposures->level < LEVEL_SEVENTH && level >= LEVEL_SEVENTH && exposures->presenters_len > 0;
    const bool has_changed = exposures->level != level;
    exposures->level = level;
    if (has_changed)
        renew_observation(exposures);
}

/* --- The set ------------------------------------------------------------------------------------------------------ */

/* Returns true if a recent abandoned entry already represents `session`: every revocation or lock that covers `session`
 * also covers that entry. */
static bool is_duplicate(const struct guard_exposures *exposures, const struct unverified_session *session)
{
    const struct unverified_entry *entry = TAILQ_LAST(&exposures->entries, unverified_entries);
    for (int n = 0; entry != NULL && n < DUPLICATES_WINDOW;
         n++, entry = TAILQ_PREV(entry, unverified_entries, in_set)) {
        struct slice encoded = buf_slice(&entry->encoded);
        struct unverified_session other;
        if (entry->is_abandoned && unverified_session_next(&encoded, &other) &&
            slice_equal(other.grants, session->grants) && slice_equal(other.subject, session->subject) &&
            slice_equal(other.resource, session->resource) && slice_equal(other.presenter, session->presenter) &&
            slice_equal(other.requester, session->requester) && slice_equal(other.login_key, session->login_key) &&
            slice_equal(other.token_login_key, session->token_login_key) &&
            slice_equal(other.description, session->description))
            return true;
    }
    return false;
}

static void encode_session(struct buf *out, const struct unverified_session *session)
{
    struct wire_writer writer = wire_writer(out);
    buf_clear(out);
    unverified_session_put(&writer, FIELD_EXPOSURE_REPORT_SESSIONS, session);
    CHECK(!writer.failed);
}

static struct unverified_entry *add_entry(struct guard_exposures *exposures, uint64_t after_revision)
{
    struct unverified_entry *entry = mem_calloc(1, sizeof *entry);
    buf_init(&entry->encoded, LIMIT_EXPOSURE_REPORT_BYTES);
    TAILQ_INSERT_TAIL(&exposures->entries, entry, in_set);
    exposures->after_revision = min_u64(exposures->after_revision, after_revision);
    return entry;
}

struct unverified_entry *guard_exposures_put(struct guard_exposures *exposures, struct unverified_entry *entry,
                                             const struct unverified_session *session, uint64_t after_revision)
{
    if (entry == NULL && session->abandoned && is_duplicate(exposures, session))
        return NULL;
    if (entry == NULL)
        entry = add_entry(exposures, after_revision);
    CHECK(entry->n_members == 0);
    exposures->n_bytes -= entry->encoded.len;
    struct unverified_session without_cause = *session;
    without_cause.cause = EXPOSURE_CAUSE_UNSPECIFIED;
    encode_session(&entry->encoded, &without_cause);
    exposures->n_bytes += entry->encoded.len;
    entry->is_abandoned = session->abandoned;
    entry->cause = session->cause;
    entry->is_in_flight = false;
    exposures->version++;
    return session->abandoned ? NULL : entry;
}

bool guard_exposures_must_aggregate(const struct guard_exposures *exposures)
{
    return exposures->n_bytes >= LIMIT_GUARD_INDIVIDUAL_EXPOSURE_BYTES;
}

/* Initializes `key` with the fields that all members of an aggregate share, which are all fields except the resource
 * that the cluster compares with a revocation or lock. Returns the newest aggregate with that key, or NULL. */
static struct unverified_entry *find_aggregate(const struct guard_exposures *exposures,
                                               const struct unverified_session *session, struct buf *key)
{
    struct unverified_entry *entry;
    buf_init(key, LIMIT_EXPOSURE_REPORT_BYTES);
    encode_session(key, &(struct unverified_session){.grants = session->grants,
                                                     .subject = session->subject,
                                                     .presenter = session->presenter,
                                                     .requester = session->requester,
                                                     .login_key = session->login_key,
                                                     .token_login_key = session->token_login_key,
                                                     .abandoned = session->abandoned});
    CHECK(key->len > 0);
    HASH_FIND(hh, exposures->aggregates, key->data, key->len, entry);
    return entry;
}

struct unverified_entry *guard_exposures_put_aggregate(struct guard_exposures *exposures,
                                                       const struct unverified_session *aggregate,
                                                       int64_t last_ending_us, uint64_t after_revision)
{
    struct unverified_entry *entry = add_entry(exposures, after_revision);
    struct unverified_entry *older = find_aggregate(exposures, aggregate, &entry->key);
    if (older != NULL)
        seal_aggregate(exposures, older);
    HASH_ADD_KEYPTR(hh, exposures->aggregates, entry->key.data, entry->key.len, entry);
    struct unverified_entry *result = guard_exposures_put(exposures, entry, aggregate, after_revision);
    entry->n_members = 1;
    entry->last_ending_us = last_ending_us;
    return result;
}

bool guard_exposures_join(struct guard_exposures *exposures, const struct unverified_session *session,
                          int64_t ending_us, struct unverified_entry **entry)
{
    struct buf key;
    struct unverified_session aggregate;
    struct unverified_entry *found = find_aggregate(exposures, session, &key);
    buf_free(&key);
    if (found == NULL || ending_us > found->last_ending_us)
        return false;
    struct slice encoded = buf_slice(&found->encoded);
    CHECK(unverified_session_next(&encoded, &aggregate));
    if (aggregate.resource.len > 0 && !resource_covers(aggregate.resource, session->resource))
        return false;
    found->n_members++;
    *entry = session->abandoned ? NULL : found;
    return true;
}

void guard_exposures_remove(struct guard_exposures *exposures, struct unverified_entry *entry)
{
    if (entry->n_members > 1) {
        entry->n_members--;
        return;
    }
    free_entry(exposures, entry);
    exposures->version++;
}

void guard_exposures_list_grants(struct guard_exposures *exposures, struct slice grants)
{
    CHECK(lapse_is_ok(buf_append(&exposures->open_grants, grants.data, grants.len)));
    exposures->has_listed_grants = true;
    exposures->version++;
}

/* --- Presenters (E10) --------------------------------------------------------------------------------------------- */

/* Returns true if the list needs no entry for `name`. No lock can have a name that is not a valid principal. */
static bool is_listed(struct slice presenters, bool is_truncated, struct slice name)
{
    return is_truncated || scope_contains(presenters, name) || !lapse_is_ok(principal_validate(name, "name", NULL));
}

void guard_exposures_add_presenter(struct guard_exposures *exposures, struct slice name)
{
    size_t len = exposures->presenters_len;
    if (is_listed(slice_of(exposures->presenters, len), exposures->presenters_truncated, name))
        return;
    exposures->version += exposures->level >= LEVEL_SEVENTH;
    exposures->presenters_truncated = len + 1 + name.len > sizeof exposures->presenters;
    if (exposures->presenters_truncated)
        return;
    if (len > 0)
        exposures->presenters[len++] = ' ';
    memcpy(exposures->presenters + len, name.data, name.len);
    exposures->presenters_len = len + name.len;
}

bool guard_exposures_lacks_presenter(const struct guard_exposures *exposures, struct slice name)
{
    return exposures->level >= LEVEL_SEVENTH &&
           !is_listed(exposures->committed.presenters, exposures->committed.presenters_truncated, name);
}

/* --- Observation (E11) -------------------------------------------------------------------------------------------- */

void guard_exposures_set_observation(struct guard_exposures *exposures, const struct exposure_report *report)
{
    exposures->observation.id = report->observation;
    CHECK(slice_to_cstr(report->observed, exposures->observation.observed, sizeof exposures->observation.observed));
    CHECK(slice_to_cstr(report->observed_subjects, exposures->observation.subjects,
                        sizeof exposures->observation.subjects));
    exposures->observation.observes = report->observes;
    exposures->observation.lists_subjects = report->lists_observed_subjects;
    renew_observation(exposures);
}

bool guard_exposures_lacks_observation(const struct guard_exposures *exposures)
{
    return exposures->observation.observed[0] != '\0' && exposures->committed.version < exposures->observation.version;
}

/* Adds the observation to a report whose `sessions` are still empty. A cluster below feature level 7 has no
 * observations, so each observed pattern becomes an unverified session with unknown grants. */
static void add_observation(const struct guard_exposures *exposures, struct exposure_report *report,
                            struct buf *sessions)
{
    struct slice observed = slice_str(exposures->observation.observed);
    if (exposures->level >= LEVEL_SEVENTH) {
        report->observation = exposures->observation.id;
        report->observed = observed;
        report->observes = exposures->observation.observes;
        report->observed_subjects = slice_str(exposures->observation.subjects);
        report->lists_observed_subjects = exposures->observation.lists_subjects;
        return;
    }
    struct wire_writer writer = wire_writer(sessions);
    struct unverified_session session = {.reason = slice_str("the proxy may only observe, and then ignores denials")};
    while (scope_next(&observed, &session.resource)) {
        uint8_t hash[SHA256_BYTES];
        sha256_of(&session.resource, 1, hash);
        for (size_t i = 0; i < sizeof session.id.bytes; i++)
            session.id.bytes[i] = exposures->observation.id.bytes[i] ^ hash[i];
        unverified_session_put(&writer, FIELD_EXPOSURE_REPORT_SESSIONS, &session);
    }
    CHECK(!writer.failed);
}

/* --- Evidence ----------------------------------------------------------------------------------------------------- */

void guard_exposures_request(struct guard_exposures *exposures, uint64_t revision, bool needs_scan)
{
    exposures->wanted_revision = revision;
    if (needs_scan)
        exposures->scan.wanted = revision;
}

bool guard_exposures_start_scan(struct guard_exposures *exposures, uint64_t received)
{
    if (exposures->scan.phase != SCAN_IDLE || exposures->scan.started >= exposures->scan.wanted)
        return false;
    exposures->scan.phase = SCAN_RUNNING;
    exposures->scan.started = received;
    return true;
}

void guard_exposures_complete_scan(struct guard_exposures *exposures, int64_t now_us)
{
    if (exposures->scan.phase != SCAN_RUNNING)
        return;
    exposures->scan.phase = SCAN_COMPLETE;
    exposures->scan.completed_us = now_us;
}

void guard_exposures_settle_scan(struct guard_exposures *exposures, int64_t closing_since_us)
{
    if (exposures->scan.phase != SCAN_COMPLETE || closing_since_us <= exposures->scan.completed_us)
        return;
    exposures->scan.phase = SCAN_IDLE;
    exposures->scan.verified = exposures->scan.started;
}

/* --- Reports ------------------------------------------------------------------------------------------------------ */

uint64_t guard_exposures_confirmable(const struct guard_exposures *exposures, uint64_t settled)
{
    return exposures->committed.version == exposures->version ? settled : exposures->committed.revision;
}

int64_t guard_exposures_due_us(const struct guard_exposures *exposures, uint64_t settled)
{
    const struct exposure_report *committed = &exposures->committed;
    const bool has_changes =
        committed->version != exposures->version || committed->scan_revision < exposures->scan.verified ||
        (committed->revision < exposures->wanted_revision && exposures->wanted_revision <= settled);
    return has_changes && exposures->in_flight.version == 0 ? exposures->retry_us : INT64_MAX;
}

/* Appends an entry to the sessions of a report. Returns false if it does not fit. */
static bool append_entry(const struct guard_exposures *exposures, const struct unverified_entry *entry,
                         struct buf *sessions)
{
    struct slice encoded = buf_slice(&entry->encoded);
    struct unverified_session session;
    struct buf bytes;
    CHECK(unverified_session_next(&encoded, &session));
    session.cause = exposures->level >= LEVEL_SEVENTH ? entry->cause : EXPOSURE_CAUSE_UNSPECIFIED;
    buf_init(&bytes, LIMIT_EXPOSURE_REPORT_BYTES);
    encode_session(&bytes, &session);
    const bool fits = lapse_is_ok(buf_append(sessions, bytes.data, bytes.len));
    buf_free(&bytes);
    return fits;
}

void guard_exposures_write(struct guard_exposures *exposures, uint64_t settled, struct wire_writer *writer)
{
    struct exposure_report report = {
        .version = exposures->version, .revision = settled, .scan_revision = exposures->scan.verified};
    struct unverified_entry *entry;
    struct buf sessions;
    buf_init(&sessions, LIMIT_EXPOSURE_REPORT_BYTES);
    add_observation(exposures, &report, &sessions);
    TAILQ_FOREACH (entry, &exposures->entries, in_set) {
        report.truncated = report.truncated || !append_entry(exposures, entry, &sessions);
        entry->is_in_flight = !report.truncated;
    }
    if (exposures->level >= LEVEL_SEVENTH) {
        report.presenters = slice_of(exposures->presenters, exposures->presenters_len);
        report.presenters_truncated = exposures->presenters_truncated;
    }
    exposures->in_flight = report;
    exposures->in_flight.after_revision = exposures->after_revision;
    if (!TAILQ_EMPTY(&exposures->entries))
        report.after_revision = min_u64(exposures->after_revision, max_u64(settled, 1));
    exposures->after_revision = UINT64_MAX;
    report.sessions = buf_slice(&sessions);
    if (sessions.len + exposures->open_grants.len <= LIMIT_EXPOSURE_REPORT_BYTES)
        report.open_grants = buf_slice(&exposures->open_grants);
    exposure_report_write(writer, &report);
    buf_free(&sessions);
}

void guard_exposures_conclude(struct guard_exposures *exposures, bool is_committed, int64_t retry_us)
{
    if (is_committed && exposures->in_flight.version != 0) {
        bool has_shrunk = false;
        exposures->committed = exposures->in_flight;
        for (struct unverified_entry *next, *entry = TAILQ_FIRST(&exposures->entries); entry != NULL; entry = next) {
            next = TAILQ_NEXT(entry, in_set);
            if (entry->is_abandoned && entry->is_in_flight) {
                free_entry(exposures, entry);
                has_shrunk = true;
            }
        }
        exposures->version += has_shrunk && exposures->committed.truncated;
        exposures->in_flight = (struct exposure_report){0};
    }
    /* The list is not retried, so that its rejection cannot prevent the rest of the report. */
    if (exposures->in_flight.version != 0)
        buf_clear(&exposures->open_grants);
    discard_in_flight(exposures);
    exposures->retry_us = is_committed ? 0 : retry_us;
}
