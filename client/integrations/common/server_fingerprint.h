/* Distinguishes the restart of a database server from another server at the same address.
 *
 * A primary, its standbys and its copies share a system identifier, so that alone proves nothing. A *run* lasts from
 * the start of a server until it stops. The functions are pure. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_COMMON_SERVER_FINGERPRINT_H
#define LAPSE_CLIENT_INTEGRATIONS_COMMON_SERVER_FINGERPRINT_H

#include <stdbool.h>
#include <stdint.h>

#define SERVER_FINGERPRINT_SIZE 320

/* What a server reports about itself. Each string is one word, which is "-" if the server has no such value. All
 * members are zero while the server is unknown. */
struct server_fingerprint {
    char system[128];  /* The system identifier and the port. */
    char ip[64];       /* The server's own IP address. */
    char timeline[16]; /* The timeline of a primary. The promotion of a standby begins a new one. */
    /* When the server's statistics were created. They survive a clean shutdown, but not a crash or a base backup. */
    char statistics[32];
    /* The start of the run, and a time at which it was still running, by the server's clock. */
    int64_t started_us, seen_us;
};

/* Parses the members in their order, separated by spaces. Returns false if one is missing. */
bool server_fingerprint_parse(const char *text, struct server_fingerprint *fingerprint);
void server_fingerprint_format(const struct server_fingerprint *fingerprint, char text[SERVER_FINGERPRINT_SIZE]);
bool server_fingerprint_is_known(const struct server_fingerprint *fingerprint);
bool server_fingerprint_has_timeline(const struct server_fingerprint *fingerprint);
bool server_fingerprint_is_same_run(const struct server_fingerprint *a, const struct server_fingerprint *b);

/* In the following functions, `is_listed` means that the address is one of several configured servers. These keep their
 * addresses when they exchange their roles, whereas a failover may move a single address. */

/* Returns true if `now` is the server `before` after a restart. It must have started after `before` was last seen. It
 * must also have kept its statistics, or have the same IP address and be listed or the primary of the same timeline. */
bool server_fingerprint_is_restart(const struct server_fingerprint *before, const struct server_fingerprint *now,
                                   bool is_listed);
/* Writes a name that processes without a common record derive alike, and that a restart usually preserves. */
void server_fingerprint_name(const struct server_fingerprint *fingerprint, bool is_listed,
                             char name[SERVER_FINGERPRINT_SIZE]);

#endif
