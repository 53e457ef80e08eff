#include "store/lifecycle/holds.h"

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/limits.h"

static const struct hold_module *const modules[] = {
    [HOLD_MOVERS] = &movers_hold_module,
    [HOLD_LEAVERS] = &leavers_hold_module,
};

/* --- names -------------------------------------------------------------------------------------------------------- */

struct slice holds_join(struct slice first, struct slice second, char room[LIMIT_OBJECT_NAME])
{
    CHECK(first.len > 0 && first.len + 1 + second.len <= LIMIT_OBJECT_NAME);
    memcpy(room, first.data, first.len);
    room[first.len] = ' ';
    if (second.len > 0)
        memcpy(room + first.len + 1, second.data, second.len);
    return slice_of(room, first.len + 1 + second.len);
}

uint32_t holds_range(const struct store *store, enum object_kind kind, struct slice word, uint32_t *first)
{
    char room[LIMIT_OBJECT_NAME];
    const struct slice bound = holds_join(word, (struct slice){0}, room);
    uint32_t from = object_lower_bound(&store->objects, kind, bound);
    if (first != NULL)
        *first = from;
    room[word.len] = ' ' + 1;
    return object_lower_bound(&store->objects, kind, bound) - from;
}

struct slice holds_first_word(struct slice name)
{
    const uint8_t *space = name.len == 0 ? NULL : memchr(name.data, ' ', name.len);
    return space == NULL ? name : slice_of(name.data, (size_t)(space - name.data));
}

/* --- people ------------------------------------------------------------------------------------------------------- */

uint32_t holds_people(const struct store *store, struct slice hold, uint32_t *first)
{
    return holds_range(store, OBJECT_HELD, hold, first);
}

const struct object *holds_find_person(const struct store *store, struct slice hold, struct slice person)
{
    char name[LIMIT_OBJECT_NAME];
    return object_find(&store->objects, OBJECT_HELD, holds_join(hold, person, name));
}

struct held_person holds_read_person(const struct object *object)
{
    struct held_person person = {0};
    CHECK(held_person_read(object->value, &person));
    return person;
}

bool holds_have_room(const struct store *store, struct slice hold)
{
    const struct object_table *objects = &store->objects;
    return objects->kinds[OBJECT_HELD].n < LIMIT_HELD &&
           (objects->kinds[OBJECT_HOLD].n < LIMIT_HOLDS || object_find(objects, OBJECT_HOLD, hold) != NULL);
}

void holds_put_person(struct apply *apply, struct slice hold, const struct held_person *person, int64_t due_ms)
{
    struct store *store = apply->store;
    char name[LIMIT_OBJECT_NAME];
    struct held_person named = *person;
    CHECK(hold.len <= LIMIT_HOLD_NAME);
    named.name = holds_join(hold, person->person, name);
    buf_clear(&store->scratch);
    struct wire_writer writer = wire_writer(&store->scratch);
    held_person_write(&writer, &named);
    CHECK(!writer.failed);
    governance_touch(store, &(struct object){OBJECT_HELD, named.name, buf_slice(&store->scratch), due_ms});
}

void holds_remove_person(struct apply *apply, struct slice hold, struct slice person)
{
    const struct object *object = holds_find_person(apply->store, hold, person);
    if (object != NULL)
        object_remove(&apply->store->objects, &apply->store->sum, OBJECT_HELD, object->name);
}

/* --- holds -------------------------------------------------------------------------------------------------------- */

bool holds_find(const struct store *store, struct slice name, struct hold *hold)
{
    const struct object *object = object_find(&store->objects, OBJECT_HOLD, name);
    *hold = (struct hold){0};
    return object != NULL && hold_read(object->value, hold);
}

static struct object object_of(struct store *store, struct slice name, const struct hold *hold)
{
    buf_clear(&store->scratch);
    struct wire_writer writer = wire_writer(&store->scratch);
    hold_write(&writer, hold);
    CHECK(!writer.failed);
    return (struct object){OBJECT_HOLD, name, buf_slice(&store->scratch), 0};
}

static void end(struct apply *apply, struct slice name, struct hold *hold, const char *how)
{
    hold->ended = slice_str(how);
    const struct object last = object_of(apply->store, name, hold);
    governance_remove(apply, STORE_EVENT_HOLD_ENDED, OBJECT_HOLD, name, &last);
}

