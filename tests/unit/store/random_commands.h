/* Generates random commands of all types, for tests of the whole store. The value space is small so that commands
 * conflict: few names (some for the same person), few resources, and durations of a few milliseconds. */
#ifndef LAPSE_TESTS_UNIT_STORE_RANDOM_COMMANDS_H
#define LAPSE_TESTS_UNIT_STORE_RANDOM_COMMANDS_H

#include "tests/unit/store/store_fixture.h"

#define RANDOM_RECENT 32u

struct random_commands {
    struct fixture_random random;
    const struct store *store; /* Used to look up existing objects. */
    int64_t now_ms;
    uint32_t n_grants, n_instances;
    uint32_t recent[RANDOM_RECENT]; /* The numbers of recently accepted grant requests. */
    uint32_t n_recent;
    struct buf value;                   /* Encoded data that the latest command points to. */
    uint8_t kept[3][LIMIT_OBJECT_NAME]; /* Copies of the object names in the latest command. */
    uint32_t n_kept;
};

void random_commands_init(struct random_commands *world, uint64_t seed);
void random_commands_free(struct random_commands *world);
uint32_t random_pick(struct random_commands *world, uint32_t n);
bool random_chance(struct random_commands *world, uint32_t percent);
/* Returns the next command, which is valid until the next call. */
struct command random_command(struct random_commands *world);
/* Like random_command, but always returns APPLY_POLICY. */
struct command random_policy(struct random_commands *world);
/* Call this for each command that succeeded. It records REQUEST commands so that later commands can refer to their
 * grants. */
void random_command_done(struct random_commands *world, const struct command *command);

/* --- Helpers for command generators ------------------------------------------------------------------------------- */

struct slice random_person(struct random_commands *world);
/* Returns a time in the near future. Many calls return the same time, because the order of simultaneous timers must
 * also be defined. */
int64_t random_time(struct random_commands *world);
/* Returns an empty buffer for a command's value. */
struct buf *random_value(struct random_commands *world);
/* Returns a copy of `text` that is valid until the next command. */
struct slice random_keep(struct random_commands *world, struct slice text);

#endif
