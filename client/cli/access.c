#include "client/cli/access.h"

#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/duration.h"
#include "client/cli/offers.h"
#include "client/cli/output.h"
#include "client/lib/program/supervisor.h"
#include "net/tls/tls.h"
#include "proto/grant/reasons.h"

/* Interval for polling the grant. The watch reports most changes, but it receives no event for a lock. */
#define POLL_INTERVAL_MS 2000
#define REMIND_US (60ll * 1000 * 1000)
/* Timeout of an access check. It is short, so that the program's signals are handled promptly. */
#define CHECK_TIMEOUT_MS 1000
#define DURATION_TEXT_SIZE 32
#define PATH_SIZE 64

static void print_if_set(const char *before, const char *text)
{
    if (*text != '\0')
        output_escaped(stderr, "%s%s", before, text);
}

/* --- Grants that several commands share --------------------------------------------------------------------------- */

/* The last command that uses a grant releases it, so closing one terminal does not end the access of another. Each
 * command of the same local user holds a shared lock on the grant's file. The kernel releases the lock however the
 * process exits. */

/* Writes the path of the lock file. It is in /tmp, because a user's terminals may have different environments. */
static void format_lock_path(const char *grant_id, char path[PATH_SIZE])
{
    (void)snprintf(path, PATH_SIZE, "/tmp/lapse-%s", grant_id);
}

/* Takes a shared lock on the file that counts the local commands that use a grant. `creates` is set if this command
 * requested the grant. Sets `*lock` to a descriptor, or to 0 if no command requested the grant, in which case no
 * command releases it. Returns false if the last command is releasing the grant right now. */
static bool shared_grant_join(const char *grant_id, bool creates, int *lock)
{
    char path[PATH_SIZE];
    struct stat about;
    format_lock_path(grant_id, path);
    *lock = 0;
    int fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | (creates ? O_CREAT : 0), 0600);
    if (fd < 0)
        return true;
    /* All users can write to /tmp, so ignore a file of another user. */
    bool is_ours = fstat(fd, &about) == 0 && about.st_uid == geteuid() && flock(fd, LOCK_SH) == 0;
    bool is_there = is_ours && fstat(fd, &about) == 0 && about.st_nlink > 0;
    if (is_there)
        *lock = fd;
    else
        (void)close(fd);
    return is_there || !is_ours;
}

static void shared_grant_close(int *lock)
{
    if (*lock != 0)
        (void)close(*lock);
    *lock = 0;
}

/* Returns true if this is the last command that uses the grant. If two commands leave concurrently, the second gets the
 * exclusive lock, because the first released its shared lock in the attempt. */
static bool shared_grant_leave(const char *grant_id, int *lock)
{
    char path[PATH_SIZE];
    format_lock_path(grant_id, path);
    if (*lock == 0)
        return false;
    if (flock(*lock, LOCK_EX | LOCK_NB) == 0) {
        (void)unlink(path);
        return true;
    }
    shared_grant_close(lock);
    return false;
}

/* --- The caller's identity ---------------------------------------------------------------------------------------- */

