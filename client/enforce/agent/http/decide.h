/* Deciding: request --> map --> guard --> answer; counted, timed, and when denied, logged. Every front asks here.
 *
 *   agent_decide ------------------------------------------------> answer
 *        \-- answer->waits (a use to be counted, a revision) --> agent_decide_waiting, on a worker --> answer
 *
 * Any thread, any number of them; the maps may be replaced at any time. It fails closed: an answer permits only when
 * the guard said so for exactly this question, or a map says that everybody may. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_HTTP_DECIDE_H
#define LAPSE_CLIENT_ENFORCE_AGENT_HTTP_DECIDE_H

#include "client/enforce/agent/connections/connections.h"
#include "client/enforce/agent/programs/programs.h"
#include "client/enforce/common/counters.h"
#include "proto/grant/reasons.h"

struct agent_answer {
    bool permit;
    bool waits;            /* not an answer yet: agent_decide_waiting */
    unsigned status;       /* HTTP: 200, 401, 403 */
    const char *challenge; /* 401: for WWW-Authenticate; static */
    const char *reason;    /* the guard's verdict, or the agent's own: "NO_MAP", "NO_SUBJECT", "BUSY", ...; static */
    char detail[AGENT_DETAIL_SIZE];    /* "", or a line for people */
    char message[REASON_MESSAGE_SIZE]; /* for who was refused: why, and what to do. Without `detail`; "" for a permit */
    struct lapse_guard_decision decision; /* `subject` filled, whoever named it */
    int64_t began_us;
};

struct agent_decider;

/* As the guard takes it; points into `question`. */
struct lapse_guard_query agent_query_of(const struct agent_question *question);

/* Borrows guard and counters, takes the maps over. */
struct agent_decider *agent_decider_new(struct lapse_guard *guard, struct counters *counters, struct agent_maps *maps);
void agent_decider_free(struct agent_decider *decider);                              /* accepts NULL */
void agent_decider_set_maps(struct agent_decider *decider, struct agent_maps *maps); /* takes them over */
/* Permits are for these connections from now on, and end with them. Borrows; before anybody asks. */
void agent_decider_set_connections(struct agent_decider *decider, struct connections *connections);
/* Permits are for connections of these programs from now on, and for nothing else. Likewise. */
void agent_decider_set_programs(struct agent_decider *decider, struct programs *programs);
struct programs *agent_decider_programs(const struct agent_decider *decider); /* NULL: there are none */
struct lapse_guard *agent_decider_guard(const struct agent_decider *decider);

/* Does not block. `question` is filled for agent_decide_waiting. */
void agent_decide(struct agent_decider *decider, const struct agent_request *request, struct agent_question *question,
                  struct agent_answer *answer);
/* The same for a program that asks the question itself. */
void agent_decide_question(struct agent_decider *decider, const struct agent_question *question,
                           struct agent_answer *answer);
/* Blocks, LIMIT_AGENT_WAIT_MS at most for each thing to wait for. */
void agent_decide_waiting(struct agent_decider *decider, const struct agent_question *question,
                          struct agent_answer *answer);
/* A denial, since too many wait already. */
void agent_decide_busy(struct agent_decider *decider, const struct agent_question *question,
                       struct agent_answer *answer);

/* A denial before anybody looked at the question: FOREIGN_CALLER. */
void agent_decide_foreign(struct agent_decider *decider, const struct lapse_error *why, struct agent_answer *answer);

#endif
