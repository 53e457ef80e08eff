/* Watches certificate files and calls back when they change, so that renewed certificates are loaded without a signal.
 * SPIFFE certificates often last only an hour. All calls and callbacks run on the loop's thread.
 *
 *   watching --a file changes--> settling --no further change--> read --usable--> watching
 *                                   ^                              |
 *                                   +---- retry timer or change ---+ not usable
 */
#ifndef LAPSE_NET_TLS_TLS_WATCH_H
#define LAPSE_NET_TLS_TLS_WATCH_H

#include <uv.h>

#include "net/tls/tls.h"

/* Reads the files. Returns false if they are not usable yet, in which case the program keeps its current identity.
 * `again` is true if the previous attempt failed and no file has changed since, so the error need not be logged
 * again. */
typedef bool (*tls_watch_cb)(void *arg, bool again);

/* The struct must not be moved or freed from tls_watch_start until the loop has run once after tls_watch_stop. */
struct tls_watch {
    tls_watch_cb read;
    void *arg;
    uv_fs_poll_t *files[4]; /* NULL for a file that is not configured. */
    uv_timer_t settle;
    bool again;
};

/* Call this before the files are first read, so that no change is missed. Copies the paths. */
void tls_watch_start(struct tls_watch *watch, uv_loop_t *loop, const struct tls_files *files, tls_watch_cb read,
                     void *arg);
/* Replaces the set of watched files. */
void tls_watch_set_files(struct tls_watch *watch, const struct tls_files *files);
void tls_watch_stop(struct tls_watch *watch);

#endif
