/* A file in the state directory that records the proxy's backends, so that the next process can terminate them at once.
 *
 * A backend is recorded by its ID in the server's log, which consists of its start time and PID. No session can change
 * either. The file is a fixed table in which a new entry may overwrite another, and it is never synced. A missing entry
 * only delays the termination (scan.h). All functions accept NULL as the file. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_BACKEND_FILE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_BACKEND_FILE_H

#define BACKEND_ID_SIZE 24

struct backend_file;

/* Reads the entries of earlier processes. On failure, logs the error and returns NULL. */
struct backend_file *backend_file_open(const char *directory);
void backend_file_close(struct backend_file *file);
/* Records a backend of this process. Thread-safe. */
void backend_file_add(const struct backend_file *file, int pid, const char *log_id);
/* Returns the only backend of an earlier process that may have this PID, or "". Thread-safe. */
const char *backend_file_find_earlier(const struct backend_file *file, int pid);

#endif
