/* Generates documents in worker threads:
 *
 *   exchange suspended --> worker captures the output of `lapse evidence ... --format html` --> exchange resumed
 */
#include "client/integrations/console/documents.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "client/integrations/console/internal.h"
#include "base/worker_pool.h"
#include "client/lib/program/program.h"
#include "client/point/limits.h"

#define WORKERS 4
#define ARGUMENTS_MAX 32

struct document {
    struct worker_job job;
    TAILQ_ENTRY(document) entry;
    struct documents *documents;
    struct console_exchange *exchange;
    const char *arguments[ARGUMENTS_MAX];
    size_t n_arguments;
    const char *type;
    int out, err; /* In-memory files for the process's output. */
    pid_t pid;
};

struct documents {
    const char *lapse_path;
    struct worker_pool *pool;
    pthread_mutex_t lock; /* Protects the remaining members. */
    TAILQ_HEAD(, document) running;
    bool ending;
    char **environment; /* This process's environment with LAPSE_ERRORS=json. */
};

/* --- The process -------------------------------------------------------------------------------------------------- */

/* Starts the process with no signals blocked. It is in this process's group, so Ctrl-C terminates both. */
static int spawn_process(struct document *document)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t none;
    sigemptyset(&none);
    CHECK(posix_spawnattr_init(&attributes) == 0 && posix_spawn_file_actions_init(&files) == 0);
    CHECK(posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK) == 0);
    CHECK(posix_spawnattr_setsigmask(&attributes, &none) == 0);
    CHECK(posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0) == 0);
    CHECK(posix_spawn_file_actions_adddup2(&files, document->out, STDOUT_FILENO) == 0);
    CHECK(posix_spawn_file_actions_adddup2(&files, document->err, STDERR_FILENO) == 0);
    int failed = posix_spawn(&document->pid, document->documents->lapse_path, &files, &attributes,
                             (char *const *)(uintptr_t)document->arguments, document->documents->environment);
    CHECK(posix_spawn_file_actions_destroy(&files) == 0 && posix_spawnattr_destroy(&attributes) == 0);
    return failed;
}

static bool start_process(struct document *document)
{
    struct documents *documents = document->documents;
    CHECK(pthread_mutex_lock(&documents->lock) == 0);
    bool begun = !documents->ending && spawn_process(document) == 0;
    if (begun)
        TAILQ_INSERT_TAIL(&documents->running, document, entry);
    CHECK(pthread_mutex_unlock(&documents->lock) == 0);
    return begun;
}

/* Waits for the process, and returns its exit code or -1. The process stays a zombie until it has left `running`, so
 * that documents_free cannot signal a reused process ID. */
static int wait_for(struct document *document)
{
    siginfo_t info;
    int status = 0;
    while (waitid(P_PID, (id_t)document->pid, &info, WEXITED | WNOWAIT) != 0 && errno == EINTR)
        ;
    CHECK(pthread_mutex_lock(&document->documents->lock) == 0);
    TAILQ_REMOVE(&document->documents->running, document, entry);
    CHECK(pthread_mutex_unlock(&document->documents->lock) == 0);
    while (waitpid(document->pid, &status, 0) < 0 && errno == EINTR)
        ;
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

/* --- The response ------------------------------------------------------------------------------------------------- */

static struct slice map_file(int fd)
{
    struct stat file;
    CHECK(fstat(fd, &file) == 0);
    void *bytes = file.st_size == 0 ? MAP_FAILED : mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_SHARED, fd, 0);
    return bytes == MAP_FAILED ? slice_of("", 0) : slice_of(bytes, (size_t)file.st_size);
}

static void unmap_file(struct slice bytes)
{
    if (bytes.len > 0)
        CHECK(munmap((void *)(uintptr_t)bytes.data, bytes.len) == 0);
}

/* Generates a document and responds. The output is served even after a nonzero exit code, because `lapse` also exits
 * nonzero for a document that reports a problem. */
static void generate_document(struct document *document)
{
    struct console_exchange *exchange = document->exchange;
    int exit_code = start_process(document) ? wait_for(document) : -1;
    struct slice out = map_file(document->out), err = map_file(document->err);
    if (out.len > 0 && exit_code >= 0)
        exchange_respond(exchange, MHD_HTTP_OK, document->type, out);
    else {
        struct lapse_error error = {.code = LAPSE_INTERNAL, .message = "the document could not be generated"};
        const char *message;
        int code;
        json_t *reported = json_loadb((const char *)err.data, err.len, JSON_DISABLE_EOF_CHECK, NULL);
        if (json_unpack(reported, "{s:i, s:s}", "code", &code, "message", &message) == 0)
            (void)lapse_fail(&error, (enum lapse_code)code, "%s", message);
        json_decref(reported);
        user_client_explain_error(exchange->user, &error);
        exchange_fail(exchange, error.code, error.message);
    }
    unmap_file(out);
    unmap_file(err);
}

