#include "store/lookup/hold_lookup.h"

#include "base/arrays.h"
#include "proto/model.h"

struct slice holds_join(struct slice first, struct slice second, char buf[LIMIT_OBJECT_NAME])
{
    CHECK(first.len > 0 && first.len + 1 + second.len <= LIMIT_OBJECT_NAME);
    return slice_join(first, ' ', second, buf);
}

uint32_t holds_range(const struct store *store, enum object_kind kind, struct slice word, uint32_t *first)
{
    char buf[LIMIT_OBJECT_NAME];
    const struct slice bound = holds_join(word, (struct slice){0}, buf);
    uint32_t from = object_lower_bound(&store->objects, kind, bound);
    if (first != NULL)
        *first = from;
    buf[word.len] = ' ' + 1;
    return object_lower_bound(&store->objects, kind, bound) - from;
}

struct slice holds_first_word(struct slice name)
{
    const uint8_t *space = name.len == 0 ? NULL : memchr(name.data, ' ', name.len);
    return space == NULL ? name : slice_of(name.data, (size_t)(space - name.data));
}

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

bool holds_find(const struct store *store, struct slice name, struct hold *hold)
{
    const struct object *object = object_find(&store->objects, OBJECT_HOLD, name);
    *hold = (struct hold){0};
    return object != NULL && hold_read(object->value, hold);
}
