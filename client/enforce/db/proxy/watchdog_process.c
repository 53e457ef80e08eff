/* The watchdog's own process: one loop that takes orders, asks the servers, and answers.
 *
 *   TAKE: is it there? --SEEN--> (END: until its connection closes) --LEFT: is it gone?--> GONE */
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

/* Between attempts to reach the server, and to end what is still there. */
#define AGAIN_MS 500
/* Between looks while a process that was told to end has closed its connection: it is gone soon. */
#define SOON_MS 20
/* A server that was started again is back after this time, or one of several is found again. */
#define LOST_MS 5000
/* The sessions of a server that was replaced, and has been unreachable for this long, are abandoned. */
#define ABANDON_MS (600 * 1000)
/* Between looks for standbys. */
#define STANDBYS_MS 10000
/* When the proxy has gone: so long it goes on ending what the proxy has left. */
#define ALONE_MS 20000
/* So many sessions are asked for with one statement, and so many orders are read at a time. */
#define BATCH 512u
/* Words that the proxy has not taken: a few for each session. */
#define UNSAID_MAX (64u * 1024 * 1024)
/* A backend that the servers don't know yet. */
#define NOWHERE (-1)

enum wish { WISH_SEE = 1, WISH_END = 2, WISH_LEFT = 4, WISH_CANCEL = 8, WISH_DROP = 16 };

struct backend {
    void *session;
    int pid;       /* 0: it is gone; what it has prepared may be left */
    unsigned role; /* the server's number of it */
    int place;
    unsigned wishes; /* what is to be done with it */
    bool prepared;   /* a transaction, at least once */
    bool told_lost;
    bool in_table; /* it is also in this machine's table of processes */
    char id[WATCHDOG_ID_SIZE];
    char since[24];      /* by the server's clock, seconds */
    int64_t deadline_ms; /* from ORDER_DEADLINE; 0 if there is none */
};

struct keeper {
    int fd;
    const struct proxy_database *database;
    struct places places;
    struct backend *backends;
    uint32_t n, capacity;
    struct order orders[BATCH];
    size_t n_bytes; /* of them that have arrived */
    struct buf unsaid;
    int64_t allowed_until_ms, again_ms, report_ms, look_again_ms;
    bool is_stopping;   /* the proxy exits soon */
    bool searches;      /* for a server that is lost */
    char standbys[160]; /* that nobody has named */
    int64_t standbys_ms;
    char said[LAPSE_ERROR_MESSAGE_SIZE];
};

/* ---- What it says */

static void flush(struct keeper *keeper)
{
    ssize_t n = 1;
    while (keeper->unsaid.len > 0 && n > 0) {
        n = send(keeper->fd, keeper->unsaid.data, keeper->unsaid.len, MSG_NOSIGNAL | MSG_DONTWAIT);
        buf_consume(&keeper->unsaid, n > 0 ? (size_t)n : 0);
    }
}

static void say(struct keeper *keeper, enum watchdog_word kind, void *session, const char *why)
{
    const struct word word = {.kind = kind, .len = (uint32_t)strlen(why), .session = session};
    CHECK(lapse_is_ok(buf_append(&keeper->unsaid, &word, sizeof word)));
    CHECK(lapse_is_ok(buf_append(&keeper->unsaid, why, word.len)));
}

/* ---- Backends */

static struct backend *find(struct keeper *keeper, const void *session)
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

/* Removes the sessions that are over. */
static void sweep(struct keeper *keeper)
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

static void drop(struct keeper *keeper, struct backend *backend, enum watchdog_word last, const char *why)
{
    backend->wishes = WISH_DROP;
    say(keeper, last, backend->session, why);
}

static void tell_lost(struct keeper *keeper, struct backend *backend, const char *why)
{
    if (!backend->told_lost)
        say(keeper, WATCHDOG_LOST, backend->session, why);
    backend->told_lost = true;
}

/* Those of a place with a wish, from `from` to before `to`, as arrays of PostgreSQL. */
struct batch {
    uint32_t from, to;
    char pids[BATCH * 12 + 2];
    char others[BATCH * WATCHDOG_ID_SIZE + 2]; /* their roles; of those that are nowhere yet their ids */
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

/* At a server that was started again the old processes are gone, and new ones may have their numbers. */
static void forget_numbers(struct keeper *keeper)
{
    for (uint32_t i = 0; i < keeper->n; i++) {
        const struct place *place = place_of(keeper, &keeper->backends[i]);
        if (place != NULL && place->anew)
            keeper->backends[i].pid = 0;
    }
    for (int i = 0; i < PLACES_MAX; i++)
        keeper->places.items[i].anew = false;
}

/* ---- TAKE: is it there? */

/* Each backend leads a session of the system's. Another process with its number, as beside a server in a container,
 * rarely does. */
static bool is_in_table(int pid)
{
    return getsid(pid) == pid;
}

/* Looks at one server for new sessions, by the number of the server's process and the name that the proxy chose for the
 * session. */
static void look_at(struct keeper *keeper, int place)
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
                say(keeper, WATCHDOG_SEEN, backend->session, "");
            }
    }
}

