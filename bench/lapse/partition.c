#include "bench/lapse/partition.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if_arp.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/process.h"
#include "bench/harness/system.h"

#define COMMAND_SIZE 1024

struct node_namespace {
    int fd;     /* The node's network namespace. */
    int socket; /* A socket in that namespace, for ioctl(). */
};

struct partition {
    uint32_t n;
    struct node_namespace namespaces[SYSTEM_NODES_MAX];
    struct process shell;
};

static bool isolated;

bool partition_is_isolated(void)
{
    return isolated;
}

void partition_address(uint32_t node, char *address, size_t size)
{
    int n = snprintf(address, size, "10.77.0.%u", node);
    CHECK(n > 0 && (size_t)n < size);
}

/* Runs a shell command, which contains no external input. */
static lapse_result run_shell(struct process *shell, const char *command, struct lapse_error *error)
{
    char *args[] = {(char *)"/bin/sh", (char *)"-ec", (char *)command, NULL};
    return process_run(shell, args, error);
}

static lapse_result check_programs(struct lapse_error *error)
{
    char path[PROCESS_PATH_SIZE];
    if (!process_find("ip", path))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "a partition requires the ip command: install iproute2");
    if (!process_find("nsenter", path))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "a partition requires the nsenter command: install util-linux");
    return lapse_ok();
}

lapse_result partition_isolate(struct lapse_error *error)
{
    struct process shell = {.name = "ip", .log = "/dev/null"};
    lapse_result result = check_programs(error);
    if (!lapse_is_ok(result) || isolated)
        return result;
    if (unshare(CLONE_NEWNET) != 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "a partition requires network namespaces (%s): run as root, or use --fault freeze",
                          strerror(errno));
    result = run_shell(&shell,
                       "PATH=$PATH:/usr/sbin:/sbin; ip link set lo up; ip link add br0 type bridge; "
                       "ip address add 10.77.0.254/24 dev br0; ip link set br0 up",
                       error);
    isolated = lapse_is_ok(result);
    return result;
}

/* Creates a network namespace, which exists as long as the returned descriptor is open. The thread then returns to its
 * own namespace. */
static int create_namespace(int *inner_socket)
{
    int own = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC), created = -1;
    if (own < 0)
        return -1;
    if (unshare(CLONE_NEWNET) == 0) {
        created = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
        *inner_socket = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        CHECK(setns(own, CLONE_NEWNET) == 0);
    }
    close(own);
    return created;
}

static lapse_result attach_node(struct partition *partition, uint32_t node, struct lapse_error *error)
{
    struct node_namespace *node_namespace = &partition->namespaces[node - 1];
    char command[COMMAND_SIZE], address[16];
    node_namespace->fd = create_namespace(&node_namespace->socket);
    if (node_namespace->fd < 0 || node_namespace->socket < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create a network namespace for node %u: %s", node,
                          strerror(errno));
    partition_address(node, address, sizeof address);
    /* A bridge port from an earlier cluster of this run may still exist. */
    int n = snprintf(command, sizeof command,
                     "PATH=$PATH:/usr/sbin:/sbin; ip link del port%u 2>/dev/null || true; "
                     "ip link add port%u type veth peer name eth0 netns /proc/%d/fd/%d; "
                     "ip link set port%u master br0 up; nsenter --net=/proc/%d/fd/%d sh -ec '"
                     "ip link set lo up; ip address add %s/24 dev eth0; ip link set eth0 up'",
                     node, node, (int)getpid(), node_namespace->fd, node, (int)getpid(), node_namespace->fd, address);
    CHECK(n > 0 && (size_t)n < sizeof command);
    return run_shell(&partition->shell, command, error);
}

lapse_result partition_new(uint32_t n, const char *log, struct partition **out, struct lapse_error *error)
{
    struct partition *partition = mem_calloc(1, sizeof *partition);
    lapse_result result = lapse_ok();
    CHECK(isolated && n <= SYSTEM_NODES_MAX);
    for (uint32_t i = 0; i < SYSTEM_NODES_MAX; i++)
        partition->namespaces[i] = (struct node_namespace){-1, -1};
    snprintf(partition->shell.name, sizeof partition->shell.name, "ip");
    snprintf(partition->shell.log, sizeof partition->shell.log, "%s", log);
    for (uint32_t node = 1; node <= n && lapse_is_ok(result); node++) {
        partition->n = node;
        result = attach_node(partition, node, error);
    }
    if (lapse_is_ok(result))
        *out = partition;
    else
        partition_free(partition);
    return result;
}

void partition_free(struct partition *partition)
{
    if (partition == NULL)
        return;
    for (uint32_t i = 0; i < partition->n; i++) {
        if (partition->namespaces[i].fd >= 0)
            close(partition->namespaces[i].fd);
        if (partition->namespaces[i].socket >= 0)
            close(partition->namespaces[i].socket);
    }
    free(partition);
}

void partition_prepare(void *arg)
{
    struct node_namespace *node_namespace = arg;
    if (setns(node_namespace->fd, CLONE_NEWNET) != 0)
        _exit(125);
}

void *partition_namespace(struct partition *partition, uint32_t node)
{
    CHECK(node >= 1 && node <= partition->n);
    return &partition->namespaces[node - 1];
}

/* Drops or restores the packets from one node to another, through a neighbour entry with an unused hardware address. */
static lapse_result cut_direction(const struct partition *partition, uint32_t from, uint32_t to, bool cut,
                                  struct lapse_error *error)
{
    struct arpreq entry = {
        .arp_ha = {ARPHRD_ETHER, {2, 0, 0, 0, 0, 1}}, .arp_flags = ATF_COM | ATF_PERM, .arp_dev = "eth0"};
    struct sockaddr_in target = {.sin_family = AF_INET};
    char address[16];
    partition_address(to, address, sizeof address);
    CHECK(inet_pton(AF_INET, address, &target.sin_addr) == 1);
    memcpy(&entry.arp_pa, &target, sizeof target);
    if (ioctl(partition->namespaces[from - 1].socket, cut ? SIOCSARP : SIOCDARP, &entry) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot change node %u's neighbour entry for node %u: %s", from, to,
                          strerror(errno));
    return lapse_ok();
}

/* Uses system calls rather than `ip`, so that all links fail at practically the same moment. */
lapse_result partition_cut(struct partition *partition, uint32_t node, bool cut, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t other = 1; other <= partition->n && lapse_is_ok(result); other++) {
        if (other == node)
            continue;
        result = cut_direction(partition, node, other, cut, error);
        if (lapse_is_ok(result))
            result = cut_direction(partition, other, node, cut, error);
    }
    return result;
}
