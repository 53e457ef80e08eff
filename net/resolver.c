/* The cache is a list of names, most recently requested first, under one mutex. The mutex is never held during a lookup
 * or a write to the disk. The file has one line for each name: the name and its addresses, separated by spaces. */
#include "net/resolver.h"

#include <errno.h>
#include <libgen.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/replace_file.h"
#include "base/thread.h"

/* Time after a lookup during which its result is reused without another lookup. */
#define FRESH_MS 1000
/* Time after the start of a lookup at which callers stop waiting for it and use the cached addresses. */
#define SLOW_MS 50
/* Replaces SLOW_MS if the cached addresses come from the cache file. The wait is longer because those addresses may be
 * much older, and a short-lived process that does not wait for the lookup never updates them. */
#define SLOW_FIRST_MS 250
#define NEVER INT64_MIN
#define PATH_SIZE 1024
#define LINE_SIZE (LIMIT_RESOLVER_NAME + LIMIT_RESOLVER_ADDRESSES * RESOLVER_ADDRESS_SIZE + 2)

struct resolver_entry {
    TAILQ_ENTRY(resolver_entry) link;
    char name[LIMIT_RESOLVER_NAME + 1];
    struct resolver_addresses addresses;
    bool is_persistent; /* The name and its addresses are saved in the cache file. */
    bool is_saved;      /* The cache file has these addresses, or a thread is about to write them. */
    bool is_running;    /* A lookup is in progress. */
    /* Number of threads that refer to this entry. A thread outlives its lookup while it saves the cache file. */
    unsigned threads;
    /* Times at which this process's latest lookup of the name started, finished and succeeded, or NEVER. */
    int64_t started_ms, finished_ms, succeeded_ms;
    char failure[96]; /* Why the latest lookup failed. */
    LIST_HEAD(, resolver_request) requests;
};

static struct {
    pthread_once_t once;
    pthread_mutex_t mutex;
    TAILQ_HEAD(entry_list, resolver_entry) entries;
    unsigned count;
    char directory[PATH_SIZE]; /* Directory of the cache file, or empty if the cache is not saved. */
    void (*on_save_error)(const char *message);
} cache = {
    .once = PTHREAD_ONCE_INIT, .mutex = PTHREAD_MUTEX_INITIALIZER, .entries = TAILQ_HEAD_INITIALIZER(cache.entries)};

/* --- Locking ------------------------------------------------------------------------------------------------------ */

static void lock_mutex(void)
{
    CHECK(pthread_mutex_lock(&cache.mutex) == 0);
}

static void unlock_cache(void)
{
    CHECK(pthread_mutex_unlock(&cache.mutex) == 0);
}

/* A child process inherits no threads, so it must not wait for their lookups or wake their requests. */
static void reset_after_fork(void)
{
    struct resolver_entry *entry;
    TAILQ_FOREACH (entry, &cache.entries, link) {
        entry->is_running = false;
        entry->threads = 0;
        LIST_INIT(&entry->requests);
    }
    unlock_cache();
}

static void register_fork_handlers(void)
{
    CHECK(pthread_atfork(lock_mutex, unlock_cache, reset_after_fork) == 0);
}

static void lock_cache(void)
{
    CHECK(pthread_once(&cache.once, register_fork_handlers) == 0);
    lock_mutex();
}

/* --- Names and addresses ------------------------------------------------------------------------------------------ */

bool resolver_parse_address(const char *text, uint16_t port, struct sockaddr_storage *address)
{
    return strlen(text) < RESOLVER_ADDRESS_SIZE && (uv_ip4_addr(text, port, (struct sockaddr_in *)address) == 0 ||
                                                    uv_ip6_addr(text, port, (struct sockaddr_in6 *)address) == 0);
}

static bool is_numeric(const char *text)
{
    struct sockaddr_storage address;
    return resolver_parse_address(text, 0, &address);
}

