/* Certificates that are renewed while a program runs (SPIFFE's often live for an hour): calls back when their files
 * have changed, so that nobody needs to send a signal. On the loop's thread.
 *
 *   watching --a file changed--> settling --nothing more for a while--> read --usable--> watching
 *                                   ^                                     |
 *                                   +---- after a while, or a change -----+ not usable */
#ifndef LAPSE_NET_TLS_TLS_WATCH_H
#define LAPSE_NET_TLS_TLS_WATCH_H

#include <uv.h>

#include "net/tls/tls.h"

/* Reads the files. Returns false if they can't be used yet; the program then keeps what it has. `again`: the last
 * attempt failed, too, and nothing has changed since, so there is no need to report it twice. */
typedef bool (*tls_watch_cb)(void *arg, bool again);

/* The struct must not move or be freed from _start until the loop has run once more after _stop. */
struct tls_watch {
    tls_watch_cb read;
    void *arg;
    uv_fs_poll_t *files[4]; /* NULL: that file is not configured */
    uv_timer_t settle;
    bool again;
};

/* Call this before the files are first read, so that no change is missed. Copies the paths. */
void tls_watch_start(struct tls_watch *watch, uv_loop_t *loop, const struct tls_files *files, tls_watch_cb read,
                     void *arg);
/* Watches these files instead from now on. */
void tls_watch_set_files(struct tls_watch *watch, const struct tls_files *files);
void tls_watch_stop(struct tls_watch *watch);

#endif
