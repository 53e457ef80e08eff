/* Records the known programs for the next agent, which would otherwise confirm terminations that it cannot verify. Each
 * program has a file that is named after it. Files from an earlier boot are void, because their processes are gone. */
#ifndef LAPSE_CLIENT_AGENT_PROGRAMS_PROGRAM_FILES_H
#define LAPSE_CLIENT_AGENT_PROGRAMS_PROGRAM_FILES_H

#include "base/result.h"

/* Creates the directory if necessary, and calls `each` for every program. Fails with UNAVAILABLE. */
lapse_result program_files_load(const char *directory, void (*each)(void *arg, const char *name), void *arg,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Writes a program's file. Fails with UNAVAILABLE. */
lapse_result program_file_write(const char *directory, const char *name, struct lapse_error *error) LAPSE_MUST_USE;
void program_file_remove(const char *directory, const char *name);

#endif
