/* The watchdog process: one loop that receives orders, queries the servers and sends reports.
 *
 *   TAKE: find the backend --SEEN--> (END: until its connection closes) --LEFT: verify that it is gone--> GONE
 */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/enforce/db/postgres/pg_elsewhere.h"
#include "client/enforce/db/proxy/leftovers.h"
#include "client/enforce/db/proxy/places.h"
#include "client/enforce/db/proxy/watchdog_wire.h"

/* Interval between attempts to reach the server and to terminate remaining backends. */
#define RETRY_MS 500
/* Poll interval for a backend whose connection has closed, and which should exit soon. */
#define SOON_MS 20
/* Time within which a server is expected to restart, or one of several servers to be found again. */
#define LOST_MS 5000
/* The sessions of a server that was replaced, and has been unreachable for this long, are abandoned. */
#define ABANDON_MS (600 * 1000)
/* Interval between checks for standbys. */
#define STANDBYS_MS 10000
/* How long the watchdog keeps terminating sessions after the proxy has exited. */
#define ALONE_MS 20000
/* Maximum number of sessions in one statement, and of orders in one read. */
#define BATCH 512u
/* Buffer limit for unsent reports, of which each session has a few. */
#define UNSENT_MAX (64u * 1024 * 1024)
/* The `place` of a backend that has not been found on a server yet. */
#define NOWHERE (-1)

enum wish { WISH_SEE = 1, WISH_END = 2, WISH_LEFT = 4, WISH_CANCEL = 8, WISH_DROP = 16 };

struct backend {
    void *session;
    int pid;       /* 0 if the process is gone, although its prepared transactions may remain. */
    unsigned role; /* The OID of its role. */
    int place;
    unsigned wishes; /* Pending actions, from enum wish. */
    bool prepared;   /* It has prepared at least one transaction. */
    bool told_lost;
    bool in_table; /* It is also visible in this machine's process table. */
    char id[WATCHDOG_ID_SIZE];
    char since[24];      /* When it was first seen, in seconds by the server's clock. */
    int64_t deadline_ms; /* from ORDER_DEADLINE; 0 if there is none */
};

struct keeper {
    int fd;
    const struct proxy_database *database;
    struct places places;
    struct backend *backends;
    uint32_t n, capacity;
    struct order orders[BATCH];
    size_t n_bytes; /* Bytes received in `orders`. */
    struct buf unsaid;
    int64_t allowed_until_ms, again_ms, report_ms, look_again_ms;
    bool is_stopping;   /* the proxy exits soon */
    bool searches;      /* A reconnection to a lost server is in progress. */
    char standbys[160]; /* Standbys that are not configured. */
    int64_t standbys_ms;
    char said[LAPSE_ERROR_MESSAGE_SIZE];
};

/* --- Reports ------------------------------------------------------------------------------------------------------ */

static void flush_reports(struct keeper *keeper)
{
    ssize_t n = 1;
    while (keeper->unsaid.len > 0 && n > 0) {
        n = send(keeper->fd, keeper->unsaid.data, keeper->unsaid.len, MSG_NOSIGNAL | MSG_DONTWAIT);
        buf_consume(&keeper->unsaid, n > 0 ? (size_t)n : 0);
    }
}

static void queue_report(struct keeper *keeper, enum watchdog_word kind, void *session, const char *why)
{
    const struct word word = {.kind = kind, .len = (uint32_t)strlen(why), .session = session};
    CHECK(lapse_is_ok(buf_append(&keeper->unsaid, &word, sizeof word)));
    CHECK(lapse_is_ok(buf_append(&keeper->unsaid, why, word.len)));
}

/* ---- Backends */

static struct backend *find_backend(struct keeper *keeper, const void *session)
{
    for (uint32_t i = keeper->n; i > 0; i--)
        if (keeper->backends[i - 1].session == session && (keeper->backends[i - 1].wishes & WISH_DROP) == 0)
            return &keeper->backends[i - 1];
    return NULL;
}

