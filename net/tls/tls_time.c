/* The clock against which certificates are validated. It is the wall clock until the program calls tls_set_time. */
#include <stdatomic.h>

#include "base/clock.h"
#include "net/tls/tls_internal.h"

#define UNKNOWN INT64_MIN
#define DAY_MS (24ll * 60 * 60 * 1000)

static _Atomic(int64_t) boot_offset_ms = UNKNOWN;
static _Atomic(int64_t) latest_offset_ms = UNKNOWN;
static _Atomic(int64_t) own_not_before_ms; /* The notBefore time of this process's most recently loaded certificate. */

void tls_set_time(int64_t now_ms)
{
    atomic_store_explicit(&boot_offset_ms, now_ms - clock_boot_ms(), memory_order_relaxed);
}

int64_t tls_time_ms(void)
{
    int64_t offset_ms = atomic_load_explicit(&boot_offset_ms, memory_order_relaxed);
    return offset_ms == UNKNOWN ? clock_wall_ms() : clock_boot_ms() + offset_ms;
}

void tls_set_latest(int64_t latest_ms)
{
    atomic_store_explicit(&latest_offset_ms, latest_ms - clock_boot_ms(), memory_order_relaxed);
}

void tls_set_own_not_before(int64_t begins_ms)
{
    atomic_store_explicit(&own_not_before_ms, begins_ms, memory_order_relaxed);
}

int64_t tls_clock_latest_ms(void)
{
    int64_t now_ms = tls_time_ms(), offset_ms = atomic_load_explicit(&latest_offset_ms, memory_order_relaxed);
    return offset_ms != UNKNOWN && clock_boot_ms() + offset_ms > now_ms ? clock_boot_ms() + offset_ms : now_ms;
}

int64_t tls_latest_ms(void)
{
    int64_t now_ms = tls_time_ms(), latest_ms = tls_clock_latest_ms();
    int64_t own_ms = atomic_load_explicit(&own_not_before_ms, memory_order_relaxed);
    /* This process's own certificate is not valid yet. Certificates are not issued for the future, so the clock must be
     * slow. Allow one more day, because the peers' certificates may have been issued later on the same day. */
    if (own_ms > now_ms && own_ms + DAY_MS > latest_ms)
        latest_ms = own_ms + DAY_MS;
    return latest_ms;
}
