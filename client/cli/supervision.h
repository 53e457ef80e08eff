/* Describes what a revocation covers: the supervised units of its enforcement points, and the work outside them
 * (docs/guarantees.md#supervised-units). `units` is lapse.v1.GetBarrierResponse.supervised_units. */
#ifndef LAPSE_CLIENT_CLI_SUPERVISION_H
#define LAPSE_CLIENT_CLI_SUPERVISION_H

#include <jansson.h>
#include <stdint.h>
#include <stdio.h>

/* Returns an array of objects with the members "unit", "supervised" and "outside". The caller releases it. */
json_t *supervision_describe(uint32_t units);
/* Prints two lines for each unit. Prints nothing if `units` is 0. */
void supervision_print(FILE *out, uint32_t units);

struct lapse_exposure;

/* Returns a new list with the "point" and the "resources" of each EXPOSURE_OBSERVED, or NULL if `n` is 0. */
json_t *supervision_describe_observed(const struct lapse_exposure *observed, size_t n);
/* Prints the result of supervision_describe_observed, which may be NULL. */
void supervision_print_observed(FILE *out, const json_t *observed);

#endif
