#include "tests/sim/system/exposures.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/lib/guard/stream/guard_loop.h"
#include "proto/model.h"
#include "store/operations/limits.h"
#include "store/store.h"
#include "tests/sim/system/ageing.h"
#include "tests/sim/system/availability.h"
#include "tests/sim/system/burst.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/small_store.h"
#include "tests/sim/system/workload.h"

#define EXPOSURES_MAX 8192u
#define ATTESTATION "verified at the resource"

/* An exposure according to the committed history. */
struct known_exposure {
    struct exposure opened;                /* The exposure as its EXPOSURE_OPENED event describes it. */
    const struct enforcement_point *point; /* NULL for a transient point, or for an exposure without a point. */
    /* The session that the exposure concerns, or NULL if it does not concern a single session. */
    const struct known_session *session;
    uint64_t resolved_revision; /* 0 while it is open. */
    int64_t resolved_us;        /* FOREVER while it is open. */
};

static struct known_exposure exposures[EXPOSURES_MAX];
static uint32_t n_exposures;

static struct known_exposure *find_exposure(uint64_t id)
{
    for (uint32_t i = n_exposures; i-- > 0;)
        if (exposures[i].opened.id == id)
            return &exposures[i];
    return NULL;
}

/* Removes the first grant from an exposure's list and returns it. Returns NULL at the end. */
static struct known_grant *take_grant(struct slice *grants)
{
    struct exposed_grant exposed;
    struct known_grant *grant = NULL;
    while (grant == NULL && exposed_grant_next(grants, &exposed))
        grant = history_find_grant_by_id(exposed.grant); /* The history omits the grants of availability.c. */
    return grant;
}

/* Returns whether a session can move between the grants, which are extensions of each other or overlap. */
static bool is_same_access(const struct known_grant *a, const struct known_grant *b)
{
    return strcmp(a->resource, b->resource) == 0;
}

bool exposures_may_have_removed(int64_t ended_us)
{
    return ageing_may_have_passed(LIMIT_ENDED_RETENTION_MS, ended_us) || small_store_may_have_removed(ended_us);
}

bool exposures_may_lack_grant(const struct known_grant *grant)
{
    return grant->ended_us != FOREVER && (exposures_may_have_removed(grant->ended_us) ||
                                          small_store_may_have_removed(grant->ended_us - grant->commit_delay_us));
}

/* Returns whether the cluster may be unable to list the grants in a scope, because of a limit or a restore, or
 * because it may have removed some of them. */
static bool may_widen(struct slice scope)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < world.n_grants; i++)
        n += scope_overlaps(scope, slice_str(world.grants[i]->resource));
    return n > LIMIT_EXPOSURE_GRANTS || feature_is_enabled(WITH_LOW_LIMITS) || feature_is_enabled(WITH_BURSTS) ||
           features_have_any(FEATURE_BIT(WITH_SUSTAINED_LOAD) | FEATURE_BIT(WITH_LARGE_BATCH)) || history_epoch() > 1 ||
           burst_has_started() || ageing_may_have_passed(LIMIT_ENDED_RETENTION_MS / 2, 0) ||
           small_store_may_lack_grants();
}

/* --- The history -------------------------------------------------------------------------------------------------- */

static void check_cause(const struct known_exposure *known)
{
    const struct exposure *exposure = &known->opened;
    const struct known_session *session = known->session;
    if (session != NULL && !session->must_end && !session->is_abandoned)
        oracle_report(PRECISION, "exposure %" PRIu64 " names %s, which is still allowed", exposure->id,
                      session->description);
    /* When many instances end at once, their exposures get windows, which exclude the same grants as lists. */
    const bool is_in_fleet = feature_is_enabled(WITH_TRANSIENT_POINTS) && exposure->after_revision != 0;
    if (exposure->widened && exposure->kind != EXPOSURE_UNCONFIRMED && !is_in_fleet && !may_widen(exposure->scope))
        oracle_report(PRECISION, "exposure %" PRIu64 " is widened without need", exposure->id);
    if (exposure->kind == EXPOSURE_ABSENT && exposure->widened && exposure->after_revision == 0 &&
        !exposure->grants_dropped)
        oracle_report(PRECISION, "exposure %" PRIu64 " has neither a list of grants nor a window", exposure->id);
    struct slice grants = exposure->grants;
    for (const struct known_grant *grant; (grant = take_grant(&grants)) != NULL;)
        if (session != NULL ? !is_same_access(grant, session->access->grant)
                            : !scope_overlaps(exposure->scope, slice_str(grant->resource)))
            oracle_report(PRECISION, "exposure %" PRIu64 " lists the unrelated grant-%u", exposure->id, grant->number);
}

