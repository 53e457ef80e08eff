/* Detects the members that a program was built with, but that this library does not have. They occupy the member
 * `reserved` of a public struct (see "Growth" in lapse.h). Ignoring such a member could widen a filter or an access. */
#ifndef LAPSE_CLIENT_LIB_RESERVED_H
#define LAPSE_CLIENT_LIB_RESERVED_H

#include "base/check.h"
#include "base/result.h"

static inline bool reserved_is_used(const uint64_t *words, size_t n_words)
{
    uint64_t bits = 0;
    for (size_t i = 0; i < n_words; i++)
        bits |= words[i];
    return bits != 0;
}

/* Returns whether the public struct that `object` points to sets an unknown member. Nested structs are not checked. */
#define HAS_UNKNOWN_MEMBER(object) reserved_is_used((object)->reserved, ARRAY_LEN((object)->reserved))

/* Returns INVALID_ARGUMENT for an unknown member in the parameter with the name `parameter`. */
static inline lapse_result reject_unknown_member(const char *parameter, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "%s: a member is set that this version of liblapse does not support; upgrade liblapse, or check "
                      "that the struct was initialized with zeros",
                      parameter);
}

#endif
