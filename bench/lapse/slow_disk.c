#include "bench/lapse/slow_disk.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "bench/harness/loop.h"

/* Maximum number of suspended calls. Each thread of the process has at most one. */
#define CALLS_MAX 64
#define IDLE_POLL_MS 100

struct slow_disk {
    int listener;
    const atomic_uint *delay_ms;
    atomic_bool is_stopping;
    uv_thread_t thread;
    struct {
        uint64_t id;
        int64_t due_ns;
    } calls[CALLS_MAX];
    size_t n_calls;
};

/* A message of one byte that carries a file descriptor. */
struct descriptor_message {
    struct msghdr header;
    struct iovec vector;
    char byte;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
};

/* Initializes the message, and returns the location of its descriptor. */
static void *init_message(struct descriptor_message *message)
{
    *message = (struct descriptor_message){.vector = {&message->byte, 1}};
    message->header = (struct msghdr){.msg_iov = &message->vector,
                                      .msg_iovlen = 1,
                                      .msg_control = message->control,
                                      .msg_controllen = sizeof message->control};
    struct cmsghdr *control = CMSG_FIRSTHDR(&message->header);
    *control = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    return CMSG_DATA(control);
}

/* Runs in the child. Installs the filter, and sends its listener through the socket that `arg` points to. */
static void install_filter(void *arg)
{
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 1, 0), BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
    struct descriptor_message message;
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    const int listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER,
                                      &(struct sock_fprog){ARRAY_LEN(filter), filter});
    memcpy(init_message(&message), &listener, sizeof listener);
    if (listener < 0 || sendmsg(*(const int *)arg, &message.header, 0) != 1)
        _exit(125);
}

static void receive_call(struct slow_disk *disk)
{
    struct seccomp_notif call = {0};
    if (ioctl(disk->listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0)
        return;
    CHECK(disk->n_calls < CALLS_MAX);
    disk->calls[disk->n_calls].id = call.id;
    disk->calls[disk->n_calls++].due_ns = bench_now_ns() + atomic_load(disk->delay_ms) * BENCH_NS_PER_MS;
}

/* Lets the calls that are due continue. Returns the milliseconds until the next call is due. */
static int resume_calls(struct slow_disk *disk)
{
    int64_t wait_ns = IDLE_POLL_MS * BENCH_NS_PER_MS;
    for (size_t i = disk->n_calls; i-- > 0;) {
        struct seccomp_notif_resp response = {.id = disk->calls[i].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        const int64_t left_ns = disk->calls[i].due_ns - bench_now_ns();
        if (left_ns <= 0) {
            (void)ioctl(disk->listener, SECCOMP_IOCTL_NOTIF_SEND, &response); /* It fails if the process has exited. */
            disk->calls[i] = disk->calls[--disk->n_calls];
        } else if (left_ns < wait_ns) {
            wait_ns = left_ns;
        }
    }
    return (int)((wait_ns + BENCH_NS_PER_MS - 1) / BENCH_NS_PER_MS);
}

static void serve_calls(void *arg)
{
    struct slow_disk *disk = arg;
    struct pollfd listener = {.fd = disk->listener, .events = POLLIN};
    while (!atomic_load(&disk->is_stopping) && (listener.revents & POLLHUP) == 0)
        if (poll(&listener, 1, resume_calls(disk)) > 0 && (listener.revents & POLLIN) != 0)
            receive_call(disk);
}

lapse_result slow_disk_start(struct process *process, char *const *args, const atomic_uint *delay_ms,
                             struct slow_disk **out, struct lapse_error *error)
{
    struct descriptor_message message;
    const void *listener = init_message(&message);
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "socketpair: %s", strerror(errno));
    lapse_result result = process_start(process, args, install_filter, &pair[1], error);
    close(pair[1]);
    if (lapse_is_ok(result) && recvmsg(pair[0], &message.header, MSG_CMSG_CLOEXEC) != 1)
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                            "cannot slow the disk down, because seccomp notifications are not available. Use --faults "
                            "to omit slow-disk");
    close(pair[0]);
    if (!lapse_is_ok(result))
        return result;
    struct slow_disk *disk = *out = mem_calloc(1, sizeof *disk);
    memcpy(&disk->listener, listener, sizeof disk->listener);
    disk->delay_ms = delay_ms;
    CHECK(uv_thread_create(&disk->thread, serve_calls, disk) == 0);
    return result;
}

void slow_disk_free(struct slow_disk *disk)
{
    if (disk == NULL)
        return;
    atomic_store(&disk->is_stopping, true);
    CHECK(uv_thread_join(&disk->thread) == 0);
    close(disk->listener);
    free(disk);
}
