/* How long it took, in all guards of the process: for sessions to end, from when their guard knew that access is over to
 * when the application said that they are; and to confirm what the cluster had told, from the first event to when all is
 * enforced and the cluster was told so. */
#ifndef LAPSE_CLIENT_LIB_GUARD_ENDING_TIMES_H
#define LAPSE_CLIENT_LIB_GUARD_ENDING_TIMES_H

#include "base/histogram.h"

extern struct histogram guard_ending_times, guard_confirming_times;

#endif
