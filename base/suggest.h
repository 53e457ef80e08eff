/* "Did you mean ...?" suggestions for mistyped names. */
#ifndef LAPSE_BASE_SUGGEST_H
#define LAPSE_BASE_SUGGEST_H

#include <stdbool.h>
#include <stddef.h>

/* The closest candidate so far. Initialize it with {.typed = input} and pass each valid name to suggest_offer. */
struct suggestion {
    const char *typed;
    char name[64];
    size_t distance;
};

void suggest_offer(struct suggestion *suggestion, const char *name);

/* Returns the name that was probably meant, or NULL if no candidate is close enough. */
const char *suggest_name(const struct suggestion *suggestion);

#define SUGGEST_TEXT_SIZE 96
/* Writes "; did you mean NAME?", or "" if there is no suggestion. Returns `text`. */
const char *suggest_text(const struct suggestion *suggestion, char text[SUGGEST_TEXT_SIZE]);

#endif