static void record_opening(struct slice encoded)
{
    CHECK(n_exposures < EXPOSURES_MAX);
    struct known_exposure *known = &exposures[n_exposures++];
    *known = (struct known_exposure){.resolved_us = FOREVER};
    void *copy = memcpy(mem_alloc(encoded.len), encoded.data, encoded.len);
    CHECK(exposure_read(slice_of(copy, encoded.len), &known->opened));
    for (const struct enforcement_point *point = world.points; point < world.points + world.n_points; point++)
        if (slice_starts_with(known->opened.point, slice_str(point->name)))
            known->point = point;
    if (known->opened.session.description.len > 0)
        known->session = points_find_session(known->opened.session.description);
    oracle_count(COUNT_EXPOSURES);
    check_cause(known);
}

void exposures_record_event(const struct store_event *event)
{
    struct exposure exposure = {0};
    char grants[256] = "";
    CHECK(exposure_read(event->object->value, &exposure));
    struct slice rest = exposure.grants;
    for (const struct known_grant *grant; sim_is_tracing() && (grant = take_grant(&rest)) != NULL;)
        (void)snprintf(grants + strlen(grants), sizeof grants - strlen(grants), " grant-%u", grant->number);
    const struct slice reason = exposure.resolution != 0 ? exposure.resolution_reason : exposure.reason;
    sim_trace("revision %" PRIu64 ": %s %" PRIu64 " %s %.*s %.*s%s (%.*s)", event->revision,
              store_event_name(event->type), exposure.id,
              lapse_exposure_kind_name((enum lapse_exposure_kind)exposure.kind), (int)exposure.point.len,
              (const char *)exposure.point.data, (int)exposure.session.description.len,
              (const char *)exposure.session.description.data, exposure.widened ? " widened" : grants, (int)reason.len,
              (const char *)reason.data);
    if (event->type == STORE_EVENT_EXPOSURE_OPENED) {
        record_opening(event->object->value);
        return;
    }
    struct known_exposure *known = find_exposure(exposure.id);
    CHECK(known != NULL && known->resolved_revision == 0);
    known->resolved_revision = event->revision;
    known->resolved_us = sim_now_us();
}

void exposures_begin_epoch(uint64_t revision)
{
    while (n_exposures > 0 && exposures[n_exposures - 1].opened.id > revision)
        n_exposures--;
    for (struct known_exposure *known = exposures; known < exposures + n_exposures; known++) {
        if (known->resolved_revision > revision) {
            known->resolved_revision = 0;
            known->resolved_us = FOREVER;
        }
    }
}

/* --- Precision ---------------------------------------------------------------------------------------------------- */

/* Returns whether a grant of this series of extensions has the ticket. `grant` may be NULL. */
static bool has_ticket_in_series(const struct known_grant *grant, const char *ticket)
{
    for (uint32_t i = 0; i < world.n_grants && grant != NULL; i++)
        if (world.grants[i]->original == grant->original && strcmp(world.grants[i]->ticket, ticket) == 0)
            return true;
    return false;
}

/* Returns whether a verification may select a grant of this series of extensions. `grant` may be NULL. */
static bool is_series_verified(const struct command_run *command, const struct known_grant *grant)
{
    for (uint32_t i = 0; i < world.n_grants && grant != NULL; i++) {
        const struct known_grant *other = world.grants[i];
        if (other->original == grant->original &&
            (command->requester == NULL || strcmp(other->requester, command->requester) == 0) &&
            (other->ended_us != FOREVER || strcmp(other->policy, REPLACEABLE_POLICY) == 0))
            return true;
    }
    return false;
}

/* Returns whether the store must assume that it has removed an extension in this series. `grant` may be NULL. */
static bool may_lack_extension(const struct known_grant *grant)
{
    for (uint32_t i = 0; i < world.n_grants && grant != NULL; i++) {
        const struct known_grant *other = world.grants[i];
        if (other->original == grant->original && exposures_may_lack_grant(other) &&
            (other != other->original || feature_is_enabled(WITH_LEVEL_CHANGES)))
            return true;
    }
    return false;
}

/* Returns whether the command selects by attributes of a removed relative of the grant, which the store no longer knows
 * (docs/design/exposures.md#retention). */
