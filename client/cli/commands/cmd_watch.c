/* lapse watch: prints events until --limit is reached, the grant ends, a signal arrives, or an error occurs.
 *
 * Callbacks print on the client's thread. The main thread waits for a signal: either WAKE from finish_watch(), or an
 * external signal, which is the normal end of a watch (exit code 0). */
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>

#include "base/clock.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/output.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/lib/api.h"
#include "client/lib/text/value.h"
#include "client/lib/watch.h"

#define WAKE SIGUSR1
#define REMIND_US (60ll * 1000 * 1000)

struct watching {
    struct cli *cli;
    bool counted;
    int64_t left;         /* Events remaining under --limit. */
    const char *until_id; /* The grant of --until-ended, or NULL. */
    pthread_t main;
    pthread_mutex_t lock;
    bool done;
    struct lapse_error end_error; /* LAPSE_OK if the watch completed normally. */
    int64_t reported_us;          /* When the lost connection was last reported; 0 while connected. */
    bool is_stale;                /* The watch was reported as stale, and has not caught up. */
};

static void finish_watch(struct watching *w, const struct lapse_error *cause)
{
    pthread_mutex_lock(&w->lock);
    if (!w->done) {
        w->done = true;
        w->end_error = cause == NULL ? (struct lapse_error){.code = LAPSE_OK} : *cause;
        pthread_kill(w->main, WAKE);
    }
    pthread_mutex_unlock(&w->lock);
}

/* Returns whether the watch has ended. Callbacks may still run afterwards, and then print nothing. */
static bool is_done(struct watching *w)
{
    pthread_mutex_lock(&w->lock);
    bool ended = w->done;
    pthread_mutex_unlock(&w->lock);
    return ended;
}

static void json_line(struct watching *w, const struct watch_message *message)
{
    output_json_message(w->cli->out, &schema_watch_message, message);
}

/* Flushes the output. Ends the watch if the output is closed or the disk is full; main.c reports the cause. */
static void flush_output(struct watching *w)
{
    if (fflush(w->cli->out) != 0 || ferror(w->cli->out))
        finish_watch(w, NULL);
}

/* Prints the name of a policy, lock, eligibility, campaign or review, and its reason. */
static void print_named(FILE *out, const struct lapse_event *event)
{
    const char *named[][2] = {{event->policy.name, ""},
                              {event->lock.name, *event->lock.lifted != '\0' ? event->lock.lifted : event->lock.reason},
                              {event->eligibility.name, *event->eligibility.ended != '\0' ? event->eligibility.ended
                                                                                          : event->eligibility.member},
                              {event->verification.requester, ""},
                              {event->campaign.name, event->campaign.reason},
                              {event->review.name, event->review.comment},
                              {event->probe.target, event->probe.finding}};
    for (size_t i = 0; i < sizeof named / sizeof named[0]; i++)
        if (*named[i][0] != '\0')
            output_escaped(out, "%s  %s", named[i][0], named[i][1]);
}

static void print_exposure(FILE *out, const struct lapse_event *event)
{
    char text[EXPOSURE_TEXT_SIZE];
    json_t *json = message_json(&schema_event, event), *exposure = exposure_of_event(json);
    output_text(out, exposure_describe(exposure, text));
    json_decref(exposure);
    json_decref(json);
}

static void print_membership(FILE *out, const struct lapse_event *event)
{
    char text[AUDIT_MEMBERSHIP_SIZE];
    json_t *json = message_json(&schema_event, event);
    output_text(out, audit_describe_membership(json, text));
    json_decref(json);
}

