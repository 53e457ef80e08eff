#include "bench/harness/process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"

/* These port blocks and their lock files are the same as in tests/support/harness.py. */
#define PORT_FIRST 20000u
#define PORT_BLOCKS 120u
#define PORTS_BLOCK 100u
#define POLL_MS 10
#define TAIL_SIZE 200

/* --- finding ------------------------------------------------------------------------------------------------------ */

static bool is_program(const char *directory, size_t len, const char *program, char path[PROCESS_PATH_SIZE])
{
    int n = snprintf(path, PROCESS_PATH_SIZE, "%.*s/%s", (int)len, directory, program);
    return n > 0 && n < PROCESS_PATH_SIZE && access(path, X_OK) == 0;
}

bool process_find(const char *program, char path[PROCESS_PATH_SIZE])
{
    static const char *const beyond[] = {"/usr/sbin", "/sbin", "/usr/local/sbin"};
    const char *directories = getenv("PATH");
    while (directories != NULL && *directories != '\0') {
        size_t len = strcspn(directories, ":");
        if (len > 0 && is_program(directories, len, program, path))
            return true;
        directories += len + (directories[len] == ':');
    }
    for (size_t i = 0; i < ARRAY_LEN(beyond); i++)
        if (is_program(beyond[i], strlen(beyond[i]), program, path))
            return true;
    return false;
}

bool process_find_own(const char *directory, const char *program, char path[PROCESS_PATH_SIZE])
{
    char self[PROCESS_PATH_SIZE], sibling[PROCESS_PATH_SIZE];
    const ssize_t n = readlink("/proc/self/exe", self, sizeof self);
    const char *slash = n > 0 ? memrchr(self, '/', (size_t)n) : NULL;
    snprintf(sibling, sizeof sibling, "../%s/%s", directory, program);
    return (slash != NULL && (is_program(self, (size_t)(slash - self), sibling, path) ||
                              is_program(self, (size_t)(slash - self), program, path))) ||
           process_find(program, path);
}

/* --- starting ----------------------------------------------------------------------------------------------------- */

/* Runs in the child after fork() or vfork(), so it may call only functions that are safe there. */
_Noreturn static void exec_child(pid_t parent, char *const *args, int log, void (*prepare)(void *arg), void *arg)
{
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) /* The parent died before prctl, so no signal will arrive. */
        _exit(126);
    int nothing = open("/dev/null", O_RDONLY);
    if (nothing < 0 || dup2(nothing, 0) < 0 || dup2(log, 1) < 0 || dup2(log, 2) < 0)
        _exit(126);
    if (prepare != NULL)
        prepare(arg);
    signal(SIGPIPE, SIG_DFL);
    execv(args[0], args);
    _exit(127);
}

/* Returns the child's process ID, or -1. It avoids fork() if possible, because copying the page tables would stall the
 * clients that are being measured. */
static pid_t spawn_child(char *const *args, int log, void (*prepare)(void *arg), void *arg)
{
    const pid_t parent = getpid(), pid = prepare == NULL ? vfork() : fork();
    if (pid == 0)
        exec_child(parent, args, log, prepare, arg);
    return pid;
}

lapse_result process_start(struct process *process, char *const *args, void (*prepare)(void *arg), void *arg,
                           struct lapse_error *error)
{
    CHECK(process->pid == 0);
    int log = open(process->log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (log < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", process->log, strerror(errno));
    const pid_t pid = spawn_child(args, log, prepare, arg);
    int failed = pid < 0 ? errno : 0;
    close(log);
    if (failed != 0)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "%s: fork: %s", process->name, strerror(failed));
    process->pid = pid;
    process->frozen = false;
    return lapse_ok();
}

/* Writes the end of the log as one line, for an error message. */
static void log_tail(const struct process *process, char out[TAIL_SIZE])
{
    FILE *file = fopen(process->log, "r");
    size_t n = 0;
    if (file != NULL) {
        if (fseek(file, -(long)(TAIL_SIZE - 1), SEEK_END) != 0)
            rewind(file);
        n = fread(out, 1, TAIL_SIZE - 1, file);
        fclose(file);
    }
    out[n] = '\0';
    for (char *at = out; *at != '\0'; at++)
        if (*at == '\n')
            *at = ' ';
}

static lapse_result fail_exited(struct process *process, int status, struct lapse_error *error)
{
    char tail[TAIL_SIZE];
    log_tail(process, tail);
    process->pid = 0;
    return lapse_fail(error, LAPSE_UNAVAILABLE, "%s exited with %s %d: ...%s", process->name,
                      WIFSIGNALED(status) ? "signal" : "code",
                      WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status), tail);
}

static lapse_result wait_for_exit(struct process *process, struct lapse_error *error)
{
    int status = 0;
    while (waitpid(process->pid, &status, 0) < 0)
        CHECK(errno == EINTR);
    if (!WIFEXITED(status) || WEXITSTATUS(status) != 0)
        return fail_exited(process, status, error);
    process->pid = 0;
    return lapse_ok();
}

lapse_result process_run(struct process *process, char *const *args, struct lapse_error *error)
{
    lapse_result result = process_start(process, args, NULL, NULL, error);
    return lapse_is_ok(result) ? wait_for_exit(process, error) : result;
}

lapse_result process_check(struct process *process, struct lapse_error *error)
{
    int status = 0;
    if (process->pid != 0 && waitpid(process->pid, &status, WNOHANG) == process->pid)
        return fail_exited(process, status, error);
    return lapse_ok();
}

