/* Tests which terminal receives which notice when a session is terminated, using processes on a pseudo-terminal. */
#include <fcntl.h>
#include <poll.h>
#include <pty.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "client/agent/sessions/session_terminal.h"
#include "client/limits.h"
#include "tests/unit/unit.h"

static const struct agent_check_request question = {.resource = "host/web1", .action = "sudo"};

/* Starts a process on its own terminal. The process reads nothing. With `streams`, it keeps the terminal open. */
static pid_t start_process(int *terminal, bool streams)
{
    int ready[2];
    char byte;
    expect_eq(pipe(ready), 0);
    pid_t pid = forkpty(terminal, NULL, NULL, NULL);
    if (pid == 0) {
        for (int i = 0; i < 3 && !streams; i++)
            dup2(ready[1], i);
        (void)!write(ready[1], "", 1);
        pause();
        _exit(0);
    }
    expect_eq(read(ready[0], &byte, 1), 1);
    close(ready[0]);
    close(ready[1]);
    return pid;
}

static void notify_terminal(pid_t pid, const char *notice)
{
    struct process_table table = {0};
    expect(process_table_read(&table));
    process_table_find(&table, pid)->counted = true;
    process_table_mark(&table);
    session_notify_terminals(&table, notice);
    process_table_free(&table);
}

static const char *read_all(int terminal)
{
    static char text[4096];
    struct pollfd poller = {.fd = terminal, .events = POLLIN};
    ssize_t n = poll(&poller, 1, 200) == 1 ? read(terminal, text, sizeof text - 1) : 0;
    text[n > 0 ? n : 0] = '\0';
    return text;
}

static void stop_process(pid_t pid, int terminal)
{
    kill(pid, SIGKILL);
    waitpid(pid, NULL, 0);
    close(terminal);
}

Test(session_terminal, the_user_sees_the_termination_reason_without_control_characters)
{
    int terminal;
    const struct lapse_guard_termination ending = {.reason = "REVOKED", .detail = "laptop lost\x1b[2J\n"};
    char *notice = session_notice(&question, &ending);
    pid_t pid = start_process(&terminal, true);
    notify_terminal(pid, notice);
    const char *text = read_all(terminal);
    expect_not_null(strstr(text, "lapse: your access to host/web1 (sudo) has ended: it was revoked: laptop lost<"),
                    "%s", text);
    expect_null(strchr(text, '\x1b'));
    free(notice);
    stop_process(pid, terminal);
}

Test(session_terminal, a_warning_shows_the_remaining_time)
{
    char *notice = session_notice(
        &question, &(struct lapse_guard_termination){.grant = "01JD", .reason = "EXPIRED", .left_ms = 299000});
    expect_not_null(strstr(notice, "expires in 5 minutes"), "%s", notice);
    expect_not_null(strstr(notice, "lapse extend 01JD"), "%s", notice);
    free(notice);
}

Test(session_terminal, nothing_is_written_to_a_terminal_that_no_process_of_the_session_has_open)
{
    int terminal;
    pid_t pid = start_process(&terminal, false);
    notify_terminal(pid, "for whom?");
    expect_str_eq(read_all(terminal), "");
    stop_process(pid, terminal);
}

Test(session_terminal, an_unread_terminal_does_not_block)
{
    int terminal;
    static char long_notice[LIMIT_LOCAL_MESSAGE];
    memset(long_notice, 'x', sizeof long_notice - 1);
    pid_t pid = start_process(&terminal, true);
    for (int i = 0; i < 20; i++)
        notify_terminal(pid, long_notice);
    stop_process(pid, terminal);
}
