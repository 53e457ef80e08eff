#include "node/shared/renewal_gate.h"

#include "base/check.h"
#include "base/drift.h"

void renewal_source_init(struct renewal_source *source, int64_t (*clock_us)(void *arg), void *arg)
{
    *source = (struct renewal_source){
        .clock_us = clock_us, .arg = arg, .lock = PTHREAD_MUTEX_INITIALIZER, .lease_until_us = INT64_MIN};
}

void renewal_source_set(struct renewal_source *source, int64_t lease_until_us, int64_t time_us, int64_t now_us)
{
    CHECK(pthread_mutex_lock(&source->lock) == 0);
    source->lease_until_us = lease_until_us;
    source->time_us = time_us;
    source->time_at_us = now_us;
    CHECK(pthread_mutex_unlock(&source->lock) == 0);
}

uint64_t renewal_source_count(struct renewal_source *source)
{
    CHECK(pthread_mutex_lock(&source->lock) == 0);
    uint64_t made = source->n_issued;
    CHECK(pthread_mutex_unlock(&source->lock) == 0);
    return made;
}

void renewal_gate_init(struct renewal_gate *gate, struct renewal_source *source)
{
    *gate = (struct renewal_gate){.source = source, .lock = PTHREAD_MUTEX_INITIALIZER, .until_us = INT64_MIN};
}

void renewal_gate_open(struct renewal_gate *gate, uint32_t ttl_ms, int64_t runs_us)
{
    CHECK(pthread_mutex_lock(&gate->lock) == 0);
    gate->ttl_ms = ttl_ms;
    gate->runs_us = runs_us;
    CHECK(pthread_mutex_unlock(&gate->lock) == 0);
}

int64_t renewal_gate_close(struct renewal_gate *gate)
{
    CHECK(pthread_mutex_lock(&gate->lock) == 0);
    gate->ttl_ms = 0;
    int64_t until_us = gate->until_us;
    CHECK(pthread_mutex_unlock(&gate->lock) == 0);
    return until_us;
}

struct lease_renewal renewal_gate_issue(struct renewal_gate *gate)
{
    struct renewal_source *source = gate->source;
    struct lease_renewal renewal = {0};
    CHECK(pthread_mutex_lock(&gate->lock) == 0);
    int64_t now_us = source->clock_us(source->arg);
    CHECK(pthread_mutex_lock(&source->lock) == 0);
    if (gate->ttl_ms > 0 && now_us < source->lease_until_us && source->time_us != 0) {
        int64_t passed_us = now_us > source->time_at_us ? now_us - source->time_at_us : 0;
        renewal = (struct lease_renewal){gate->ttl_ms, source->time_us + drift_most_us(passed_us)};
        gate->until_us = now_us + gate->runs_us;
        source->n_issued++;
    }
    CHECK(pthread_mutex_unlock(&source->lock) == 0);
    CHECK(pthread_mutex_unlock(&gate->lock) == 0);
    return renewal;
}