static bool may_select_removed_relative(const struct command_run *command, const struct known_grant *grant)
{
    const bool selects_unknown = command->coverage == COVERS_TICKET || command->coverage == COVERS_REVOKED ||
                                 command->coverage == COVERS_ONE_GRANT;
    if (grant->task != NULL && exposures_may_lack_grant(grant->task))
        return selects_unknown || command->coverage == COVERS_SUBJECT;
    return selects_unknown && (may_lack_extension(grant) || may_lack_extension(grant->task));
}

/* Returns whether the command would end some session under this grant. */
static bool may_end_use(const struct command_run *command, const struct known_grant *grant)
{
    const struct known_grant *target = command->grant;
    if (grant == NULL)
        return false;
    if (may_select_removed_relative(command, grant))
        return true;
    switch (command->coverage) {
    case COVERS_ONE_GRANT: /* The barrier also covers other grants, and may belong to a concurrent command. */
        return strcmp(grant->policy, target->policy) == 0 || grant->person == target->person ||
               may_end_use(command, grant->parent) ||
               (target->parent != NULL && grant->person == target->parent->person) ||
               (target->ticket[0] != '\0' && feature_is_enabled(WITH_REVOKE_TICKET));
    case COVERS_TICKET: /* A session could have moved to an extension, and a task stops with its first grant. */
        return has_ticket_in_series(grant, target->ticket) || has_ticket_in_series(grant->task, target->ticket) ||
               may_end_use(command, grant->parent);
    case COVERS_PERSON: /* A lock also suspends the grants for which the person is responsible. */
        return grant->person == target->person || may_end_use(command, grant->parent);
    case COVERS_REVOKED:
        return is_series_verified(command, grant) || is_series_verified(command, grant->task) ||
               may_end_use(command, grant->parent);
    case COVERS_LOGIN:
        return grant->person == target->person;
    case COVERS_RESOURCE: /* The pattern of a parent includes the resources of its children. */
        return is_same_access(grant, target) || (target->parent != NULL && is_same_access(grant, target->parent));
    default:
        return command_covers_grant(command, grant);
    }
}

/* Returns whether the command's selector is confined to resources outside of `scope`. */
static bool is_out_of_scope(const struct command_run *command, struct slice scope)
{
    const bool has_resource =
        command->coverage == COVERS_RESOURCE || (command->coverage == COVERS_GRANT && !command->grant->is_task_root);
    return has_resource && !scope_overlaps(scope, slice_str(command->grant->resource));
}

/* Returns whether the exposure lists a grant of availability.c. Those grants are for all resources. */
static bool lists_load_grant(const struct exposure *exposure)
{
    struct exposed_grant exposed;
    for (struct slice rest = exposure->grants; exposed_grant_next(&rest, &exposed);)
        if (availability_owns_subject(exposed.subject))
            return true;
    return false;
}

/* Returns whether the command's person may have presented the grant's bearer token at an instance that has not
 * confirmed the command. Only that instance has the presenters of its sessions (docs/design/exposures.md#windows). */
static bool may_have_presented_token(const struct command_run *command, const struct exposure *exposure,
                                     const struct known_grant *grant)
{
    return exposure->kind == EXPOSURE_UNCONFIRMED && grant->has_token &&
           (command->coverage == COVERS_PERSON || command->coverage == COVERS_PERSON_GRANTS ||
            command->coverage == COVERS_LOGIN);
}

/* Returns whether the command may end a use of a grant that the exposure's instance could have used. The summary
 * keeps one period for removed grants, so two of them can enclose the window (docs/design/exposures.md#windows). */
static bool ends_use_in_window(const struct command_run *command, const struct exposure *exposure)
{
    if (command->coverage == COVERS_RESOURCE && availability_has_profile() &&
        !is_out_of_scope(command, exposure->scope))
        return true;
    bool has_removed_before = false, has_removed_after = false;
    for (uint32_t i = 0; i < world.n_grants; i++) {
        const struct known_grant *grant = world.grants[i];
        if (grant->original->activated_ms == 0 || !scope_overlaps(exposure->scope, slice_str(grant->resource)) ||
            !(may_end_use(command, grant) || may_have_presented_token(command, exposure, grant)))
            continue;
        const bool is_before = grant->ended_revision != 0 && grant->ended_revision <= exposure->after_revision;
        const bool is_after = exposure->until_ms != 0 && grant->original->activated_ms > exposure->until_ms;
        if (!is_before && !is_after)
            return true;
        if (exposures_may_lack_grant(grant)) {
            has_removed_before |= is_before;
            has_removed_after |= is_after;
        }
    }
    return has_removed_before && has_removed_after;
}