/* Prints the object that an event concerns, if that object is not a grant. */
static void print_object(FILE *out, const struct lapse_event *event)
{
    char words[1100];
    fputc(' ', out);
    if (*event->roles.member != '\0') {
        output_join(event->roles.roles, event->roles.n_roles, ",", words, sizeof words);
        output_text(out, event->roles.member);
        output_escaped(out, ": %s", *words == '\0' ? "no roles" : words);
    } else if (*event->point.id != '\0') {
        output_join(event->point.scope, event->point.n_scope, ",", words, sizeof words);
        output_text(out, event->point.id);
        output_escaped(out, "  %s%s%s", words, *event->point.ended == '\0' ? "" : "  ", event->point.ended);
    } else if (*event->hold.name != '\0') {
        output_text(out, event->hold.name);
        output_escaped(out, "  %" PRIu32 " user%s  %s%s", event->hold.people, event->hold.people == 1 ? "" : "s",
                       event->hold.ended, *event->hold.ended == '\0' ? "" : "  ");
        output_text(out, event->hold.reason);
    } else if (*event->task.id != '\0') {
        const struct lapse_task *task = &event->task;
        const bool refused = event->type == LAPSE_EVENT_TASK_REFUSED && task->n_refusals > 0;
        output_escaped(out, "%s  %s  ", task->id, refused ? task->refusals[task->n_refusals - 1].subject : task->agent);
        output_text(out, refused               ? task->refusals[task->n_refusals - 1].resource
                         : task->ended_ms != 0 ? task->reason
                                               : task->description);
    } else if (event->changes.n_items > 0) {
        output_escaped(out, "%zu change%s starting at revision %" PRIu64 "  %s", event->changes.n_items,
                       event->changes.n_items == 1 ? "" : "s", event->changes.first_revision, event->changes.reason);
    } else if (*event->leaver.name != '\0') {
        output_text(out, *event->leaver.person != '\0' ? event->leaver.person : event->leaver.name);
    } else if (*event->scim_client.name != '\0' || *event->scim_resource.name != '\0') {
        output_text(out, *event->scim_client.name != '\0' ? event->scim_client.name : event->scim_resource.name);
    } else if (event->exposure.id != 0) {
        print_exposure(out, event);
    } else if (event->membership.node_id != 0) {
        print_membership(out, event);
    } else if (event->bulk_revocation.id != 0) {
        output_escaped(out, "revocation %" PRIu64 ", %" PRIu64 " grant%s ended  %s", event->bulk_revocation.id,
                       event->bulk_revocation.grants, event->bulk_revocation.grants == 1 ? "" : "s",
                       event->bulk_revocation.reason);
    } else {
        print_named(out, event);
    }
}

/* Prints the enforcement details that follow the grant. */
static void print_enforcement(FILE *out, const struct lapse_event *event)
{
    const struct lapse_barrier *barrier = &event->barrier;
    if (barrier->id != 0) {
        output_escaped(out, "  revocation %" PRIu64 " %s: ", barrier->id, output_outcome(barrier->outcome));
        output_receipt_counts(out, barrier);
        fprintf(out, ", after %" PRId64 " ms", barrier->done_ms - barrier->time_ms);
    }
    if (*event->session.point != '\0')
        output_escaped(out, "  at %s  %s", event->session.point, event->session.description);
    if (*event->session.failure != '\0')
        output_escaped(out, "  termination not verified: %s", event->session.failure);
}

static void print_event(FILE *out, const struct lapse_event *event)
{
    char clock[VALUE_TIME_SIZE], words[512];
    output_escaped(out, "%s  %8" PRIu64 "  %-16s ", value_format_moment(event->time_ms, false, clock), event->revision,
                   lapse_event_type_name(event->type));
    if (*event->grant.id != '\0') {
        output_join(event->grant.actions, event->grant.n_actions, ",", words, sizeof words);
        output_escaped(out, " %s  %s  %s", event->grant.id, event->grant.subject, event->grant.resource);
        output_escaped(out, "  %s", words);
    } else {
        print_object(out, event);
    }
    print_enforcement(out, event);
    if (*event->grant.reason != '\0')
        output_escaped(out, "  %s", event->grant.reason);
    fputc('\n', out);
    fflush(out);
}

void output_event(const struct cli *cli, uint64_t epoch, const struct lapse_event *event)
{
    if (cli_output(cli) == CLI_JSON)
        output_json_message(cli->out, &schema_watch_message, &(struct watch_message){.epoch = epoch, .event = *event});
    else if (cli_output(cli) == CLI_TABLE)
        print_event(cli->out, event);
    else if (*event->grant.id != '\0')
        output_escaped(cli->out, "%s\n", event->grant.id);
}

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *summary)
{
    const struct lapse_event *event = watch_event_details(summary);
    struct watching *w = arg;
    if (is_done(w))
        return;
    output_event(w->cli, epoch, event);
    flush_output(w);
    bool ended = w->until_id != NULL && strcmp(w->until_id, event->grant.id) == 0 &&
                 lapse_grant_state_is_terminal(event->grant.state);
    if (ended || (w->counted && --w->left <= 0))
        finish_watch(w, NULL);
}

