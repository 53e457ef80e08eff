/* Probes through a program that echoes each input line while it has access: `ssh HOST cat`, `sudo cat`, or a custom
 * program. lapse-probe(5) specifies the interface. The program is started with arguments, never through a shell. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/random.h"
#include "client/integrations/probe/target.h"

#define WORDS_MAX 64u
#define OUTPUT_MAX (64u * 1024)
#define REPORTED_MAX 1000u /* Bytes of each output stream that are reported after an exit. */
#define END_MS 1000        /* Time for a program to exit after its input is closed. */
#define LINGER_MS 100      /* Time to wait for the program's exit code after its last output. */

extern char **environ;

/* The prefix of pam_lapse's denial messages. */
static const char *const refusals[] = {"lapse: ", NULL};
/* The messages with which ssh and sudo report that they rejected the user, or that the port is closed. */
static const char *const rejections[] = {"Permission denied (", "Connection refused",         "a password is required",
                                         "is not allowed to",   "is not in the sudoers file", NULL};

struct probe_connection {
    const struct probe_target *target;
    pid_t pid;
    int files[3]; /* The pipes for the program's standard input, output and error. */
    struct buf output, errors;
    uint64_t id;
    uint32_t n_requests;
    int code; /* The program's exit code after it has exited, or -1. */
};

/* --- The program -------------------------------------------------------------------------------------------------- */

struct words {
    char text[AGENT_PATH_SIZE];
    char timeout[32];
    char *argv[WORDS_MAX + 1];
    size_t n;
};

static void add_word(struct words *words, char *word)
{
    if (words->n < WORDS_MAX)
        words->argv[words->n++] = word;
}

static void write_words(const struct probe_target *target, const char *address, struct words *words)
{
    char *rest = NULL;
    *words = (struct words){.n = 0};
    (void)snprintf(words->text, sizeof words->text, "%s", address);
    (void)snprintf(words->timeout, sizeof words->timeout, "ConnectTimeout=%u", (target->timeout_ms + 999) / 1000);
    char *const ssh[] = {"ssh", "-o", "BatchMode=yes", "-o", words->timeout, NULL}, *const sudo[] = {"sudo", "-n",
                                                                                                     NULL};
    for (char *const *word = target->kind == PROBE_SSH ? ssh : sudo; target->kind != PROBE_EXEC && *word != NULL;
         word++)
        add_word(words, *word);
    for (char *word = strtok_r(words->text, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest))
        add_word(words, word);
    if (target->kind != PROBE_EXEC)
        add_word(words, "cat");
}

/* Starts the program as a session leader, so that it has no terminal and all its processes can be killed. */
static int spawn_program(char *const *argv, const int files[3], pid_t *pid)
{
    posix_spawnattr_t attributes;
    posix_spawn_file_actions_t actions;
    sigset_t none, defaults;
    CHECK(sigemptyset(&none) == 0 && sigemptyset(&defaults) == 0 && sigaddset(&defaults, SIGPIPE) == 0);
    CHECK(posix_spawnattr_init(&attributes) == 0 && posix_spawn_file_actions_init(&actions) == 0);
    CHECK(posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF) ==
          0);
    CHECK(posix_spawnattr_setsigmask(&attributes, &none) == 0);
    CHECK(posix_spawnattr_setsigdefault(&attributes, &defaults) == 0);
    for (int i = 0; i < 3; i++)
        CHECK(posix_spawn_file_actions_adddup2(&actions, files[i], i) == 0);
    int failure = posix_spawnp(pid, argv[0], &actions, &attributes, argv, environ);
    CHECK(posix_spawn_file_actions_destroy(&actions) == 0 && posix_spawnattr_destroy(&attributes) == 0);
    return failure;
}

/* Creates pipes for standard input, output and error. ours[i] and theirs[i] are the ends of one pipe. */
static bool open_pipes(int ours[3], int theirs[3])
{
    for (int i = 0; i < 3; i++) {
        int ends[2];
        if (pipe2(ends, O_CLOEXEC) != 0) {
            while (i-- > 0) {
                (void)close(ours[i]);
                (void)close(theirs[i]);
            }
            return false;
        }
        ours[i] = ends[i == STDIN_FILENO];
        theirs[i] = ends[i != STDIN_FILENO];
    }
    return true;
}

/* On failure, releases everything and returns false with errno set. */
static bool start_program(struct probe_connection *client, const char *address)
{
    struct words words;
    int theirs[3];
    if (!open_pipes(client->files, theirs))
        return false;
    write_words(client->target, address, &words);
    int failure = spawn_program(words.argv, theirs, &client->pid);
    for (int i = 0; i < 3; i++) {
        (void)close(theirs[i]);
        if (failure != 0)
            (void)close(client->files[i]);
    }
    errno = failure;
    return failure == 0;
}

