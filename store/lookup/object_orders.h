/* Secondary orders of logins, tasks and accounts, with which a command finds the few that it needs without decoding all
 * of them. The orders are derived from the objects. */
#ifndef LAPSE_STORE_LOOKUP_OBJECT_ORDERS_H
#define LAPSE_STORE_LOOKUP_OBJECT_ORDERS_H

#include "store/state/internal.h"

/* These functions are called after an object was put into the table, and before it is removed. */
void object_orders_add_login(struct store *store, const struct object *object);
void object_orders_remove_login(struct store *store, const struct object *object);
void object_orders_add_task(struct store *store, const struct object *object);
void object_orders_remove_task(struct store *store, const struct object *object);
/* Adds an account to those of offboarded or disabled persons (store->former_accounts), or removes it from them. */
void object_orders_set_former(struct store *store, const struct object *account, bool is_former);

/* Returns the number of those accounts at this issuer. */
uint32_t object_orders_count_former(const struct store *store, struct slice issuer);
/* Returns login `i`, in name order, among those of the subject that have this token. Returns NULL past the last. */
const struct object *logins_with_token_at(const struct store *store, struct slice subject, struct slice token,
                                          uint32_t i);
/* Returns task `i`, in name order, among those without a final event. Returns NULL past the last. */
const struct object *tasks_unfinished_at(const struct store *store, uint32_t i);
/* Returns the first task whose name is greater than `after` and that has a final state but no final event, or NULL. */
const struct object *tasks_next_stopped(const struct store *store, struct slice after);

void object_orders_free(struct store *store);
size_t object_orders_bytes(const struct store *store);

#endif
