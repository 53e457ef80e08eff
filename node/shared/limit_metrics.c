#include "node/shared/limit_metrics.h"

#include <pthread.h>
#include <stdio.h>

#include "base/check.h"
#include "store/limit_usage.h"

#define LABEL_SIZE 64

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct store_limit current[STORE_LIMITS];

void limit_metrics_set(const struct store_limit *limits)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    memcpy(current, limits, sizeof current);
    CHECK(pthread_mutex_unlock(&lock) == 0);
}

static void write_metric(struct exposition *page, const char *name, const char *help, bool is_limit)
{
    char label[LABEL_SIZE];
    exposition_metric(page, name, "gauge", help);
    for (const struct store_limit *row = current; row < current + STORE_LIMITS && row->name != NULL; row++) {
        (void)snprintf(label, sizeof label, "limit=\"%s\"", row->name);
        exposition_sample(page, name, label, is_limit ? row->usage.limit : row->usage.used);
    }
}

void limit_metrics_write(struct exposition *page)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    write_metric(page, "lapse_limit_used", "Number of entries that count against the limit", false);
    write_metric(page, "lapse_limit_max", "Number of entries at which the limit is reached", true);
    CHECK(pthread_mutex_unlock(&lock) == 0);
}