static lapse_result find_identity(struct cli_access *access, struct lapse_error *error)
{
    struct tls_identity *identity;
    const struct cli *cli = access->cli;
    const struct tls_files files = {
        .certificate = cli_text(cli, "cert"), .key = cli_text(cli, "key"), .ca_file = cli_text(cli, "ca")};
    lapse_result result = tls_identity_load(&files, &identity, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(access->identity, sizeof access->identity, "%s", tls_identity_principal(identity));
    tls_identity_unref(identity);
    return result;
}

/* --- Checking access ---------------------------------------------------------------------------------------------- */

void access_interrupt(void)
{
    if (isatty(STDERR_FILENO))
        fputc('\n', stderr);
}

/* Returns true if the grant has no uses left, but stays active because the session of its last use is open. */
static bool is_in_last_use(const struct cli_access *access, const struct lapse_decision *decision)
{
    return access->connects && strcmp(decision->verdict, "USED_UP") == 0;
}

static lapse_result check_access(struct cli_access *access, uint32_t timeout_ms, struct lapse_decision *decision,
                                 struct lapse_error *error)
{
    const struct lapse_check_args args = {.subject = access->subject,
                                          .resource = access->within,
                                          .action = access->actions[0],
                                          .spiffe_id = access->identity};
    const int64_t now_us = clock_boot_us();
    lapse_result result = lapse_check(access->cli->client, &args, timeout_ms, decision, error);
    if (lapse_is_ok(result) && decision->allowed)
        access->until_us = now_us + decision->valid_for_ms * 1000;
    return result;
}

static void print_access_ended(const struct cli_access *access, const char *verdict, const struct lapse_grant *grant)
{
    bool ended = lapse_grant_state_is_terminal(grant->state);
    access_interrupt();
    output_escaped(stderr, "lapse: access to %s", access->resource);
    output_escaped(stderr, " has ended: %s", ended ? lapse_grant_state_name(grant->state) : reason_text(verdict));
    if (ended) {
        print_if_set(" by ", grant->ended_by);
        print_if_set(": ", grant->reason);
    }
    fputc('\n', stderr);
    if (!ended)
        output_advice(stderr, verdict, &(struct reason_case){access->resource, access->actions[0], grant->id});
}

bool access_holds(struct cli_access *access)
{
    struct lapse_decision decision;
    struct lapse_error error;
    if (!lapse_is_ok(check_access(access, CHECK_TIMEOUT_MS, &decision, &error))) {
        /* The cluster rejects the calls of a locked user. */
        bool refused = error.code == LAPSE_PERMISSION_DENIED;
        bool holds = !refused && clock_boot_us() < access->until_us;
        if (!holds)
            print_access_ended(
                access, refused ? error.message : "the grant's deadline has passed, and the cluster is not responding",
                &(struct lapse_grant){0});
        return holds;
    }
    bool allowed = decision.allowed || is_in_last_use(access, &decision);
    if (!allowed)
        print_access_ended(access, decision.verdict, &decision.grant);
    lapse_decision_free(&decision);
    return allowed;
}

/* --- Requesting a grant ------------------------------------------------------------------------------------------- */

/* Prints space-separated `patterns` as " by user:lead-* or user:oncall". */
static void print_patterns(const char *patterns)
{
    for (const char *between = " by "; *patterns != '\0'; between = " or ") {
        char pattern[LIMIT_PRINCIPAL + 1];
        size_t len = strcspn(patterns, " ");
        if (slice_to_cstr(slice_of(patterns, len), pattern, sizeof pattern))
            print_if_set(between, pattern);
        patterns += len + (patterns[len] == ' ');
    }
}

/* Prints the approvers of the first incomplete step. Approvals count for earlier steps first. */
static void print_approvers(const struct lapse_grant *grant)
{
    size_t given = grant->n_approvals;
    for (size_t i = 0; i < grant->n_steps; i++) {
        const struct lapse_grant_step *step = &grant->steps[i];
        if (given < step->count) {
            fprintf(stderr, "%zu approval%s", step->count - given, step->count - given == 1 ? "" : "s");
            print_patterns(step->approvers);
            return;
        }
        given -= step->count;
    }
    fputs("an approver", stderr);
}

static void print_waiting(const struct cli_access *access, const struct lapse_grant *grant, int64_t since_us)
{
    char time[DURATION_TEXT_SIZE];
    duration_format((clock_boot_us() - since_us) / 1000, time, sizeof time);
    fprintf(stderr, "lapse: waiting for ");
    if (output_awaits_login(grant))
        print_if_set("the first login of ", grant->subject);
    else
        print_approvers(grant);
    if (clock_boot_us() - since_us >= REMIND_US)
        output_escaped(stderr, ", since %s", time);
    output_escaped(stderr, "; to approve: lapse approve %s\n", access->grant_id);
}

/* The progress that has been reported to the user while waiting. */
struct waiting {
    int64_t since_us, reported_us;
    size_t approvals;
    bool is_disconnected;
};

/* Reports each approval, and once a minute that the request is still pending. */
static int report_progress(struct cli_access *access, const struct lapse_grant *grant, struct waiting *waiting)
{
    bool due = waiting->reported_us == 0 || clock_boot_us() - waiting->reported_us >= REMIND_US ||
               grant->n_approvals != waiting->approvals;
    access->active = grant->state == LAPSE_STATE_ACTIVE;
    if (lapse_grant_state_is_terminal(grant->state)) {
        output_escaped(stderr, "lapse: %s is %s", grant->id, lapse_grant_state_name(grant->state));
        print_if_set(", by ", grant->ended_by);
        const bool by_itself = *grant->ended_by == '\0' && *grant->reason == '\0';
        print_if_set(": ", by_itself ? reason_text(lapse_grant_state_name(grant->state)) : grant->reason);
        fputc('\n', stderr);
        return grant->state == LAPSE_STATE_DENIED ? CLI_DENIED : CLI_CONFLICT;
    }
    if (access->active && grant->approved_duration_ms > 0) {
        char duration[96];
        output_shortened(grant, duration, sizeof duration);
        output_escaped(stderr, "lapse: the request was approved for %s\n", duration);
    }
    if (!access->active && due) {
        print_waiting(access, grant, waiting->since_us);
        waiting->reported_us = clock_boot_us();
        waiting->approvals = grant->n_approvals;
    }
    return CLI_OK;
}

/* Polls the grant. A decision may take hours, so the wait continues while the cluster is unavailable. */
static int poll_grant(struct cli_access *access, struct waiting *waiting)
{
    const struct lapse_get_args args = {access->grant_id};
    struct lapse_grant_view view;
    struct lapse_error error;
    lapse_result result = lapse_get(access->cli->client, &args, CHECK_TIMEOUT_MS, &view, &error);
    if (!lapse_is_ok(result) && cli_exit_code(result.code) != CLI_UNAVAILABLE)
        return cli_fail(&error);
    if (!lapse_is_ok(result) && !waiting->is_disconnected)
        fputs("lapse: the cluster is not responding; retrying\n", stderr);
    waiting->is_disconnected = !lapse_is_ok(result);
    if (waiting->is_disconnected)
        return CLI_OK;
    access->until_us = clock_boot_us() + (view.grant.deadline_ms - view.time_ms) * 1000;
    int code = report_progress(access, &view.grant, waiting);
    lapse_grant_view_free(&view);
    return code;
}

static int wait_for_decision(struct cli_access *access)
{
    struct waiting waiting = {.since_us = clock_boot_us()};
    int code = poll_grant(access, &waiting);
    while (code == CLI_OK && !access->active) {
        struct supervisor_event event = supervisor_wait(POLL_INTERVAL_MS);
        code = event.signal != 0 ? 128 + event.signal : poll_grant(access, &waiting);
    }
    return code;
}

/* Returns the highest use limit of the rule that the request will match, or 0 if it has none or cannot be previewed. */
static uint32_t preview_use_limit(const struct cli_access *access)
{
    const struct cli *cli = access->cli;
    const struct lapse_preview_item item = {access->resource, access->actions[0]};
    const struct lapse_preview_args args = {.items = &item, .n_items = 1};
    struct lapse_preview preview;
    if (cli_given(cli, "policy") || cli_given(cli, "break-glass") ||
        !lapse_is_ok(lapse_preview(cli->client, &args, cli->timeout_ms, &preview, NULL)))
        return 0;
    const struct lapse_access_preview *rule = preview.previews;
    const bool applies = preview.n_previews == 1 &&
                         (rule->availability == LAPSE_AVAILABILITY_AUTOMATIC ||
                          rule->availability == LAPSE_AVAILABILITY_NEEDS_APPROVAL) &&
                         (rule->max_duration_ms == 0 || cli_number(cli, "duration") <= rule->max_duration_ms);
    const uint32_t max_uses = applies ? rule->max_uses : 0;
    lapse_preview_free(&preview);
    return max_uses;
}

static lapse_result request_grant(struct cli_access *access, struct lapse_error *error)
{
    const struct cli *cli = access->cli;
    if (!cli_given(cli, "duration") || !cli_given(cli, "reason"))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "you have no access to %s yet; to request it, add --duration DURATION --reason TEXT",
                          access->resource);
    struct lapse_request_args args = {.resource = access->resource,
                                      .actions = (const char *const *)access->actions,
                                      .n_actions = access->n_actions,
                                      .duration_ms = cli_number(cli, "duration"),
                                      .justification = cli_text(cli, "reason"),
                                      .ticket = cli_text(cli, "ticket"),
                                      .policy = cli_text(cli, "policy"),
                                      .break_glass = cli_given(cli, "break-glass"),
                                      .max_uses = access->connects ? preview_use_limit(access) : 0,
                                      .binding = {.spiffe_id = access->identity}};
    struct lapse_mutation done;
    lapse_result result = lapse_request(cli->client, &args, cli->timeout_ms, &done, error);
    if (access->connects && result.code == LAPSE_FAILED_PRECONDITION && strstr(error->message, "max_uses") != NULL) {
        args.max_uses = 1; /* The preview did not cover this rule, but every use limit allows one use. */
        result = lapse_request(cli->client, &args, cli->timeout_ms, &done, error);
    }
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(access->grant_id, sizeof access->grant_id, "%s", done.grant.id);
    access->is_own = true;
    (void)shared_grant_join(access->grant_id, true, &access->lock);
    lapse_mutation_free(&done);
    return result;
}