static bool has(const struct keeper *keeper, unsigned wishes)
{
    for (uint32_t i = 0; i < keeper->n; i++)
        if ((keeper->backends[i].wishes & wishes) != 0)
            return true;
    return false;
}

/* Looks for new sessions at the servers that are known, then at the one to which the address leads now: after a
 * failover that is another server, and behind a balancer it may be. */
static void look_for_new(struct keeper *keeper)
{
    static const char why[] =
        "the server at which the proxy ends sessions doesn't have this one: there is a pooler or a "
        "balancer in between. Let `server` name the server itself";
    for (int i = 0; i < PLACES_MAX && has(keeper, WISH_SEE); i++)
        if (keeper->places.items[i].connection != NULL)
            look_at(keeper, i);
    if (has(keeper, WISH_SEE) && clock_boot_ms() >= keeper->look_again_ms) {
        keeper->look_again_ms = clock_boot_ms() + AGAIN_MS;
        places_look_anew(&keeper->places);
        forget_numbers(keeper);
        if (keeper->places.items[keeper->places.current].connection != NULL)
            look_at(keeper, keeper->places.current);
    }
    for (uint32_t i = 0; i < keeper->n; i++)
        if ((keeper->backends[i].wishes & WISH_SEE) != 0)
            drop(keeper, &keeper->backends[i], WATCHDOG_UNSEEN, why);
    sweep(keeper);
}

/* The server doesn't say whose session has prepared a transaction: another one may have that is open. */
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
    tell_lost(keeper, backend, error.message);
    return false;
}

/* ---- END and LEFT: until it is gone */

static bool is_listed(const char *pids, int pid)
{
    int listed, used;
    for (; sscanf(pids, "%d%n", &listed, &used) == 1; pids += used)
        if (listed == pid)
            return true;
    return false;
}

/* Ends only the backends that were seen: the kernel may have given their numbers to other processes meanwhile. */
static void end_at(struct keeper *keeper, int at)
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
                drop(keeper, backend, WATCHDOG_GONE, "");
        }
    }
}

/* Sessions whose server can't be asked. If it is on this machine, the table of processes tells whether they are gone;
 * elsewhere they count as open. */
