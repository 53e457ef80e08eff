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
#include "client/lib/program/keeper.h"
#include "net/tls/tls.h"
#include "proto/grant/reasons.h"

/* The watch reports events. Ask in between, since some changes (locks) cause no event here. */
#define ASK_MS 2000
#define REMIND_US (60ll * 1000 * 1000)
/* Short, so that the program's signals are handled in time. */
#define CHECK_TIMEOUT_MS 1000
#define DURATION_TEXT_SIZE 32
#define PATH_SIZE 64

static void say_quoted(const char *before, const char *text)
{
    if (*text == '\0')
        return;
    fputs(before, stderr);
    output_text(stderr, text);
}

/* ---- A grant that several commands use
 *
 * The grant ends with the last command that uses it: closing one window doesn't end the access of another. Each command of
 * one user on this machine holds a shared lock on the grant's file, which the kernel releases however the process ends. */

/* In /tmp: the windows of one person may have different environments. */
static void path_of(const char *grant_id, char path[PATH_SIZE])
{
    (void)snprintf(path, PATH_SIZE, "/tmp/lapse-%s", grant_id);
}

/* `makes`: this command has requested the grant. `*lock` is a descriptor; 0: no command has requested the grant, so none ends
 * it. Returns false when the last command is ending it just now. */
static bool shared_grant_join(const char *grant_id, bool makes, int *lock)
{
    char path[PATH_SIZE];
    struct stat about;
    path_of(grant_id, path);
    *lock = 0;
    int fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | (makes ? O_CREAT : 0), 0600);
    if (fd < 0)
        return true;
    /* Anybody may write to /tmp: ignore a file of another user. */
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

/* When two commands leave at once, the second gets the lock: the first released its shared lock to try. */
static bool shared_grant_leave(const char *grant_id, int *lock)
{
    char path[PATH_SIZE];
    path_of(grant_id, path);
    if (*lock == 0)
        return false;
    if (flock(*lock, LOCK_EX | LOCK_NB) == 0) {
        (void)unlink(path);
        return true;
    }
    shared_grant_close(lock);
    return false;
}

/* ---- Who one is */