/* --- Stopping ----------------------------------------------------------------------------------------------------- */

void process_kill(struct process *process)
{
    if (process->pid == 0)
        return;
    kill(process->pid, SIGKILL);
    while (waitpid(process->pid, NULL, 0) < 0 && errno == EINTR)
        ;
    process->pid = 0;
}

void process_end(struct process *process, uint32_t grace_ms)
{
    int64_t until_ms = clock_boot_ms() + grace_ms;
    if (process->pid == 0)
        return;
    process_thaw(process);
    kill(process->pid, SIGTERM);
    while (waitpid(process->pid, NULL, WNOHANG) == 0) {
        if (clock_boot_ms() >= until_ms) {
            process_kill(process);
            return;
        }
        uv_sleep(POLL_MS);
    }
    process->pid = 0;
}

void process_freeze(struct process *process)
{
    if (process->pid != 0 && kill(process->pid, SIGSTOP) == 0)
        process->frozen = true;
}

void process_thaw(struct process *process)
{
    if (process->pid != 0 && process->frozen && kill(process->pid, SIGCONT) == 0)
        process->frozen = false;
}

/* --- Resource usage ----------------------------------------------------------------------------------------------- */

uint64_t process_resident(const struct process *process)
{
    char path[64];
    unsigned long long size, resident = 0;
    if (process->pid == 0)
        return 0;
    snprintf(path, sizeof path, "/proc/%d/statm", (int)process->pid);
    FILE *file = fopen(path, "r");
    if (file == NULL)
        return 0;
    if (fscanf(file, "%llu %llu", &size, &resident) != 2)
        resident = 0;
    fclose(file);
    return resident * (uint64_t)sysconf(_SC_PAGESIZE);
}

uint64_t process_cpu_us(const struct process *process)
{
    clockid_t clock;
    struct timespec used;
    if (process->pid == 0 || clock_getcpuclockid(process->pid, &clock) != 0 || clock_gettime(clock, &used) != 0)
        return 0;
    return (uint64_t)used.tv_sec * 1000000 + (uint64_t)used.tv_nsec / 1000;
}

/* --- directories and ports ---------------------------------------------------------------------------------------- */

lapse_result directory_make(char path[PROCESS_PATH_SIZE], struct lapse_error *error)
{
    const char *parent = getenv("TMPDIR");
    int n = snprintf(path, PROCESS_PATH_SIZE - 64, "%s/lapse-bench-XXXXXX", parent != NULL ? parent : "/tmp");
    if (n >= PROCESS_PATH_SIZE - 64)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the path in TMPDIR is too long: use a shorter one");
    if (mkdtemp(path) == NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s", path, strerror(errno));
    return lapse_ok();
}

static int remove_one(const char *path, const struct stat *status, int type, struct FTW *place)
{
    (void)status, (void)type, (void)place;
    return remove(path);
}

void directory_remove(const char *path)
{
    if (path[0] != '\0')
        (void)nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

lapse_result file_write(const char *directory, const char *name, struct slice text, struct lapse_error *error)
{
    char path[PROCESS_PATH_SIZE + 32];
    snprintf(path, sizeof path, "%s/%s", directory, name);
    FILE *file = fopen(path, "w");
    bool ok = file != NULL && fwrite(text.data, 1, text.len, file) == text.len;
    ok = file != NULL && fclose(file) == 0 && ok && chmod(path, 0644) == 0;
    return ok ? lapse_ok() : lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s", path);
}

bool port_is_listening(uint16_t port)
{
    const struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const bool ok = fd >= 0 && connect(fd, (const struct sockaddr *)&address, sizeof address) == 0;
    if (fd >= 0)
        close(fd);
    return ok;
}

static bool port_is_free(uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
    bool ok = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
              bind(fd, (struct sockaddr *)&address, sizeof address) == 0;
    if (fd >= 0)
        close(fd);
    return ok;
}

/* Reserves a block of ports against other local benchmarks and tests until this process exits. Returns its first port,
 * or 0 if all blocks are in use. */
static uint32_t reserve_port_block(void)
{
    for (uint32_t i = 0; i < PORT_BLOCKS; i++) {
        uint32_t first = PORT_FIRST + ((uint32_t)getpid() + i) % PORT_BLOCKS * PORTS_BLOCK;
        struct sockaddr_un name = {.sun_family = AF_UNIX}; /* An abstract socket, as in tests/support/harness.py. */
        int length = snprintf(name.sun_path + 1, sizeof name.sun_path - 1, "lapse-ports-%u", first);
        int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (fd >= 0 && bind(fd, (struct sockaddr *)&name, offsetof(struct sockaddr_un, sun_path) + 1 + length) == 0)
            return first;
        if (fd >= 0)
            close(fd);
    }
    return 0;
}

lapse_result ports_find(uint16_t *ports, uint32_t n, struct lapse_error *error)
{
    static uint32_t first, next;
    if (first == 0)
        first = reserve_port_block();
    for (uint32_t i = 0, tried = 0; i < n && first != 0; tried++) {
        if (tried == PORTS_BLOCK)
            return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "no free ports found at or above %u", first);
        ports[i] = (uint16_t)(first + next++ % PORTS_BLOCK);
        i += port_is_free(ports[i]);
    }
    return first != 0 ? lapse_ok()
                      : lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "all ports from %u to %u are in use", PORT_FIRST,
                                   PORT_FIRST + PORT_BLOCKS * PORTS_BLOCK - 1);
}
