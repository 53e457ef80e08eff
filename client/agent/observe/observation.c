#include "client/agent/observe/observation.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/line_file.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "client/agent/observe/observed_resources.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/text/value.h"
#include "proto/command/exposure.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/reasons.h"

/* Time without a marked check after which a proxy counts as switched, because its old workers can still send checks. It
 * doubles with each reset, so that a resource with both kinds of checks cannot cause frequent resets. */
#define QUIET_MS 1000
/* Maximum of that time. An agent that closes no connections assumes that they are closed after it. */
#define QUIET_MS_MAX (3600LL * 1000)
/* A longer interval between two ticks means that the process was paused, so that checks may be unread or abandoned. */
#define PAUSE_US (OBSERVATION_TICK_MS * 1800LL)
/* The time for which the proxies' examples wait for a marked check. */
#define CHECK_TIMEOUT_US 1000000
/* Minimum interval between two log messages about lost checks. */
#define LOSS_LOG_US 10000000
/* Maximum size of the file. */
#define FILE_BYTES (sizeof(struct observed_resources) + 2UL * LIMIT_PRESENTER_BYTES)

struct observation {
    bool observes; /* The agent has the mode `observe`. */
    bool follows_observer;
    char scope[LIMIT_SCOPE + 1];
    struct lapse_guard *guard; /* NULL until observation_start. */
    struct connections *connections;
    atomic_bool is_active;
    pthread_mutex_t lock; /* Protects the remaining members. It is acquired before the guard's mutex. */
    char path[AGENT_PATH_SIZE + sizeof "/observation"]; /* "" if the state is not saved. */
    struct random_id id;                                /* Zero until the first resource is observed. */
    struct observed_resources resources;
    /* The boot time until which an observing predecessor may have admitted connections, or 0 if they are closed. */
    int64_t predecessor_ms;
    int64_t reset_ms; /* The boot time at which a reset of the connections began, or 0 if none is in progress. */
    /* The connections must be listed again, because the proxy may have failed open until the listeners started. */
    bool repeats_reset;
    int64_t repeated_us; /* The boot time at which that listing began, or 0. */
    bool has_lost_check; /* Any connection may have carried a marked check, so the next reset spares none. */
    bool is_stopped;
    atomic_bool awaits_first_check; /* The agent has observed since its first start, and has received no check. */
    /* Boot times: of observation_load, of the latest tick, and of the latest tick that did not follow a pause. */
    int64_t started_us, tick_us, running_us;
    int64_t loss_log_us; /* No lost check is logged before this boot time. */
    int64_t quiet_ms;
    char subjects[LIMIT_PRESENTER_BYTES + 1]; /* Separated by spaces. */
    bool lists_subjects;                      /* `subjects` is complete. */
};

/* --- The file (docs/internals/formats.md) ------------------------------------------------------------------------- */

static lapse_result parse_line(void *arg, struct slice value, unsigned number, struct lapse_error *error)
{
    struct observation *observation = arg;
    char text[LIMIT_RESOURCE + 1];
    const struct slice key = slice_cut(&value, ' ');
    bool is_valid = false;
    (void)number;
    if (slice_equal(key, slice_str("id"))) {
        is_valid = slice_to_cstr(value, text, sizeof text) &&
                   value_parse_hex(text, observation->id.bytes, sizeof observation->id.bytes);
    } else if (slice_equal(key, slice_str("observer"))) {
        is_valid = observation->follows_observer = true;
    } else if (slice_equal(key, slice_str("unchecked"))) {
        is_valid = observation->awaits_first_check = true;
    } else if (slice_equal(key, slice_str("resource"))) {
        is_valid = lapse_is_ok(resource_validate(value, true, NULL)) && slice_to_cstr(value, text, sizeof text);
        if (is_valid)
            (void)observed_resources_add(&observation->resources, text, clock_boot_ms() - 1);
    } else if (slice_equal(key, slice_str("subjects"))) {
        is_valid = observation->lists_subjects =
            lapse_is_ok(presenter_list_validate(value, NULL)) &&
            slice_to_cstr(value, observation->subjects, sizeof observation->subjects);
    }
    return is_valid ? lapse_ok()
                    : lapse_fail(error, LAPSE_DATA_LOSS, "the line is damaged; the agent replaces this file");
}