/* --- The watch only wakes the supervisor, which then queries the state -------------------------------------------- */

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *event)
{
    (void)arg, (void)epoch, (void)event;
    supervisor_wake();
}

static void on_resync(void *arg, const char *reason)
{
    (void)arg, (void)reason;
    supervisor_wake();
}

static lapse_result start_watch(struct cli_access *access, struct lapse_error *error)
{
    static const struct lapse_watch_callbacks callbacks = {.on_event = on_event, .on_resync = on_resync};
    const struct lapse_watch_options options = {.scope = {.resource = access->resource}};
    return lapse_watch_start(access->cli->client, &options, &callbacks, NULL, &access->watch, error);
}

/* --- Acquiring and releasing access ------------------------------------------------------------------------------- */

/* Uses an active grant that already allows the access. */
static lapse_result reuse_grant(struct cli_access *access, struct lapse_error *error)
{
    struct lapse_decision decision;
    lapse_result result = check_access(access, access->cli->timeout_ms, &decision, error);
    if (!lapse_is_ok(result))
        return result;
    access->active = decision.allowed && shared_grant_join(decision.grant.id, false, &access->lock);
    if (access->active)
        (void)snprintf(access->grant_id, sizeof access->grant_id, "%s", decision.grant.id);
    /* The grant may be bound to a source network, which only the proxy can check, because it sees the client's
     * address. */
    if (strcmp(decision.verdict, "BINDING_MISSING") == 0)
        output_escaped(stderr,
                       "lapse: grant %s is not used: it is bound to a network, a fingerprint or another identity\n",
                       decision.grant.id);
    lapse_decision_free(&decision);
    return result;
}

