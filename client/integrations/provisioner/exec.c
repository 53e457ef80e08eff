/* Manages any other kind of server through an external program. lapse-provisioner(5) specifies the interface.
 *
 *   COMMAND begin ACCOUNT ROLE    COMMAND end ACCOUNT ROLE    COMMAND list
 *
 * Data is passed in arguments and the environment, never through a shell. Exit code 0 means success, 75 means a
 * temporary failure that is retried, and any other code means a refusal. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/sha256.h"
#include "client/integrations/provisioner/limits.h"
#include "client/integrations/provisioner/server.h"

#define OUTPUT_MAX (4u * 1024 * 1024)
#define MARKER_PREFIX "LAPSE_BEGIN="
#define MARKER_SIZE (sizeof MARKER_PREFIX + 2 * SHA256_BYTES)

static const char search_path[] = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

struct server {
    const struct provisioner_database *database;
};

static struct server *open_server(const struct provisioner_database *database, const char *address)
{
    CHECK(address == NULL);
    struct server *server = mem_calloc(1, sizeof *server);
    server->database = database;
    return server;
}

static void close_server(struct server *server)
{
    free(server);
}

/* --- One run ------------------------------------------------------------------------------------------------------ */

struct run {
    pid_t pid;
    int output; /* Read end of the pipe for the program's output. */
    int64_t until_ms;
};

/* Starts the program as a process group leader, so that a timeout can kill all its processes. */
static int spawn_program(const char *const *argv, const char *const *environment, int output_of, int pipe_end,
                         pid_t *pid)
{
    posix_spawnattr_t attributes;
    posix_spawn_file_actions_t files;
    sigset_t none, defaults;
    CHECK(sigemptyset(&none) == 0 && sigemptyset(&defaults) == 0 && sigaddset(&defaults, SIGPIPE) == 0);
    CHECK(posix_spawnattr_init(&attributes) == 0 && posix_spawn_file_actions_init(&files) == 0);
    CHECK(posix_spawnattr_setflags(&attributes,
                                   POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF) == 0);
    CHECK(posix_spawnattr_setsigmask(&attributes, &none) == 0);
    CHECK(posix_spawnattr_setsigdefault(&attributes, &defaults) == 0);
    CHECK(posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0) == 0);
    CHECK(posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY, 0) == 0);
    CHECK(posix_spawn_file_actions_adddup2(&files, pipe_end, output_of) == 0);
    int failure = posix_spawn(pid, argv[0], &files, &attributes, (char *const *)(uintptr_t)argv,
                              (char *const *)(uintptr_t)environment);
    CHECK(posix_spawn_file_actions_destroy(&files) == 0 && posix_spawnattr_destroy(&attributes) == 0);
    return failure;
}

/* Reads until the program closes its output. Returns false on timeout or if the output is too long. */
static bool read_all(const struct run *run, struct buf *out)
{
    char bytes[4096];
    for (;;) {
        struct pollfd poller = {.fd = run->output, .events = POLLIN};
        int64_t left_ms = run->until_ms - clock_boot_ms();
        int ready = poll(&poller, 1, left_ms > 0 ? (int)left_ms : 0);
        if (ready == 0)
            return false;
        ssize_t n = ready < 0 ? -1 : read(run->output, bytes, sizeof bytes);
        if (n == 0)
            return true;
        if (n < 0 && errno != EINTR)
            return false;
        if (n > 0 && !lapse_is_ok(buf_append(out, bytes, (size_t)n)))
            return false;
    }
}