/* Only a stopping agent saves its subjects, because the list of a killed agent could be incomplete. */
static void save_state(struct observation *observation)
{
    char id[2 * sizeof observation->id.bytes + 1];
    struct lapse_error error;
    struct buf content;
    if (observation->path[0] == '\0')
        return;
    slice_to_hex(slice_of(observation->id.bytes, sizeof observation->id.bytes), id);
    buf_init(&content, FILE_BYTES);
    CHECK(lapse_is_ok(buf_printf(&content, "id %s\n%s", id,
                                 observation->observes || observation->predecessor_ms != 0 ? "observer\n" : "")));
    if (observation->awaits_first_check)
        CHECK(lapse_is_ok(buf_printf(&content, "unchecked\n")));
    for (uint32_t i = 0; i < observation->resources.n; i++)
        CHECK(lapse_is_ok(buf_printf(&content, "resource %s\n", observation->resources.entries[i].pattern)));
    if (observation->is_stopped && observation->lists_subjects)
        CHECK(lapse_is_ok(buf_printf(&content, "subjects %s\n", observation->subjects)));
    if (!lapse_is_ok(replace_file(observation->path, buf_slice(&content), (struct replace_options){0}, &error))) {
        /* An outdated file would let the next process resolve an exposure for which it has no evidence. */
        (void)unlink(observation->path);
        log_error("cannot save the observed resources, so their exposure may need an attestation after a restart",
                  LOG_STR("error", error.message));
    }
    buf_free(&content);
}

/* --- Reporting. The caller holds the lock. ------------------------------------------------------------------------ */

static bool has_observed(const struct observation *observation)
{
    return observation->observes || observation->predecessor_ms != 0 || observation->resources.n > 0;
}

static void report_state(const struct observation *observation)
{
    char observed[LIMIT_SCOPE + 1];
    if (observation->observes || observation->predecessor_ms != 0)
        memcpy(observed, observation->scope, sizeof observed);
    else
        observed_resources_summarize(&observation->resources, observation->scope, observed);
    guard_set_observation(observation->guard,
                          &(struct exposure_report){.observation = observation->id,
                                                    .observed = slice_str(observed),
                                                    .observes = observation->observes,
                                                    .observed_subjects = slice_str(observation->subjects),
                                                    .lists_observed_subjects = observation->lists_subjects});
}

/* Saves and reports a change of the observed resources. */
static void publish_state(struct observation *observation)
{
    const bool is_active = has_observed(observation);
    if (is_active && random_id_is_zero(&observation->id))
        random_bytes(observation->id.bytes, sizeof observation->id.bytes);
    if (!is_active) {
        observation->subjects[0] = '\0';
        observation->lists_subjects = true;
    }
    if (is_active && !observation->is_active && !observation->observes)
        log_warn("the proxy may only observe; revocations exit with code 7 until it sends unmarked checks");
    else if (!is_active && observation->is_active)
        log_info("the proxy enforces, and no resource is observed any longer");
    if (is_active != observation->is_active) {
        observation->tick_us = observation->running_us = clock_boot_us();
        guard_withhold_reports_from(observation->guard, is_active ? observation->running_us + PAUSE_US : 0);
    }
    observation->is_active = is_active;
    if (random_id_is_zero(&observation->id))
        return;
    save_state(observation);
    report_state(observation);
}

/* Records that the connections of all requests that were observed before `time_ms` are closed. */
static void settle_connections(struct observation *observation, int64_t time_ms)
{
    const bool ends_predecessor = observation->predecessor_ms != 0 && observation->predecessor_ms < time_ms;
    if (ends_predecessor)
        observation->predecessor_ms = 0;
    if (observed_resources_settle(&observation->resources, time_ms) || ends_predecessor)
        publish_state(observation);
}

/* --- Checks ------------------------------------------------------------------------------------------------------- */