static void end_lost(struct keeper *keeper)
{
    static const char replaced[] = "its server can't be reached: the address leads to another one by now";
    bool elsewhere = keeper->places.items[keeper->places.current].connection != NULL;
    for (uint32_t i = 0; i < keeper->n; i++) {
        struct backend *backend = &keeper->backends[i];
        const struct place *place = place_of(keeper, backend);
        if (place == NULL || place->connection != NULL)
            continue;
        if ((backend->wishes & WISH_LEFT) != 0 && backend->in_table && !place->prepares && !is_in_table(backend->pid))
            drop(keeper, backend, WATCHDOG_GONE, "");
        /* A successor would scan the new server, so only an operator can resolve this session. */
        else if (elsewhere && (backend->wishes & WISH_LEFT) != 0 &&
                 (keeper->is_stopping || clock_boot_ms() >= place->lost_ms + ABANDON_MS))
            drop(keeper, backend, WATCHDOG_ABANDONED, replaced);
        else if (clock_boot_ms() >= place->lost_ms + LOST_MS)
            tell_lost(keeper, backend, elsewhere ? replaced : "its server can't be reached");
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

static void end_backends(struct keeper *keeper)
{
    for (int i = 0; i < PLACES_MAX; i++)
        end_at(keeper, i);
    end_lost(keeper);
    sweep(keeper);
    keeper->again_ms = clock_boot_ms() + (ends_soon(keeper) ? SOON_MS : AGAIN_MS);
}

/* Cancels statements: one query for all of them, after what ends access. */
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

/* ---- Beginning */

/* `server` may name them, too; by which addresses they come isn't known here, so they are counted. */
static void look_for_standbys(struct keeper *keeper, struct place *place)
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
    forget_numbers(keeper);
    if (ready)
        look_for_standbys(keeper, place);
    const char *now = ready ? keeper->standbys : error.message;
    if ((strcmp(now, keeper->said) == 0 && clock_boot_ms() < keeper->report_ms) || keeper->unsaid.len > BATCH)
        return;
    (void)snprintf(keeper->said, sizeof keeper->said, "%s", now);
    keeper->report_ms = clock_boot_ms() + WATCHDOG_REPORT_MS;
    say(keeper, ready ? WATCHDOG_READY : WATCHDOG_TROUBLE, NULL, now);
}

/* ---- Orders */

/* Returns what there is to do at the server then. */
static unsigned carry_out(struct keeper *keeper, const struct order *order)
{
    static const unsigned wishes[] = {
        [ORDER_TAKE] = WISH_SEE, [ORDER_END] = WISH_END, [ORDER_LEFT] = WISH_LEFT, [ORDER_CANCEL] = WISH_CANCEL,
        [ORDER_PREPARED] = 0,    [ORDER_DEADLINE] = 0,   [ORDER_ALLOW] = 0};
    struct backend *backend =
        order->kind == ORDER_ALLOW || order->kind == ORDER_TAKE ? NULL : find(keeper, order->session);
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

/* Everything that has arrived is taken before anything is ended, so that a thousand are ended with two statements.
 * False: the proxy has gone. */
static bool take_orders(struct keeper *keeper, unsigned *wishes)
{
    uint8_t *bytes = (uint8_t *)keeper->orders;
    ssize_t n;
    while ((n = recv(keeper->fd, bytes + keeper->n_bytes, sizeof keeper->orders - keeper->n_bytes, MSG_DONTWAIT)) > 0) {
        keeper->n_bytes += (size_t)n;
        size_t whole = keeper->n_bytes / sizeof *keeper->orders;
        for (size_t i = 0; i < whole; i++)
            *wishes |= carry_out(keeper, &keeper->orders[i]);
        keeper->n_bytes -= whole * sizeof *keeper->orders;
        memmove(bytes, keeper->orders + whole, keeper->n_bytes);
    }
    return n < 0 && (errno == EAGAIN || errno == EINTR);
}

/* Marks the backends that must be terminated without an order. Returns the wishes that it has added. */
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
        files[1].fd = PQsocket(server); /* it says when it shuts down: places_connect listens */
    int64_t now_ms = clock_boot_ms(), wait_ms = AGAIN_MS;
    if (keeper->searches)
        wait_ms = SOON_MS;
    int64_t lease_ms = keeper->allowed_until_ms - now_ms + 1;
    if (keeper->n > 0 && lease_ms > 0 && lease_ms < wait_ms)
        wait_ms = lease_ms;
    if (keeper->n > 0 && keeper->again_ms - now_ms < wait_ms)
        wait_ms = keeper->again_ms - now_ms;
    (void)poll(files, ARRAY_LEN(files), wait_ms < 1 ? 1 : (int)wait_ms);
}

static void be_alone(int fd)
{
    /* Among others the sockets of other watchdogs, which would never see their proxy's end. */
    (void)close_range(STDERR_FILENO + 1, (unsigned)fd - 1, 0);
    (void)close_range((unsigned)fd + 1, ~0u, 0);
    const int ignored[] = {SIGTERM, SIGINT, SIGHUP, SIGPIPE}; /* systemd tells all processes; it ends with its proxy */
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
    buf_init(&keeper.unsaid, UNSAID_MAX);
    be_alone(fd);
    while (proxy_is_there || (keeper.n > 0 && clock_boot_ms() < alone_until_ms)) {
        unsigned wishes = 0;
        connect_to_server(&keeper);
        flush(&keeper);
        wait_for_orders(&keeper, proxy_is_there);
        if (proxy_is_there && !take_orders(&keeper, &wishes)) {
            proxy_is_there = false;
            alone_until_ms = clock_boot_ms() + ALONE_MS;
            places_rename(&keeper.places);
        }
        wishes |= mark_overdue(&keeper, proxy_is_there);
        if ((wishes & (WISH_END | WISH_LEFT)) != 0 || (keeper.n > 0 && clock_boot_ms() >= keeper.again_ms))
            end_backends(&keeper);
        if ((wishes & WISH_SEE) != 0)
            look_for_new(&keeper);
        if ((wishes & WISH_CANCEL) != 0)
            cancel_statements(&keeper);
        sweep(&keeper);
        flush(&keeper);
    }
    _exit(0);
}
