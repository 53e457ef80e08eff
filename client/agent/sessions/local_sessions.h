/* Tracks and terminates the sessions on this machine. A session loses access when its grant is revoked or expires.
 *
 *   begin --> OPEN --loses access--> ENDING --all processes gone--> OVER --its client exits--> freed
 *               |                       '--not in time: an exposure, and it stays ENDING
 *               |--loses access, but must not be terminated--> RUNS_ON (an exposure) --all processes gone--> freed
 *               '--its client exits--> freed, or LEFT if the client had closed the session and processes remain
 *   LEFT --all processes gone--> freed
 *       '--loses access--> RUNS_ON
 *   ADOPTED --the guard decides--> OPEN
 *
 * A session whose processes can no longer be found is abandoned when it loses access, and becomes OVER.
 *
 * A session belongs to the process that opened it, called its client (sudo, sshd). The session's processes are all
 * descendants of the client. They are in a cgroup, or else the client adopts orphans (local_ending.c). Termination
 * sends them SIGHUP, SIGTERM and SIGCONT. After one second (a third of the lease if that is below 3 s), it sends
 * SIGKILL to the remaining processes, and then to the client. The session is terminated when no process is alive and
 * the client has exited. Until then the client could still start a process, or save an edited file (sudoedit does so
 * after closing the session).
 *
 * A process that a check has admitted is expected to open a session. If that process is alive and has no session, its
 * PAM service may lack the session line, and its activity is untracked. A revocation therefore fails while the process
 * has no session, unless the process exits soon.
 *
 * Processes that remain after the client closes the session may be intentional, such as a service that was started by
 * hand. They are not terminated, but the session is not reported as closed while they run. Users get a warning on their
 * terminal before a termination, and the reason when it happens (session_terminal.h).
 *
 * Each session has a small file, so that the next agent finds it after a crash or a stop. That agent adopts the
 * sessions, and terminates those that have lost access in the meantime.
 *
 * One thread uses this module. Only the guard's callbacks (local.h) run on another thread. */
#ifndef LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_SESSIONS_H
#define LAPSE_CLIENT_AGENT_SESSIONS_LOCAL_SESSIONS_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "base/wire.h"
#include "client/agent/sessions/local_message.h"
#include "client/agent/sessions/local_processes.h"
#include "client/agent/sessions/session_cgroup.h"
#include "client/lib/guard/guard_thread.h"

enum local_phase { LOCAL_OPEN, LOCAL_LEFT, LOCAL_ADOPTED, LOCAL_ENDING, LOCAL_STILL_RUNNING, LOCAL_FINISHED };

/* State of a client that adopts orphans. During termination it is stopped until all other processes are dead. */
enum local_reaper { REAPER_RUNS, REAPER_STOPPED, REAPER_RELEASED };

/* A process that must exit before a session counts as terminated. */
struct local_target {
    struct process_handle process;
    bool is_signalled; /* SIGTERM has been sent. */
    /* The process relays a shell's terminal (sshd). It is signalled after the shell, so that the last line of output
     * reaches the user. */
    bool carries;
};

/* The content of a session's file. */
struct local_record {
    char id[LOCAL_SESSION_ID_SIZE];
    struct agent_check_request check; /* The request that admitted the session, without a token. */
    char grant[LOCAL_GRANT_SIZE];
    struct guard_position admitted; /* The position at which the session was admitted; zero if it is unknown. */
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    bool end_processes;
    struct local_process client; /* Only `pid` and `start` are stored. */
    struct session_cgroup cgroup;
    bool left;     /* The session was closed, but processes remain. */
    bool expected; /* A check has admitted the client, which has not opened a session yet. */
};

struct local_begun {
    char id[LOCAL_SESSION_ID_SIZE]; /* The session's ID. */
    char grant[LOCAL_GRANT_SIZE];   /* Differs from the check's grant if that has ended meanwhile. */
    bool has_cgroup;                /* If false, the client must adopt orphans. */
};

