#include "client/agent/connections/privileged_helper.h"

#include <errno.h>
#include <linux/capability.h>
#include <netinet/in.h>
#include <seccomp.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/capabilities.h"
#include "base/check.h"
#include "client/agent/connections/sockets.h"

struct privileged_helper {
    int fd;
    pid_t pid;
};

struct close_request {
    struct agent_connection connection;
    uint64_t cookie;
};

/* --- Capabilities of the calling thread --------------------------------------------------------------------------- */

bool helper_has_capability(uint32_t capability)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
    return syscall(SYS_capget, &header, sets) == 0 &&
           (sets[CAP_TO_INDEX(capability)].effective & CAP_TO_MASK(capability)) != 0;
}

lapse_result helper_drop_capabilities(bool has_privileged_port, struct lapse_error *error)
{
    /* With hidepid, /proc hides a process from readers that have fewer capabilities. A root agent keeps the
     * capability, because it must see sshd and sudo. */
    const uint64_t unused = has_privileged_port || geteuid() == 0 ? 0 : 1ULL << CAP_NET_BIND_SERVICE;
    if (capabilities_keep(~(1ULL << CAP_NET_ADMIN | unused)))
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot drop the agent's capabilities: %s", strerror(errno));
}

/* --- The helper process ------------------------------------------------------------------------------------------- */

/* Tests the permission by destroying a private listener. Returns 0 on success, or an errno. */
static int try_closing(struct sockets *sockets)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    uint64_t cookie = 0;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || bind(fd, (struct sockaddr *)&address, len) != 0 || listen(fd, 1) != 0 ||
        getsockname(fd, (struct sockaddr *)&address, &len) != 0 ||
        getsockopt(fd, SOL_SOCKET, SO_COOKIE, &cookie, &(socklen_t){sizeof cookie}) != 0)
        return errno;
    struct agent_connection listener = {.family = AF_INET, .server_port = ntohs(address.sin_port)};
    memcpy(listener.server, &address.sin_addr, sizeof address.sin_addr);
    int failed = sockets_destroy(sockets, &listener, cookie);
    (void)close(fd);
    return failed;
}

/* Allows the system calls of the crash handler (base/crash.c). None of them can affect another process. */
static bool allow_crash_report(scmp_filter_ctx filter)
{
    static const int calls[] = {SCMP_SYS(getpid), SCMP_SYS(gettid), SCMP_SYS(rt_sigaction), SCMP_SYS(rt_sigprocmask),
                                SCMP_SYS(timer_settime)};
    for (size_t i = 0; i < ARRAY_LEN(calls); i++)
        if (seccomp_rule_add(filter, SCMP_ACT_ALLOW, calls[i], 0) != 0)
            return false;
    return seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(tgkill), 1, SCMP_A0(SCMP_CMP_EQ, getpid())) == 0 &&
           seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(timer_create), 1, SCMP_A0(SCMP_CMP_EQ, CLOCK_MONOTONIC)) ==
               0;
}

/* Restricts the process to the system calls read, write and exit_group, and to those of a crash report. */
static bool confine_process(void)
{
    static const int calls[] = {SCMP_SYS(read), SCMP_SYS(write), SCMP_SYS(exit_group)};
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_KILL_PROCESS);
    bool ok = filter != NULL && capabilities_keep(1ULL << CAP_NET_ADMIN) && prctl(PR_SET_DUMPABLE, 0) == 0;
    for (size_t i = 0; i < ARRAY_LEN(calls) && ok; i++)
        ok = seccomp_rule_add(filter, SCMP_ACT_ALLOW, calls[i], 0) == 0;
    return ok && allow_crash_report(filter) && seccomp_load(filter) == 0; /* Loading also sets no_new_privs. */
}

bool helper_has_port(const struct helper_ports *ports, uint16_t port)
{
    for (uint32_t i = 0; i < ports->n; i++)
        if (ports->ports[i] == port)
            return true;
    return false;
}

/* Closes the TCP socket with this cookie. Returns 0 if it can carry no more data, or an errno. */
static int close_socket(struct sockets *sockets, const struct close_request *request)
{
    struct agent_connection connection = request->connection;
    struct socket_found found;
    connection.mptcp_token = 0;
    if (sockets_is_gone(sockets, &connection, request->cookie))
        return 0;
    /* Without a connection, the kernel would select the listener. */
    const int failed = sockets_lookup(sockets, &connection, &found) == SOCKET_OPEN
                           ? sockets_destroy(sockets, &connection, request->cookie)
                           : EBUSY;
    /* The connection may also have ended on its own in the meantime. */
    if (sockets_is_gone(sockets, &connection, request->cookie))
        return 0;
    if (failed != 0)
        return failed == ENOENT ? EBUSY : failed;
    /* An orphan that remains has no process to read from it, and no more data to send. */
    return found.is_orphan ? 0 : EBUSY;
}

