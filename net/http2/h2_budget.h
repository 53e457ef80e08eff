/* A token bucket that limits a peer to a rate with a burst. The caller supplies the time. */
#ifndef LAPSE_NET_HTTP2_H2_BUDGET_H
#define LAPSE_NET_HTTP2_H2_BUDGET_H

#include <stdbool.h>
#include <stdint.h>

struct h2_budget {
    uint32_t per_second;
    uint32_t burst;
    int64_t millitokens;
    int64_t at_ms; /* Time of the last refill. */
};

void h2_budget_init(struct h2_budget *budget, uint32_t per_second, uint32_t burst, int64_t now_ms);
/* Consumes one token. Returns false if the bucket is empty. */
bool h2_budget_take(struct h2_budget *budget, int64_t now_ms);
/* Adds tokens, up to the burst size. */
void h2_budget_earn(struct h2_budget *budget, uint32_t tokens);

#endif