/* The output files exist only during the job, so a queued request and an unread response keep no descriptors. */
static void run_job(struct worker_job *job)
{
    struct document *document = CONTAINER_OF(job, struct document, job);
    document->out = memfd_create("document", MFD_CLOEXEC);
    document->err = memfd_create("messages", MFD_CLOEXEC);
    if (document->out >= 0 && document->err >= 0)
        generate_document(document);
    else
        exchange_fail(document->exchange, LAPSE_UNAVAILABLE, "the console has too many open files; retry later");
    if (document->err >= 0)
        (void)close(document->err);
    if (document->out >= 0)
        (void)close(document->out);
    exchange_resume(document->exchange);
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static void add_argument(struct document *document, const char *argument)
{
    CHECK(document->n_arguments < ARGUMENTS_MAX - 1);
    document->arguments[document->n_arguments++] = argument;
}

/* Passes the URL parameter `name` as a flag. The string stays valid until the response has been sent. */
static void add_flag(struct document *document, const char *flag, const char *name)
{
    const char *value = exchange_argument(document->exchange, name);
    if (value == NULL || *value == '\0')
        return;
    add_argument(document, flag);
    add_argument(document, value);
}

/* Returns a job that runs `command` as the user, and whose output has the media type `type`. */
static struct document *command_new(struct console_exchange *exchange, const char *command, const char *type)
{
    struct document *document = mem_calloc(1, sizeof *document);
    document->documents = exchange->console->documents;
    document->exchange = exchange;
    document->job.run = run_job;
    document->job.owner = exchange->charge.owner;
    document->type = type;
    exchange->work = document;
    exchange->free_work = free;
    add_argument(document, "lapse");
    /* Pass all four connection flags, so that no profile or environment variable takes effect. */
    const char *const flags[][2] = {{"--endpoints", exchange->user->credentials.endpoints},
                                    {"--cert", exchange->user->credentials.certificate},
                                    {"--key", exchange->user->credentials.key},
                                    {"--ca", exchange->user->credentials.ca_file}};
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        add_argument(document, flags[i][0]);
        add_argument(document, flags[i][1]);
    }
    add_argument(document, command);
    return document;
}

static struct document *document_new(struct console_exchange *exchange, const char *command, const char *subcommand)
{
    const char *format = exchange_argument(exchange, "format");
    bool is_json = format != NULL && strcmp(format, "json") == 0;
    struct document *document = command_new(exchange, command, is_json ? EXCHANGE_JSON : EXCHANGE_HTML);
    if (subcommand != NULL)
        add_argument(document, subcommand);
    add_argument(document, "--format");
    add_argument(document, is_json ? "json" : "html");
    return document;
}

static void submit_document(struct document *document)
{
    struct console_exchange *exchange = document->exchange;
    exchange_wait(exchange);
    if (worker_pool_submit(document->documents->pool, &document->job))
        return;
    exchange_fail(exchange, LAPSE_UNAVAILABLE, "too many documents are being generated; retry later");
    exchange_resume(exchange);
}

void documents_serve_evidence(struct console_exchange *exchange)
{
    struct document *document = document_new(exchange, "evidence", NULL);
    if (exchange_argument(exchange, "all-sessions") != NULL)
        add_argument(document, "--all-sessions");
    add_argument(document, "--");
    add_argument(document, strrchr(exchange->path, '/') + 1);
    submit_document(document);
}

void documents_serve_report(struct console_exchange *exchange)
{
    struct document *document = document_new(exchange, "report", NULL);
    add_flag(document, "--from", "from");
    add_flag(document, "--to", "to");
    submit_document(document);
}

void documents_serve_campaign(struct console_exchange *exchange)
{
    struct document *document = document_new(exchange, "campaign", "show");
    add_argument(document, "--");
    add_argument(document, strrchr(exchange->path, '/') + 1);
    submit_document(document);
}

void documents_serve_who(struct console_exchange *exchange)
{
    const char *resource = exchange_argument(exchange, "resource");
    if (resource == NULL) {
        exchange_fail(exchange, LAPSE_INVALID_ARGUMENT,
                      "the query parameter \"resource\" is required, for example ?resource=db/prod/orders");
        return;
    }
    struct document *document = document_new(exchange, "audit", "who");
    add_flag(document, "--from", "from");
    add_flag(document, "--to", "to");
    add_argument(document, "--");
    add_argument(document, resource);
    submit_document(document);
}

void documents_serve_denials(struct console_exchange *exchange)
{
    struct document *document = command_new(exchange, "denials", EXCHANGE_JSON);
    add_argument(document, "--output");
    add_argument(document, "json");
    add_flag(document, "--resource", "resource");
    add_flag(document, "--since", "from");
    add_flag(document, "--until", "to");
    submit_document(document);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

struct documents *documents_new(const char *lapse_path)
{
    struct documents *documents = mem_calloc(1, sizeof *documents);
    documents->lapse_path = lapse_path;
    documents->environment = program_environment((const char *const[]){"LAPSE_ERRORS=json", NULL});
    TAILQ_INIT(&documents->running);
    CHECK(pthread_mutex_init(&documents->lock, NULL) == 0);
    documents->pool = worker_pool_new(WORKERS, LIMIT_AGENT_WAITING);
    return documents;
}

void documents_free(struct documents *documents)
{
    if (documents == NULL)
        return;
    struct document *document;
    CHECK(pthread_mutex_lock(&documents->lock) == 0);
    documents->ending = true;
    TAILQ_FOREACH (document, &documents->running, entry)
        (void)kill(document->pid, SIGTERM);
    CHECK(pthread_mutex_unlock(&documents->lock) == 0);
    worker_pool_end(documents->pool);
    worker_pool_free(documents->pool);
    CHECK(pthread_mutex_destroy(&documents->lock) == 0);
    free(documents->environment);
    free(documents);
}
