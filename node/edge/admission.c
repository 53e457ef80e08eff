#include "node/edge/admission.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/hash_table.h"
#include "base/minmax.h"
#include "node/limits.h"
#include "node/shared/shares.h"
#include "proto/command/command.h"

/* --- Connection slots --------------------------------------------------------------------------------------------- */

/* A node's slots for client connections, and how they are shared among principals with a role.
 *
 *   |  operators  |  other roles  |      enforcers      |    first come, first served    |
 *     an eighth reserved for each   a quarter reserved               the rest
 *
 * A client that takes all free slots therefore leaves some for the other kinds of roles, so that revocations get
 * through and enforcement points can reconnect. One principal also cannot take all slots that remain for its kind: its
 * limit shrinks as the number of free slots shrinks. A caller without a role gets no slot (net/tls/tls_pending.c). */
struct slot_pool {
    uint32_t max;
    uint32_t taken[SLOT_KINDS];
};

enum slot_kind slot_of_roles(uint32_t roles)
{
    if (roles == 0)
        return SLOT_NONE;
    return (roles & ROLE_OPERATOR) != 0 ? SLOT_OPERATOR : (roles & ROLE_ENFORCER) != 0 ? SLOT_ENFORCER : SLOT_OTHER;
}

/* Returns the number of slots that are still available to connections of kind `slot_kind`. */
static uint32_t count_free_slots(const struct slot_pool *slot_pool, enum slot_kind slot_kind)
{
    uint32_t used = 0; /* Includes the slots reserved for other kinds. */
    for (enum slot_kind other = SLOT_OPERATOR; other < SLOT_KINDS; other++) {
        uint32_t taken = slot_pool->taken[other], reserved = slot_pool->max / (other == SLOT_ENFORCER ? 4 : 8);
        used += other == slot_kind || taken > reserved ? taken : reserved;
    }
    return used < slot_pool->max ? slot_pool->max - used : 0;
}

/* --- Principals --------------------------------------------------------------------------------------------------- */

/* A token bucket that held `tokens` thousandths of a request at `filled_ms`. A negative value represents waiting
 * requests. */
struct bucket {
    int64_t tokens;
    int64_t filled_ms;
};

struct admission_entry {
    UT_hash_handle hh;
    uint32_t connections;
    uint32_t slot_pool;              /* Number of this principal's connections that hold a slot. */
    _Atomic(uint32_t) trusted_slots; /* Number of those slots that are for operators or enforcers. */
    uint32_t calls;
    struct memory_account memory;
    struct bucket requests;
    char principal[];
};

struct admission {
    struct memory_pool memory;
    _Atomic(uint64_t) headroom_bytes;
    _Atomic(int64_t) next_cleanup_ms;
    pthread_mutex_t lock; /* Protects all following members. */
    struct admission_limits limits;
    struct admission_entry *entries; /* Hash table by principal. */
    struct slot_pool slot_pool;
};

#define THOUSANDTHS 1000
/* An unused entry is kept for at least this time after its last request, so that reconnecting refills no bucket. */
#define CLEANUP_INTERVAL_MS 5000
/* Approximate memory of an idle connection. Most of it belongs to OpenSSL, and is charged to no account. */
#define IDLE_CONNECTION_BYTES (32u * 1024)
/* Number of connections that a principal may open however little memory is free. */
#define CONNECTIONS_MIN 64u

static void lock_admission(struct admission *admission)
{
    CHECK(pthread_mutex_lock(&admission->lock) == 0);
}

static void unlock_admission(struct admission *admission)
{
    CHECK(pthread_mutex_unlock(&admission->lock) == 0);
}

struct admission *admission_new(const struct admission_limits *limits)
{
    struct admission *admission = mem_calloc(1, sizeof *admission);
    CHECK(pthread_mutex_init(&admission->lock, NULL) == 0);
    admission->limits = *limits;
    admission->slot_pool.max = limits->connections_max;
    admission->memory.size = LIMIT_CLIENT_MEMORY_MIN;
    admission->headroom_bytes = UINT64_MAX;
    return admission;
}

