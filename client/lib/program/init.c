#include "client/lib/program/init.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/escaped_output.h"

/* How long process 1 waits for orphans after the command has exited. It equals TimeoutStopSec of
 * lapse-proxy.service. */
#define ORPHANS_MS 30000

/* The command's end of a socket pair, or -1. Process 1 never reads from the other end, so a file that is sent to it
 * stays open in its receive queue until it exits. */
static int init_socket = -1;

bool init_keep_file_open(int fd)
{
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof fd)] = {0};
    struct msghdr message = {.msg_control = control, .msg_controllen = sizeof control};
    struct cmsghdr *header = (struct cmsghdr *)control;
    *header = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(header), &fd, sizeof fd);
    return init_socket >= 0 && sendmsg(init_socket, &message, MSG_DONTWAIT | MSG_NOSIGNAL) == 0;
}

void init_run_as_pid_one(void)
{
    int ends[2];
    sigset_t all, before;
    if (getpid() != 1)
        return;
    CHECK(sigfillset(&all) == 0 && sigprocmask(SIG_SETMASK, &all, &before) == 0);
    (void)signal(SIGCHLD, SIG_DFL); /* If SIGCHLD is ignored, waitpid returns no exit code. */
    pid_t command = socketpair(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (command == 0) {
        (void)close(ends[0]);
        init_socket = ends[1];
        CHECK(sigprocmask(SIG_SETMASK, &before, NULL) == 0);
        return;
    }
    if (command < 0) {
        output_escaped(stderr, "lapse: cannot start a process: %s; raise the container's process limit\n",
                       strerror(errno));
        _exit(1);
    }
    int code = 0, status;
    for (int64_t until_ms = INT64_MAX; clock_boot_ms() < until_ms;) {
        siginfo_t info;
        int got = sigtimedwait(&all, &info, &(struct timespec){.tv_sec = 1});
        /* Do not forward signals from the terminal, because the command has already received them. */
        if (got > 0 && got != SIGCHLD && command != 0 && info.si_code != SI_KERNEL)
            (void)kill(command, got);
        pid_t ended;
        while ((ended = waitpid(-1, &status, WNOHANG)) > 0) {
            if (ended != command)
                continue;
            code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
            command = 0;
            until_ms = clock_boot_ms() + ORPHANS_MS;
        }
        if (ended < 0)
            break;
    }
    _exit(code);
}
