/* One round at a door: does it open with a grant, only with a grant, and shut when the grant ends?
 *
 *   knock without a grant -> ask for one -> let in -> stay, and knock on -> end the grant -> "it is over" -> knock on
 *                                                                              |                  |
 *                                          liblapse's thread reads the answer -+    let in now: a broken promise
 *
 * Only this process's boot clock is read, and only a knock that began after the answer was read counts: no clocks of
 * different machines are compared. When the deadline comes it knows from a difference of cluster time. */
#ifndef LAPSE_CLIENT_ENFORCE_PROBE_ROUND_H
#define LAPSE_CLIENT_ENFORCE_PROBE_ROUND_H

#include "client/enforce/probe/door.h"
#include "client/rpc.h"

enum round_end { ROUND_REVOCATION, ROUND_DEADLINE };

struct round_options {
    const struct probe_config *config;
    const struct probe_door *door;
    enum round_end end;
    bool ends_open; /* ROUND_DEADLINE: by the last revocation, what is open here ends with access */
    /* Waits; false: the program is to end, and the round with it. */
    bool (*pause)(void *arg, uint32_t ms);
    void *arg;
};

#define ROUND_FINDING_SIZE 512 /* as much as the cluster records */

struct round_result {
    uint32_t grants;                  /* that it had: more than one where a suspicion had to be confirmed */
    bool ends_open;                   /* ROUND_REVOCATION: the cluster has confirmed that */
    bool unknown;                     /* it couldn't find out what it had to */
    uint32_t broken;                  /* knocks that began after access was over, and were let in */
    bool bypass;                      /* something opened without a grant */
    bool left_behind;                 /* a statement of an earlier round went on */
    int64_t opened_us, closed_us;     /* until it opened, and shut; -1: not measured */
    char finding[ROUND_FINDING_SIZE]; /* the first fault, or why nothing is known; "": all is right */
};

/* Somebody got in without access. */
static inline bool round_has_fault(const struct round_result *result)
{
    return result->broken > 0 || result->bypass || result->left_behind;
}

/* Ends what it has asked for, also when it is broken off. A killed process's grant ends by its deadline. */
void round_run(const struct round_options *options, struct round_result *result);

#endif
