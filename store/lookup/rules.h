/* The transition table: which command moves a grant from which state to which, and which callers may run it.
 * Commands that do not refer to a grant have rows with the state GRANT_NONE. */
#ifndef LAPSE_STORE_LOOKUP_RULES_H
#define LAPSE_STORE_LOOKUP_RULES_H

#include "store/store.h"

/* The callers that may use a transition. One matching bit is sufficient. */
enum authority {
    BY_CLUSTER = 1 << 0,        /* The leader itself, without a principal. */
    BY_ROLE_REQUESTER = 1 << 1, /* A principal with the role requester. */
    /* An approver other than the requester and the subject, unless the rule allows self-approval. */
    BY_OTHER_APPROVER = 1 << 2,
    BY_ENFORCER = 1 << 3,      /* A principal with the role enforcer. */
    BY_OPERATOR = 1 << 4,      /* A principal with the role operator. */
    BY_THE_REQUESTER = 1 << 5, /* The grant's requester. */
    BY_THE_SUBJECT = 1 << 6,   /* The grant's subject. */
    BY_ITS_APPROVER = 1 << 7,  /* An approver of the grant. */
    /* Any principal with the role approver. It may receive an error about the grant's state, but may not decide the
     * request. */
    BY_ROLE_APPROVER = 1 << 8,
    BY_PROBER = 1 << 9,          /* A principal with the role prober. */
    BY_THE_RESPONSIBLE = 1 << 10 /* The person responsible for the grant. */
};

/* Pseudo-commands for transitions that result from other commands. */
#define TRANSITION_PARENT_ENDED 0              /* The grant's parent reached a final state. */
#define TRANSITION_LAST_USE (COMMAND_LAST + 1) /* The grant's last use was consumed. */
#define GRANT_NONE 0 /* The state of a grant that does not exist yet, and of commands without a grant. */

/* One row of the table. */
struct transition {
    int command; /* enum command_type, or one of TRANSITION_... */
    int state;   /* enum grant_state, or GRANT_NONE */
    uint32_t permitted;
    int next; /* enum grant_state */
    enum store_event_type event;
    const char *refusal; /* The error message for callers that are not authorized. */
};

/* Returns row `n`, or NULL after the last row. */
const struct transition *transitions_at(size_t n);
/* Returns the row for the command in this state, or NULL if the state does not allow the command. */
const struct transition *transitions_find(int command, int state);

#endif
