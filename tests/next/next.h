/* A simulated next release. It adds one command, NOTE, and its event, NOTED, each with one field.
 *
 *    next_schema.py    its schemas, from which proto/codecs.py generates codecs
 *    next_levels.c     its feature levels
 *    next_command.c    the implementation of the command
 *    next_release.c    its program, lapsed-next
 *
 * The current release contains none of this. The linker adds it to the current code by replacing the codecs and the
 * levels, and by using --wrap for the rest. */
#ifndef LAPSE_TESTS_NEXT_NEXT_H
#define LAPSE_TESTS_NEXT_NEXT_H

#include <stdint.h>

#define NEXT_LEVEL 8u
#define THIS_LEVEL (NEXT_LEVEL - 1)
/* The number of the command, of the event, and of the event's field. */
#define NEXT_NUMBER 120u

/* Highest feature level of the running release. The simulator has nodes of several releases in one process, and sets
 * this before it runs each node. An older release cannot read the commands of later ones. */
extern _Thread_local uint32_t next_level_known;

#endif
