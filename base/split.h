/* Trims and splits text that people have typed or pasted. These functions keep no state, and their results point into
 * their input. */
#ifndef LAPSE_BASE_SPLIT_H
#define LAPSE_BASE_SPLIT_H

#include "base/bytes.h"

/* Returns `text` without the white space and the invisible characters at both ends. These include line ends, no-break
 * spaces and byte order marks. Other control characters, and bytes that are not UTF-8, are kept. */
struct slice split_trim(struct slice text);

/* Removes the next item of a list from `rest`, and sets `item` to it, trimmed. An item can be empty, so "a," has two
 * items, and "" has one. Returns false after the last item, or if `rest` is the slice of a NULL string. */
bool split_next(struct slice *rest, char separator, struct slice *item);

/* Returns true if `text` starts with a straight or typographic quotation mark. */
bool split_starts_with_quote(struct slice text);

/* Returns true if two strings are equal after trimming, in any case of the ASCII letters. */
bool split_equal_loosely(struct slice a, struct slice b);

/* Returns the lower case of an ASCII letter, and any other byte unchanged, in every locale. */
static inline uint8_t split_fold_case(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte - 'A' + 'a') : byte;
}

#endif