/* Returns the exit code, or -1 if the program was killed. Kills the program on timeout. */
static int wait_for_exit(const struct run *run, bool in_time)
{
    const struct timespec pause = {.tv_nsec = 2000000};
    int status = 0;
    while (in_time && waitpid(run->pid, &status, WNOHANG) == 0) {
        in_time = clock_boot_ms() < run->until_ms;
        (void)nanosleep(&pause, NULL);
    }
    if (!in_time) {
        (void)kill(-run->pid, SIGKILL);
        (void)waitpid(run->pid, &status, 0);
        return -1;
    }
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

/* Converts an exit code to a result. The last line of output is the reason. */
static lapse_result interpret_exit(const struct server *server, const char *verb, int code, const struct buf *captured,
                                   struct lapse_error *error)
{
    size_t end = captured->len, begin;
    while (end > 0 && captured->data[end - 1] == '\n')
        end--;
    for (begin = end; begin > 0 && captured->data[begin - 1] != '\n'; begin--)
        ;
    if (code == 0)
        return lapse_ok();
    if (code < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s %s timed out after %u ms", server->database->server, verb,
                          LIMIT_PROVISIONER_STATEMENT_MS);
    return lapse_fail(error, code == EX_TEMPFAIL ? LAPSE_UNAVAILABLE : LAPSE_FAILED_PRECONDITION,
                      "%s %s failed with exit code %d: %.*s", server->database->server, verb, code,
                      end - begin > 200 ? 200 : (int)(end - begin), (const char *)captured->data + begin);
}

/* Runs the program. If `out` is set, it receives standard output. Otherwise standard error supplies the reason for a
 * failure. */
static lapse_result run_program(const struct server *server, const char *const *argv, const char *const *environment,
                                struct buf *out, struct lapse_error *error)
{
    struct run run = {.until_ms = clock_boot_ms() + LIMIT_PROVISIONER_STATEMENT_MS};
    struct buf captured;
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create a pipe: %s", strerror(errno));
    run.output = ends[0];
    int failure = spawn_program(argv, environment, out == NULL ? STDERR_FILENO : STDOUT_FILENO, ends[1], &run.pid);
    (void)close(ends[1]);
    if (failure != 0) {
        (void)close(ends[0]);
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot run %s: %s", argv[0], strerror(failure));
    }
    buf_init(&captured, OUTPUT_MAX);
    int code = wait_for_exit(&run, read_all(&run, out == NULL ? &captured : out));
    (void)close(ends[0]);
    lapse_result result = interpret_exit(server, argv[1], code, &captured, error);
    buf_free(&captured);
    return result;
}

/* --- Processes that an earlier `begin` has left ------------------------------------------------------------------- */

/* Writes the environment variable that marks the processes of each `begin` for this access. They inherit it, so it also
 * identifies a background job, and a program whose provisioner has crashed. */
static void write_marker(const struct server *server, const struct server_access *access, char marker[MARKER_SIZE])
{
    const char *const names[] = {server->database->server, server->database->resource, access->account, access->role};
    struct slice pieces[ARRAY_LEN(names)];
    uint8_t hash[SHA256_BYTES];
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        pieces[i] = slice_of(names[i], strlen(names[i]) + 1);
    sha256_of(pieces, ARRAY_LEN(pieces), hash);
    slice_to_hex(slice_of(hash, sizeof hash), stpcpy(marker, MARKER_PREFIX));
}

/* Returns false for a process that has exited, and for another user's process, so no user can forge a marker. */
static bool has_marker(pid_t pid, const char *marker)
{
    char path[32], *variable = NULL;
    size_t size = 0;
    struct stat owner;
    bool is_found = false;
    (void)snprintf(path, sizeof path, "/proc/%d/environ", (int)pid);
    FILE *file = stat(path, &owner) == 0 && owner.st_uid == geteuid() ? fopen(path, "re") : NULL;
    if (file == NULL)
        return false;
    while (!is_found && getdelim(&variable, &size, '\0', file) > 0)
        is_found = strcmp(variable, marker) == 0;
    free(variable);
    (void)fclose(file);
    return is_found;
}

/* Kills the marked processes. Returns FAILED_PRECONDITION if it found any, because they may not have exited yet. */
static lapse_result kill_marked(const char *marker, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    const struct dirent *entry;
    DIR *processes = opendir("/proc");
    if (processes == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot list the processes in /proc: %s", strerror(errno));
    while ((entry = readdir(processes)) != NULL) {
        const pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);
        if (pid <= 0 || !has_marker(pid, marker))
            continue;
        (void)kill(pid, SIGKILL);
        result =
            lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                       "process %d of an earlier \"begin\" has not exited yet, and may still grant the role", (int)pid);
    }
    (void)closedir(processes);
    return result;
}

/* --- Operations --------------------------------------------------------------------------------------------------- */

/* `marker` is an additional environment variable, or NULL. */
static lapse_result run_verb(struct server *server, const char *verb, const struct server_access *access,
                             const char *keeps, const char *marker, struct lapse_error *error)
{
    const char *const argv[] = {server->database->server, verb, access->account, access->role, NULL};
    char grant[64], subject[LIMIT_SUBJECT + 16], resource[LIMIT_RESOURCE + 16], action[LIMIT_ACTION + 16];
    char deadline[64], keeps_variable[32];
    const char *const environment[] = {search_path, grant,          subject, resource, action,
                                       deadline,    keeps_variable, marker,  NULL};
    (void)snprintf(grant, sizeof grant, "LAPSE_GRANT=%s", access->grant);
    (void)snprintf(subject, sizeof subject, "LAPSE_SUBJECT=%s", access->subject);
    (void)snprintf(resource, sizeof resource, "LAPSE_RESOURCE=%s", server->database->resource);
    (void)snprintf(action, sizeof action, "LAPSE_ACTION=%s", access->action);
    (void)snprintf(deadline, sizeof deadline, "LAPSE_DEADLINE=%lld", (long long)(access->deadline_ms / 1000));
    (void)snprintf(keeps_variable, sizeof keeps_variable, "LAPSE_KEEPS=%s", keeps);
    return run_program(server, argv, environment, NULL, error);
}

