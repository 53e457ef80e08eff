/* The process's file descriptors. */
#ifndef LAPSE_BASE_DESCRIPTORS_H
#define LAPSE_BASE_DESCRIPTORS_H

#include <stdint.h>

/* Raises the soft limit to `wanted`, or as far as the hard limit permits, and returns the resulting soft limit. Never
 * lowers it. */
uint64_t descriptors_raise_limit(uint64_t wanted);
/* Occupies the closed ones of the descriptors 0 to 2, so that no file receives such a number, and with it the log.
 * Reading the input and writing the output still fail with EBADF. Call it before any file is opened. */
void descriptors_occupy_standard(void);

#endif
