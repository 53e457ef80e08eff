/* Opens and closes a guard. */
#include <openssl/rand.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/openssl_check.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/lifecycle/guard_owner.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/view/guard_refusals.h"
#include "proto/grant/identifiers.h"
#include "client/lib/reserved.h"

#define USE_SHARE_DEFAULT 1
#define TERMINATE_TIMEOUT_MS_DEFAULT 2000u
/* A guard whose lease is longer than this threshold uses a longer keepalive interval by default. */
#define LONG_LEASE_MS 5000
/* A guard's default keepalive timeout. It can be long, because the guard hedges an unresponsive connection. */
#define KEEPALIVE_TIMEOUT_MS 10000

_Static_assert(LAPSE_GUARD_HEAD_MAX == LIMIT_SIGNED_HEAD,
               "the public and internal limits of a signed head must be equal");

/* --- Opening ------------------------------------------------------------------------------------------------------ */

/* Validates and copies the termination options, which also determine how long a revocation may wait for this point. */
static lapse_result copy_termination_options(struct guard_settings *settings, const struct lapse_guard_options *options,
                                             bool ends_sessions, struct lapse_error *error)
{
    bool always = options->termination == LAPSE_TERMINATION_ALWAYS;
    settings->termination = options->termination;
    const bool keeps_sessions = !options->terminate_when_stale && !always;
    /* The cluster can attest an absent point's exposure only after that point has terminated its sessions.
     * `max_work_ms` therefore also limits, by default, how long sessions outlive the lease. */
    const uint32_t default_stale_ms = options->max_work_ms != 0 ? options->max_work_ms : LIMIT_MAX_STALE_MS;
    settings->max_stale_ms = !keeps_sessions              ? 0
                             : options->max_stale_ms != 0 ? options->max_stale_ms
                                                          : default_stale_ms;
    settings->max_work_ms = options->max_work_ms;
    settings->terminate_timeout_ms =
        options->terminate_timeout_ms == 0 ? TERMINATE_TIMEOUT_MS_DEFAULT : options->terminate_timeout_ms;
    settings->pause_ms = options->pause_ms;
    if ((unsigned)options->termination > LAPSE_TERMINATION_CANCEL_ONLY)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "termination: %u is not a valid mode",
                          (unsigned)options->termination);
    if (options->termination == LAPSE_TERMINATION_NONE && !options->check_only)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "termination is not set, so sessions would stay open after a revocation; set termination and "
                          "on_terminate_session, or set check_only if this point only checks new access");
    if (options->termination != LAPSE_TERMINATION_NONE && options->check_only)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "termination and check_only cannot both be set; remove one");
    if (options->termination != LAPSE_TERMINATION_NONE && !ends_sessions)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "termination: this mode requires on_terminate_session");
    if (options->max_work_ms != 0 &&
        (options->max_work_ms < LIMIT_MAX_WORK_MS_MIN || options->max_work_ms > LIMIT_MAX_WORK_MS_MAX))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "max_work_ms must be 0, or between %u and %u",
                          LIMIT_MAX_WORK_MS_MIN, LIMIT_MAX_WORK_MS_MAX);
    if (options->max_stale_ms > (keeps_sessions ? LIMIT_MAX_STALE_MS : 0))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "max_stale_ms must be at most %u, and 0 with terminate_when_stale or LAPSE_TERMINATION_ALWAYS",
            LIMIT_MAX_STALE_MS);
    if (options->pause_ms > LIMIT_POINT_PAUSE_MS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "pause_ms must be at most %u", LIMIT_POINT_PAUSE_MS);
    if (always && settings->terminate_timeout_ms > LIMIT_POINT_END_MS)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "terminate_timeout_ms must be at most %u, because it delays revocations if this point is unresponsive",
            LIMIT_POINT_END_MS);
    return lapse_ok();
}

