#include "client/agent/handover/successor.h"

#include <errno.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "proto/command/exposure.h"

#define CHECK_VARIABLE "LAPSE_HANDOVER_CHECK"
#define RUNNING_PROGRAM "/proc/self/exe"

/* The unresolved paths come first, because an upgrade may change a symbolic link. */
void successor_find_program(char path[PATH_MAX])
{
    const char *const candidates[] = {(const char *)getauxval(AT_EXECFN), program_invocation_name};
    for (size_t i = 0; i < ARRAY_LEN(candidates); i++) {
        const char *name = candidates[i] == NULL ? NULL : strrchr(candidates[i], '/');
        if (name != NULL && strcmp(name, "/lapse-agent") == 0 && access(candidates[i], X_OK) == 0 &&
            slice_to_cstr(slice_str(candidates[i]), path, PATH_MAX))
            return;
    }
    const ssize_t len = readlink(RUNNING_PROGRAM, path, PATH_MAX - 1);
    path[len < 0 ? 0 : len] = '\0';
}

lapse_result successor_compare_keys(const char *key, struct slice other, struct lapse_error *error)
{
    for (const char *end; (end = strchr(key, '\n')) != NULL; key = end + 1)
        if (memmem(other.data, other.len, key, (size_t)(end + 1 - key)) == NULL)
            return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "the two processes differ in %.*s",
                              (int)strcspn(key, "="), key);
    return lapse_ok();
}

/* Returns a copy of the environment that also has `variable`. The caller frees the array. */
static char **extend_environment(char *variable)
{
    size_t n = 0;
    while (environ[n] != NULL)
        n++;
    char **extended = mem_calloc(n + 2, sizeof *extended);
    extended[0] = variable;
    memcpy(extended + 1, environ, n * sizeof *extended);
    return extended;
}

lapse_result successor_check_start(struct successor_check *check, const char *program, const char *file,
                                   struct lapse_error *error)
{
    const char *const arguments[] = {program, "--config", file, "--check-config", NULL};
    char variable[] = CHECK_VARIABLE "=1";
    posix_spawn_file_actions_t actions;
    pid_t pid;
    const int output = memfd_create("lapse-check", MFD_CLOEXEC);
    if (output < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create a memory file: %s", strerror(errno));
    char **environment = extend_environment(variable);
    CHECK(posix_spawn_file_actions_init(&actions) == 0);
    CHECK(posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO) == 0);
    CHECK(posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO) == 0);
    const int cause = posix_spawn(&pid, program, &actions, NULL, (char *const *)(uintptr_t)arguments, environment);
    (void)posix_spawn_file_actions_destroy(&actions);
    free(environment);
    if (cause != 0) {
        (void)close(output);
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot run %s: %s", program, strerror(cause));
    }
    *check = (struct successor_check){pid, output};
    return lapse_ok();
}

static lapse_result compare_scopes(struct slice scope, const char *output, struct lapse_error *error)
{
    const char *line = strstr(output, "\n" SUCCESSOR_SCOPE_PREFIX);
    if (line == NULL)
        return lapse_ok();
    const char *patterns = line + strlen("\n" SUCCESSOR_SCOPE_PREFIX);
    if (scope_covers(slice_of(patterns, strcspn(patterns, "\n")), scope))
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "the new point.scope does not cover the current one, %.*s",
                      (int)scope.len, (const char *)scope.data);
}

lapse_result successor_check_poll(struct successor_check *check, const char *key, struct slice scope,
                                  struct lapse_error *error)
{
    char output[2 * SUCCESSOR_KEY_SIZE];
    int status = 0;
    if (waitpid(check->pid, &status, WNOHANG) == 0)
        return lapse_ok();
    const ssize_t len = pread(check->output, output, sizeof output - 1, 0);
    output[len < 0 ? 0 : len] = '\0';
    (void)close(check->output);
    check->pid = 0;
    if (status != 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "the check of the configuration has failed: %.*s",
                          (int)strcspn(output, "\n"), output);
    const lapse_result result = successor_compare_keys(key, slice_str(output), error);
    return lapse_is_ok(result) ? compare_scopes(scope, output, error) : result;
}

void successor_check_cancel(struct successor_check *check)
{
    if (check->pid == 0)
        return;
    (void)kill(check->pid, SIGKILL);
    (void)waitpid(check->pid, NULL, 0);
    (void)close(check->output);
    check->pid = 0;
}

bool successor_is_check(void)
{
    return getenv(CHECK_VARIABLE) != NULL;
}

void successor_execute(const char *program, const char *file, char *variable)
{
    const char *const arguments[] = {program, "--config", file, NULL};
    char **environment = extend_environment(variable);
    (void)execve(program, (char *const *)(uintptr_t)arguments, environment);
    (void)execve(RUNNING_PROGRAM, (char *const *)(uintptr_t)arguments, environment);
    free(environment);
}
