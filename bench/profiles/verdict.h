/* Compares the rows of a report with their targets.
 *
 * A row of Lapse fails if a revocation was not ENFORCED, if a session or a permit outlived ENFORCED, or if it has too
 * many wrong denials or wrongly terminated sessions. The production profile also has latency targets, above its floor:
 *
 *   no fault:   p50 <= floor + p50_ms, and p99 <= floor + p99_ms
 *   a fault:    the median over the rounds of the slowest revocation <= floor + margin
 *
 * The margin is kill_ms or freeze_ms if that is set, and otherwise the fault's own. The repair has no target.
 *
 * The benchmark's own delays can only add latency. If the benchmark was the bottleneck, a target that was met is
 * therefore still met, but a missed latency target makes the row inconclusive.
 *
 * A row during which the disk paused is marked as disturbed. Its verdict does not change, because the nodes' own writes
 * may have caused the pause.
 *
 * The floor of a running cluster is unknown, so p50_ms and p99_ms are absolute there, and apply only if they were
 * given. Such a row fails if it misses one of them by more than the generator's lag. */
#ifndef LAPSE_BENCH_PROFILES_VERDICT_H
#define LAPSE_BENCH_PROFILES_VERDICT_H

#include <jansson.h>

#include "bench/profiles/faults.h"

enum verdict { VERDICT_PASS, VERDICT_ERROR, VERDICT_FAIL, VERDICT_INCONCLUSIVE };

/* Adds the members "bottleneck", "disturbed", "targets", "saturated", "result" and "reasons" to a row of row_measure,
 * as far as they apply. `fault` selects the latency target, and is NULL if none applies. `cores` is the machine's
 * number of CPU cores. */
void verdict_judge_row(json_t *row, const struct fault *fault, const struct bench_targets *targets, long cores);
/* Adds the member "verdict" to a result whose rows have been judged, and returns the overall verdict. */
enum verdict verdict_conclude(json_t *result);

#endif