static bool is_related(const struct command_run *command, const struct known_exposure *known)
{
    /* A window can match any command whose grants the store has removed (docs/design/exposures.md#windows). */
    if (known->opened.after_revision != 0)
        return ends_use_in_window(command, &known->opened) ||
               (small_store_may_have_trimmed(command->began_us) && !is_out_of_scope(command, known->opened.scope));
    if (known->opened.widened || (command->coverage == COVERS_RESOURCE && lists_load_grant(&known->opened)))
        return !is_out_of_scope(command, known->opened.scope);
    if (known->session != NULL && (command->coverage == COVERS_LOGIN || command->coverage == COVERS_RESOURCE))
        return command_covers_access(command, known->session->access);
    struct slice grants = known->opened.grants;
    for (const struct known_grant *grant; (grant = take_grant(&grants)) != NULL;)
        if (may_end_use(command, grant))
            return true;
    return false;
}

static bool concerns_checker(const struct command_run *command)
{
    const struct enforcement_point *checker = &world.points[0];
    char scope[NAME_SIZE];
    (void)snprintf(scope, sizeof scope, "%s*", point_get_area(checker));
    if (checker->kind != POINT_CHECKER || command->coverage == COVERS_REVOKED)
        return false;
    for (uint32_t i = 0; i < world.n_grants; i++)
        if (scope_overlaps(slice_str(scope), slice_str(world.grants[i]->resource)) &&
            may_end_use(command, world.grants[i]))
            return true;
    /* A restore or retention loses grants, and a limit merges the checker's record. The load has grants for all
     * resources. */
    return (history_epoch() > 1 || small_store_may_lack_grants() || feature_is_enabled(WITH_LOW_LIMITS) ||
            (command->coverage == COVERS_RESOURCE && availability_has_profile())) &&
           !is_out_of_scope(command, slice_str(scope));
}

void exposures_check_failure(const struct command_run *command)
{
    for (const struct known_exposure *known = exposures; known < exposures + n_exposures; known++)
        if (known->resolved_us >= command->began_us && is_related(command, known))
            return;
    if (!concerns_checker(command))
        oracle_report(PRECISION, "%s of grant-%u failed, but no exposure concerns it", feature_name(command->kind),
                      command->grant->number);
}

void exposures_check_barrier(const struct command_run *command, const struct lapse_barrier_view *view)
{
    /* The store may have removed the command's grants (docs/design/exposures.md#windows). */
    if (exposures_may_have_removed(command->began_us))
        return;
    for (size_t i = 0; i < view->n_exposures; i++) {
        const struct lapse_exposure *listed = &view->exposures[i];
        if (listed->kind == LAPSE_EXPOSURE_CHECK_ONLY ? !concerns_checker(command)
                                                      : !is_related(command, find_exposure(listed->id)))
            oracle_report(PRECISION, "the failure of %s of grant-%u is attributed to the unrelated exposure %" PRIu64,
                          feature_name(command->kind), command->grant->number, listed->id);
    }
    if (view->barrier.done && view->barrier.outcome != LAPSE_OUTCOME_ENFORCED && view->n_exposures == 0 &&
        !concerns_checker(command))
        oracle_report(PRECISION, "%s of grant-%u is unsuccessful without an exposure", feature_name(command->kind),
                      command->grant->number);
}

/* --- Attestations ------------------------------------------------------------------------------------------------- */

/* Returns whether an operator who verifies the exposure has to inspect this access. */
static bool is_exposed(const struct known_exposure *known, const struct access *access)
{
    if (known->session != NULL)
        return access->point == known->point && is_same_access(access->grant, known->session->access->grant);
    if (known->opened.kind == EXPOSURE_RESTORE)
        return access->grant->is_from_old_epoch;
    if (known->opened.point.len > 0 && access->point != known->point)
        return false;
    struct slice grants = known->opened.grants;
    for (const struct known_grant *grant; (grant = take_grant(&grants)) != NULL;)
        if (is_same_access(grant, access->grant))
            return true;
    return known->opened.widened;
}

/* Returns whether all access that the exposure describes has ended. If `part` is not NULL, only the access that this
 * command covers counts, except for the exposure of a session, which cannot be divided. */
