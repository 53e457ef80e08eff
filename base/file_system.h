/* Measures the free space of a file system. */
#ifndef LAPSE_BASE_FILE_SYSTEM_H
#define LAPSE_BASE_FILE_SYSTEM_H

#include <stdint.h>
#include <sys/statvfs.h>

/* A file system with fewer free inodes counts as full. The margin covers the files of a snapshot, a log segment and an
 * audit segment, and keeps a single deletion from ending the condition. */
#define FILE_SYSTEM_INODES_MIN 16u

/* Returns the bytes that an unprivileged process can store in new files, which is 0 if the inodes are exhausted. */
static inline uint64_t file_system_free_bytes(const struct statvfs *space)
{
    /* A file system without a limit on inodes reports a total of 0. */
    if (space->f_files > 0 && space->f_favail < FILE_SYSTEM_INODES_MIN)
        return 0;
    return (uint64_t)space->f_bavail * space->f_frsize;
}

#endif
