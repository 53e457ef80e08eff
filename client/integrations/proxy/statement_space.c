#include "client/integrations/proxy/statement_space.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/minmax.h"
#include "client/integrations/proxy/limits.h"

struct statement_user {
    struct statement_space *space;
    char name[LIMIT_PRINCIPAL + 1];
    int64_t written, reserved, credit;
    uint32_t refs;
    LIST_ENTRY(statement_user) entry;
};

struct statement_space {
    LIST_HEAD(, statement_user) users;
    int64_t reserved; /* The sum over all users. */
    int64_t aged_ms;  /* When the written bytes were last halved, or space was last low. */
    int64_t refilled_ms;
};

int64_t statement_space_default_floor(uint64_t total_bytes)
{
    return (int64_t)min_u64(total_bytes / 10, LIMIT_STATEMENTS_FLOOR_BYTES);
}

int64_t statement_space_default_file_size(uint64_t total_bytes)
{
    return (int64_t)min_u64(total_bytes / 50, LIMIT_STATEMENTS_FILE_BYTES);
}

struct statement_space *statement_space_new(int64_t now_ms)
{
    struct statement_space *space = mem_calloc(1, sizeof *space);
    space->aged_ms = space->refilled_ms = now_ms;
    return space;
}

void statement_space_free(struct statement_space *space)
{
    if (space == NULL)
        return;
    for (struct statement_user *user = LIST_FIRST(&space->users), *next; user != NULL; user = next) {
        next = LIST_NEXT(user, entry);
        free(user);
    }
    free(space);
}

static int64_t bytes_above_floor(const struct statement_space *space, struct space_level level)
{
    return level.free_bytes - space->reserved - level.floor_bytes;
}

static bool is_low(const struct statement_space *space, struct space_level level)
{
    return bytes_above_floor(space, level) < level.floor_bytes;
}

static void refill_credit(struct statement_space *space, int64_t now_ms)
{
    const int64_t bytes = (now_ms - space->refilled_ms) * LIMIT_STATEMENTS_BYTES_PER_S / 1000;
    struct statement_user *user;
    space->refilled_ms = now_ms;
    LIST_FOREACH (user, &space->users, entry)
        statement_user_charge(user, -bytes);
}

void statement_space_age(struct statement_space *space, struct space_level level, int64_t now_ms)
{
    refill_credit(space, now_ms);
    if (is_low(space, level))
        space->aged_ms = now_ms;
    if (now_ms - space->aged_ms < LIMIT_STATEMENTS_DECAY_MS)
        return;
    space->aged_ms = now_ms;
    for (struct statement_user *user = LIST_FIRST(&space->users), *next; user != NULL; user = next) {
        next = LIST_NEXT(user, entry);
        user->written /= 2;
        if (user->written == 0 && user->refs == 0) {
            LIST_REMOVE(user, entry);
            free(user);
        }
    }
}

enum space_verdict statement_space_decide(const struct statement_space *space, const struct statement_user *user,
                                          struct space_level level)
{
    const int64_t remaining = bytes_above_floor(space, level);
    if (remaining < 0)
        return SPACE_BELOW_FLOOR;
    if (user != NULL && is_low(space, level) && user->written + user->reserved > remaining)
        return SPACE_LOW_FOR_USER;
    return SPACE_ADMITTED;
}

struct statement_user *statement_user_acquire(struct statement_space *space, const char *name)
{
    struct statement_user *user;
    LIST_FOREACH (user, &space->users, entry)
        if (strcmp(user->name, name) == 0)
            break;
    if (user == NULL) {
        user = mem_calloc(1, sizeof *user);
        user->space = space;
        user->credit = LIMIT_STATEMENTS_BURST_BYTES;
        CHECK(slice_to_cstr(slice_str(name), user->name, sizeof user->name));
        LIST_INSERT_HEAD(&space->users, user, entry);
    }
    user->refs++;
    return user;
}

void statement_user_release(struct statement_user *user)
{
    CHECK(user->refs > 0);
    user->refs--;
    CHECK(user->refs > 0 || user->reserved == 0);
}

void statement_user_add_written(struct statement_user *user, int64_t bytes)
{
    user->written += bytes;
}

void statement_user_add_reserved(struct statement_user *user, int64_t bytes)
{
    user->reserved += bytes;
    user->space->reserved += bytes;
    CHECK(user->reserved >= 0);
}

void statement_user_charge(struct statement_user *user, int64_t bytes)
{
    user->credit = min_i64(user->credit - bytes, LIMIT_STATEMENTS_BURST_BYTES);
}

int64_t statement_user_credit(const struct statement_user *user)
{
    return user->credit;
}