static lapse_result admit_account(struct server *server, const struct server_access *access, struct lapse_error *error)
{
    (void)server, (void)access, (void)error;
    return lapse_ok();
}

static lapse_result give_role(struct server *server, bool is_primary, const struct server_access *access,
                              struct lapse_error *error)
{
    char marker[MARKER_SIZE];
    CHECK(is_primary);
    write_marker(server, access, marker);
    return run_verb(server, "begin", access, "", marker, error);
}

/* By exiting with 0, the program also asserts that the account's sessions are terminated. If a process of an earlier
 * `begin` is found, the program runs now, and again after that process has exited. */
static lapse_result terminate_access(struct server *server, bool is_primary, const struct server_end *ends, uint32_t n,
                                     int64_t *moment, struct lapse_error *error)
{
    static const char *const names[] = {"nothing", "account", "role"};
    char marker[MARKER_SIZE];
    CHECK(is_primary && n == 1);
    write_marker(server, ends->access, marker);
    /* A delayed `begin` is harmless, and may be needed, while the account keeps the role. */
    const lapse_result killed = ends->keeps == SERVER_KEEPS_ROLE ? lapse_ok() : kill_marked(marker, error);
    const lapse_result result = run_verb(server, "end", ends->access, names[ends->keeps], NULL, error);
    if (lapse_is_ok(result) && lapse_is_ok(killed))
        *moment = 1;
    return lapse_is_ok(result) ? killed : result;
}

static lapse_result list_connections(struct server *server, server_connection_cb each, void *arg,
                                     struct lapse_error *error)
{
    (void)server, (void)each, (void)arg, (void)error;
    return lapse_ok();
}

static lapse_result find_remaining_access(struct server *server, const struct server_access *access,
                                          server_fault_cb each, void *arg, struct lapse_error *error)
{
    (void)server, (void)access, (void)each, (void)arg, (void)error;
    return lapse_ok();
}

static lapse_result list_accesses(struct server *server, server_access_cb each, void *arg, struct lapse_error *error)
{
    const char *const argv[] = {server->database->server, "list", NULL};
    const char *const environment[] = {search_path, NULL};
    struct buf out;
    char *rest = NULL;
    buf_init(&out, OUTPUT_MAX);
    lapse_result result = run_program(server, argv, environment, &out, error);
    if (lapse_is_ok(result))
        result = buf_append(&out, "", 1);
    for (char *line = lapse_is_ok(result) ? strtok_r((char *)out.data, "\n", &rest) : NULL;
         line != NULL && lapse_is_ok(result); line = strtok_r(NULL, "\n", &rest)) {
        struct server_access access = {.began_before_ms = INT64_MAX};
        /* Each line is "ACCOUNT ROLE", separated by tabs or spaces. */
        size_t account = strcspn(line, " \t"), gap = strspn(line + account, " \t");
        if (account > 0 && gap > 0 && slice_to_cstr(slice_of(line, account), access.account, sizeof access.account) &&
            slice_to_cstr(slice_str(line + account + gap), access.role, sizeof access.role) && *access.role != '\0')
            each(arg, &access);
        else
            result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                                "invalid output from \"%s list\": expected ACCOUNT ROLE on each line, received: %.80s",
                                argv[0], line);
    }
    buf_free(&out);
    return result;
}

static void ignore_access(void *arg, const struct server_access *access)
{
    (void)arg, (void)access;
}

static lapse_result check_setup(struct server *server, server_fault_cb each, void *arg, struct lapse_error *error)
{
    (void)each, (void)arg;
    return list_accesses(server, ignore_access, NULL, error);
}

static void describe_server(const char *address, struct server_description *description)
{
    (void)snprintf(description->text, sizeof description->text, "exec:%s", address);
    description->is_local = true;
}

const struct server_kind server_exec = {
    .open = open_server,
    .admit = admit_account,
    .begin = give_role,
    .end = terminate_access,
    .ends_max = 1,
    .connections = list_connections,
    .elsewhere = find_remaining_access,
    .list = list_accesses,
    .check = check_setup,
    .close = close_server,
    .describe = describe_server,
};
