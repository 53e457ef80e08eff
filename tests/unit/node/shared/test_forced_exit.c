/* Tests the forced exit of a process whose threads hang. */
#include <sys/socket.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

#include "node/shared/forced_exit.h"
#include "tests/unit/unit.h"

Test(forced_exit, a_process_that_hangs_exits_in_time_with_the_code_for_disk_faults, .exit_code = EX_IOERR,
     .timeout = 60)
{
    forced_exit_after(20);
    forced_exit_after(3600 * 1000); /* The second call must not postpone the exit. */
    for (;;)
        (void)pause();
}

/* Another process still holds the same socket, as a thread that hangs in the kernel would. */
Test(forced_exit, connected_peers_notice_the_exit_although_the_socket_stays_open, .timeout = 60)
{
    int pair[2], status = 0;
    char byte;
    expect_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
    pid_t child = fork();
    if (child == 0)
        forced_exit("a test");
    expect_eq(waitpid(child, &status, 0), child);
    expect(WIFEXITED(status) && WEXITSTATUS(status) == EX_IOERR);
    expect_eq(read(pair[0], &byte, 1), 0);
    expect_eq(close(pair[0]) + close(pair[1]), 0);
}
