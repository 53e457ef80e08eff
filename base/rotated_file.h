/* The names of rotated files. Rotation renames FILE to FILE.STAMP, where STAMP is the time in UTC as YYYYMMDDhhmmss.
 * A stamp is raised above all existing stamps if necessary, so that the names sort in the order of rotation even after
 * the clock was set back. All functions are thread-safe. */
#ifndef LAPSE_BASE_ROTATED_FILE_H
#define LAPSE_BASE_ROTATED_FILE_H

#include <stdbool.h>
#include <stddef.h>

/* Calls `each` with the path of every rotated file of `path`, oldest first. Returns false, with errno set, if the
 * directory cannot be read. */
bool rotated_file_each(const char *path, void (*each)(void *arg, const char *rotated), void *arg);

/* Renames `path` to the next rotated name, and never replaces a file. Returns false, with errno set, on failure. */
bool rotated_file_rotate(const char *path);

#endif
