/* A door, as whoever wants in sees it. Each kind is a real client: http.c, postgresql.c, mariadb.c, exec.c.
 *
 * A call takes as long as the door's timeout at most. */
#ifndef LAPSE_CLIENT_ENFORCE_PROBE_DOOR_H
#define LAPSE_CLIENT_ENFORCE_PROBE_DOOR_H

#include "client/enforce/probe/config.h"

/* That it was Lapse who refused must be seen in the answer: an address that is banned, an application that is down or a
 * silent network would pass for access that has ended. */
enum door_word { DOOR_OPEN, DOOR_REFUSED, DOOR_UNKNOWN };

#define DOOR_SAID_SIZE 320

struct door_answer {
    enum door_word word;
    char said[DOOR_SAID_SIZE]; /* by the door, for people */
};

/* The prober's identity, and the certificate that it presents when a door asks for one. */
struct door_identity {
    const char *certificate, *key, *authorities;
    char principal[LIMIT_PRINCIPAL + 1]; /* by the certificate */
};

struct visit; /* a connection of who was let in */

struct door_kind {
    /* Comes as a new client, and asks once. `target`: the door's, or one of its `never`. NULL unless DOOR_OPEN. */
    struct visit *(*knock)(const struct probe_door *door, const char *target, const struct door_identity *identity,
                           struct door_answer *answer);
    /* Once more, on the same connection. */
    void (*ask)(struct visit *visit, struct door_answer *answer);
    void (*leave)(struct visit *visit); /* accepts NULL */
    /* Of databases; NULL otherwise. A statement that holds a lock by the door's and the prober's names, and runs for `for_s` if nobody ends it:
     * it is begun, not waited for. And whether an earlier one still holds it: DOOR_OPEN says yes. */
    void (*begin_statement)(struct visit *visit, uint32_t for_s);
    void (*find_statement)(struct visit *visit, struct door_answer *answer);
};

extern const struct door_kind door_http, door_postgresql, door_mariadb, door_exec;
const struct door_kind *door_kind_of(enum probe_kind kind);

/* For the kinds: the answer, with the first line of what was said. */
void door_answer(struct door_answer *answer, enum door_word word, const char *format, ...) LAPSE_PRINTF(3, 4);
/* DOOR_REFUSED if `said` has the door's own words for it, or without these one of `usual`, which ends with NULL. */
enum door_word door_judge(const struct probe_door *door, const char *said, const char *const *usual);

#endif