/* Closes a connection. Returns 0 if it is gone, or an errno. The request is not trusted, because the agent may be
 * compromised. */
static int execute_request(struct sockets *sockets, const struct helper_ports *ports,
                           const struct close_request *request)
{
    const struct agent_connection *connection = &request->connection;
    if (!helper_has_port(ports, connection->server_port))
        return EACCES;
    int failed = close_socket(sockets, request);
    if (failed != 0 || connection->mptcp_token == 0)
        return failed;
    failed = sockets_destroy_subflows(sockets, connection);
    return failed != 0 || sockets_is_gone(sockets, connection, request->cookie) ? failed : EINPROGRESS;
}

/* Runs the helper. Only the agent holds the other end of the socket, so the helper exits when the agent does. */
static _Noreturn void run_helper(int fd, const struct helper_ports *ports)
{
    struct sockets sockets;
    struct close_request request;
    (void)signal(SIGTERM, SIG_IGN); /* systemd signals all processes, but the agent still has connections to close. */
    (void)signal(SIGINT, SIG_IGN);
    (void)signal(SIGUSR2, SIG_IGN);
    /* The descriptors of a predecessor (client/agent/handover/handover.h) must not stay open in this process. */
    for (int other = STDERR_FILENO + 1; other < fd; other++)
        (void)close(other);
    closefrom(fd + 1);
    int status = !sockets_open(&sockets) ? errno : try_closing(&sockets);
    if (status == 0 && !sockets_can_list_multipath(&sockets))
        status = ENOPKG;
    if (status == 0 && !confine_process())
        status = ENOSYS;
    bool is_sent = write(fd, &status, sizeof status) == (ssize_t)sizeof status && status == 0;
    while (is_sent && read(fd, &request, sizeof request) == (ssize_t)sizeof request) {
        status = execute_request(&sockets, ports, &request);
        is_sent = write(fd, &status, sizeof status) == (ssize_t)sizeof status;
    }
    _exit(0);
}

/* --- The agent's side --------------------------------------------------------------------------------------------- */

/* Reads the helper's status. Returns ESRCH if the helper has exited. */
static int read_status(const struct privileged_helper *helper)
{
    int status = 0;
    ssize_t n;
    do
        n = read(helper->fd, &status, sizeof status);
    while (n < 0 && errno == EINTR);
    return n == (ssize_t)sizeof status ? status : ESRCH;
}

static const char *describe_fault(int fault)
{
    switch (fault) {
    case EPERM:
        return "the capability CAP_NET_ADMIN is missing";
    case EOPNOTSUPP:
        return "the kernel was built without CONFIG_INET_DIAG_DESTROY";
    case ENOPKG:
        return "the kernel cannot list Multipath TCP connections; load the module mptcp_diag, or set the sysctl "
               "net.mptcp.enabled to 0";
    case EINPROGRESS:
        return "it uses Multipath TCP, and the client can add subflows until the kernel drops the connection";
    case EACCES:
        return "the connection's port is not in connections.ports";
    case EBUSY:
        return "the kernel did not close the socket";
    case ENOSYS:
        return "the helper process cannot install its seccomp filter";
    default:
        return strerror(fault);
    }
}

lapse_result helper_start(const struct helper_ports *ports, struct privileged_helper **out, struct lapse_error *error)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create a socket pair: %s", strerror(errno));
    pid_t pid = fork();
    if (pid == 0) {
        (void)close(pair[0]);
        run_helper(pair[1], ports);
    }
    (void)close(pair[1]);
    struct privileged_helper *helper = mem_calloc(1, sizeof *helper);
    *helper = (struct privileged_helper){.fd = pair[0], .pid = pid};
    int fault = pid < 0 ? errno : read_status(helper);
    if (fault == 0) {
        *out = helper;
        return lapse_ok();
    }
    helper_stop(helper);
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "cannot close connections on connections.ports: %s. Fix that, or replace the ports with "
                      "point.termination = none to only check new access",
                      describe_fault(fault));
}

void helper_stop(struct privileged_helper *helper)
{
    if (helper == NULL)
        return;
    (void)close(helper->fd);
    if (helper->pid > 0)
        (void)waitpid(helper->pid, NULL, 0);
    free(helper);
}

bool helper_is_running(const struct privileged_helper *helper)
{
    return waitpid(helper->pid, NULL, WNOHANG) == 0;
}

lapse_result helper_close_connection(struct privileged_helper *helper, const struct agent_connection *connection,
                                     uint64_t cookie, struct lapse_error *error)
{
    const struct close_request request = {*connection, cookie};
    int fault = send(helper->fd, &request, sizeof request, MSG_NOSIGNAL) < 0 ? errno : read_status(helper);
    if (fault == 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot close the client's connection: %s",
                      fault == ESRCH || fault == EPIPE ? "the helper process that closes connections has exited"
                                                       : describe_fault(fault));
}
