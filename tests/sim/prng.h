/* The simulator's random number generator (splitmix64). The test seeds it, so a failure can be replayed from the
 * printed seed.
 *
 * Do not draw in two arguments of one call, because their order of evaluation depends on the compiler and the
 * architecture. */
#ifndef LAPSE_TESTS_SIM_PRNG_H
#define LAPSE_TESTS_SIM_PRNG_H

#include <stdbool.h>
#include <stdint.h>

struct prng {
    uint64_t state;
};

static inline uint64_t prng_next(struct prng *prng)
{
    uint64_t z = prng->state += 0x9E3779B97F4A7C15u;
    z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9u;
    z = (z ^ (z >> 27)) * 0x94D049BB133111EBu;
    return z ^ (z >> 31);
}

/* Returns a number in [0, bound); `bound` must be positive. The modulo bias is too small to affect any test. */
static inline uint64_t prng_below(struct prng *prng, uint64_t bound)
{
    return prng_next(prng) % bound;
}

/* Returns true with a probability of `percent` in 100. */
static inline bool prng_chance(struct prng *prng, unsigned percent)
{
    return prng_below(prng, 100) < percent;
}

#endif