static lapse_result copy_options(struct guard_settings *settings, const struct lapse_guard_options *options,
                                 bool ends_sessions, struct lapse_error *error)
{
    const struct slice id = slice_str(options->id), address = slice_str(options->address);
    const struct slice advisory = slice_str(options->advisory);
    if (id.len == 0 || !slice_to_cstr(id, settings->id, sizeof settings->id))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "id must have 1 to %d bytes, for example edge-eu-1",
                          LIMIT_POINT_ID);
    settings->lease_ms = options->lease_ms == 0 ? LIMIT_LEASE_MS_DEFAULT : options->lease_ms;
    if (settings->lease_ms < LIMIT_LEASE_MS_MIN || settings->lease_ms > LIMIT_LEASE_MS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "lease_ms must be between %u and %u", LIMIT_LEASE_MS_MIN,
                          LIMIT_LEASE_MS_MAX);
    settings->grants_max = options->grants_max == 0 ? LIMIT_GUARD_GRANTS_DEFAULT : options->grants_max;
    settings->incomplete_usage = options->incomplete_usage || advisory.len > 0;
    settings->use_share = options->use_share == 0 ? USE_SHARE_DEFAULT : options->use_share;
    lapse_result result = copy_termination_options(settings, options, ends_sessions, error);
    if (lapse_is_ok(result))
        result = point_address_validate(address, error);
    if (lapse_is_ok(result))
        result = printable_validate(advisory, LIMIT_ADVISORY, "advisory", error);
    if (!lapse_is_ok(result))
        return result;
    CHECK(slice_to_cstr(address, settings->address, sizeof settings->address));
    CHECK(slice_to_cstr(advisory, settings->advisory, sizeof settings->advisory));
    if (options->n_scope < 1 || options->n_scope > LIMIT_SCOPE_PATTERNS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "scope must have 1 to %d resources, paths or subtrees",
                          LIMIT_SCOPE_PATTERNS);
    for (; settings->n_scope < options->n_scope && lapse_is_ok(result); settings->n_scope++) {
        const struct slice pattern = slice_str(options->scope[settings->n_scope]);
        result = resource_validate(pattern, true, error);
        if (lapse_is_ok(result))
            CHECK(slice_to_cstr(pattern, settings->scope[settings->n_scope], sizeof settings->scope[0]));
    }
    return result;
}

static lapse_result copy_locations(struct guard_settings *settings, const struct lapse_guard_options *options,
                                   struct lapse_error *error)
{
    for (size_t i = 0; i < options->n_locations; i++) {
        if (HAS_UNKNOWN_MEMBER(&options->locations[i]))
            return reject_unknown_member("locations", error);
        const struct slice pattern = slice_str(options->locations[i].pattern),
                           name = slice_str(options->locations[i].name);
        size_t k = 0;
        while (k < settings->n_scope && !slice_equal(pattern, slice_str(settings->scope[k])))
            k++;
        if (k == settings->n_scope || name.len == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "locations: each location requires a name and a pattern from the scope");
        lapse_result result = printable_validate(name, LIMIT_LOCATION_NAME, "locations", error);
        if (!lapse_is_ok(result))
            return result;
        if (!location_append(&settings->locations, pattern, name))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "locations must have at most %u bytes in total",
                              LIMIT_LOCATIONS);
    }
    return lapse_ok();
}

static void guard_init(struct lapse_guard *guard, const struct lapse_guard_callbacks *callbacks, void *arg)
{
    clock_condition_init(&guard->changed);
    CHECK(pthread_mutex_init(&guard->lock, NULL) == 0);
    if (callbacks != NULL)
        guard->callbacks = *callbacks;
    guard->arg = arg;
    guard->process = guard_process();
    guard->owner = mem_calloc(1, sizeof *guard->owner);
    guard_shared_init(guard);
    guard_writer_init(guard);
    guard->refusals = guard_refusals_new();
    guard->tally = guard_tally_new();
    guard_loop_init(guard);
    CHECK(RAND_bytes(guard->process_id, sizeof guard->process_id) == 1);
}

