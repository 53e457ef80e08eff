#include "node/shared/forced_exit.h"

#include <dirent.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/log_queue.h"
#include "base/thread.h"

void forced_exit(const char *reason)
{
    log_error("forcing the process to exit; acknowledged writes are not lost", LOG_STR("cause", reason));
    /* The kernel keeps a process and its sockets until its last thread has left the kernel. Shut the sockets down, so
     * that clients and other nodes do not wait for responses. The standard streams may be a socket to the journal. */
    DIR *open = opendir("/proc/self/fd");
    const struct dirent *entry;
    while (open != NULL && (entry = readdir(open)) != NULL)
        if (atoi(entry->d_name) > STDERR_FILENO)
            (void)shutdown(atoi(entry->d_name), SHUT_RDWR);
    log_queue_flush();
    _exit(EX_IOERR);
}

static void *wait_and_exit(void *arg)
{
    struct timespec left = *(struct timespec *)arg;
    free(arg);
    thread_set_name("forced-exit");
    while (nanosleep(&left, &left) != 0)
        continue;
    forced_exit("timeout while waiting for a thread to stop; check the kernel log (dmesg) for a stalled disk");
}

void forced_exit_after(uint32_t ms)
{
    static _Atomic(bool) begun;
    pthread_t thread;
    if (atomic_exchange(&begun, true))
        return;
    struct timespec *wait = mem_alloc(sizeof *wait);
    *wait = (struct timespec){.tv_sec = ms / 1000, .tv_nsec = (long)(ms % 1000) * 1000000};
    int status = pthread_create(&thread, NULL, wait_and_exit, wait);
    if (status == 0)
        status = pthread_detach(thread);
    else
        free(wait);
    if (status != 0)
        log_warn("cannot start the shutdown timer, so shutdown has no timeout", LOG_STR("error", strerror(status)));
}
