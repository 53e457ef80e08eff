/* Shares the memory for requests and responses among principals (guarantee G8). Memory is charged to a principal's
 * account after it has been allocated, and until it is freed.
 *
 *   The principal holds                    Consequence
 *   more than a quarter of what is free    Its snapshots slow down to their readers (memory_account_is_large).
 *   more than half of what remains free    Its calls fail, and its snapshots wait (memory_account_check).
 *   more than remains free                 Its large connections are closed (memory_account_is_overdrawn).
 *
 * A single principal thus gets errors at a third of the pool, and never keeps more than half. Any thread may call these
 * functions. */
#ifndef LAPSE_NODE_SHARED_MEMORY_ACCOUNT_H
#define LAPSE_NODE_SHARED_MEMORY_ACCOUNT_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/result.h"

struct memory_pool {
    _Atomic(int64_t) size, used; /* In bytes. `used` is the sum of all accounts. */
};

struct memory_account {
    struct memory_pool *pool;
    const char *principal;
    _Atomic(int64_t) bytes;
};

/* The memory of one object. One thread at a time may use it. An account stays valid while a charge to it is not 0. */
struct memory_charge {
    struct memory_account *account; /* NULL if the object is exempt. */
    size_t bytes;
};

/* Sets the object's size, which must be 0 before the object is freed. Does nothing if the object is exempt. */
void memory_charge_set(struct memory_charge *charge, size_t bytes);

/* Returns RESOURCE_EXHAUSTED, and reports the rejection (shares.h), if the principal must not get more memory. */
lapse_result memory_account_check(const struct memory_account *account, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether memory_account_check would fail. */
bool memory_account_is_exhausted(const struct memory_account *account);
/* Returns whether the principal should get no more memory for output that it is not ready to read. */
bool memory_account_is_large(const struct memory_account *account);
/* Returns whether memory must be taken away from the principal. */
bool memory_account_is_overdrawn(const struct memory_account *account);
/* Returns whether the account alone holds more than two thirds of the pool. */
bool memory_account_dominates_pool(const struct memory_account *account);

#endif
