/* Sessions of this machine, and how they are ended.
 *
 *   begin --> OPEN --its grant ends--> ENDING --all gone--> OVER --its client exits--> freed
 *               |                         '--not in time: an exposure, and it stays ENDING
 *               |--its grant ends, but it must not be terminated--> RUNS_ON (an exposure) --all gone--> freed
 *               '--its client exits--> freed, or LEFT when it had closed the session and something runs on
 *   LEFT --all gone--> freed
 *       '--its grant ends--> RUNS_ON
 *   ADOPTED --the guard decides--> OPEN
 *
 * A session whose processes can no longer be found is abandoned when its grant ends, and becomes OVER.
 *
 * A session belongs to the process that opened it, its client (sudo, sshd). All that comes from the client are the
 * session's processes: they have a cgroup, or else the client adopts orphans (local_ending.c). To end it: SIGHUP, SIGTERM
 * and SIGCONT to them; SIGKILL after a second (a third of a lease below 3 s) to what is left, and then to the client. It
 * is ended when none of them lives and the client has exited: before that it could still start something, or write what
 * somebody has edited (sudoedit, after it has closed the session).
 *
 * Whom a check has let in is expected to open a session. As long as that process lives and hasn't, its PAM service may lack
 * the line for it; then nobody would know what goes on. So a revocation that comes meanwhile fails, unless it exits soon.
 *
 * What runs on when the client closes the session may be meant to: a service that was started by hand. It isn't ended, but
 * for as long as it runs nobody is told that the session is over.
 * Who is inside reads on the terminal that it will end, and why it did (session_terminal.h).
 *
 * Each session is a small file, so that the next agent finds those that this one left behind (killed, restarted): it
 * adopts them, and ends those whose grants have ended meanwhile.
 *
 * One thread uses this; only the guard's callbacks (local.h) come from another. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_LOCAL_SESSIONS_H
#define LAPSE_CLIENT_ENFORCE_AGENT_SESSIONS_LOCAL_SESSIONS_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "client/enforce/agent/sessions/local_message.h"
#include "client/enforce/agent/sessions/local_processes.h"
#include "client/enforce/agent/sessions/session_cgroup.h"

enum local_phase { LOCAL_OPEN, LOCAL_LEFT, LOCAL_ADOPTED, LOCAL_ENDING, LOCAL_RUNS_ON, LOCAL_OVER };

/* A client that adopts orphans, while its session ends: stopped, until all others are dead. */
enum local_reaper { REAPER_RUNS, REAPER_STOPPED, REAPER_RELEASED };

/* What has to go before a session is ended. */
struct local_target {
    struct process_handle process;
    bool told;    /* SIGTERM */
    bool carries; /* sshd, in front of a shell: it goes after it, so that the last line is read */
};

/* What is written into the session's file. */
struct local_record {
    char id[LOCAL_SESSION_ID_SIZE];
    struct agent_question question; /* that let it in; without a token */
    char grant[LOCAL_GRANT_SIZE];
    char description[LIMIT_SESSION_DESCRIPTION + 1];
    bool end_processes;
    struct process client; /* pid and start */
    struct session_cgroup cgroup;
    bool left;     /* closed, and something runs on */
    bool expected; /* a check has let the client in, and it hasn't opened a session yet */
};

struct local_begun {
    char id[LOCAL_SESSION_ID_SIZE]; /* the session's name */
    bool has_cgroup;                /* otherwise the client must adopt orphans */
};

struct local_session {
    TAILQ_ENTRY(local_session) entry;
    struct local_sessions *owner;
    struct local_record record;
    struct process_handle client;
    struct lapse_guard_session *guarded; /* NULL: the guard need not know (any more) */
    /* What the guard's thread leaves here; the strings are heap texts, NULL: nothing new. */
    _Atomic(bool) must_end;
    _Atomic(char *) notice; /* for the session's terminals */
    _Atomic(char *) moved;  /* the grant under which it goes on */
    enum local_phase phase;
    bool closed;          /* the client said so */
    bool client_left;     /* before the table of processes was read */
    bool placed;          /* the PAM modules behind ours have run: the client stays in its cgroup */
    bool unseen;          /* something may live that can't be found any more */
    bool failed;          /* the session was reported as an exposure */
    bool abandoned;       /* its termination can never be verified */
    int64_t begun_us;     /* or adopted */
    int64_t ending_us;    /* since when it is ENDING */
    const char *obstacle; /* why a process could not be signalled; NULL: all could */
    struct local_target *targets;
    uint32_t n_targets, targets_capacity;
    bool has_more;          /* processes that are no targets yet */
    struct process service; /* one that somebody's own service manager has started since the login; pid 0: none */
    /* Of a client that adopts orphans. `within`: the client of a session that ends, with this one in it; the last two are
     * what the last look has seen. */
    pid_t within;
    enum local_reaper reaper;
    int64_t released_us;
    uint64_t dead;
    bool quiet;
};

