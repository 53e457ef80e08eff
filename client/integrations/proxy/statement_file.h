/* The file of one database's statement log: appends lines, rotates the file and measures the free space.
 *
 * A statement's line is written when the statement completes, and another program may have filled the disk by then. The
 * file therefore has disk space allocated beyond its end. A line that cannot be written nevertheless stays in a backlog
 * in memory, and is written before any later line. The module never deletes a file, and is not thread-safe. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STATEMENT_FILE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STATEMENT_FILE_H

#include <sys/stat.h>
#include <sys/statvfs.h>

#include "client/integrations/proxy/config.h"
#include "client/integrations/proxy/statement_space.h"

/* Other modules may read the members. */
struct statement_file {
    char path[AGENT_PATH_SIZE];
    uint64_t floor_setting, size_setting; /* 0 selects the default for the file system. */
    int fd;
    /* The last result of fstat, with the lines since then added to its size. Only a regular file has a floor and is
     * rotated. */
    struct stat status;
    struct space_level level;
    int64_t size_max;
    int64_t measured_ms;
    int64_t allocated; /* The offset up to which disk space is allocated. */
    struct buf backlog;
    size_t backlog_written;  /* Bytes of the backlog's first line that are in the file. */
    int write_error;         /* The errno that keeps the backlog from being written, or 0 if the backlog is empty. */
    int measure_error;       /* The errno of the last measurement, or 0. */
    int64_t rotate_after_ms; /* Delays the next attempt after a rotation has failed. */
};

/* Returns the free space and the floor of a file system. A `floor_setting` of 0 selects the default floor. */
struct space_level statement_file_level(const struct statvfs *space, uint64_t floor_setting);

/* Opens the log of `database` for appending, with mode 0640. Fails with UNAVAILABLE, and then needs no close. */
lapse_result statement_file_open(struct statement_file *file, const struct proxy_database *database,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Logs an error if lines remain that cannot be written. */
void statement_file_close(struct statement_file *file);
/* Applies the limits of `database`. */
void statement_file_configure(struct statement_file *file, const struct proxy_database *database);
/* Opens the path again if it no longer refers to the open file. On UNAVAILABLE, the old file stays in use. */
lapse_result statement_file_reopen(struct statement_file *file, struct lapse_error *error) LAPSE_MUST_USE;
/* Updates `level` and the errors, at most once per millisecond. Also retries the backlog, and replaces a file that has
 * reached its size or was deleted. */
void statement_file_refresh(struct statement_file *file);
/* Appends a line that ends with a newline. If `write_error` is set afterwards, the line is in the backlog. Returns
 * false if the line is lost, because the backlog has reached LIMIT_STATEMENTS_BACKLOG_BYTES. */
bool statement_file_append(struct statement_file *file, struct slice line) LAPSE_MUST_USE;

#endif