static void on_resync(void *arg, const char *reason)
{
    struct watching *w = arg;
    if (is_done(w))
        return;
    if (cli_output(w->cli) == CLI_JSON) {
        json_line(w, &(struct watch_message){.resync = {reason}});
    } else if (cli_output(w->cli) == CLI_TABLE) {
        output_escaped(w->cli->out, "resync: %s\n", reason);
        flush_output(w);
    }
}

static void on_snapshot_grant(void *arg, const struct lapse_grant *grant)
{
    struct watching *w = arg;
    if (is_done(w))
        return;
    if (cli_output(w->cli) == CLI_JSON) {
        json_line(w, &(struct watch_message){.snapshot_grant = *grant});
    } else if (cli_output(w->cli) == CLI_ID) {
        output_escaped(w->cli->out, "%s\n", grant->id);
    } else {
        char clock[VALUE_TIME_SIZE], words[512];
        output_join(grant->actions, grant->n_actions, ",", words, sizeof words);
        output_escaped(w->cli->out, "%s  %8" PRIu64 "  is %-11s %s  ",
                       value_format_moment(grant->requested_ms, false, clock), grant->revision,
                       lapse_grant_state_name(grant->state), grant->id);
        output_escaped(w->cli->out, "%s  %s", grant->subject, grant->resource);
        output_escaped(w->cli->out, "  %s\n", words);
    }
}

static void on_snapshot_lock(void *arg, const struct lapse_lock *lock)
{
    struct watching *w = arg;
    if (is_done(w))
        return;
    if (cli_output(w->cli) == CLI_JSON) {
        json_line(w, &(struct watch_message){.snapshot_lock = *lock});
    } else if (cli_output(w->cli) == CLI_TABLE) {
        char clock[VALUE_TIME_SIZE];
        output_escaped(w->cli->out, "%s  %8" PRIu64 "  is %-11s %s  %s\n",
                       value_format_moment(lock->locked_ms, false, clock), lock->revision, "LOCKED", lock->name,
                       lock->reason);
    }
}

static void on_snapshot_end(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    struct watching *w = arg;
    if (is_done(w))
        return;
    if (cli_output(w->cli) == CLI_JSON)
        json_line(w, &(struct watch_message){.epoch = epoch, .snapshot_end = {revision, time_ms}});
    else if (cli_output(w->cli) == CLI_TABLE)
        fprintf(w->cli->out, "-- as of %" PRIu64 "/%" PRIu64 " --\n", epoch, revision);
    flush_output(w);
    if (w->counted && w->left <= 0)
        finish_watch(w, NULL);
}

static void on_progress(void *arg, uint64_t epoch, uint64_t revision, int64_t time_ms)
{
    struct watching *w = arg;
    if (!cli_given(w->cli, "progress") || is_done(w))
        return;
    if (cli_output(w->cli) == CLI_JSON)
        json_line(w, &(struct watch_message){.epoch = epoch, .progress = {revision, time_ms}});
    else if (cli_output(w->cli) == CLI_TABLE)
        fprintf(w->cli->out, "-- at %" PRIu64 "/%" PRIu64 " --\n", epoch, revision);
    flush_output(w);
}

/* Reports when the watch becomes stale, and when it has caught up. Reports a lost connection immediately, and then once
 * a minute. The client reconnects automatically. */
static void on_status(void *arg, const struct lapse_watch_status *status)
{
    struct watching *w = arg;
    const int64_t now_us = clock_boot_us();
    const bool is_stale = watch_status_is_stale(status);
    if (is_done(w))
        return;
    if (status->connected) {
        if (w->is_stale)
            fputs("lapse: the watch has caught up\n", stderr);
        else if (w->reported_us != 0)
            fputs("lapse: reconnected; no event was missed\n", stderr);
        w->is_stale = false;
        w->reported_us = 0;
    } else if (is_stale || w->reported_us == 0 || now_us - w->reported_us >= REMIND_US) {
        output_escaped(stderr, "lapse: %s%s\n", is_stale ? "" : "not connected, retrying: ", status->message);
        w->is_stale = w->is_stale || is_stale;
        w->reported_us = is_stale ? 0 : now_us;
    }
}

static void on_end(void *arg, const struct lapse_error *cause)
{
    finish_watch(arg, cause);
}

static const struct lapse_watch_callbacks callbacks = {
    on_event, on_resync, on_snapshot_grant, on_snapshot_lock, on_snapshot_end, on_progress, on_status, on_end};

