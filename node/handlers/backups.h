/* Serves `lapse cluster backup`, and tracks the time of the last backup.
 *
 *   BACKUP: a quorum responds --> the replica saves --> READ, READ, ... --idle timeout--> the file is deleted
 *
 * Each chunk is a separate call, so a client may be slow, or request a lost chunk again. Only one backup exists at a
 * time. An idle client keeps its backup until another backup is requested or a longer timeout expires.
 *
 * The client reports when it has written and synced a backup, which sets the time of the last backup. The file `backup`
 * in the data directory stores that time as "lapse backup 1 TIME-MS". All functions run on the core loop. */
#ifndef LAPSE_NODE_HANDLERS_BACKUPS_H
#define LAPSE_NODE_HANDLERS_BACKUPS_H

#include <stdint.h>

struct audit_feed;
struct backups;
struct core_context;
struct node_health;

/* Reads the file `backup`, and blocks. Confirmed backups are passed on to `audit` and `health`. */
struct backups *backups_open(const struct core_context *context, struct audit_feed *audit, struct node_health *health);
/* Returns the Unix time of the newest backup that was confirmed at this node, or 0. */
int64_t backups_get_newest_s(const struct backups *backup);
void backups_housekeep(struct backups *backup);
/* Fails the waiting call, and waits until the file is written. Accepts NULL. */
void backups_close(struct backups *backup);
void backups_free(struct backups *backup);

#endif
