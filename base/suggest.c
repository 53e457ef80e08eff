#include "base/suggest.h"

#include <stdio.h>
#include <string.h>

#include "base/minmax.h"

/* Maximum length of a name that is compared. Users do not type longer names. */
#define NAME_MAX_LEN 63

/* Returns the Levenshtein distance, computed one row at a time. Both names have at most NAME_MAX_LEN characters. */
static size_t edit_distance(const char *a, const char *b)
{
    size_t len_b = strlen(b), row[NAME_MAX_LEN + 1];
    for (size_t j = 0; j <= len_b; j++)
        row[j] = j;
    for (size_t i = 1; a[i - 1] != '\0'; i++) {
        size_t diagonal = row[0];
        row[0] = i;
        for (size_t j = 1; j <= len_b; j++) {
            size_t above = row[j];
            row[j] = min_u64(min_u64(above, row[j - 1]) + 1, diagonal + (a[i - 1] != b[j - 1]));
            diagonal = above;
        }
    }
    return row[len_b];
}

void suggest_offer(struct suggestion *suggestion, const char *name)
{
    if (strlen(suggestion->typed) > NAME_MAX_LEN || strlen(name) > NAME_MAX_LEN)
        return;
    size_t distance = edit_distance(suggestion->typed, name);
    if (suggestion->name[0] != '\0' && distance >= suggestion->distance)
        return;
    suggestion->distance = distance;
    (void)snprintf(suggestion->name, sizeof suggestion->name, "%s", name);
}

const char *suggest_name(const struct suggestion *suggestion)
{
    /* Assume that a typing error changes at most a third of a name. */
    bool near = suggestion->name[0] != '\0' && suggestion->distance * 3 <= strlen(suggestion->name);
    return near ? suggestion->name : NULL;
}

const char *suggest_text(const struct suggestion *suggestion, char text[SUGGEST_TEXT_SIZE])
{
    const char *name = suggest_name(suggestion);
    text[0] = '\0';
    if (name != NULL)
        (void)snprintf(text, SUGGEST_TEXT_SIZE, "; did you mean %s?", name);
    return text;
}
