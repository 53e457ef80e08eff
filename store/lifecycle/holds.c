#include "store/lifecycle/holds.h"

#include "proto/model.h"
#include "store/lookup/hold_lookup.h"

/* --- People ------------------------------------------------------------------------------------------------------- */

bool holds_have_capacity(const struct store *store, struct slice hold)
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
    objects_write(store, &(struct object){OBJECT_HELD, named.name, buf_slice(&store->scratch), due_ms});
}

void holds_remove_person(struct apply *apply, struct slice hold, struct slice person)
{
    const struct object *object = holds_find_person(apply->store, hold, person);
    if (object != NULL)
        object_remove(&apply->store->objects, &apply->store->digest, OBJECT_HELD, object->name);
}

/* --- Holds -------------------------------------------------------------------------------------------------------- */

static struct object object_of(struct store *store, struct slice name, const struct hold *hold)
{
    buf_clear(&store->scratch);
    struct wire_writer writer = wire_writer(&store->scratch);
    hold_write(&writer, hold);
    CHECK(!writer.failed);
    return (struct object){OBJECT_HOLD, name, buf_slice(&store->scratch), 0};
}

void holds_close(struct apply *apply, struct slice name, struct hold *hold, const char *how)
{
    hold->ended = slice_str(how);
    const struct object last = object_of(apply->store, name, hold);
    objects_delete(apply, STORE_EVENT_HOLD_ENDED, OBJECT_HOLD, name, &last);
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
        holds_close(apply, name, &hold, "RESOLVED");
        return;
    }
    const struct object object = object_of(store, name, &hold);
    if (is_open)
        objects_write(store, &object);
    else if (store->objects.kinds[OBJECT_HOLD].n < LIMIT_HOLDS)
        objects_publish(apply, STORE_EVENT_HOLD_OPENED, &object);
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_person(const struct store *store, const struct object *object)
{
    struct held_person person = {0};
    char name[LIMIT_OBJECT_NAME];
    const struct slice hold = holds_first_word(object->name);
    (void)store;
    bool is_valid = held_person_read(object->value, &person) && hold.len > 0 && hold.len <= LIMIT_HOLD_NAME &&
                    person.person.len > 0 && slice_equal(holds_join(hold, person.person, name), object->name) &&
                    slice_equal(person.name, object->name);
    return is_valid ? NULL : "invalid user in a hold";
}

static void person_due(struct apply *apply, const struct object *object)
{
    char name_buf[LIMIT_HOLD_NAME];
    struct hold hold;
    struct slice name = holds_first_word(object->name);
    name = slice_of(memcpy(name_buf, name.data, name.len), name.len);
    object_remove(&apply->store->objects, &apply->store->digest, OBJECT_HELD, object->name);
    if (holds_find(apply->store, name, &hold))
        holds_update(apply, hold.kind, name, hold.reason);
}

const struct object_module held_module = {.check = check_person, .due = person_due};