static bool is_valid_name(const char *name)
{
    size_t len = 0;
    while (name[len] > ' ' && name[len] <= '~')
        len++;
    return name[len] == '\0' && len > 0 && len <= LIMIT_RESOLVER_NAME;
}

/* Returns the index of `address`, or the count if it is absent. */
static unsigned find_address(const struct resolver_addresses *addresses, const char *address)
{
    unsigned i = 0;
    while (i < addresses->count && strcmp(addresses->items[i], address) != 0)
        i++;
    return i;
}

/* Appends an address, unless it is a duplicate or the list is full. */
static void add_address(struct resolver_addresses *addresses, const char *address)
{
    if (addresses->count < LIMIT_RESOLVER_ADDRESSES && find_address(addresses, address) == addresses->count)
        CHECK(slice_to_cstr(slice_str(address), addresses->items[addresses->count++], RESOLVER_ADDRESS_SIZE));
}

static bool is_same_set(const struct resolver_addresses *a, const struct resolver_addresses *b)
{
    for (unsigned i = 0; i < a->count; i++)
        if (find_address(b, a->items[i]) == b->count)
            return false;
    return a->count == b->count;
}

/* Adds the first address of `family` in `list`, and returns the rest of the list. */
static const struct addrinfo *add_next_of_family(struct resolver_addresses *addresses, const struct addrinfo *list,
                                                 int family)
{
    char text[RESOLVER_ADDRESS_SIZE];
    while (list != NULL && list->ai_family != family)
        list = list->ai_next;
    if (list == NULL)
        return NULL;
    if (getnameinfo(list->ai_addr, list->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST) == 0)
        add_address(addresses, text);
    return list->ai_next;
}

/* Adds the addresses in `list`, alternating between IPv4 and IPv6. It begins with the family that the system
 * prefers. */
static void interleave_families(const struct addrinfo *list, struct resolver_addresses *addresses)
{
    const bool prefers_ipv6 = list->ai_family == AF_INET6;
    for (const struct addrinfo *first = list, *second = list; first != NULL || second != NULL;) {
        first = add_next_of_family(addresses, first, prefers_ipv6 ? AF_INET6 : AF_INET);
        second = add_next_of_family(addresses, second, prefers_ipv6 ? AF_INET : AF_INET6);
    }
}

/* --- Entries. The caller holds the mutex. ------------------------------------------------------------------------- */

static struct resolver_entry *find_entry(const char *name)
{
    struct resolver_entry *entry;
    TAILQ_FOREACH (entry, &cache.entries, link)
        if (strcmp(entry->name, name) == 0)
            break;
    return entry;
}

static void remove_entry(struct resolver_entry *entry)
{
    TAILQ_REMOVE(&cache.entries, entry, link);
    cache.count--;
    free(entry);
}

/* Appends an entry. If the cache is full, it evicts the least recently requested idle entry. Returns NULL if no entry
 * is idle. */
static struct resolver_entry *add_entry(const char *name)
{
    struct resolver_entry *entry;
    if (cache.count == LIMIT_RESOLVER_NAMES) {
        TAILQ_FOREACH_REVERSE(entry, &cache.entries, entry_list, link)
        if (entry->threads == 0 && LIST_EMPTY(&entry->requests))
            break;
        if (entry == NULL)
            return NULL;
        remove_entry(entry);
    }
    entry = mem_calloc(1, sizeof *entry);
    CHECK(slice_to_cstr(slice_str(name), entry->name, sizeof entry->name));
    entry->started_ms = entry->finished_ms = entry->succeeded_ms = NEVER;
    TAILQ_INSERT_TAIL(&cache.entries, entry, link);
    cache.count++;
    return entry;
}

static bool has_usable_addresses(const struct resolver_entry *entry, enum resolver_use use)
{
    return entry->addresses.count > 0 &&
           (use != RESOLVER_UNVERIFIED || entry->succeeded_ms > clock_boot_ms() - LIMIT_RESOLVER_UNVERIFIED_MS);
}

/* --- The cache file ----------------------------------------------------------------------------------------------- */