static bool has_ended(const struct known_exposure *known, const struct command_run *part)
{
    /* A point that has not noticed a restore yet still admits users. */
    for (const struct enforcement_point *point = world.points; point < world.points + world.n_points; point++)
        if (instance_is_deciding(point->instance) && point->instance->guard->writer->state.epoch != history_epoch())
            return false;
    for (uint32_t i = 0; i < world.n_accesses; i++) {
        const struct access *access = world.accesses[i];
        if (access->closed_us > sim_now_us() && is_exposed(known, access) &&
            (part == NULL || known->session != NULL || command_covers_access(part, access)))
            return false;
    }
    return true;
}

static void attest_exposure(struct lapse_client *operator, uint64_t id, const struct command_run *part)
{
    struct lapse_resolve_exposure_args args = {.id = id, .reason = ATTESTATION};
    if (part != NULL && part->coverage == COVERS_GRANT)
        args.selector.grant_id = part->grant->id_text;
    else if (part != NULL)
        args.selector.subject = part->grant->person->name;
    struct lapse_roles_change change;
    struct lapse_error error;
    if (lapse_is_ok(lapse_resolve_exposure(operator, & args, 3000, &change, &error)))
        oracle_count(COUNT_ATTESTATIONS);
    else
        sim_trace("the attestation of exposure %" PRIu64 " failed: %s", id, error.message);
}

void exposures_run_attestations(void *unused)
{
    struct lapse_client *client = cluster_connect(OPERATOR, NULL);
    while (sim_now_us() < world.active_until_us || world.n_operators > 0) {
        thread_sleep(sim_spread(10 * MILLISECOND, SECOND));
        const struct known_exposure *known = n_exposures > 0 ? &exposures[sim_below(n_exposures)] : NULL;
        if (known == NULL || known->resolved_revision != 0)
            continue;
        struct slice grants = known->opened.grants;
        struct command_run selection = {.coverage = COVERS_GRANT};
        while (sim_chance(50))
            selection.grant = take_grant(&grants);
        if (selection.grant != NULL && selection.grant->person != NULL && sim_chance(50))
            selection.coverage = COVERS_PERSON_GRANTS;
        const struct command_run *part = selection.grant != NULL ? &selection : NULL;
        if (has_ended(known, part))
            attest_exposure(client, known->opened.id, part);
    }
    lapse_client_free(client);
}

/* --- Liveness ----------------------------------------------------------------------------------------------------- */

/* Returns whether neither a running point nor the passing of time can resolve the exposure. */
static bool needs_attestation(const struct lapse_exposure *exposure)
{
    const struct known_exposure *known = find_exposure(exposure->id);
    char location[NAME_SIZE];
    if (exposure->attest_ms != 0)
        return false;
    if (exposure->kind == LAPSE_EXPOSURE_RESTORE || exposure->kind == LAPSE_EXPOSURE_MERGED)
        return true;
    if (known->point == NULL || known->point->max_work_ms != 0)
        return false;
    if (exposure->session.abandoned)
        return known->session->is_abandoned;
    const struct instance *instance = known->point->instance;
    if (memcmp(known->opened.process.bytes, instance->process_id, sizeof instance->process_id) == 0)
        return false;
    if (known->point->kind == POINT_GATEWAY || strstr(exposure->scope, instance->area) == NULL)
        return true;
    for (uint32_t i = 0; i < LOCATIONS; i++)
        if (instance_get_location(instance, i, location) && strstr(exposure->locations, location) != NULL)
            return false;
    return exposure->locations[0] != '\0';
}

void exposures_check_cleared(struct lapse_client *operator, int64_t timeout_us)
{
    const int64_t deadline_us = sim_now_us() + timeout_us;
    for (struct lapse_exposure_list list;; thread_sleep(500 * MILLISECOND)) {
        MUST_SUCCEED(lapse_list_exposures, operator, &(struct lapse_list_exposures_args){.page_size = 1000}, &list);
        if (list.n_exposures == 0)
            return;
        if (sim_now_us() > deadline_us)
            oracle_report(EXPOSURES_CLEAR, "exposure %" PRIu64 " of %s is still open: %s", list.exposures[0].id,
                          list.exposures[0].point, list.exposures[0].reason);
        for (size_t i = 0; i < list.n_exposures; i++)
            if (needs_attestation(&list.exposures[i]))
                attest_exposure(operator, list.exposures[i].id, NULL);
    }
}
