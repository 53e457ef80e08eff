/* An SQLite VFS that simulates the loss of unsynced writes and deletions. Next to each file, it logs the data that each
 * write has replaced since the last sync, and it keeps a deleted file until the directory is synced. After a process is
 * killed, the test undoes those changes, as a power failure would. */
#ifndef LAPSE_TESTS_UNIT_NODE_AUDIT_POWER_LOSS_VFS_H
#define LAPSE_TESTS_UNIT_NODE_AUDIT_POWER_LOSS_VFS_H

/* Enables the VFS for all SQLite files that this process opens from now on. */
void power_loss_vfs_enable(void);
/* Undoes all unsynced deletions in `dir`, and the unsynced writes to each file except for the first `kept` percent. The
 * files must not be open. */
void power_loss_vfs_discard(const char *dir, unsigned kept);

#endif