void admission_set_limits(struct admission *admission, const struct admission_limits *limits)
{
    lock_admission(admission);
    admission->limits = *limits;
    admission->slot_pool.max = limits->connections_max;
    unlock_admission(admission);
}

void admission_free(struct admission *admission)
{
    if (admission == NULL)
        return;
    while (admission->entries != NULL) {
        struct admission_entry *entry = admission->entries;
        HASH_DEL(admission->entries, entry);
        free(entry);
    }
    CHECK(pthread_mutex_destroy(&admission->lock) == 0);
    free(admission);
}

static struct bucket full_bucket(uint32_t per_second)
{
    return (struct bucket){.tokens = (int64_t)per_second * THOUSANDTHS};
}

struct admission_entry *admission_enter(struct admission *admission, const char *principal)
{
    struct admission_entry *entry;
    const size_t len = strlen(principal);
    lock_admission(admission);
    HASH_FIND(hh, admission->entries, principal, len, entry);
    if (entry == NULL) {
        entry = mem_calloc(1, sizeof *entry + len + 1);
        memcpy(entry->principal, principal, len);
        entry->memory.pool = &admission->memory;
        entry->memory.principal = entry->principal;
        entry->requests = full_bucket(admission->limits.requests_per_second);
        HASH_ADD(hh, admission->entries, principal, len, entry);
    }
    entry->connections++;
    unlock_admission(admission);
    return entry;
}

static lapse_result check_slot(const struct admission *admission, const struct admission_entry *entry,
                               enum slot_kind wanted, struct lapse_error *error)
{
    if (wanted == SLOT_NONE)
        return lapse_ok();
    if (entry->slot_pool >= admission->limits.connections_per_principal)
        return share_reject(error, SHARE_CONNECTIONS, entry->principal,
                            "it has reached its connection limit of %u. Reuse or close existing connections",
                            entry->slot_pool);
    if (entry->slot_pool >= 2 * count_free_slots(&admission->slot_pool, wanted))
        return share_reject(error, SHARE_CONNECTIONS, entry->principal,
                            "it has %u, and the remaining ones are reserved for other principals. Use another node",
                            entry->slot_pool);
    if (wanted == SLOT_OTHER &&
        entry->slot_pool >= max_u64(admission->headroom_bytes / IDLE_CONNECTION_BYTES, CONNECTIONS_MIN))
        return share_reject(error, SHARE_MEMORY, entry->principal,
                            "its %u connections occupy as much memory as remains free. Reuse or close existing "
                            "connections",
                            entry->slot_pool);
    return lapse_ok();
}

static void count_slot(struct admission *admission, struct admission_entry *entry, enum slot_kind slot_kind,
                       uint32_t more)
{
    if (slot_kind == SLOT_NONE)
        return;
    admission->slot_pool.taken[slot_kind] += more;
    entry->slot_pool += more;
    entry->trusted_slots += slot_kind == SLOT_OTHER ? 0 : more;
}

lapse_result admission_take_slot(struct admission *admission, struct admission_entry *entry, enum slot_kind *slot_kind,
                                 enum slot_kind wanted, struct lapse_error *error)
{
    lock_admission(admission);
    count_slot(admission, entry, *slot_kind, (uint32_t)-1);
    lapse_result result = check_slot(admission, entry, wanted, error);
    if (lapse_is_ok(result))
        *slot_kind = wanted;
    count_slot(admission, entry, *slot_kind, 1);
    unlock_admission(admission);
    return result;
}

bool admission_has_spare_connections(struct admission *admission, const struct admission_entry *entry)
{
    uint32_t taken = 0;
    lock_admission(admission);
    for (enum slot_kind slot_kind = SLOT_OPERATOR; slot_kind < SLOT_KINDS; slot_kind++)
        taken += admission->slot_pool.taken[slot_kind];
    const bool has_spare =
        taken <= admission->slot_pool.max / 2 && entry->connections <= admission->limits.connections_per_principal / 2;
    unlock_admission(admission);
    return has_spare;
}

