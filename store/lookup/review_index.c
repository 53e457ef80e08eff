#include "store/lookup/review_index.h"

#include <stdlib.h>

#include "store/lookup/account_lookup.h"

struct barred {
    const struct object *object;
    struct slice requester, subject;
};

struct review_index {
    struct barred *overdue;
    uint32_t n, capacity;
};

static struct review_index *index_of(struct store *store)
{
    if (store->reviews == NULL)
        store->reviews = mem_calloc(1, sizeof *store->reviews);
    return store->reviews;
}

void reviews_free(struct store *store)
{
    if (store->reviews != NULL)
        free(store->reviews->overdue);
    free(store->reviews);
    store->reviews = NULL;
}

void reviews_read(const struct object *object, struct review *review)
{
    const char *reason = review_decode(object->value, review);
    CHECK(reason == NULL);
}

static uint32_t index_position(const struct review_index *index, struct slice name)
{
    uint32_t i = 0;
    while (i < index->n && slice_compare(index->overdue[i].object->name, name) < 0)
        i++;
    return i;
}

void review_index_add(struct store *store, const struct object *object)
{
    struct review review;
    struct review_index *index = index_of(store);
    reviews_read(object, &review);
    if (!review.overdue)
        return;
    ARRAY_GROW(index->overdue, index->n, index->capacity);
    uint32_t i = index_position(index, object->name);
    memmove(&index->overdue[i + 1], &index->overdue[i], (index->n - i) * sizeof index->overdue[0]);
    index->overdue[i] = (struct barred){object, review.requester, review.subject};
    index->n++;
}

void review_index_remove(struct store *store, const struct object *object)
{
    struct review_index *index = index_of(store);
    uint32_t i = index_position(index, object->name);
    if (i == index->n || index->overdue[i].object != object)
        return;
    index->n--;
    memmove(&index->overdue[i], &index->overdue[i + 1], (index->n - i) * sizeof index->overdue[0]);
}

const struct object *reviews_bar(const struct store *store, struct slice principal)
{
    const struct review_index *index = store->reviews;
    for (uint32_t i = 0; index != NULL && i < index->n; i++)
        if (accounts_same(store, index->overdue[i].requester, principal) ||
            accounts_same(store, index->overdue[i].subject, principal))
            return index->overdue[i].object;
    return NULL;
}