static struct place *place_of(struct keeper *keeper, const struct backend *backend)
{
    return backend->place == NOWHERE ? NULL : &keeper->places.items[backend->place];
}

/* Removes the backends that are marked as dropped. */
static void remove_dropped(struct keeper *keeper)
{
    for (uint32_t i = keeper->n; i > 0; i--) {
        struct backend *backend = &keeper->backends[i - 1];
        if ((backend->wishes & WISH_DROP) == 0)
            continue;
        if (backend->place != NOWHERE)
            place_of(keeper, backend)->n--;
        *backend = keeper->backends[--keeper->n];
    }
}

static void drop_backend(struct keeper *keeper, struct backend *backend, enum watchdog_word last, const char *why)
{
    backend->wishes = WISH_DROP;
    queue_report(keeper, last, backend->session, why);
}

static void report_lost(struct keeper *keeper, struct backend *backend, const char *why)
{
    if (!backend->told_lost)
        queue_report(keeper, WATCHDOG_LOST, backend->session, why);
    backend->told_lost = true;
}

/* The backends of one server with a pending action, from index `from` up to but excluding `to`, as PostgreSQL
 * arrays. */
struct batch {
    uint32_t from, to;
    char pids[BATCH * 12 + 2];
    char others[BATCH * WATCHDOG_ID_SIZE + 2]; /* Their roles, or the IDs of backends that have not been found yet. */
};

static bool next_batch(const struct keeper *keeper, int place, unsigned wishes, struct batch *batch)
{
    size_t pids = 0, others = 0;
    uint32_t taken = 0;
    for (batch->from = batch->to; batch->to < keeper->n && taken < BATCH; batch->to++) {
        const struct backend *backend = &keeper->backends[batch->to];
        if ((backend->wishes & wishes) == 0 || backend->place != place)
            continue;
        char before = taken++ == 0 ? '{' : ',';
        pids += (size_t)snprintf(batch->pids + pids, sizeof batch->pids - pids, "%c%d", before, backend->pid);
        others += (size_t)(place == NOWHERE ? snprintf(batch->others + others, sizeof batch->others - others, "%c%s",
                                                       before, backend->id)
                                            : snprintf(batch->others + others, sizeof batch->others - others, "%c%u",
                                                       before, backend->role));
    }
    (void)snprintf(batch->pids + pids, sizeof batch->pids - pids, "}");
    (void)snprintf(batch->others + others, sizeof batch->others - others, "}");
    return taken > 0;
}

/* After a server restart, the old backends are gone and new ones may reuse their PIDs. */
static void clear_stale_pids(struct keeper *keeper)
{
    for (uint32_t i = 0; i < keeper->n; i++) {
        const struct place *place = place_of(keeper, &keeper->backends[i]);
        if (place != NULL && place->anew)
            keeper->backends[i].pid = 0;
    }
    for (int i = 0; i < PLACES_MAX; i++)
        keeper->places.items[i].anew = false;
}

/* --- TAKE: finding new backends ----------------------------------------------------------------------------------- */

/* Each backend is a session leader. An unrelated process with the same PID, for example outside a server's container,
 * rarely is. */
static bool is_in_table(int pid)
{
    return getsid(pid) == pid;
}

/* Searches one server for new sessions, by the backend's PID and the ID that the proxy chose for the session. */
static void find_new_on(struct keeper *keeper, int place)
{
    static const char sql[] =
        "select string_agg(concat_ws(' ', a.pid, a.usesysid, extract(epoch from clock_timestamp()), t.id), ' ')"
        " from pg_stat_activity a"
        " join unnest($1::int[], $2::text[]) as t(pid, id) on a.pid = t.pid and right(a.application_name, 16) = t.id";
    static char answer[BATCH * 72];
    struct lapse_error error;
    struct batch batch = {.to = 0};
    while (next_batch(keeper, NOWHERE, WISH_SEE, &batch)) {
        const char *const parameters[] = {batch.pids, batch.others};
        struct backend seen;
        int used;
        if (!place_ask(&keeper->places.items[place], sql, parameters, 2, answer, sizeof answer, &error))
            return;
        for (const char *at = answer;
             sscanf(at, "%d %u %23s %16s%n", &seen.pid, &seen.role, seen.since, seen.id, &used) == 4; at += used)
            for (uint32_t i = batch.from; i < batch.to; i++) {
                struct backend *backend = &keeper->backends[i];
                if (strcmp(backend->id, seen.id) != 0 || (backend->wishes & WISH_SEE) == 0)
                    continue;
                backend->wishes &= ~(unsigned)WISH_SEE;
                backend->role = seen.role;
                backend->place = place;
                memcpy(backend->since, seen.since, sizeof seen.since);
                backend->in_table = proxy_database_is_beside(keeper->database) && is_in_table(seen.pid);
                keeper->places.items[place].n++;
                queue_report(keeper, WATCHDOG_SEEN, backend->session, "");
            }
    }
}

