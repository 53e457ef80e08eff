/* Makes decisions for all listeners: request --> map --> guard --> response. Decisions are counted and timed, and
 * denials are logged.
 *
 *   agent_decide --------------------------------------------------------------> response
 *        \-- response->waits --> agent_decide_submit --> agent_decide_waiting ----^
 *
 * Thread-safe, and the maps may be replaced at any time. It fails closed: a request is permitted only if the guard
 * permits exactly this query, or if a map declares it public. The only exception is the mode `observe`, in which
 * waive_denial turns the finished decision about a proxy's request into a permit. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_DECIDE_H
#define LAPSE_CLIENT_AGENT_HTTP_DECIDE_H

#include "base/worker_pool.h"
#include "client/agent/connections/connections.h"
#include "client/agent/http/backlog.h"
#include "client/agent/programs/programs.h"
#include "client/point/counters.h"
#include "proto/grant/reasons.h"

struct agent_response {
    bool permit;
    bool is_waived;        /* Only the mode `observe` permits the request. `reason` is that of the denial. */
    bool waits;            /* The decision is not final yet. Call agent_decide_submit. */
    bool is_counted;       /* The first check has found a grant with a use limit. */
    unsigned status;       /* HTTP: 200, 401, 403 */
    const char *challenge; /* Static value of WWW-Authenticate for status 401. */
    const char *reason;    /* the guard's verdict, or the agent's own: "NO_MAP", "NO_SUBJECT", "BUSY", ...; static */
    char detail[AGENT_DETAIL_SIZE]; /* Human-readable detail, or "". */
    /* Reason and next step for the denied user, without `detail`. "" for a permit. */
    char message[REASON_MESSAGE_SIZE];
    struct lapse_guard_decision decision; /* `subject` is filled, whether it came from the request or from a token. */
    int64_t began_us;
    struct backlog_share *share; /* Set while a waiting check counts towards a channel. */
};

/* Returns the value of the header X-Lapse-Decision. */
static inline const char *agent_response_name(const struct agent_response *response)
{
    if (response->is_waived)
        return "observe";
    return response->permit ? "permit" : "deny";
}

struct agent_decider;
struct observation;

/* Converts `check` to a guard query, which points into it. */
struct lapse_guard_query agent_query_of(const struct agent_check_request *check);

/* Borrows `guard` and `counters`, and takes ownership of the maps. */
struct agent_decider *agent_decider_new(struct lapse_guard *guard, struct counters *counters, struct agent_maps *maps);
void agent_decider_free(struct agent_decider *decider);                              /* accepts NULL */
void agent_decider_set_maps(struct agent_decider *decider, struct agent_maps *maps); /* Takes ownership of the maps. */
/* Binds all later permits to TCP connections. Borrows `connections`. Call it before the first request. */
void agent_decider_set_connections(struct agent_decider *decider, struct connections *connections);
/* Restricts all later permits to connections of these programs. Borrows `programs`. Call it before the first
 * request. */
void agent_decider_set_programs(struct agent_decider *decider, struct programs *programs);
/* Records all later checks in `observation`, which it borrows. With `observes`, it permits all requests of a proxy.
 * Call it before the first request. */
void agent_decider_set_observation(struct agent_decider *decider, struct observation *observation, bool observes);
/* Returns the value that agent_decider_set_programs has set, or NULL. */
struct programs *agent_decider_programs(const struct agent_decider *decider);
/* Returns the value that agent_decider_set_observation has set, or NULL. */
struct observation *agent_decider_observation(const struct agent_decider *decider);
/* Returns true while a check waits for the cluster or for a worker. */
bool agent_decider_is_waiting(const struct agent_decider *decider);

/* Maps and decides a request without blocking. Fills `check` for agent_decide_waiting. */
void agent_decide(struct agent_decider *decider, const struct agent_request *request, struct agent_check_request *check,
                  struct agent_response *response);
/* Like agent_decide, for a program that supplies the query directly. */
void agent_decide_check(struct agent_decider *decider, const struct agent_check_request *check,
                        struct agent_response *response);
/* Submits `job`, which must call agent_decide_waiting with the same `check` and `response`. The check uses its
 * subject's share of `pool` and of `channel`, which is NULL if the caller has more connections than checks can wait.
 * Beyond a share, it denies the request with BUSY and returns false. */
bool agent_decide_submit(struct agent_decider *decider, struct worker_pool *pool, struct worker_job *job,
                         const struct backlog_channel *channel, const struct agent_check_request *check,
                         struct agent_response *response);
/* Completes a decision that must wait for the cluster. Blocks for at most LIMIT_AGENT_WAIT_MS until the cache has the
 * required revision, and for at most the same time to spend a use of the grant. */
void agent_decide_waiting(struct agent_decider *decider, const struct agent_check_request *check,
                          struct agent_response *response);

/* Denies a request with FOREIGN_CALLER, without examining it. `is_proxy_check` means that the mode `observe` waives the
 * denial, and that an observation loses this check. */
void agent_decide_foreign(struct agent_decider *decider, const struct lapse_error *cause, bool is_proxy_check,
                          struct agent_response *response);

#endif