static lapse_result find_identity(struct access *access, struct lapse_error *error)
{
    struct tls_identity *identity;
    const struct cli *cli = access->cli;
    const struct tls_files files = {
        .certificate = cli_text(cli, "cert"), .key = cli_text(cli, "key"), .authorities = cli_text(cli, "ca")};
    lapse_result result = tls_identity_load(&files, &identity, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(access->identity, sizeof access->identity, "%s", tls_identity_principal(identity));
    tls_identity_unref(identity);
    return result;
}

/* ---- Whether it holds */

void access_interrupt(void)
{
    if (isatty(STDERR_FILENO))
        fputc('\n', stderr);
}

static lapse_result check(struct access *access, uint32_t timeout_ms, struct lapse_decision *decision,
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

static void say_end(const struct access *access, const char *verdict, const struct lapse_grant *grant)
{
    bool ended = lapse_grant_state_is_terminal(grant->state);
    access_interrupt();
    fputs("lapse: access to ", stderr);
    output_text(stderr, access->resource);
    fprintf(stderr, " has ended: %s", ended ? lapse_grant_state_name(grant->state) : reason_text(verdict));
    if (ended) {
        say_quoted(" by ", grant->ended_by);
        say_quoted(": ", grant->reason);
    }
    fputc('\n', stderr);
    if (!ended)
        output_advice(stderr, verdict, &(struct reason_case){access->resource, access->actions[0], grant->id});
}

bool access_holds(struct access *access)
{
    struct lapse_decision decision;
    struct lapse_error error;
    if (!lapse_is_ok(check(access, CHECK_TIMEOUT_MS, &decision, &error))) {
        /* The cluster refuses to answer somebody who is locked. */
        bool refused = error.code == LAPSE_PERMISSION_DENIED;
        bool holds = !refused && clock_boot_us() < access->until_us;
        if (!holds)
            say_end(access, refused ? error.message : "its deadline has passed, and the cluster doesn't answer",
                    &(struct lapse_grant){0});
        return holds;
    }
    bool allowed = decision.allowed;
    if (!allowed)
        say_end(access, decision.verdict, &decision.grant);
    lapse_decision_free(&decision);
    return allowed;
}

/* ---- Asking */

/* `patterns`: separated by spaces. Prints "by user:lead-* or user:oncall". */
static void say_patterns(const char *patterns)
{
    for (const char *between = " by "; *patterns != '\0'; between = " or ") {
        char pattern[LIMIT_PRINCIPAL + 1];
        size_t len = strcspn(patterns, " ");
        if (slice_to_cstr(slice_of(patterns, len), pattern, sizeof pattern))
            say_quoted(between, pattern);
        patterns += len + (patterns[len] == ' ');
    }
}

/* Names the first incomplete step: approvals count for earlier steps first. */
static void say_who_decides(const struct lapse_grant *grant)
{
    size_t given = grant->n_approvals;
    for (size_t i = 0; i < grant->n_steps; i++) {
        const struct lapse_grant_step *step = &grant->steps[i];
        if (given < step->count) {
            fprintf(stderr, "%zu approval%s", step->count - given, step->count - given == 1 ? "" : "s");
            say_patterns(step->approvers);
            return;
        }
        given -= step->count;
    }
    fputs("an approver", stderr);
}

static void say_waiting(const struct access *access, const struct lapse_grant *grant, int64_t since_us)
{
    char time[DURATION_TEXT_SIZE];
    duration_format((clock_boot_us() - since_us) / 1000, time, sizeof time);
    fprintf(stderr, "lapse: waiting for ");
    if (output_awaits_login(grant))
        say_quoted("the first login of ", grant->subject);
    else
        say_who_decides(grant);
    if (clock_boot_us() - since_us >= REMIND_US)
        fprintf(stderr, ", since %s", time);
    fprintf(stderr, "; to approve: lapse approve %s\n", access->grant_id);
}

/* What the user has been told while waiting. */
struct waiting {
    int64_t since_us, told_us;
    size_t approvals;
    bool cut_off;
};

/* Reports each approval, and once a minute that the request is still pending. */
static int take_news(struct access *access, const struct lapse_grant *grant, struct waiting *waiting)
{
    bool due = waiting->told_us == 0 || clock_boot_us() - waiting->told_us >= REMIND_US ||
               grant->n_approvals != waiting->approvals;
    access->active = grant->state == LAPSE_STATE_ACTIVE;
    if (lapse_grant_state_is_terminal(grant->state)) {
        fprintf(stderr, "lapse: %s is %s", grant->id, lapse_grant_state_name(grant->state));
        say_quoted(", by ", grant->ended_by);
        const bool by_itself = *grant->ended_by == '\0' && *grant->reason == '\0';
        say_quoted(": ", by_itself ? reason_text(lapse_grant_state_name(grant->state)) : grant->reason);
        fputc('\n', stderr);
        return grant->state == LAPSE_STATE_DENIED ? CLI_DENIED : CLI_CONFLICT;
    }
    if (!access->active && due) {
        say_waiting(access, grant, waiting->since_us);
        waiting->told_us = clock_boot_us();
        waiting->approvals = grant->n_approvals;
    }
    return CLI_OK;
}

/* A decision may take hours, so a cluster that doesn't answer for a while is no reason to give up. */
static int ask_for_news(struct access *access, struct waiting *waiting)
{
    const struct lapse_get_args args = {access->grant_id};
    struct lapse_grant_view view;
    struct lapse_error error;
    lapse_result result = lapse_get(access->cli->client, &args, CHECK_TIMEOUT_MS, &view, &error);
    if (!lapse_is_ok(result) && cli_exit_code(result.code) != CLI_UNAVAILABLE)
        return cli_fail(&error);
    if (!lapse_is_ok(result) && !waiting->cut_off)
        fputs("lapse: the cluster doesn't answer; still trying\n", stderr);
    waiting->cut_off = !lapse_is_ok(result);
    if (waiting->cut_off)
        return CLI_OK;
    access->until_us = clock_boot_us() + (view.grant.deadline_ms - view.time_ms) * 1000;
    int code = take_news(access, &view.grant, waiting);
    lapse_grant_view_free(&view);
    return code;
}

static int wait_for_decision(struct access *access)
{
    struct waiting waiting = {.since_us = clock_boot_us()};
    int code = ask_for_news(access, &waiting);
    while (code == CLI_OK && !access->active) {
        struct keeper_news news = keeper_wait(ASK_MS);
        code = news.signal != 0 ? 128 + news.signal : ask_for_news(access, &waiting);
    }
    return code;
}

static lapse_result request(struct access *access, struct lapse_error *error)
{
    const struct cli *cli = access->cli;
    if (!cli_given(cli, "duration") || !cli_given(cli, "reason"))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "you have no access to %s yet; to ask for it: --duration DURATION --reason TEXT",
                          access->resource);
    const struct lapse_request_args args = {.resource = access->resource,
                                            .actions = (const char *const *)access->actions,
                                            .n_actions = access->n_actions,
                                            .duration_ms = cli_number(cli, "duration"),
                                            .justification = cli_text(cli, "reason"),
                                            .ticket = cli_text(cli, "ticket"),
                                            .policy = cli_text(cli, "policy"),
                                            .break_glass = cli_given(cli, "break-glass"),
                                            .binding = {.spiffe_id = access->identity}};
    struct lapse_mutation done;
    lapse_result result = lapse_request(cli->client, &args, cli->timeout_ms, &done, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(access->grant_id, sizeof access->grant_id, "%s", done.grant.id);
    access->is_own = true;
    (void)shared_grant_join(access->grant_id, true, &access->lock);
    lapse_mutation_free(&done);
    return result;
}

/* ---- The watch only wakes: what has happened is asked for. */

static void on_event(void *arg, uint64_t epoch, const struct lapse_watch_event *event)
{
    (void)arg, (void)epoch, (void)event;
    keeper_wake();
}

static void on_resync(void *arg, const char *reason)
{
    (void)arg, (void)reason;
    keeper_wake();
}

static lapse_result watch(struct access *access, struct lapse_error *error)
{
    static const struct lapse_watch_callbacks callbacks = {.on_event = on_event, .on_resync = on_resync};
    const struct lapse_watch_options options = {.scope = {.resource = access->resource}};
    return lapse_watch_start(access->cli->client, &options, &callbacks, NULL, &access->watch, error);
}

/* ---- Beginning and end */

/* Uses an active grant that already allows the access. */
static lapse_result use(struct access *access, struct lapse_error *error)
{
    struct lapse_decision decision;
    lapse_result result = check(access, access->cli->timeout_ms, &decision, error);
    if (!lapse_is_ok(result))
        return result;
    access->active = decision.allowed && shared_grant_join(decision.grant.id, false, &access->lock);
    if (access->active)
        (void)snprintf(access->grant_id, sizeof access->grant_id, "%s", decision.grant.id);
    /* Only the proxy knows which address it will see. */
    if (strcmp(decision.verdict, "BINDING_MISSING") == 0)
        fprintf(stderr, "lapse: grant %s is not used: it is bound to a network, a fingerprint or another identity\n",
                decision.grant.id);
    lapse_decision_free(&decision);
    return result;
}

static void say_access(const struct access *access)
{
    char time[DURATION_TEXT_SIZE], end[DURATION_END_SIZE];
    int64_t left_ms = (access->until_us - clock_boot_us() + 500000) / 1000000 * 1000;
    duration_format(left_ms, time, sizeof time);
    duration_format_end(left_ms, end);
    fputs("lapse: access to ", stderr);
    output_text(stderr, access->resource);
    fprintf(stderr, " for %s, until %s, by grant %s\n", time, end, access->grant_id);
}

/* Nobody is asked to approve what doesn't exist. */
static int take_actions(struct access *access, bool connects)
{
    access->n_actions = cli_list(access->cli, "action", &access->actions);
    if (access->n_actions > 0 || !connects)
        return offers_check(access->cli,
                            &(struct lapse_find_offer_args){access->resource, (const char *const *)access->actions,
                                                            access->n_actions, connects});
    access->actions = mem_calloc(1, sizeof *access->actions);
    access->actions[access->n_actions++] = mem_calloc(1, LIMIT_ACTION + 1);
    return offers_find_action(access->cli, access->resource, access->actions[0]);
}

int access_begin(struct cli *cli, const char *resource, bool connects, struct access *access)
{
    struct lapse_error error;
    *access = (struct access){.cli = cli, .resource = resource};
    int code = take_actions(access, connects);
    if (code != CLI_OK)
        return code;
    const size_t len = strlen(access->resource);
    lapse_result result = find_identity(access, &error);
    if (lapse_is_ok(result))
        result = cli_own_name(access->cli, access->subject, &error);
    /* A check needs a path: take one in the subtree. */
    if (len > 0 && access->resource[len - 1] == '*')
        (void)snprintf(access->within, sizeof access->within, "%.*sx", (int)len - 1, access->resource);
    else
        (void)snprintf(access->within, sizeof access->within, "%s", access->resource);
    if (lapse_is_ok(result) && connects)
        result = use(access, &error);
    if (lapse_is_ok(result))
        result = watch(access, &error);
    if (lapse_is_ok(result) && !access->active)
        result = request(access, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    code = access->active ? CLI_OK : wait_for_decision(access);
    if (code == CLI_OK && !access_holds(access))
        code = CLI_DENIED;
    if (code == CLI_OK)
        code = keeper_was_stopped();
    if (code == CLI_OK)
        say_access(access);
    return code;
}

/* The request may be approved or end just now: try both calls, and the first one again. */
static void give_back(const struct access *access)
{
    const struct lapse_end_args args = {.grant_id = access->grant_id, .reason = "the command has ended"};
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
        fprintf(stderr, "lapse: %s could not be ended now; it ends at its deadline: %s\n", access->grant_id,
                error.message);
}

/* Without a lock file the command that requested the grant ends it. */
static void leave(struct access *access)
{
    bool was_alone = access->lock == 0;
    if (was_alone ? access->is_own : shared_grant_leave(access->grant_id, &access->lock))
        give_back(access);
    else if (access->is_own)
        fprintf(stderr, "lapse: another command of yours works by grant %s, which ends with it\n", access->grant_id);
    shared_grant_close(&access->lock);
}

/* The kernel released the lock of the killed keeper, so join again. */
void access_end_for_keeper(struct access *access)
{
    fputs("lapse: the process that watches the access was killed\n", stderr);
    bool had_lock = access->lock != 0;
    if (had_lock)
        (void)shared_grant_join(access->grant_id, false, &access->lock);
    if ((!access->is_own && !had_lock) || cli_connect(access->cli) != CLI_OK)
        return;
    leave(access);
    cli_disconnect(access->cli);
}

void access_end(struct access *access)
{
    leave(access);
    lapse_watch_stop(access->watch);
    cli_disconnect(access->cli);
    cli_list_free(access->actions, access->n_actions);
}
