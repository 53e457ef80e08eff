/* Names the holds of movers. The store opens holds under these names, and the CLI looks for them. */
#ifndef LAPSE_PROTO_POLICY_HOLD_NAME_H
#define LAPSE_PROTO_POLICY_HOLD_NAME_H

#include <stdio.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "proto/grant/hash.h"

/* Writes `kind` followed by `name`. A name that is too long for a hold is replaced with its hash. */
static inline void hold_name_format(char out[LIMIT_HOLD_NAME + 1], const char *kind, struct slice name)
{
    if (strlen(kind) + name.len <= LIMIT_HOLD_NAME)
        (void)snprintf(out, LIMIT_HOLD_NAME + 1, "%s%.*s", kind, (int)name.len, (const char *)name.data);
    else
        (void)snprintf(out, LIMIT_HOLD_NAME + 1, "%s%016llx", kind, (unsigned long long)hash_chain_text(0, name));
}

#endif