void holds_update(struct apply *apply, enum hold_kind kind, struct slice name, struct slice reason)
{
    struct store *store = apply->store;
    struct hold hold;
    uint32_t people = holds_people(store, name, NULL);
    bool is_open = holds_find(store, name, &hold);
    if (people == hold.people)
        return;
    if (!is_open)
        hold = (struct hold){
            .name = name, .kind = kind, .reason = reason, .opened_ms = apply->now_ms, .revision = store->revision + 1};
    hold.people = people;
    if (people == 0) {
        end(apply, name, &hold, "RESOLVED");
        return;
    }
    const struct object object = object_of(store, name, &hold);
    if (is_open)
        governance_touch(store, &object);
    else if (store->objects.kinds[OBJECT_HOLD].n < LIMIT_HOLDS)
        governance_put(apply, STORE_EVENT_HOLD_OPENED, &object);
}

/* --- CONFIRM_HOLD, DISMISS_HOLD ----------------------------------------------------------------------------------- */

lapse_result holds_validate(const struct command *command, struct lapse_error *error)
{
    if (command->name.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name is missing; `lapse lifecycle show` has it");
    return printable_validate(command->name, LIMIT_HOLD_NAME, "name", error);
}

lapse_result holds_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct store *store = apply->store;
    struct hold hold;
    bool confirms = command->type == COMMAND_CONFIRM_HOLD;
    if (!holds_find(store, command->name, &hold))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no hold %.*s: it may be resolved; look at `lapse lifecycle show`", SHOWN(command->name));
    if (confirms && command->count > 0 && hold.people > command->count)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "this hold lists %u people, not %u; look at them again (lapse lifecycle show)", hold.people,
                          command->count);
    const struct hold_module *module = modules[hold.kind];
    lapse_result result = module->check == NULL ? lapse_ok() : module->check(apply, &hold);
    if (!apply_acts(apply, result))
        return result;
    if (command->text.len > 0)
        hold.reason = command->text;
    end(apply, command->name, &hold, confirms ? "CONFIRMED" : "DISMISSED");
    void (*const act)(struct apply *, struct slice) = confirms ? module->confirm : module->dismiss;
    if (act != NULL)
        act(apply, command->name);
    /* From the last one on: then only other holds' people have to move up. */
    uint32_t first, n = holds_people(store, command->name, &first);
    while (n > 0)
        object_remove(&store->objects, &store->sum, OBJECT_HELD,
                      object_at(&store->objects, OBJECT_HELD, first + --n)->name);
    return result;
}

/* --- the modules -------------------------------------------------------------------------------------------------- */

static const char *check_hold(const struct store *store, const struct object *object)
{
    struct hold hold = {0};
    bool good = hold_read(object->value, &hold) && hold.name.len > 0 && slice_equal(hold.name, object->name) &&
                slice_equal(holds_first_word(hold.name), hold.name) && object->due_ms == 0 && hold.kind > 0 &&
                (size_t)hold.kind < ARRAY_LEN(modules) && hold.people > 0 && hold.revision <= store->revision;
    return good ? NULL : "bad hold";
}

static const char *check_person(const struct store *store, const struct object *object)
{
    struct held_person person = {0};
    char name[LIMIT_OBJECT_NAME];
    const struct slice hold = holds_first_word(object->name);
    (void)store;
    bool good = held_person_read(object->value, &person) && hold.len > 0 && hold.len <= LIMIT_HOLD_NAME &&
                person.person.len > 0 && slice_equal(holds_join(hold, person.person, name), object->name) &&
                slice_equal(person.name, object->name);
    return good ? NULL : "bad person in a hold";
}

static void person_due(struct apply *apply, const struct object *object)
{
    char room[LIMIT_HOLD_NAME];
    struct hold hold;
    struct slice name = holds_first_word(object->name);
    name = slice_of(memcpy(room, name.data, name.len), name.len);
    object_remove(&apply->store->objects, &apply->store->sum, OBJECT_HELD, object->name);
    if (holds_find(apply->store, name, &hold))
        holds_update(apply, hold.kind, name, hold.reason);
}

const struct object_module hold_module = {.check = check_hold};
const struct object_module held_module = {.check = check_person, .due = person_due};
