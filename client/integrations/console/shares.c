#include "client/integrations/console/shares.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/fair_queue.h"
#include "base/log.h"
#include "client/integrations/console/limits.h"

#define LOG_INTERVAL_MS 10000

static const struct {
    const char *name;
    uint64_t capacity, subject_max;
    const char *message;
} resources[CONSOLE_RESOURCES] = {
    [CONSOLE_SLOTS] = {"requests", LIMIT_CONSOLE_CONNECTIONS, LIMIT_CONSOLE_SLOTS_PER_SUBJECT,
                       "you have exhausted your share of the console's concurrent requests; retry after your other "
                       "requests have completed, or close some tabs"},
    [CONSOLE_OUTPUT] = {"memory", LIMIT_CONSOLE_OUTPUT_BYTES, UINT64_MAX,
                        "the request was processed, but its response exceeds your share of the console's memory; retry "
                        "after your other responses have arrived, or request less data"},
};

void charge_init(struct console_charge *charge, struct console_shares *shares, const char *subject)
{
    *charge = (struct console_charge){.shares = shares, .owner = fair_queue_owner(slice_str(subject))};
    CHECK(slice_to_cstr(slice_str(subject), charge->subject, sizeof charge->subject));
}

bool charge_set(struct console_charge *charge, enum console_resource resource, uint64_t amount)
{
    if (charge->shares == NULL)
        return true;
    struct holdings *held = &charge->shares->held[resource];
    CHECK(pthread_mutex_lock(&charge->shares->lock) == 0);
    holdings_add(held, charge->owner, amount);
    holdings_remove(held, charge->owner, charge->amounts[resource]);
    const bool is_within_share = holdings_is_below_share(held, charge->owner, resources[resource].capacity) &&
                                 holdings_get(held, charge->owner) <= resources[resource].subject_max;
    CHECK(pthread_mutex_unlock(&charge->shares->lock) == 0);
    charge->amounts[resource] = amount;
    return is_within_share;
}

const char *charge_report_excess(const struct console_charge *charge, enum console_resource resource)
{
    struct console_shares *shares = charge->shares;
    int64_t *next_log_ms = &shares->next_log_ms[charge->owner % ARRAY_LEN(shares->next_log_ms)];
    const int64_t now_ms = clock_boot_ms();
    CHECK(pthread_mutex_lock(&shares->lock) == 0);
    const bool is_due = now_ms >= *next_log_ms;
    if (is_due)
        *next_log_ms = now_ms + LOG_INTERVAL_MS;
    CHECK(pthread_mutex_unlock(&shares->lock) == 0);
    if (is_due)
        log_warn("a user has exhausted their share of the console", LOG_STR("subject", charge->subject),
                 LOG_STR("resource", resources[resource].name));
    return resources[resource].message;
}