/* Adds the entry that a line describes. Returns false if the line is malformed or truncated. */
static bool load_line(char *line)
{
    struct resolver_addresses addresses = {0};
    char *rest;
    if (strchr(line, '\n') == NULL)
        return false;
    const char *name = strtok_r(line, " \n", &rest);
    if (name == NULL || !is_valid_name(name))
        return false;
    for (const char *address; (address = strtok_r(NULL, " \n", &rest)) != NULL;) {
        if (!is_numeric(address))
            return false;
        add_address(&addresses, address);
    }
    if (addresses.count > 0 && cache.count < LIMIT_RESOLVER_NAMES && find_entry(name) == NULL) {
        struct resolver_entry *entry = add_entry(name);
        entry->addresses = addresses;
        entry->is_persistent = entry->is_saved = true;
    }
    return addresses.count > 0;
}

/* Loads all lines of the cache file, or none if a line is damaged. Returns the number of the first damaged line, or
 * 0. */
static unsigned load_lines(FILE *file)
{
    char line[LINE_SIZE];
    const unsigned count_before = cache.count;
    for (unsigned number = 1; fgets(line, sizeof line, file) != NULL; number++) {
        if (load_line(line))
            continue;
        while (cache.count > count_before)
            remove_entry(TAILQ_LAST(&cache.entries, entry_list));
        return number;
    }
    return 0;
}

lapse_result resolver_use_directory(const char *directory, void (*on_save_error)(const char *message),
                                    struct lapse_error *error)
{
    char path[PATH_SIZE];
    if (snprintf(path, sizeof path, "%s/" RESOLVER_FILE_NAME, directory) >= (int)sizeof path)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the path %.100s... is too long", directory);
    FILE *file = fopen(path, "re");
    lock_cache();
    CHECK(slice_to_cstr(slice_str(directory), cache.directory, sizeof cache.directory));
    cache.on_save_error = on_save_error;
    const unsigned damaged_line = file == NULL ? 0 : load_lines(file);
    unlock_cache();
    if (file != NULL)
        (void)fclose(file);
    if (damaged_line != 0)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "line %u of %s is not a host name followed by IP addresses. The file can be deleted",
                          damaged_line, path);
    return lapse_ok();
}

static void format_file(struct buf *text)
{
    const struct resolver_entry *entry;
    lock_cache();
    TAILQ_FOREACH (entry, &cache.entries, link) {
        if (!entry->is_persistent || entry->addresses.count == 0)
            continue;
        CHECK(lapse_is_ok(buf_printf(text, "%s", entry->name)));
        for (unsigned i = 0; i < entry->addresses.count; i++)
            CHECK(lapse_is_ok(buf_printf(text, " %s", entry->addresses.items[i])));
        CHECK(lapse_is_ok(buf_printf(text, "\n")));
    }
    unlock_cache();
}

