/* Tests the messages on the agent's local socket, and how related processes are found. */
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/agent/sessions/local_message.h"
#include "client/agent/sessions/local_processes.h"
#include "tests/unit/unit.h"

/* --- Messages ----------------------------------------------------------------------------------------------------- */

static bool parse_request(const char *text, struct local_request *request, struct lapse_error *error)
{
    return lapse_is_ok(local_request_parse(slice_str(text), request, error));
}

Test(agent_local, a_session_starts_with_all_fields_of_the_request)
{
    struct local_request request;
    struct lapse_error error;
    expect(parse_request("{\"op\":\"session_begin\",\"subject\":\"user:a\",\"resource\":\"host/b\",\"action\":\"sudo\","
                         "\"grant\":\"g\",\"description\":\"d\",\"end_processes\":true,\"address\":\"192.0.2.1\"}",
                         &request, &error),
           "%s", error.message);
    expect_eq(request.op, LOCAL_SESSION_BEGIN);
    expect_str_eq(request.check.subject, "user:a");
    expect_str_eq(request.check.address, "192.0.2.1");
    expect_str_eq(request.grant, "g");
    expect_str_eq(request.description, "d");
    expect(request.end_processes);
}

Test(agent_local, a_malformed_request_is_rejected)
{
    static const char *const wrong[] = {
        "",
        "1",
        "{\"op\":\"chec\"}",
        "{\"op\":\"check\",\"end_processes\":true}",
        "{\"op\":\"check\",\"subject\":1}",
        "{\"op\":\"session_begin\",\"end_processes\":1}",
        "{\"op\":\"session_end\",\"session\":\"a\",\"subject\":\"user:a\"}",
        "{\"op\":\"session_end\",\"session\":\"0123456789012345678901234567890123\"}",
        "{\"op\":\"check\"} {}",
    };
    struct local_request request;
    struct lapse_error error;
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        expect_not(parse_request(wrong[i], &request, &error), "%s was taken", wrong[i]);
        expect_eq(error.code, LAPSE_INVALID_ARGUMENT);
    }
}

/* --- Processes ---------------------------------------------------------------------------------------------------- */

static bool is_marked(const struct process_table *table, pid_t pid)
{
    const struct local_process *process = process_table_find(table, pid);
    return process != NULL && process->counted;
}

Test(agent_local, descendants_are_found_at_any_depth)
{
    struct local_process rows[] = {{.pid = 5, .parent = 1, .start = 1}, {.pid = 6, .parent = 9, .start = 4},
                                   {.pid = 7, .parent = 1, .start = 1}, {.pid = 8, .parent = 5, .start = 2},
                                   {.pid = 9, .parent = 8, .start = 3}, {.pid = 10, .parent = 7, .start = 3}};
    struct process_table table = {.rows = rows, .n = 6, .capacity = 6};
    process_table_find(&table, 5)->counted = true;
    process_table_mark(&table);
    expect(is_marked(&table, 8) && is_marked(&table, 9) && is_marked(&table, 6));
    expect_not(is_marked(&table, 7) || is_marked(&table, 10));
    process_table_unmark(&table);
    expect_not(is_marked(&table, 5) || is_marked(&table, 6));
}

Test(agent_local, a_process_older_than_its_parent_is_not_a_child)
{
    struct local_process rows[] = {{.pid = 5, .parent = 1, .start = 9}, {.pid = 6, .parent = 5, .start = 8}};
    struct process_table table = {.rows = rows, .n = 2, .capacity = 2};
    rows[0].counted = true;
    process_table_mark(&table);
    expect_not(is_marked(&table, 6), "a process would be killed that only has a number for its parent");
}

static pid_t start_sleeper(void)
{
    pid_t pid = fork();
    if (pid == 0)
        for (;;)
            (void)pause();
    return pid;
}

Test(agent_local, a_handle_does_not_refer_to_another_process_with_the_same_pid)
{
    struct local_process process;
    struct process_handle handle;
    pid_t pid = start_sleeper();
    expect(process_read(pid, &process));
    expect_eq(process.parent, getpid());
    process.start++;
    expect_not(process_open(&process, &handle), "another process that had this number was taken for this one");
    process.start--;
    expect(process_open(&process, &handle));
    expect(process_is_alive(&handle));
    expect(process_signal(&handle, SIGKILL));
    expect_eq(waitpid(pid, NULL, 0), pid);
    expect_not(process_is_alive(&handle));
    expect(process_signal(&handle, SIGKILL), "signalling a process that has ended is not a failure");
    process_close(&handle);
    expect_not(process_open(&process, &handle));
}

Test(agent_local, a_process_that_is_newer_than_the_table_is_added_in_order)
{
    struct process_table table = {0};
    expect(process_table_read(&table));
    const size_t n = table.n;
    const pid_t first = start_sleeper(), second = start_sleeper();
    process_table_include(&table, second)->counted = true;
    process_table_include(&table, first)->counted = true;
    expect(is_marked(&table, first) && is_marked(&table, second) && process_table_include(&table, first)->counted);
    expect(process_table_include(&table, 0) == NULL);
    expect_eq(table.n, n + 2);
    process_table_free(&table);
    expect(kill(first, SIGKILL) == 0 && kill(second, SIGKILL) == 0);
    while (wait(NULL) > 0) {
    }
}

Test(agent_local, the_process_table_lists_children_and_dead_processes)
{
    struct process_table table = {0};
    siginfo_t info;
    pid_t living = start_sleeper(), dead = start_sleeper();
    expect_eq(kill(dead, SIGKILL), 0);
    expect_eq(waitid(P_PID, (id_t)dead, &info, WEXITED | WNOWAIT), 0);
    expect(process_table_read(&table));
    process_table_find(&table, getpid())->counted = true;
    process_table_mark(&table);
    expect(is_marked(&table, living) && !process_table_find(&table, living)->zombie);
    expect(is_marked(&table, dead) && process_table_find(&table, dead)->zombie);
    process_table_free(&table);
    expect_eq(kill(living, SIGKILL), 0);
    while (wait(NULL) > 0) {
    }
}