static bool has_pending(const struct keeper *keeper, unsigned wishes)
{
    for (uint32_t i = 0; i < keeper->n; i++)
        if ((keeper->backends[i].wishes & wishes) != 0)
            return true;
    return false;
}

/* Searches for new sessions on the known servers, then on the server that the address leads to now. That is another
 * server after a failover, and may be another one behind a load balancer. */
static void find_new_backends(struct keeper *keeper)
{
    static const char why[] =
        "this session was not found on the server where the proxy terminates sessions, so there is a connection pooler "
        "or load balancer in between. Set `server` to the database server itself";
    for (int i = 0; i < PLACES_MAX && has_pending(keeper, WISH_SEE); i++)
        if (keeper->places.items[i].connection != NULL)
            find_new_on(keeper, i);
    if (has_pending(keeper, WISH_SEE) && clock_boot_ms() >= keeper->look_again_ms) {
        keeper->look_again_ms = clock_boot_ms() + RETRY_MS;
        places_look_anew(&keeper->places);
        clear_stale_pids(keeper);
        if (keeper->places.items[keeper->places.current].connection != NULL)
            find_new_on(keeper, keeper->places.current);
    }
    for (uint32_t i = 0; i < keeper->n; i++)
        if ((keeper->backends[i].wishes & WISH_SEE) != 0)
            drop_backend(keeper, &keeper->backends[i], WATCHDOG_UNSEEN, why);
    remove_dropped(keeper);
}

/* The server does not record which session prepared a transaction, so it may belong to another session that is still
 * open. */
static bool may_be_others(const struct keeper *keeper, const struct backend *backend)
{
    for (uint32_t i = 0; i < keeper->n; i++) {
        const struct backend *other = &keeper->backends[i];
        if (other->prepared && (other->wishes & (WISH_LEFT | WISH_DROP)) == 0 && other->place == backend->place &&
            other->role == backend->role)
            return true;
    }
    return false;
}

static bool leaves_nothing(struct keeper *keeper, struct backend *backend)
{
    const struct left_transactions transactions = {
        .role = backend->role, .since = backend->since, .may_be_others = may_be_others(keeper, backend)};
    struct lapse_error error;
    if (leftovers_roll_back(keeper->database, place_of(keeper, backend), &transactions, &error))
        return true;
    report_lost(keeper, backend, error.message);
    return false;
}

/* --- END and LEFT: terminating backends --------------------------------------------------------------------------- */

static bool is_listed(const char *pids, int pid)
{
    int listed, used;
    for (; sscanf(pids, "%d%n", &listed, &used) == 1; pids += used)
        if (listed == pid)
            return true;
    return false;
}