/* The lock file serializes the threads of this process, and processes that share the directory. */
static lapse_result save_file(const char *directory, struct lapse_error *error)
{
    char path[PATH_SIZE + sizeof "/" RESOLVER_FILE_NAME ".lock"];
    (void)snprintf(path, sizeof path, "%s", directory);
    (void)mkdir(dirname(path), 0700);
    (void)mkdir(directory, 0700);
    (void)snprintf(path, sizeof path, "%s/" RESOLVER_FILE_NAME ".lock", directory);
    const int lock = file_lock(path, true);
    if (lock < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot lock %s: %s", path, strerror(errno));
    struct buf text;
    buf_init(&text, LIMIT_RESOLVER_NAMES * LINE_SIZE);
    format_file(&text);
    *strrchr(path, '.') = '\0';
    lapse_result result = replace_file(path, buf_slice(&text), (struct replace_options){0}, error);
    buf_free(&text);
    file_unlock(lock);
    return result;
}

/* Saves the cache file if it lacks the entry's addresses. The mutex is released during the write. */
static void save_entry(struct resolver_entry *entry)
{
    char directory[PATH_SIZE];
    struct lapse_error error;
    void (*on_error)(const char *message) = cache.on_save_error;
    if (cache.directory[0] == '\0' || !entry->is_persistent || entry->is_saved || entry->addresses.count == 0)
        return;
    entry->is_saved = true;
    memcpy(directory, cache.directory, sizeof directory);
    unlock_cache();
    if (!lapse_is_ok(save_file(directory, &error)) && on_error != NULL)
        on_error(error.message);
    lock_cache();
}

/* --- Lookups ------------------------------------------------------------------------------------------------------ */

static void record_result(struct resolver_entry *entry, const struct resolver_addresses *found, const char *failure)
{
    entry->is_running = false;
    entry->finished_ms = clock_boot_ms();
    (void)snprintf(entry->failure, sizeof entry->failure, "%s", failure);
    if (found->count == 0)
        return;
    const bool has_changed = !is_same_set(found, &entry->addresses);
    /* If the set of addresses is unchanged, keep the order that resolver_demote has given it. */
    if (has_changed || entry->succeeded_ms == NEVER)
        entry->addresses = *found;
    entry->is_saved = entry->is_saved && !has_changed;
    entry->succeeded_ms = entry->finished_ms;
}

static void *run_lookup(void *arg)
{
    struct resolver_entry *entry = arg;
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    struct resolver_addresses found = {0};
    struct resolver_request *request;
    thread_set_name("lapse-resolver");
    const int status = getaddrinfo(entry->name, NULL, &hints, &list);
    const char *failure = status == 0 ? "no address" : status == EAI_SYSTEM ? strerror(errno) : gai_strerror(status);
    if (status == 0) {
        interleave_families(list, &found);
        freeaddrinfo(list);
    }
    lock_cache();
    record_result(entry, &found, failure);
    /* Save the cache file before waking the requests, because a command may exit as soon as it has the addresses. If
     * the disk is slow, a request still finds the addresses after its timeout. */
    save_entry(entry);
    LIST_FOREACH (request, &entry->requests, link)
        request->wake(request->arg);
    entry->threads--;
    unlock_cache();
    return NULL;
}

/* Starts a lookup unless one is in progress or has finished within `age_ms`. */
static void refresh_entry(struct resolver_entry *entry, uint32_t age_ms)
{
    const int64_t now_ms = clock_boot_ms();
    pthread_t thread;
    if (entry->is_running || entry->finished_ms > now_ms - age_ms)
        return;
    entry->started_ms = now_ms;
    if (thread_start(&thread, run_lookup, entry) != 0) {
        record_result(entry, &(struct resolver_addresses){0}, "cannot start a thread for the lookup");
        return;
    }
    CHECK(pthread_detach(thread) == 0);
    entry->is_running = true;
    entry->threads++;
}

/* Returns the name's entry, with a recent or running lookup. Returns NULL if the cache is full. */
static struct resolver_entry *request_entry(const char *name, enum resolver_use use)
{
    struct resolver_entry *entry = find_entry(name);
    if (entry == NULL && (entry = add_entry(name)) == NULL)
        return NULL;
    TAILQ_REMOVE(&cache.entries, entry, link);
    TAILQ_INSERT_HEAD(&cache.entries, entry, link);
    entry->is_persistent |= use == RESOLVER_CLUSTER && strcmp(name, "localhost") != 0;
    refresh_entry(entry, FRESH_MS);
    return entry;
}

void resolver_prefetch(const char *host, enum resolver_use use)
{
    if (is_numeric(host) || !is_valid_name(host))
        return;
    lock_cache();
    (void)request_entry(host, use);
    unlock_cache();
}

void resolver_refresh(uint32_t age_ms)
{
    struct resolver_entry *entry;
    lock_cache();
    TAILQ_FOREACH (entry, &cache.entries, link)
        if (entry->started_ms != NEVER)
            refresh_entry(entry, age_ms);
    unlock_cache();
}

void resolver_demote(const char *host, const char *address)
{
    lock_cache();
    struct resolver_entry *entry = find_entry(host);
    if (entry != NULL) {
        struct resolver_addresses reordered = {0};
        for (unsigned i = 0; i < entry->addresses.count; i++)
            if (strcmp(entry->addresses.items[i], address) != 0)
                add_address(&reordered, entry->addresses.items[i]);
        if (reordered.count < entry->addresses.count)
            add_address(&reordered, address);
        entry->addresses = reordered;
    }
    unlock_cache();
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static uint32_t compute_wait_ms(const struct resolver_entry *entry, enum resolver_use use, uint32_t timeout_ms)
{
    if (entry->threads == 0)
        return 0;
    if (entry->is_running && !has_usable_addresses(entry, use))
        return timeout_ms;
    const int64_t slow_ms = entry->finished_ms == NEVER ? SLOW_FIRST_MS : SLOW_MS;
    const int64_t left_ms = entry->started_ms + slow_ms - clock_boot_ms();
    return left_ms <= 0 ? 0 : MIN((uint32_t)left_ms, timeout_ms);
}

lapse_result resolver_begin(struct resolver_request *request, const char *host, uint32_t *wait_ms,
                            struct lapse_error *error)
{
    if (!is_valid_name(host))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%.100s\" is not a host name: use 1 to %d ASCII characters without spaces", host,
                          LIMIT_RESOLVER_NAME);
    lock_cache();
    request->entry = request_entry(host, request->use);
    if (request->entry != NULL) {
        LIST_INSERT_HEAD(&request->entry->requests, request, link);
        *wait_ms = compute_wait_ms(request->entry, request->use, *wait_ms);
    }
    unlock_cache();
    if (request->entry == NULL)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "cannot resolve %s: %d other DNS lookups are in progress; check the DNS servers", host,
                          LIMIT_RESOLVER_NAMES);
    return lapse_ok();
}