/* Frees a guard whose thread has stopped or was never started. */
static void guard_free(struct lapse_guard *guard)
{
    guard_reaper_free(guard->reaper);
    guard_loop_free(guard);
    guard_writer_free(guard);
    guard_uses_free(guard);
    guard_shared_free(guard);
    guard_tally_free(guard->tally);
    guard_refusals_free(guard->refusals);
    buf_free(&guard->settings.locations);
    free(guard->owner->reports);
    buf_free(&guard->owner->lists);
    buf_free(&guard->owner->links);
    free(guard->owner);
    CHECK(pthread_mutex_destroy(&guard->lock) == 0 && pthread_cond_destroy(&guard->changed) == 0);
    free(guard);
}

GUARD_UNSHARED
lapse_result guard_open_on(struct client_thread *thread, struct guard_traits traits,
                           const struct lapse_guard_options *options, const struct lapse_guard_callbacks *callbacks,
                           void *arg, struct lapse_guard **out, struct lapse_error *error)
{
    if (HAS_UNKNOWN_MEMBER(options))
        return reject_unknown_member("options", error);
    if (callbacks != NULL && HAS_UNKNOWN_MEMBER(callbacks))
        return reject_unknown_member("callbacks", error);
    struct guard_settings settings = {
        .is_confined = traits.is_confined,
        .defers_registration = traits.defers_registration,
        .retains_grants = traits.starts_sessions || options->termination != LAPSE_TERMINATION_NONE,
        .supervised_units = traits.supervised_units,
        .records_denials = traits.records_denials,
        .lists_presenters = traits.lists_presenters && options->termination != LAPSE_TERMINATION_NONE,
        .boot_id_len = traits.boot_id.len};
    CHECK(traits.boot_id.len <= sizeof settings.boot_id);
    if (traits.boot_id.len > 0)
        memcpy(settings.boot_id, traits.boot_id.data, traits.boot_id.len);
    struct guard_head head = {0};
    bool ends_sessions = callbacks != NULL && callbacks->on_terminate_session != NULL;
    lapse_result result = openssl_check_providers(error);
    if (lapse_is_ok(result))
        result = copy_options(&settings, options, ends_sessions, error);
    if (lapse_is_ok(result) && options->head.len > 0 &&
        !guard_head_read(slice_of(options->head.data, options->head.len), &head))
        result = lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "head: invalid value; pass the bytes from on_head, or omit it to accept the cluster's current history");
    buf_init(&settings.locations, LIMIT_LOCATIONS);
    if (lapse_is_ok(result))
        result = copy_locations(&settings, options, error);
    if (!lapse_is_ok(result)) {
        buf_free(&settings.locations);
        return result;
    }
    size_t size = (sizeof(struct lapse_guard) + 63) / 64 * 64;
    struct lapse_guard *guard = aligned_alloc(64, size);
    CHECK(guard != NULL);
    memset(guard, 0, size);
    guard->settings = settings;
    guard_init(guard, callbacks, arg);
    guard->settings.adopts_sessions =
        !traits.never_adopts && guard->callbacks.on_scan != NULL && settings.termination != LAPSE_TERMINATION_NONE;
    guard_history_init(guard, options->history, &head);
    guard_missed_locks_reset(guard);
    guard_denials_init(guard, traits.predecessor != NULL);
    if (traits.predecessor != NULL)
        guard_inherit(guard, traits.predecessor);
    result = guard_reaper_new(&guard->reaper, error);
    struct lapse_client_options client = options->client;
    /* Make the keepalive interval longer than the interval of the guard's own pings, because the purpose of a long
     * lease is to reduce traffic. */
    if (client.keepalive_ms == 0)
        client.keepalive_ms = (uint32_t)max_i64(settings.lease_ms, LONG_LEASE_MS) / 5 * 2;
    if (client.keepalive_timeout_ms == 0)
        client.keepalive_timeout_ms = KEEPALIVE_TIMEOUT_MS;
    if (lapse_is_ok(result))
        result = client_new_on(thread, &client, &guard->client, error);
    if (!lapse_is_ok(result)) {
        guard_free(guard);
        return result;
    }
    link_confirm_nodes(guard->client->link);
    if (guard->writer->state.known.epoch != 0) /* The stored history belongs to the cluster of the stored membership. */
        link_bind_cluster(guard->client->link);
    guard->client->on_membership = guard_loop_on_membership;
    guard->client->on_membership_arg = guard;
    guard_publish_init(guard);
    guard->owner->awaits_register_call = traits.defers_registration;
    (void)client_post(guard->client, &guard->start_task);
    *out = guard;
    return result;
}

