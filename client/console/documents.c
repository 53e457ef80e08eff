/* How a request gets its document:
 *
 *   exchange waits --> worker: lapse evidence ... --format html, its output in memory --> exchange resumed */
#include "client/console/documents.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "client/console/internal.h"
#include "base/worker_pool.h"
#include "client/lib/program/program.h"
#include "client/enforce/common/limits.h"

#define WORKERS 4
#define ARGUMENTS_MAX 32

struct document {
    struct worker_job job;
    TAILQ_ENTRY(document) entry;
    struct documents *documents;
    struct exchange *exchange;
    const char *arguments[ARGUMENTS_MAX];
    size_t n_arguments;
    const char *type;
    int out, err; /* files in memory */
    pid_t pid;
};

struct documents {
    const char *lapse_path;
    struct worker_pool *pool;
    pthread_mutex_t lock; /* the rest */
    TAILQ_HEAD(, document) running;
    bool ending;
    char **environment; /* for the processes: this one's, with errors as JSON */
};

/* ---- The process */

/* The process receives the signals that this one blocks. It is in the same process group: Ctrl-C ends both. */
static int spawn(struct document *document)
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

static bool begin(struct document *document)
{
    struct documents *documents = document->documents;
    CHECK(pthread_mutex_lock(&documents->lock) == 0);
    bool begun = !documents->ending && spawn(document) == 0;
    if (begun)
        TAILQ_INSERT_TAIL(&documents->running, document, entry);
    CHECK(pthread_mutex_unlock(&documents->lock) == 0);
    return begun;
}

/* Keeps the process a zombie until it is off the list, so that its id can't belong to another process when it is
 * killed. */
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

/* ---- The answer */

static struct slice map(int fd)
{
    struct stat file;
    CHECK(fstat(fd, &file) == 0);
    void *bytes = file.st_size == 0 ? MAP_FAILED : mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_SHARED, fd, 0);
    return bytes == MAP_FAILED ? slice_of("", 0) : slice_of(bytes, (size_t)file.st_size);
}

static void unmap(struct slice bytes)
{
    if (bytes.len > 0)
        CHECK(munmap((void *)(uintptr_t)bytes.data, bytes.len) == 0);
}

/* A document may report a problem: then the exit code isn't 0, either. */
static void run(struct worker_job *job)
{
    struct document *document = CONTAINER_OF(job, struct document, job);
    struct exchange *exchange = document->exchange;
    int exit_code = begin(document) ? wait_for(document) : -1;
    struct slice out = map(document->out), err = map(document->err);
    if (out.len > 0 && exit_code >= 0)
        exchange_answer(exchange, MHD_HTTP_OK, document->type, out);
    else {
        struct lapse_error error = {.code = LAPSE_INTERNAL, .message = "the document could not be made"};
        const char *message;
        int code;
        json_t *told = json_loadb((const char *)err.data, err.len, JSON_DISABLE_EOF_CHECK, NULL);
        if (json_unpack(told, "{s:i, s:s}", "code", &code, "message", &message) == 0)
            (void)lapse_fail(&error, (enum lapse_code)code, "%s", message);
        json_decref(told);
        person_explain(exchange->person, &error);
        exchange_fail(exchange, error.code, error.message);
    }
    unmap(out);
    unmap(err);
    exchange_resume(exchange);
}

/* ---- Asking for one */

static void document_free(void *work)
{
    struct document *document = work;
    (void)close(document->out);
    (void)close(document->err);
    free(document);
}

static void add(struct document *document, const char *argument)
{
    CHECK(document->n_arguments < ARGUMENTS_MAX - 1);
    document->arguments[document->n_arguments++] = argument;
}

/* Passes an argument of the URL on as a flag. The exchange keeps the text until it is answered. */
static void add_flag(struct document *document, const char *flag, const char *name)
{
    const char *value = exchange_argument(document->exchange, name);
    if (value == NULL || *value == '\0')
        return;
    add(document, flag);
    add(document, value);
}

static struct document *document_new(struct exchange *exchange, const char *command, const char *subcommand)
{
    struct document *document = mem_calloc(1, sizeof *document);
    const char *format = exchange_argument(exchange, "format");
    bool is_json = format != NULL && strcmp(format, "json") == 0;
    document->documents = exchange->console->documents;
    document->exchange = exchange;
    document->job.run = run;
    document->type = is_json ? EXCHANGE_JSON : EXCHANGE_HTML;
    document->out = memfd_create("document", MFD_CLOEXEC);
    document->err = memfd_create("messages", MFD_CLOEXEC);
    exchange->work = document;
    exchange->free_work = document_free;
    add(document, "lapse");
    /* All four, so that neither a profile nor the environment counts. */
    const char *const flags[][2] = {{"--endpoints", exchange->person->credentials.endpoints},
                                    {"--cert", exchange->person->credentials.certificate},
                                    {"--key", exchange->person->credentials.key},
                                    {"--ca", exchange->person->credentials.authorities}};
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        add(document, flags[i][0]);
        add(document, flags[i][1]);
    }
    add(document, command);
    if (subcommand != NULL)
        add(document, subcommand);
    add(document, "--format");
    add(document, is_json ? "json" : "html");
    return document;
}

static void submit(struct document *document)
{
    struct exchange *exchange = document->exchange;
    exchange_wait(exchange);
    if (worker_pool_submit(document->documents->pool, &document->job))
        return;
    exchange_fail(exchange, LAPSE_UNAVAILABLE, "too many documents are being made: try again");
    exchange_resume(exchange);
}

void documents_serve_evidence(struct exchange *exchange)
{
    struct document *document = document_new(exchange, "evidence", NULL);
    add(document, "--");
    add(document, strrchr(exchange->path, '/') + 1);
    submit(document);
}

void documents_serve_report(struct exchange *exchange)
{
    struct document *document = document_new(exchange, "report", NULL);
    add_flag(document, "--from", "from");
    add_flag(document, "--to", "to");
    submit(document);
}

void documents_serve_campaign(struct exchange *exchange)
{
    struct document *document = document_new(exchange, "campaign", "show");
    add(document, "--");
    add(document, strrchr(exchange->path, '/') + 1);
    submit(document);
}

void documents_serve_who(struct exchange *exchange)
{
    const char *resource = exchange_argument(exchange, "resource");
    if (resource == NULL) {
        exchange_fail(exchange, LAPSE_INVALID_ARGUMENT, "name the resource: ?resource=db/prod/orders");
        return;
    }
    struct document *document = document_new(exchange, "audit", "who");
    add_flag(document, "--from", "from");
    add_flag(document, "--to", "to");
    add(document, "--");
    add(document, resource);
    submit(document);
}

/* ---- Life */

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