lapse_result resolver_finish(struct resolver_request *request, struct resolver_addresses *addresses,
                             struct lapse_error *error)
{
    const struct resolver_entry *entry = request->entry;
    lapse_result result = lapse_ok();
    lock_cache();
    LIST_REMOVE(request, link);
    request->entry = NULL;
    if (has_usable_addresses(entry, request->use)) {
        *addresses = entry->addresses;
        addresses->is_unconfirmed = entry->finished_ms == NEVER;
    } else if (entry->is_running) {
        result =
            lapse_fail(error, LAPSE_DEADLINE_EXCEEDED,
                       "cannot resolve %s: the DNS lookup is still in progress; check the DNS servers", entry->name);
    } else {
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot resolve %s: %s", entry->name, entry->failure);
    }
    unlock_cache();
    return result;
}

struct blocked_caller {
    pthread_cond_t condition;
    bool is_woken;
};

static void wake_caller(void *arg)
{
    struct blocked_caller *caller = arg;
    caller->is_woken = true;
    CHECK(pthread_cond_signal(&caller->condition) == 0);
}

lapse_result resolver_resolve(const char *host, enum resolver_use use, uint32_t timeout_ms,
                              struct resolver_addresses *addresses, struct lapse_error *error)
{
    if (is_numeric(host)) {
        *addresses = (struct resolver_addresses){0};
        add_address(addresses, host);
        return lapse_ok();
    }
    struct blocked_caller caller = {.is_woken = false};
    struct resolver_request request = {.use = use, .wake = wake_caller, .arg = &caller};
    clock_condition_init(&caller.condition);
    lapse_result result = resolver_begin(&request, host, &timeout_ms, error);
    if (lapse_is_ok(result)) {
        const struct timespec deadline = clock_moment_after(timeout_ms);
        lock_cache();
        for (int status = 0; timeout_ms > 0 && !caller.is_woken && status == 0;)
            status = pthread_cond_timedwait(&caller.condition, &cache.mutex, &deadline);
        unlock_cache();
        result = resolver_finish(&request, addresses, error);
    }
    CHECK(pthread_cond_destroy(&caller.condition) == 0);
    return result;
}