lapse_result lapse_guard_open(const struct lapse_guard_options *options, const struct lapse_guard_callbacks *callbacks,
                              void *arg, struct lapse_guard **out, struct lapse_error *error)
{
    return guard_open_on(NULL, (struct guard_traits){0}, options, callbacks, arg, out, error);
}

lapse_result guard_open_with_traits(const struct lapse_guard_options *options, struct guard_traits traits,
                                    const struct lapse_guard_callbacks *callbacks, void *arg, struct lapse_guard **out,
                                    struct lapse_error *error)
{
    return guard_open_on(NULL, traits, options, callbacks, arg, out, error);
}

void guard_register(struct lapse_guard *guard)
{
    if (guard->owner->awaits_register_call)
        (void)client_post(guard->client, &guard->register_task);
    guard->owner->awaits_register_call = false;
}

/* --- Closing ------------------------------------------------------------------------------------------------------ */

GUARD_NEEDS_MUTEX
static bool is_flushed(const struct lapse_guard *guard)
{
    const struct guard_sessions *sessions = &guard->shared->sessions;
    /* A successor inherits the session reports, so they must not prolong its restart. */
    return (sessions->n_reports == 0 || guard->shared->is_leaving) && TAILQ_EMPTY(&sessions->calls) &&
           guard->shared->n_exhaustions == 0 && guard_retainers_due_us(&guard->shared->retainers) > 0 &&
           sessions->exposures.committed.version == sessions->exposures.version;
}

static bool may_flush(const struct lapse_guard *guard)
{
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    const bool may_connect = !view->state.fenced && !view->failed;
    guard_read_end();
    return may_connect && !guard->owner->awaits_register_call;
}

/* Waits until all uses are recorded, for at most `timeout_ms`. */
static void send_last_batch(struct lapse_guard *guard, uint32_t timeout_ms)
{
    const struct timespec until = clock_moment_after(timeout_ms);
    int waited = 0;
    (void)client_post(guard->client, &guard->last_batch_task);
    guard_mutex_lock(guard);
    while (!guard->shared->has_sent_last_batch && waited == 0)
        waited = pthread_cond_timedwait(&guard->changed, &guard->lock, &until);
    guard_mutex_unlock(guard);
}

void guard_flush(struct lapse_guard *guard, uint32_t timeout_ms)
{
    const struct timespec until = clock_moment_after(timeout_ms);
    guard_mutex_lock(guard);
    guard_end_abandoned(guard); /* A later process could not find these sessions. */
    /* A point that misses uses cannot name all grants. For example, one database role serves all grants of a user. */
    if (!guard->settings.incomplete_usage)
        guard_sessions_list_grants(&guard->shared->sessions);
    guard->shared->is_flushing = true;
    guard_mutex_unlock(guard);
    send_last_batch(guard, timeout_ms);
    guard_mutex_lock(guard);
    for (int waited = 0; waited == 0 && !is_flushed(guard) && may_flush(guard);)
        waited = pthread_cond_timedwait(&guard->changed, &guard->lock, &until);
    guard_mutex_unlock(guard);
}

bool guard_stop(struct lapse_guard *guard, struct client_task *task)
{
    (void)client_post(guard->client, task);
    guard_mutex_lock(guard);
    while (!guard->shared->closed && client_thread_wait(guard->client->thread, &guard->changed, &guard->lock))
        continue;
    const bool is_closed = guard->shared->closed;
    guard_mutex_unlock(guard);
    return is_closed;
}

void lapse_guard_close(struct lapse_guard *guard)
{
    if (guard == NULL || guard_is_forked(guard) || client_thread_is_stopped(guard->client->thread))
        return;
    CHECK(!client_is_own_thread(guard->client));
    if (!guard->owner->has_left) {
        guard_flush(guard, LIMIT_USE_CLOSE_MS);
        if (!guard_stop(guard, &guard->close_task))
            return;
    }
    lapse_client_free(guard->client);
    guard_free(guard);
}
