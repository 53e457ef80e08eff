#include "client/lib/guard/ending_times.h"

struct histogram guard_termination_times, guard_confirmation_times;