/* Terminates a backend only if its PID and role both match, because the kernel may have reused the PID. */
static void terminate_on(struct keeper *keeper, int at)
{
    static const char sql[] =
        "select string_agg(a.pid::text, ' '), count(pg_terminate_backend(a.pid)) from pg_stat_activity a"
        " join unnest($1::int[], $2::oid[]) as t(pid, role) on a.pid = t.pid and a.usesysid = t.role";
    static char still[BATCH * 12];
    struct place *place = &keeper->places.items[at];
    struct lapse_error error;
    struct batch batch = {.to = 0};
    while (place->connection != NULL && next_batch(keeper, at, WISH_END | WISH_LEFT, &batch)) {
        const char *const parameters[] = {batch.pids, batch.others};
        if (!place_ask(place, sql, parameters, 2, still, sizeof still, &error))
            return;
        for (uint32_t i = batch.from; i < batch.to; i++) {
            struct backend *backend = &keeper->backends[i];
            if (backend->place != at || (backend->wishes & WISH_LEFT) == 0 || is_listed(still, backend->pid))
                continue;
            backend->pid = 0;
            if (!place->prepares || leaves_nothing(keeper, backend))
                drop_backend(keeper, backend, WATCHDOG_GONE, "");
        }
    }
}

/* Handles sessions whose server is unreachable. For a server on this machine, the process table shows whether they are
 * gone. Otherwise they count as open. */
static void handle_unreachable(struct keeper *keeper)
{
    static const char replaced[] = "its server is unreachable, and the address now points to a different server";
    bool elsewhere = keeper->places.items[keeper->places.current].connection != NULL;
    for (uint32_t i = 0; i < keeper->n; i++) {
        struct backend *backend = &keeper->backends[i];
        const struct place *place = place_of(keeper, backend);
        if (place == NULL || place->connection != NULL)
            continue;
        if ((backend->wishes & WISH_LEFT) != 0 && backend->in_table && !place->prepares && !is_in_table(backend->pid))
            drop_backend(keeper, backend, WATCHDOG_GONE, "");
        /* A successor would scan the new server, so only an operator can resolve this session. */
        else if (elsewhere && (backend->wishes & WISH_LEFT) != 0 &&
                 (keeper->is_stopping || clock_boot_ms() >= place->lost_ms + ABANDON_MS))
            drop_backend(keeper, backend, WATCHDOG_ABANDONED, replaced);
        else if (clock_boot_ms() >= place->lost_ms + LOST_MS)
            report_lost(keeper, backend, elsewhere ? replaced : "its server is unreachable");
    }
}

static bool ends_soon(struct keeper *keeper)
{
    for (uint32_t i = 0; i < keeper->n; i++) {
        const struct backend *backend = &keeper->backends[i];
        const struct place *place = place_of(keeper, backend);
        if ((backend->wishes & WISH_LEFT) != 0 && !backend->told_lost && place != NULL && place->connection != NULL)
            return true;
    }
    return false;
}

static void terminate_backends(struct keeper *keeper)
{
    for (int i = 0; i < PLACES_MAX; i++)
        terminate_on(keeper, i);
    handle_unreachable(keeper);
    remove_dropped(keeper);
    keeper->again_ms = clock_boot_ms() + (ends_soon(keeper) ? SOON_MS : RETRY_MS);
}

/* Cancels statements in batches. This runs after the terminations. */
static void cancel_statements(struct keeper *keeper)
{
    static const char sql[] =
        "select count(pg_cancel_backend(a.pid)) from pg_stat_activity a"
        " join unnest($1::int[], $2::oid[]) as t(pid, role) on a.pid = t.pid and a.usesysid = t.role";
    char value[16];
    struct lapse_error error;
    for (int i = 0; i < PLACES_MAX; i++) {
        struct batch batch = {.to = 0};
        while (next_batch(keeper, i, WISH_CANCEL, &batch)) {
            const char *const parameters[] = {batch.pids, batch.others};
            (void)place_ask(&keeper->places.items[i], sql, parameters, 2, value, sizeof value, &error);
        }
    }
    for (uint32_t i = 0; i < keeper->n; i++)
        keeper->backends[i].wishes &= ~(unsigned)WISH_CANCEL;
}

/* --- Connecting --------------------------------------------------------------------------------------------------- */

