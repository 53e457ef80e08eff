#include "client/lib/guard/ending_times.h"

struct histogram guard_ending_times, guard_confirming_times;