static void note_first_check(struct observation *observation)
{
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    observation->awaits_first_check = false;
    guard_record_gap(observation->guard, REASON_NO_CHECKS, observation->started_us);
    save_state(observation);
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

void observation_note_check(struct observation *observation, const struct agent_check_request *check, bool is_marked)
{
    if (observation == NULL)
        return;
    if (observation->awaits_first_check)
        note_first_check(observation);
    if (check->subtree[0] == '\0' || !(is_marked || observation->is_active))
        return;
    const bool is_known = lapse_is_ok(resource_validate(slice_str(check->resource), false, NULL));
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    if (!is_marked) {
        observed_resources_switch(&observation->resources, is_known ? check->resource : check->subtree);
        settle_connections(observation, 0);
    } else if (observed_resources_mark(&observation->resources, check->subtree,
                                       is_known && !observation->observes ? check->resource : "", clock_boot_ms())) {
        publish_state(observation);
    }
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

void observation_note_subject(struct observation *observation, const char *name)
{
    if (observation == NULL || name[0] == '\0' || !observation->is_active)
        return;
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    const size_t len = strlen(observation->subjects);
    if (observation->lists_subjects && !scope_contains(slice_of(observation->subjects, len), slice_str(name)) &&
        lapse_is_ok(principal_validate(slice_str(name), "subject", NULL))) {
        observation->lists_subjects = len + 1 + strlen(name) < sizeof observation->subjects;
        if (observation->lists_subjects)
            CHECK(cstr_append(observation->subjects, sizeof observation->subjects, "%s%s", len == 0 ? "" : " ", name));
        if (observation->is_stopped) /* A handover does not wait indefinitely for the last checks. */
            save_state(observation);
        report_state(observation);
    }
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

/* A proxy abandons a check when its client's connection is closed, which the reset at the start does, or after its
 * timeout. Until that timeout has passed since the reset, an abandoned check therefore leaves no connection open. */
static bool is_covered_by_first_reset(const struct observation *observation, int64_t now_us)
{
    return observation->repeats_reset ||
           (observation->repeated_us != 0 && now_us - observation->repeated_us < CHECK_TIMEOUT_US);
}

static void note_loss(struct observation *observation, const char *cause, bool is_abandoned)
{
    if (!observation_is_active(observation))
        return;
    const int64_t now_us = clock_boot_us();
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    if (observation->is_active && observation->lists_subjects) {
        observation->lists_subjects = false;
        if (observation->is_stopped)
            save_state(observation);
        report_state(observation);
    }
    if (!is_abandoned || !is_covered_by_first_reset(observation, now_us))
        observation->has_lost_check |= observed_resources_mark_unswitched(&observation->resources, now_us / 1000);
    guard_record_gap(observation->guard, REASON_CHECKS_LOST, observation->running_us - CHECK_TIMEOUT_US);
    if (now_us >= observation->loss_log_us) {
        log_warn("observed checks were lost, so the denials are incomplete, and locks of subjects exit with code 7",
                 LOG_STR("cause", cause));
        observation->loss_log_us = now_us + LOSS_LOG_US;
    }
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

void observation_note_loss(struct observation *observation, const char *cause)
{
    note_loss(observation, cause, false);
}

void observation_note_abandoned(struct observation *observation)
{
    note_loss(observation, "a connection was closed before the agent could read its request", true);
}

void observation_set_maps(struct observation *observation, const struct agent_maps *maps)
{
    if (observation == NULL)
        return;
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    observed_resources_compare_maps(&observation->resources, maps);
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

/* --- The end of an observation ------------------------------------------------------------------------------------ */

/* Starts a reset if one is due. The lock is released meanwhile, because listing the connections can be slow. */
static void begin_reset(struct observation *observation, int64_t now_ms)
{
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    const bool is_due = observation->reset_ms == 0 &&
                        (observation->repeats_reset ||
                         observed_resources_need_reset(&observation->resources, now_ms - observation->quiet_ms));
    const bool spares_none = is_due && observation->has_lost_check;
    if (is_due)
        observation->has_lost_check = false;
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
    if (spares_none)
        connections_note_all_marked(observation->connections);
    if (!is_due || !connections_reset_unsupervised(observation->connections))
        return;
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    observation->reset_ms = now_ms;
    if (!observation->repeats_reset)
        observation->quiet_ms = min_i64(2 * observation->quiet_ms, QUIET_MS_MAX);
    else
        observation->repeated_us = now_ms * 1000;
    observation->repeats_reset = false;
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

/* After a pause, the guard's thread could confirm a lock before the listeners have read the checks of that pause. The
 * guard therefore withholds its reports until the process has run for a whole tick. The caller holds the lock. */
static void note_running(struct observation *observation)
{
    const int64_t now_us = clock_boot_us();
    if (now_us - observation->tick_us < PAUSE_US) {
        observation->running_us = now_us;
        guard_withhold_reports_from(observation->guard, now_us + PAUSE_US);
    }
    observation->tick_us = now_us;
    if (observation->awaits_first_check)
        guard_record_gap(observation->guard, REASON_NO_CHECKS, observation->started_us);
}

void observation_tick(struct observation *observation)
{
    if (observation == NULL || !observation->is_active)
        return;
    const int64_t now_ms = clock_boot_ms();
    if (!observation->observes && observation->connections != NULL)
        begin_reset(observation, now_ms);
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    if (observation->is_active) /* A check may have ended the observation meanwhile. */
        note_running(observation);
    if (observation->observes) { /* The next enforcing agent closes all connections. */
        settle_connections(observation, now_ms - QUIET_MS);
    } else if (observation->connections == NULL) {
        settle_connections(observation, now_ms - QUIET_MS_MAX);
    } else if (observation->reset_ms != 0 && !connections_has_leftovers(observation->connections)) {
        settle_connections(observation, observation->reset_ms);
        observation->reset_ms = 0;
    }
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

/* Observes the whole scope until the first unmarked check proves that a proxy enforces. */
static void observe_scope(struct observation *observation)
{
    (void)observed_resources_add(&observation->resources, "*", 0);
}

struct observation *observation_load(const struct agent_config *config)
{
    struct observation *observation = mem_calloc(1, sizeof *observation);
    struct lapse_error error;
    lapse_result result = lapse_failed(LAPSE_NOT_FOUND);
    CHECK(pthread_mutex_init(&observation->lock, NULL) == 0);
    observation->observes = config->mode == AGENT_OBSERVES;
    observation->quiet_ms = QUIET_MS;
    observation->started_us = clock_boot_us();
    for (uint32_t i = 0; i < config->n_scope; i++) /* The cluster rejects the registration of a larger scope. */
        (void)observed_scope_add(observation->scope, slice_str(config->scope[i]));
    if (config->point.state_directory[0] != '\0') {
        (void)snprintf(observation->path, sizeof observation->path, "%s/observation", config->point.state_directory);
        result = line_file_read(observation->path, parse_line, observation, LAPSE_DATA_LOSS, &error);
    }
    if (!lapse_is_ok(result) && result.code != LAPSE_NOT_FOUND) {
        log_error("cannot read the observed resources, so the whole scope counts as observed",
                  LOG_STR("error", error.message));
        observation->follows_observer = true;
        observation->lists_subjects = false;
        observe_scope(observation);
    }
    observation->lists_subjects |= !observation->follows_observer && observation->resources.n == 0;
    observation->awaits_first_check =
        observation->observes && (observation->awaits_first_check || result.code == LAPSE_NOT_FOUND);
    if (observation->observes)
        observe_scope(observation);
    else if (observation->follows_observer)
        observation->predecessor_ms = clock_boot_ms() - 1;
    return observation;
}

bool observation_follows_observer(const struct observation *observation)
{
    return observation != NULL && observation->follows_observer;
}

bool observation_is_active(const struct observation *observation)
{
    return observation != NULL && observation->is_active;
}

void observation_start(struct observation *observation, struct lapse_guard *guard, struct connections *connections,
                       bool resets)
{
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    observation->guard = guard;
    observation->connections = connections;
    publish_state(observation);
    observation->repeats_reset = resets && observation->is_active;
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

void observation_stop(struct observation *observation, bool successor_observes, bool is_handover)
{
    if (observation == NULL || observation->guard == NULL)
        return;
    CHECK(pthread_mutex_lock(&observation->lock) == 0);
    if (observation->is_active && !is_handover)
        observation->lists_subjects = false;
    if (observation->awaits_first_check)
        guard_record_gap(observation->guard, REASON_NO_CHECKS, observation->started_us);
    if (successor_observes && !observation->observes) {
        observe_scope(observation);
        publish_state(observation);
    }
    observation->is_stopped = true;
    if (observation->is_active)
        save_state(observation);
    CHECK(pthread_mutex_unlock(&observation->lock) == 0);
}

void observation_free(struct observation *observation)
{
    if (observation == NULL)
        return;
    CHECK(pthread_mutex_destroy(&observation->lock) == 0);
    free(observation);
}
