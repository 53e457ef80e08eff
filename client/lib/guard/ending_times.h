/* Latency histograms for all guards of the process:
 * - guard_termination_times: from the moment the guard starts to terminate a session until the application closes it.
 * - guard_confirmation_times: from the first unconfirmed event until the guard has acknowledged all events as
 *   enforced. */
#ifndef LAPSE_CLIENT_LIB_GUARD_ENDING_TIMES_H
#define LAPSE_CLIENT_LIB_GUARD_ENDING_TIMES_H

#include "base/histogram.h"

extern struct histogram guard_termination_times, guard_confirmation_times;

#endif