static void print_access(const struct cli_access *access)
{
    char time[DURATION_TEXT_SIZE], end[DURATION_END_SIZE];
    int64_t left_ms = (access->until_us - clock_boot_us() + 500000) / 1000000 * 1000;
    duration_format(left_ms, time, sizeof time);
    duration_format_end(left_ms, end);
    output_escaped(stderr, "lapse: access to %s for %s, until %s, by grant %s\n", access->resource, time, end,
                   access->grant_id);
}

/* Parses --action and checks it against the access that enforcement points offer, so that approvers get no request for
 * access that does not exist. */
static int parse_actions(struct cli_access *access, bool connects)
{
    access->n_actions = cli_list(access->cli, "action", &access->actions);
    if (access->n_actions > 0 || !connects) {
        const struct lapse_find_offer_args query = {access->resource, (const char *const *)access->actions,
                                                    access->n_actions, connects};
        return offers_check(access->cli, &query);
    }
    access->actions = mem_calloc(1, sizeof *access->actions);
    access->actions[access->n_actions++] = mem_calloc(1, LIMIT_ACTION + 1);
    return offers_find_action(access->cli, access->resource, access->actions[0]);
}

int access_begin(struct cli *cli, const char *resource, bool connects, struct cli_access *access)
{
    struct lapse_error error;
    *access = (struct cli_access){.cli = cli, .resource = resource, .connects = connects};
    int code = parse_actions(access, connects);
    if (code != CLI_OK)
        return code;
    const size_t len = strlen(access->resource);
    lapse_result result = find_identity(access, &error);
    if (lapse_is_ok(result))
        result = cli_own_name(access->cli, access->subject, &error);
    /* A check requires a concrete path, so choose one in the subtree. */
    if (len > 0 && access->resource[len - 1] == '*')
        (void)snprintf(access->within, sizeof access->within, "%.*sx", (int)len - 1, access->resource);
    else
        (void)snprintf(access->within, sizeof access->within, "%s", access->resource);
    if (lapse_is_ok(result) && connects)
        result = reuse_grant(access, &error);
    if (lapse_is_ok(result))
        result = start_watch(access, &error);
    if (lapse_is_ok(result) && !access->active)
        result = request_grant(access, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    if (!access->active)
        code = wait_for_decision(access);
    if (code == CLI_OK && !access_holds(access))
        code = CLI_DENIED;
    if (code == CLI_OK)
        code = supervisor_was_stopped();
    if (code == CLI_OK)
        print_access(access);
    return code;
}

/* Completes or cancels the grant. Its state may change concurrently, so try both calls, and then the first again.
 * Returns false if the grant may still be live. */
static bool release_grant(const struct cli_access *access)
{
    const struct lapse_end_args args = {.grant_id = access->grant_id, .reason = "the command has exited"};
    struct lapse_mutation done;
    struct lapse_error error;
    lapse_result result = lapse_failed(LAPSE_FAILED_PRECONDITION);
    bool complete = access->active;
    for (int i = 0; i < 3 && result.code == LAPSE_FAILED_PRECONDITION; i++, complete = !complete)
        result = (complete ? lapse_complete : lapse_cancel)(access->cli->client, &args, access->cli->timeout_ms, &done,
                                                            &error);
    if (lapse_is_ok(result))
        lapse_mutation_free(&done);
    else if (result.code != LAPSE_FAILED_PRECONDITION)
        output_escaped(stderr, "lapse: cannot release grant %s, so it may stay active until its deadline: %s\n",
                       access->grant_id, error.message);
    return lapse_is_ok(result) || result.code == LAPSE_FAILED_PRECONDITION;
}

/* Releases the grant unless another command uses it. If there is no lock file, the command that requested the grant
 * releases it.
 * Returns false if the release failed. */
static bool leave_grant(struct cli_access *access)
{
    bool was_alone = access->lock == 0, is_ok = true;
    if (was_alone ? access->is_own : shared_grant_leave(access->grant_id, &access->lock))
        is_ok = release_grant(access);
    else if (access->is_own)
        output_escaped(stderr,
                       "lapse: another of your commands is using grant %s, which is released when that command exits\n",
                       access->grant_id);
    shared_grant_close(&access->lock);
    return is_ok;
}

/* The kernel released the lock of the killed supervisor, so the lock is acquired again. */
void access_end_for_supervisor(struct cli_access *access)
{
    fputs("lapse: the process that monitors the grant was killed\n", stderr);
    bool had_lock = access->lock != 0;
    if (had_lock)
        (void)shared_grant_join(access->grant_id, false, &access->lock);
    if ((!access->is_own && !had_lock) || cli_connect(access->cli) != CLI_OK)
        return;
    (void)leave_grant(access); /* The exit code already reports the signal. */
    cli_disconnect(access->cli);
}

int access_end(struct cli_access *access, int code)
{
    const bool has_left = leave_grant(access);
    lapse_watch_stop(access->watch);
    cli_disconnect(access->cli);
    cli_list_free(access->actions, access->n_actions);
    return code == CLI_OK && !has_left ? CLI_INCOMPLETE : code;
}