struct local_session {
    TAILQ_ENTRY(local_session) entry;
    struct local_sessions *owner;
    struct local_record record;
    struct process_handle client;
    struct lapse_guard_session *guarded; /* NULL if the guard does not track the session. */
    /* Written by the guard's thread. The strings are allocated, or NULL if nothing is pending. */
    _Atomic(bool) must_end;
    _Atomic(char *) notice; /* Message for the session's terminals. */
    _Atomic(char *) moved;  /* The grant under which the session now continues. */
    enum local_phase phase;
    bool closed;      /* The client has reported the session as closed. */
    bool client_left; /* The client exited before the process table was read. */
    /* The PAM modules after pam_lapse have run, so the client will not move to another cgroup. */
    bool is_in_final_cgroup;
    bool unseen;              /* A process that can no longer be found may be alive. */
    bool failed;              /* the session was reported as an exposure */
    bool abandoned;           /* The session's termination can never be verified. */
    int64_t begun_us;         /* The time at which the session began or was adopted. */
    int64_t ending_us;        /* The time at which the session became ENDING. */
    const char *signal_error; /* Why a process could not be signalled, or NULL. */
    struct local_target *targets;
    uint32_t n_targets, targets_capacity;
    bool has_more; /* The session has more processes than are currently being terminated. */
    /* A process that the user's service manager has started since the login; pid 0 if none. */
    struct local_process service;
    /* These members apply if the client adopts orphans. `within` is the client of a terminating session that contains
     * this session. `dead` is a hash of the zombies in the last scan, and `quiet` means that the scan found no live
     * process. */
    pid_t within;
    enum local_reaper reaper;
    int64_t released_us;
    uint64_t dead;
    bool quiet;
};

struct local_sessions {
    struct lapse_guard *guard;
    const char *directory;
    int epoll; /* The loop's epoll descriptor. It receives an event without a pointer when a session's client exits. */
    int wake;  /* An eventfd with which the guard's thread wakes the loop, for example to terminate a session. */
    /* Times from the start of a termination until processes are killed, and until a failure is reported. */
    int64_t term_us, failed_us;
    int target_fd_max; /* The pidfds of processes that are being terminated must be below this number. */
    TAILQ_HEAD(, local_session) all;
    uint32_t n;
    _Atomic(bool) is_scan_requested; /* The guard has requested a scan. The guard's thread sets this member. */
    bool is_scanning;
    bool is_check_only; /* The point does not claim to terminate sessions, so an admitted process need not open one. */
    bool has_skipped_record; /* the last read of the directory found more sessions than the limit allows */
    struct process_table table;
    bool table_is_new;     /* The process table was read in the current step. */
    bool table_is_partial; /* /proc hides processes from this one */
};

/* Adopts the sessions recorded in `directory`, and creates the directory if necessary. Borrows all arguments. Returns
 * FAILED_PRECONDITION if the directory is unusable. */
lapse_result local_sessions_init(struct local_sessions *sessions, struct lapse_guard *guard, const char *directory,
                                 int64_t lease_us, int epoll, int wake, struct lapse_error *error) LAPSE_MUST_USE;
/* Call it after the guard has been closed, because the guard refers to sessions until then. The files remain. Accepts a
 * zeroed struct. */
void local_sessions_free(struct local_sessions *sessions);

/* Begins a session for the process `client` under the grant of `decision`. Returns FAILED_PRECONDITION if the grant is
 * no longer active or the process already has a session, RESOURCE_EXHAUSTED at a limit, and UNAVAILABLE if the file
 * cannot be written. */