/* `server` may list standbys too. Their replication addresses are unknown here, so they are only counted. */
static void check_standbys(struct keeper *keeper, struct place *place)
{
    char sql[2048], known[4096] = "";
    const char *const parameters[] = {known};
    struct lapse_error error;
    int named = 0;
    if (clock_boot_ms() < keeper->standbys_ms)
        return;
    keeper->standbys_ms = clock_boot_ms() + STANDBYS_MS;
    for (const char *at = keeper->database->server; (at = strchr(at, ',')) != NULL; at++)
        named++;
    server_add_list(known, sizeof known, keeper->database->standbys);
    (void)snprintf(sql, sizeof sql,
                   "with found(name) as (%s) select translate(string_agg(name, ', '), '=', '?') from found"
                   " having count(*) > %d",
                   pg_other_standbys, named);
    (void)place_ask(place, sql, parameters, 1, keeper->standbys, sizeof keeper->standbys, &error);
}

static void connect_to_server(struct keeper *keeper)
{
    struct lapse_error error;
    bool ready = lapse_is_ok(places_connect(&keeper->places, &error));
    struct place *place = &keeper->places.items[keeper->places.current];
    keeper->searches = places_tend(&keeper->places);
    places_give_way(&keeper->places);
    clear_stale_pids(keeper);
    if (ready)
        check_standbys(keeper, place);
    const char *now = ready ? keeper->standbys : error.message;
    if ((strcmp(now, keeper->said) == 0 && clock_boot_ms() < keeper->report_ms) || keeper->unsaid.len > BATCH)
        return;
    (void)snprintf(keeper->said, sizeof keeper->said, "%s", now);
    keeper->report_ms = clock_boot_ms() + WATCHDOG_REPORT_MS;
    queue_report(keeper, ready ? WATCHDOG_READY : WATCHDOG_TROUBLE, NULL, now);
}

/* ---- Orders */

/* Applies an order, and returns the actions that it requires on the server. */
static unsigned apply_order(struct keeper *keeper, const struct order *order)
{
    static const unsigned wishes[] = {
        [ORDER_TAKE] = WISH_SEE, [ORDER_END] = WISH_END, [ORDER_LEFT] = WISH_LEFT, [ORDER_CANCEL] = WISH_CANCEL,
        [ORDER_PREPARED] = 0,    [ORDER_DEADLINE] = 0,   [ORDER_ALLOW] = 0};
    struct backend *backend =
        order->kind == ORDER_ALLOW || order->kind == ORDER_TAKE ? NULL : find_backend(keeper, order->session);
    if (order->kind == ORDER_ALLOW) {
        keeper->allowed_until_ms = order->until_ms;
        keeper->is_stopping = order->is_stopping;
    } else if (order->kind == ORDER_TAKE) {
        ARRAY_GROW(keeper->backends, keeper->n, keeper->capacity);
        backend = &keeper->backends[keeper->n++];
        *backend = (struct backend){.session = order->session, .pid = order->pid, .place = NOWHERE, .wishes = WISH_SEE};
        memcpy(backend->id, order->id, sizeof backend->id);
    } else if (backend == NULL) {
        return 0;
    } else {
        backend->wishes |= wishes[order->kind];
    }
    if (order->kind == ORDER_PREPARED)
        backend->prepared = true;
    if (order->kind == ORDER_DEADLINE)
        backend->deadline_ms = order->until_ms;
    return wishes[order->kind];
}

/* Reads all pending orders before terminating anything, so that a thousand sessions need only two statements. Returns
 * false if the proxy has exited. */
static bool read_orders(struct keeper *keeper, unsigned *wishes)
{
    uint8_t *bytes = (uint8_t *)keeper->orders;
    ssize_t n;
    while ((n = recv(keeper->fd, bytes + keeper->n_bytes, sizeof keeper->orders - keeper->n_bytes, MSG_DONTWAIT)) > 0) {
        keeper->n_bytes += (size_t)n;
        size_t whole = keeper->n_bytes / sizeof *keeper->orders;
        for (size_t i = 0; i < whole; i++)
            *wishes |= apply_order(keeper, &keeper->orders[i]);
        keeper->n_bytes -= whole * sizeof *keeper->orders;
        memmove(bytes, keeper->orders + whole, keeper->n_bytes);
    }
    return n < 0 && (errno == EAGAIN || errno == EINTR);
}

