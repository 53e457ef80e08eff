/* What accounts have at one database without Lapse: the result of one scan. Pure.
 *
 *   the server's rows --findings_add--> who has left is added --findings_finish--> sorted, each once, not too many
 *
 * Whoever may create a role or a table chooses its name. So names are compared as the server has them, and everything else
 * gets them as base/text.h shows them. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_SCANNER_FINDINGS_H
#define LAPSE_CLIENT_ENFORCE_DB_SCANNER_FINDINGS_H

#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"
#include "base/result.h"
#include "client/limits.h"

/* The more urgent come first. A server's statement gives these numbers. */
enum finding_kind {
    FINDING_LEFT,
    FINDING_SUPERUSER,
    FINDING_LOGIN,
    FINDING_MEMBERSHIP,
    FINDING_OWNER,
    FINDING_DEFAULT,
    FINDING_RIGHT,
    FINDING_KINDS,
    FINDING_ACCOUNT = FINDING_KINDS /* no finding: it can log in, so it counts when its person has left */
};
extern const char *const finding_kinds[FINDING_KINDS];

/* Rows that a statement may return. With more than the cluster keeps, the most urgent ones can be chosen. */
#define FINDINGS_ROWS_MAX (8 * LIMIT_STANDING_FINDINGS_PER_SCAN)

#define STANDING_EXPECTED_SIZE (LIMIT_STANDING_EXPECTED * (LIMIT_DATABASE_NAME + 2))

/* Part of a section [database NAME]. The lists have commas between names. */
struct standing_settings {
    uint32_t every_ms;
    char expected[STANDING_EXPECTED_SIZE];            /* all that they have, but the powers of a superuser */
    char expected_superusers[STANDING_EXPECTED_SIZE]; /* those, too */
};

/* The rows of a table of settings, for a struct with a member `standing`. */
#define STANDING_SETTINGS(type)                                                                                        \
    {NULL,                                                                                                             \
     "standing-interval-ms",                                                                                           \
     setting_number,                                                                                                   \
     SETTING_MEMBER(type, standing.every_ms),                                                                          \
     .fallback = "600000",                                                                                             \
     .min = 100,                                                                                                       \
     .max = LIMIT_STANDING_EVERY_MS,                                                                                   \
     .live = true},                                                                                                    \
        {NULL, "expected", setting_text, SETTING_MEMBER(type, standing.expected), .fallback = "", .live = true},       \
    {                                                                                                                  \
        NULL, "expected-superusers", setting_text, SETTING_MEMBER(type, standing.expected_superusers), .fallback = "", \
                                                                                                       .live = true    \
    }

struct finding {
    enum finding_kind kind;
    char *name;             /* of the account, as the server has it; NULL: everybody */
    char *account, *detail; /* as they are shown */
    bool expected;
};

/* Begins zeroed. */
struct findings {
    struct finding *all;
    size_t n, capacity;
    bool is_cut; /* there are more */
};

/* Copies the texts. `name` NULL: everybody. */
void findings_add(struct findings *findings, enum finding_kind kind, const char *name, const char *detail);
/* A row of a server's statement: the kind is a digit. */
void findings_add_row(struct findings *findings, const char *kind, const char *name, const char *detail);
/* Marks what is expected, sorts that to the end, and drops each FINDING_ACCOUNT and what the cluster has no room for. */
void findings_finish(struct findings *findings, const struct standing_settings *settings);
void findings_free(struct findings *findings);

/* Returns `text` as one line without invisible characters, of at most `max` bytes; free() it. One that is cut ends with
 * a hash of the whole, so that different texts stay different. */
char *findings_show(const char *text, size_t max);

#endif