lapse_result local_session_begin(struct local_sessions *sessions, const struct local_request *request,
                                 const struct lapse_guard_decision *decision, pid_t client, struct local_begun *begun,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Records that a check has admitted the process `client`, which is now expected to open a session. Call it if the
 * enforcement point has registered as terminating sessions, or if the check has consumed a use (`is_counted`). On
 * RESOURCE_EXHAUSTED the caller must deny access, because the process could not be tracked. */
lapse_result local_session_expect(struct local_sessions *sessions, const struct local_request *request,
                                  const struct lapse_guard_decision *decision, bool is_counted, pid_t client,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether a check has admitted the process `client` under `grant`, and the process has opened no session
 * yet. */
bool local_session_is_expected(const struct local_sessions *sessions, pid_t client, const char *grant);
/* Records that the client has closed its session. `request->left` means that the client is a reaper with live children.
 * Returns NOT_FOUND if this process has no session with that ID. */
lapse_result local_session_end(struct local_sessions *sessions, const struct local_request *request, pid_t client,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Requests a scan, which adopts the sessions of other agents and then calls lapse_guard_scan_complete. Any thread. */
void local_sessions_scan(struct local_sessions *sessions);
/* Performs all due work. Returns the milliseconds until the next step, or -1 to wait for an event. */
int local_sessions_step(struct local_sessions *sessions, int64_t now_us);

/* Blocks until each termination has been verified or reported as failed, because its progress cannot be passed on. */
void local_sessions_complete_terminations(struct local_sessions *sessions);
/* Writes the sessions that the guard tracks as lapse.handover.v1.Table.logins. The successor adopts the others. */
void local_sessions_save(const struct local_sessions *sessions, struct wire_writer *out);
/* Restores that list after local_sessions_init. Returns DATA_LOSS, and restores nothing, if a record is invalid. */
lapse_result local_sessions_restore(struct local_sessions *sessions, struct slice logins,
                                    struct lapse_error *error) LAPSE_MUST_USE;

/* --- Termination (local_ending.c) --------------------------------------------------------------------------------- */

/* Reads the process table, unless the current step has read it. Returns false if /proc cannot be read. */
bool local_sessions_read_table(struct local_sessions *sessions);
/* Scans the processes of all ENDING sessions, then sends the signals that are due. */
void local_sessions_step_ending(struct local_sessions *sessions, int64_t now_us);
/* Reports a session that must not be terminated as an exposure, until its processes exit. */
void local_session_leave(struct local_session *session, const char *failure);
/* Like local_session_leave, for processes that remained after the session was closed. If none of these processes is
 * visible yet, a later step retries. */
void local_session_leave_running(struct local_session *session);
/* Returns true if the session has no cgroup, and is nested in a session that is terminating. The outer session may have
 * terminated this session's client, but it has adopted the client's orphans, so its verification covers both. */
bool local_session_is_within_ending(const struct local_session *session);
/* Returns true if the login user's service manager runs a process that it started after the login. */
bool local_session_has_services(struct local_session *session);
/* Marks the session's processes, including its client. */
void local_session_mark(const struct local_session *session, struct process_table *table);
/* Releases the guard's session. `failure` is NULL if the termination is verified, and otherwise the reason for
 * abandoning the session. (local_sessions.c) */
void local_session_report_to_guard(struct local_session *session, const char *failure);

/* --- Files (local_records.c) -------------------------------------------------------------------------------------- */

/* Returns the content of a record's file, which the caller frees, or NULL if the record is not valid JSON. */
char *local_record_encode(const struct local_record *record);
/* Returns false unless the arguments are the ID and the content of a record of this boot. */
bool local_record_decode(struct slice id, struct slice text, struct local_record *record) LAPSE_MUST_USE;
/* Writes a record, and atomically replaces any older version. Fails with UNAVAILABLE. */
lapse_result local_record_write(const char *directory, const struct local_record *record,
                                struct lapse_error *error) LAPSE_MUST_USE;
void local_record_remove(const char *directory, const char *id);
/* Calls `each` for every valid record of this boot, and removes the others. Returns FAILED_PRECONDITION if the
 * directory is not private to this user, and UNAVAILABLE if a file cannot be opened. */
lapse_result local_records_load(const char *directory, void (*each)(void *arg, const struct local_record *record),
                                void *arg, struct lapse_error *error) LAPSE_MUST_USE;

#endif