void admission_leave(struct admission *admission, struct admission_entry *entry)
{
    lock_admission(admission);
    CHECK(entry->connections > 0);
    entry->connections--;
    unlock_admission(admission);
}

/* Adds `per_second` thousandths of a request per elapsed millisecond. The bucket holds at most `per_second`
 * requests. */
static void refill_bucket(struct bucket *bucket, uint32_t per_second, int64_t now_ms)
{
    int64_t full = (int64_t)per_second * THOUSANDTHS, passed_ms = now_ms - bucket->filled_ms;
    bucket->filled_ms = now_ms;
    if (passed_ms > 0 && passed_ms < (full - bucket->tokens) / per_second)
        bucket->tokens += passed_ms * per_second;
    else if (passed_ms > 0)
        bucket->tokens = full;
}

lapse_result admission_request(struct admission *admission, struct admission_entry *entry, int64_t now_ms,
                               struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    lock_admission(admission);
    refill_bucket(&entry->requests, admission->limits.requests_per_second, now_ms);
    if (entry->requests.tokens >= THOUSANDTHS)
        entry->requests.tokens -= THOUSANDTHS;
    else
        result = share_reject(error, SHARE_REQUESTS, entry->principal,
                              "limits.requests-per-second is %u. Retry at a lower rate",
                              admission->limits.requests_per_second);
    unlock_admission(admission);
    return result;
}

lapse_result admission_begin(struct admission *admission, struct admission_entry *entry, struct lapse_error *error)
{
    /* The caller may have sent the headers of many calls while it still used little memory. */
    lapse_result result = admission_check_memory(entry, error);
    if (!lapse_is_ok(result))
        return result;
    lock_admission(admission);
    if (entry->calls < admission->limits.calls_per_principal)
        entry->calls++;
    else
        result = share_reject(error, SHARE_CALLS, entry->principal,
                              "limits.calls-per-principal is %u. Retry when some calls have completed",
                              admission->limits.calls_per_principal);
    unlock_admission(admission);
    return result;
}

void admission_end(struct admission *admission, struct admission_entry *entry)
{
    lock_admission(admission);
    CHECK(entry->calls > 0);
    entry->calls--;
    unlock_admission(admission);
}

bool admission_is_trusted(const struct admission_entry *entry)
{
    return entry->trusted_slots > 0;
}

struct memory_account *admission_account(struct admission_entry *entry)
{
    return &entry->memory;
}

lapse_result admission_check_memory(const struct admission_entry *entry, struct lapse_error *error)
{
    return admission_is_trusted(entry) ? lapse_ok() : memory_account_check(&entry->memory, error);
}

static void free_unused_entries(struct admission *admission, int64_t now_ms)
{
    struct admission_entry *entry, *next;
    HASH_ITER (hh, admission->entries, entry, next) {
        if (entry->connections > 0 || entry->calls > 0 || entry->memory.bytes > 0 ||
            now_ms - entry->requests.filled_ms < CLEANUP_INTERVAL_MS)
            continue;
        CHECK(entry->slot_pool == 0);
        HASH_DEL(admission->entries, entry);
        free(entry);
    }
}

void admission_tick(struct admission *admission, uint64_t memory_bytes, uint64_t headroom_bytes, int64_t now_ms)
{
    const uint64_t pool_bytes = min_u64(memory_bytes / 4, headroom_bytes);
    admission->headroom_bytes = headroom_bytes;
    admission->memory.size = (int64_t)min_u64(max_u64(pool_bytes, LIMIT_CLIENT_MEMORY_MIN), LIMIT_CLIENT_MEMORY_MAX);
    int64_t due_ms = admission->next_cleanup_ms;
    if (now_ms < due_ms ||
        !atomic_compare_exchange_strong(&admission->next_cleanup_ms, &due_ms, now_ms + CLEANUP_INTERVAL_MS))
        return;
    lock_admission(admission);
    free_unused_entries(admission, now_ms);
    unlock_admission(admission);
}
