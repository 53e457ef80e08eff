/* Adapts a token's JSON claims for the rules of issuers (proto/policy/issuer.h). */
#ifndef LAPSE_PROTO_API_CLAIMS_H
#define LAPSE_PROTO_API_CLAIMS_H

#include <jansson.h>

#include "proto/policy/issuer.h"

/* Returns a view of the claims in `object`, which must outlive the view and all values that are read from it. */
struct claims claims_of_json(const json_t *object);

#endif
