/* The additions of a pretended next release: one more command, NOTE, with a field, and its event, NOTED, with a
 * field.
 *
 *   next_schema.py    its schemas, of which proto/codecs.py makes codecs
 *   next_levels.c     its feature levels
 *   next_command.c    what the command does
 *   next_release.c    its program, lapsed-next
 *
 * This release knows none of it. The linker adds it to the present code, replacing the codecs and the levels, and using
 * --wrap for the rest. */
#ifndef LAPSE_TESTS_NEXT_NEXT_H
#define LAPSE_TESTS_NEXT_NEXT_H

#include <stdint.h>

#define NEXT_LEVEL 2u
#define THIS_LEVEL (NEXT_LEVEL - 1)
/* The number of the command, of the event, and of the event's field. */
#define NEXT_NUMBER 120u

/* The simulator has nodes of several releases in one process, and sets this before each runs. An older release can't
 * read the commands of later ones. */
extern _Thread_local uint32_t next_level_known;

#endif
