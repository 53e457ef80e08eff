/* Which programs there are, for the next agent: an empty-handed one would confirm what it can't know. A file for each, by
 * its name; what was written in another boot of the machine is void, since its processes are gone. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_PROGRAMS_PROGRAM_FILES_H
#define LAPSE_CLIENT_ENFORCE_AGENT_PROGRAMS_PROGRAM_FILES_H

#include "base/result.h"

/* Makes the directory, and calls back for each program. UNAVAILABLE. */
lapse_result program_files_load(const char *directory, void (*each)(void *arg, const char *name), void *arg,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* UNAVAILABLE. */
lapse_result program_file_write(const char *directory, const char *name, struct lapse_error *error) LAPSE_MUST_USE;
void program_file_remove(const char *directory, const char *name);

#endif
