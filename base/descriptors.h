/* The process's limit of open file descriptors. */
#ifndef LAPSE_BASE_DESCRIPTORS_H
#define LAPSE_BASE_DESCRIPTORS_H

#include <stdint.h>

/* Raises the soft limit to `wanted`, or as far as the hard limit permits, and returns the resulting soft limit. Never
 * lowers it. */
uint64_t descriptors_raise_limit(uint64_t wanted);

#endif
