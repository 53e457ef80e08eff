/* The main function of each make-corpus program. The core has one, and so has each integration with a fuzz target. */
#ifndef LAPSE_TESTS_FUZZ_SEEDS_SEED_WRITER_H
#define LAPSE_TESTS_FUZZ_SEEDS_SEED_WRITER_H

#include "base/bytes.h"

/* Limit on a seed's size, because mutating long inputs finds few defects. */
#define SEED_BYTES_MAX (16u * 1024)
#define SEED_NO_PREFIX (-1)

/* Writes corpus/TARGET/NAME with the byte `first` (unless it is SEED_NO_PREFIX), followed by `bytes`. */
void seed_write(const char *target, const char *name, int first, struct slice bytes);

/* Writes all seeds. Each program defines this function. */
void seed_all(void);

#endif