static bool parse_point(const char *text, uint64_t *epoch, uint64_t *revision)
{
    char rest;
    return strspn(text, "0123456789/") == strlen(text) &&
           sscanf(text, "%" SCNu64 "/%" SCNu64 "%c", epoch, revision, &rest) == 2 && *epoch > 0;
}

static int watch_run(struct watching *w, const struct lapse_watch_options *options)
{
    struct lapse_watch *watch;
    struct lapse_error error;
    sigset_t set;
    w->main = pthread_self();
    sigemptyset(&set);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, WAKE);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
    if (!lapse_is_ok(lapse_watch_start(w->cli->client, options, &callbacks, w, &watch, &error)))
        return cli_fail(&error);
    /* A callback that ends the watch sends WAKE. The client's own thread receives no signals. */
    int signal = WAKE;
    while (!is_done(w))
        if (sigwait(&set, &signal) == 0 && signal != WAKE)
            finish_watch(w, NULL);
    lapse_watch_stop(watch);
    /* Callbacks use `w` until the client is freed. */
    lapse_client_free(w->cli->client);
    w->cli->client = NULL;
    return w->end_error.code == LAPSE_OK ? CLI_OK : cli_fail(&w->end_error);
}

static int cmd_watch(struct cli *cli)
{
    struct watching w = {.cli = cli,
                         .counted = cli_given(cli, "limit"),
                         .left = cli_number(cli, "limit"),
                         .until_id = cli_text(cli, "until-ended"),
                         .lock = PTHREAD_MUTEX_INITIALIZER};
    struct lapse_watch_options options = {.snapshot = cli_given(cli, "snapshot")};
    struct cli_filter filter;
    if (cli_given(cli, "from") && !parse_point(cli_text(cli, "from"), &options.epoch, &options.revision))
        return cli_usage_error(cli, "--from must be EPOCH/REVISION, for example 1/42");
    if (cli_given(cli, "from") && options.snapshot)
        return cli_usage_error(cli, "--from and --snapshot cannot be combined");
    if (w.counted && w.left == 0 && !options.snapshot)
        return cli_usage_error(cli, "--limit 0 requires --snapshot");
    cli_filter_parse(cli, &filter);
    options.scope = filter.filter;
    return watch_run(&w, &options);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag watch_flags[] = {
    FILTER_FLAGS,
    {.name = "snapshot", .kind = CLI_SWITCH, .help = "first print the current grants and locks that match the filter"},
    {
        .name = "from",
        .value = "EPOCH/REVISION",
        .kind = CLI_TEXT,
        .help = "resume after this position, which is the last one that you received",
    },
    {.name = "limit", .value = "N", .kind = CLI_NUMBER, .help = "exit after this many events"},
    {.name = "until-ended", .value = GRANT_ID, .kind = CLI_TEXT, .help = "exit after the event that ends this grant"},
    {.name = "progress", .kind = CLI_SWITCH, .help = "also show heartbeats"},
    END,
};
EXAMPLES(watch_examples) = {
    {
        .what = "print only the current grants",
        .text = "lapse watch --snapshot --resource 'db/prod/*' --limit 0",
        .as = PROXY,
    },
    {
        .what = "resume at the position where an earlier watch stopped, with JSON output",
        .text = "lapse watch --from 1/1 --limit 1 --output json",
        .as = PROXY,
        .grant = "ACTIVE",
    },
    NO_EXAMPLES,
};
const struct cli_command command_watch = {
    .name = "watch",
    .is_stable = true,
    .operands = "",
    .summary = "print events as they happen",
    .details = "The command reconnects automatically and misses no event. If the cluster cannot resume where the "
               "watch stopped, the command prints \"resync\" and then all grants and locks in scope again.\n\n"
               "The command switches to another node, and reports this on standard error, when its node has no quorum "
               "or lags by more than 2 s, is unresponsive for 4 s, or sends no event or heartbeat for 15 s. It usually "
               "leaves a frozen node sooner, and then prints nothing.\n\n"
               "If the output may be more than 17 s behind the cluster, for example on a slow link, the command "
               "reports on standard error that the watch is stale, and continues. --progress prints a heartbeat only "
               "if the output is at most 7 s behind.\n\n"
               "--resource selects every grant and lock that overlaps the resource. Locks on subjects and logins are "
               "in every scope. Only enforcers, approvers, operators and auditors receive locks.\n\n"
               "With --snapshot, --limit 0 exits after the snapshot.",
    .flags = watch_flags,
    .examples = watch_examples,
    .run = cmd_watch,
    .remote = true,
};
