/* An index of overdue break-glass reviews, derived from the review objects. */
#ifndef LAPSE_STORE_LOOKUP_REVIEW_INDEX_H
#define LAPSE_STORE_LOOKUP_REVIEW_INDEX_H

#include "proto/policy/review.h"
#include "store/state/internal.h"

/* Frees the index. */
void reviews_free(struct store *store);
/* Decodes a stored review. */
void reviews_read(const struct object *object, struct review *review);
/* Adds a review that was put into the object table, if it is overdue. */
void review_index_add(struct store *store, const struct object *object);
/* Removes a review before it is removed from the object table. */
void review_index_remove(struct store *store, const struct object *object);
/* Returns an overdue review that blocks the principal's requests, or NULL. */
const struct object *reviews_bar(const struct store *store, struct slice principal);

#endif
