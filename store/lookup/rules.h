/* The transition table: which command moves a grant from which state to which, and which callers may run it. */
#ifndef LAPSE_STORE_LOOKUP_RULES_H
#define LAPSE_STORE_LOOKUP_RULES_H

#include "store/command_table.h"
#include "store/store.h"

/* The error messages for unauthorized callers that the command table also uses. */
#define ONLY_CLUSTER "only the cluster itself may run this internal command"
#define ONLY_OPERATORS "only an operator may do this; ask a user with the operator role"
#define ONLY_ENFORCERS                                                                                                 \
    "only enforcement points whose scope covers the resource may do this; ask an operator to assign the enforcer role"

/* Pseudo-commands for transitions that result from other commands. */
#define TRANSITION_PARENT_ENDED 0              /* The grant's parent reached a final state. */
#define TRANSITION_LAST_USE (COMMAND_LAST + 1) /* The grant's last use was consumed. */
#define GRANT_NONE 0                           /* The state of a grant that does not exist yet. */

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