/* Marks the backends that must be terminated without an order. Returns the actions that it has added. */
static unsigned mark_overdue(struct keeper *keeper, bool proxy_is_there)
{
    const int64_t now_ms = clock_boot_ms();
    const unsigned wish = proxy_is_there ? WISH_END : WISH_LEFT;
    unsigned added = 0;
    for (uint32_t i = 0; i < keeper->n; i++) {
        struct backend *backend = &keeper->backends[i];
        if (proxy_is_there && now_ms < keeper->allowed_until_ms &&
            (backend->deadline_ms == 0 || now_ms < backend->deadline_ms))
            continue;
        backend->wishes |= wish;
        added = wish;
    }
    return added;
}

static void wait_for_orders(const struct keeper *keeper, bool proxy_is_there)
{
    short events = keeper->unsaid.len > 0 ? POLLIN | POLLOUT : POLLIN;
    struct pollfd files[] = {{.fd = proxy_is_there ? keeper->fd : -1, .events = events}, {.fd = -1, .events = POLLIN}};
    PGconn *server = keeper->places.items[keeper->places.current].connection;
    if (server != NULL)
        files[1].fd = PQsocket(server); /* The server announces its shutdown here, and places_connect handles that. */
    int64_t now_ms = clock_boot_ms(), wait_ms = RETRY_MS;
    if (keeper->searches)
        wait_ms = SOON_MS;
    int64_t lease_ms = keeper->allowed_until_ms - now_ms + 1;
    if (keeper->n > 0 && lease_ms > 0 && lease_ms < wait_ms)
        wait_ms = lease_ms;
    if (keeper->n > 0 && keeper->again_ms - now_ms < wait_ms)
        wait_ms = keeper->again_ms - now_ms;
    (void)poll(files, ARRAY_LEN(files), wait_ms < 1 ? 1 : (int)wait_ms);
}

static void isolate_process(int fd)
{
    /* This includes the sockets of other watchdogs, which would otherwise never detect the proxy's exit. */
    (void)close_range(STDERR_FILENO + 1, (unsigned)fd - 1, 0);
    (void)close_range((unsigned)fd + 1, ~0u, 0);
    /* systemd signals all processes, but the watchdog exits only after its proxy. */
    const int ignored[] = {SIGTERM, SIGINT, SIGHUP, SIGPIPE};
    for (size_t i = 0; i < ARRAY_LEN(ignored); i++)
        (void)signal(ignored[i], SIG_IGN);
    (void)prctl(PR_SET_NAME, "lapse-watchdog");
}

_Noreturn void watchdog_run(int fd, const struct proxy_database *database, const char *application)
{
    static struct keeper keeper;
    bool proxy_is_there = true;
    int64_t alone_until_ms = 0;
    keeper.fd = fd;
    keeper.database = keeper.places.database = database;
    keeper.places.application = application;
    buf_init(&keeper.unsaid, UNSENT_MAX);
    isolate_process(fd);
    while (proxy_is_there || (keeper.n > 0 && clock_boot_ms() < alone_until_ms)) {
        unsigned wishes = 0;
        connect_to_server(&keeper);
        flush_reports(&keeper);
        wait_for_orders(&keeper, proxy_is_there);
        if (proxy_is_there && !read_orders(&keeper, &wishes)) {
            proxy_is_there = false;
            alone_until_ms = clock_boot_ms() + ALONE_MS;
            places_rename(&keeper.places);
        }
        wishes |= mark_overdue(&keeper, proxy_is_there);
        if ((wishes & (WISH_END | WISH_LEFT)) != 0 || (keeper.n > 0 && clock_boot_ms() >= keeper.again_ms))
            terminate_backends(&keeper);
        if ((wishes & WISH_SEE) != 0)
            find_new_backends(&keeper);
        if ((wishes & WISH_CANCEL) != 0)
            cancel_statements(&keeper);
        remove_dropped(&keeper);
        flush_reports(&keeper);
    }
    _exit(0);
}