/* Waits at most `ms`, and returns true if the program has exited. */
static bool has_exited(struct probe_connection *client, int64_t ms)
{
    const struct timespec pause = {.tv_nsec = 2000000};
    const int64_t until_ms = clock_boot_ms() + ms;
    int status = 0;
    while (client->pid != 0) {
        if (waitpid(client->pid, &status, WNOHANG) == client->pid) {
            client->pid = 0;
            client->code = WIFEXITED(status) ? WEXITSTATUS(status) : -1;
        } else if (clock_boot_ms() >= until_ms) {
            return false;
        } else {
            (void)nanosleep(&pause, NULL);
        }
    }
    return true;
}

static void free_connection(struct probe_connection *client)
{
    buf_free(&client->output);
    buf_free(&client->errors);
    free(client);
}

/* sudo runs as root and cannot be killed by the prober, but it exits when its input is closed. */
static void close_connection(struct probe_connection *client)
{
    if (client == NULL)
        return;
    (void)close(client->files[STDIN_FILENO]);
    if (!has_exited(client, END_MS)) {
        (void)kill(-client->pid, SIGKILL);
        (void)has_exited(client, END_MS);
    }
    (void)close(client->files[STDOUT_FILENO]);
    (void)close(client->files[STDERR_FILENO]);
    free_connection(client);
}

/* --- One request -------------------------------------------------------------------------------------------------- */

/* Returns false at the end of the output. */
static bool read_output(int file, struct buf *into)
{
    char bytes[4096];
    ssize_t n = read(file, bytes, sizeof bytes);
    return (n < 0 && errno == EINTR) || (n > 0 && lapse_is_ok(buf_append(into, bytes, (size_t)n)));
}

/* Reads until `line` is echoed. Returns false on timeout or at the end of the output. */
static bool is_echoed(struct probe_connection *client, const char *line)
{
    const int64_t until_ms = clock_boot_ms() + client->target->timeout_ms;
    struct pollfd pollers[] = {{.fd = client->files[STDOUT_FILENO], .events = POLLIN},
                               {.fd = client->files[STDERR_FILENO], .events = POLLIN}};
    while (pollers[0].fd >= 0 || pollers[1].fd >= 0) {
        int64_t left_ms = until_ms - clock_boot_ms();
        if (left_ms <= 0 || poll(pollers, 2, (int)left_ms) == 0)
            return false;
        if (pollers[0].revents != 0 && !read_output(client->files[STDOUT_FILENO], &client->output))
            pollers[0].fd = -1;
        if (pollers[1].revents != 0 && !read_output(client->files[STDERR_FILENO], &client->errors))
            pollers[1].fd = -1;
        if (client->output.len > 0 && memmem(client->output.data, client->output.len, line, strlen(line)) != NULL)
            return true;
    }
    return false;
}

static int last_of(const struct buf *text, const char **at)
{
    const size_t len = text->len < REPORTED_MAX ? text->len : REPORTED_MAX;
    *at = text->len == 0 ? "" : (const char *)text->data + text->len - len;
    return (int)len;
}

/* Derives the result from the last output. sudo prints PAM's messages on standard output, and ssh on standard error. */
static void report_exit(struct probe_connection *client, struct probe_response *response)
{
    char output[2 * REPORTED_MAX + 2];
    const char *message, *errors;
    const int n_message = last_of(&client->output, &message), n_errors = last_of(&client->errors, &errors);
    (void)snprintf(output, sizeof output, "%.*s %.*s", n_message, message, n_errors, errors);
    if (!has_exited(client, LINGER_MS))
        probe_response(response, PROBE_UNKNOWN, "timed out waiting for a response");
    else if (client->code == EX_NOPERM)
        probe_response(response, PROBE_DENIED, "%s", output);
    else
        probe_response(response, probe_classify_error(client->target, output, refusals), "exit code %d: %s",
                       client->code, output);
    response->is_rejected = client->code > 0 && probe_contains_any(slice_str(output), rejections);
}

static void send_request(struct probe_connection *client, struct probe_response *response)
{
    char line[64];
    int len =
        snprintf(line, sizeof line, "lapse-probe-%016llx-%u\n", (unsigned long long)client->id, ++client->n_requests);
    buf_clear(&client->output);
    /* Ignore a write error. If the program has exited, its output still has the reason. */
    (void)!write(client->files[STDIN_FILENO], line, (size_t)len);
    if (is_echoed(client, line)) {
        probe_response(response, PROBE_ALLOWED, "repeated");
        return;
    }
    report_exit(client, response);
}

static struct probe_connection *attempt_access(const struct probe_target *target, const char *address,
                                               const struct probe_identity *identity, struct probe_response *response)
{
    struct probe_connection *client = mem_calloc(1, sizeof *client);
    (void)identity;
    client->target = target;
    client->code = -1;
    random_bytes(&client->id, sizeof client->id);
    buf_init(&client->output, OUTPUT_MAX);
    buf_init(&client->errors, OUTPUT_MAX);
    if (!start_program(client, address)) {
        probe_response(response, PROBE_UNKNOWN, "cannot run %s: %s", address, strerror(errno));
        free_connection(client);
        return NULL;
    }
    send_request(client, response);
    if (response->outcome == PROBE_ALLOWED)
        return client;
    close_connection(client);
    return NULL;
}

const struct probe_driver probe_driver_exec = {
    .attempt = attempt_access, .request = send_request, .close = close_connection};
