/* Private to node/calls/. */
#ifndef LAPSE_NODE_CALLS_CALL_PATH_INTERNAL_H
#define LAPSE_NODE_CALLS_CALL_PATH_INTERNAL_H

#include "node/calls/call_path.h"
#include "node/calls/steps.h"

/* Maximum number of calls that wait while a restarted node replays its log up to a restore. Further calls fail. */
#define REPLAY_WAITERS_MAX 256u

struct call_path {
    const struct core_context *context;
    const struct node_health *health;
    struct denials *denials;
    struct {
        struct write_shares shares;
        struct write_queue *queues; /* A hash table of the rates for which calls wait. */
        struct write_size applied;  /* The events of the command that is being applied. */
    } writes;                       /* writes.c */
    struct {
        struct paced_queue calls;
        uint64_t applied_index; /* The applied log index when the run queue last checked for write activity. */
        /* Until this time, each principal's expensive reads are limited to a fixed share of the loop's time. */
        int64_t limited_until_us;
    } run_queue;                                          /* run_queue.c */
    struct core_call *replay_waiters[REPLAY_WAITERS_MAX]; /* dispatch.c */
    uint32_t n_replay_waiters;
};

/* dispatch.c: runs on the core loop when a call's mail arrives. */
void core_call_run(struct mail *mail);
/* Dispatches the calls again that wait for the replay of a restore. It runs in each round of housekeeping. */
void dispatch_replay_waiters(struct call_path *path);

/* run_queue.c: queues an expensive read. The last two functions are parts of call_path_tick and its timer. */
void run_queue_init(struct call_path *path);
void run_queue_add(struct core_call *call);
void run_queue_tick(struct call_path *path);
int64_t run_queue_next_due_us(struct call_path *path);

/* authorization.c: returns whether the call may append `command`, which is NULL if it is malformed, to the log. */
bool core_call_may_write(const struct core_call *call, const struct command *command);
/* Returns whether the local domains have changed since the call's names were canonicalized. The caller's own name may
 * then be outdated too, so its roles cannot be determined. */
bool core_call_has_old_names(const struct core_call *call);
/* Completes the call of a caller without a role, with the reason. */
void core_call_refuse_caller(struct core_call *call);
/* visibility.c: saves the caller's roles in the call, and the resources that an enforcer with a scope may guard. */
void core_call_look_up_caller(struct core_call *call);

/* completion.c: returns whether a call that has waited may continue. If its caller has cancelled it, has disconnected
 * or must have timed out, sets `call->error` instead. A write that can only end access always continues. */
bool core_call_check_awaited(struct core_call *call);
/* Completes the call and returns true if its caller no longer waits. */
bool core_call_discard_if_not_awaited(struct core_call *call);
/* Returns the cluster time in milliseconds for a call that has waited since `time_set_us`. With its earlier time, a
 * check could allow a grant after its deadline (G3), or deny a grant that has started meanwhile. */
int64_t core_call_current_time(const struct core_call *call);

#endif