struct local_sessions {
    struct lapse_guard *guard;
    const char *directory;
    int epoll;                  /* is woken, with no pointer, when a client exits */
    int wake;                   /* an eventfd: a session must end */
    int64_t term_us, failed_us; /* when processes are killed, and when it has failed */
    int target_fd_max;          /* the descriptors of targets are below it */
    TAILQ_HEAD(, local_session) all;
    uint32_t n;
    _Atomic(bool) is_scan_requested; /* set by the guard's thread */
    bool is_scanning;
    bool has_skipped_record; /* the last read of the directory found more sessions than the limit allows */
    struct process_table table;
    bool table_is_new;     /* read in this step */
    bool table_is_partial; /* /proc hides processes from this one */
};

/* Adopts what `directory` tells of; makes it when it isn't there. Borrows everything. FAILED_PRECONDITION when the
 * directory can't be used. */
lapse_result local_sessions_init(struct local_sessions *sessions, struct lapse_guard *guard, const char *directory,
                                 int64_t lease_us, int epoll, int wake, struct lapse_error *error) LAPSE_MUST_USE;
/* After the guard's end, since it may speak of sessions up to then. The files stay. Accepts a zeroed struct. */
void local_sessions_free(struct local_sessions *sessions);

/* Under the grant of `decision`, for the process `client`. FAILED_PRECONDITION (the grant has ended; this process has a
 * session already), RESOURCE_EXHAUSTED, UNAVAILABLE (the file). */
lapse_result local_session_begin(struct local_sessions *sessions, const struct local_request *request,
                                 const struct lapse_guard_decision *decision, pid_t client, struct local_begun *begun,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* The process `client` was let in by a check. For a point that says that it ends sessions. RESOURCE_EXHAUSTED: it must not
 * be let in, since it would be forgotten. */
lapse_result local_session_expect(struct local_sessions *sessions, const struct local_request *request,
                                  const struct lapse_guard_decision *decision, pid_t client,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* `left`: the client, a reaper, still has living children. NOT_FOUND: there is no session with this id, or it is another
 * process's. */
lapse_result local_session_end(struct local_sessions *sessions, const struct local_request *request, pid_t client,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Requests a scan, which adopts the sessions of other agents and then calls lapse_guard_scan_complete. Any thread. */
void local_sessions_scan(struct local_sessions *sessions);
/* Does what is due; returns when to be called again in milliseconds, -1: when something happens. */
int local_sessions_step(struct local_sessions *sessions, int64_t now_us);

/* ---- Their end (local_ending.c) */

/* For all that are ENDING: looks, then does what is due. */
void local_sessions_step_ending(struct local_sessions *sessions, int64_t now_us);
/* Reports a session that must not be terminated as an exposure, until its processes exit. */
void local_session_leave(struct local_session *session, const char *failure);
/* The same for what was left running when it was closed: now, or in a later step when that can't be seen yet. */
void local_session_leave_running(struct local_session *session);
/* Whether the service manager of a login's user runs something that it has started since. */
bool local_session_has_services(struct local_session *session);
/* Marks the session's processes, its client among them. */
void local_session_mark(const struct local_session *session, struct process_table *table);
/* Releases the guard's session. `failure` is NULL if the termination is verified, and otherwise the reason for abandoning
 * the session. (local_sessions.c) */
void local_session_tell_guard(struct local_session *session, const char *failure);

/* ---- Files (local_records.c) */

/* UNAVAILABLE. Replaces an older one in one step. */
lapse_result local_record_write(const char *directory, const struct local_record *record,
                                struct lapse_error *error) LAPSE_MUST_USE;
void local_record_remove(const char *directory, const char *id);
/* Calls back for each readable one of this boot; removes the others. FAILED_PRECONDITION when the directory is not only
 * ours; UNAVAILABLE when a file cannot be opened. */
lapse_result local_records_load(const char *directory, void (*each)(void *arg, const struct local_record *record),
                                void *arg, struct lapse_error *error) LAPSE_MUST_USE;

#endif
