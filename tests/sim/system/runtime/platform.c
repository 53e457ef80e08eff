/* RAND_set_rand_method is the only interface that also reaches OpenSSL's own key generation. */
#define OPENSSL_SUPPRESS_DEPRECATED

#include "tests/sim/system/runtime/platform.h"

#include <openssl/rand.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/timex.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash_table.h"
#include "base/log.h"
#include "net/resolver.h"
#include "node/shared/memory.h"
#include "tests/sim/system/runtime/scheduler.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/sim/virtual_disk.h"

/* The two .c files below keep the state of a process in static variables. They are included here so that platform_init
 * can give each simulated process its own copy. */
#include "client/lib/guard/view/guard_reaper.c"
#include "proto/api/health.c"

#define START_WALL_MS INT64_C(1800000000000)
#define DIRECTORIES_MAX 16u

/* --- Clocks ------------------------------------------------------------------------------------------------------- */

WRAP(int64_t, clock_boot_us, (void))
{
    return host_clock_us(process_current()->host);
}

WRAP(int64_t, clock_boot_ms, (void))
{
    return clock_boot_us() / 1000;
}

WRAP(int64_t, clock_wall_ms, (void))
{
    return START_WALL_MS + (sim_now_us() + sim_skipped_us()) / 1000;
}

WRAP(void, clock_boot_id, (char id[CLOCK_BOOT_ID_SIZE]))
{
    const struct host *host = process_current()->host;
    (void)snprintf(id, CLOCK_BOOT_ID_SIZE, "%s-%u", host->name, host->boots);
}

WRAP(bool, clock_read_boot_offset, (int64_t *offset_us))
{
    *offset_us = 0;
    return true;
}

WRAP(struct timespec, clock_moment_after, (uint32_t ms))
{
    const int64_t clock_us = clock_boot_us() + ms * MILLISECOND;
    return (struct timespec){.tv_sec = clock_us / SECOND, .tv_nsec = clock_us % SECOND * 1000};
}

/* The wall clock is always synchronized. */
WRAP(int, adjtimex, (struct timex * state))
{
    return TIME_OK;
}

/* --- Randomness --------------------------------------------------------------------------------------------------- */

static int generate_random_bytes(unsigned char *bytes, int len)
{
    for (int i = 0; i < len; i++)
        bytes[i] = (unsigned char)prng_next(sim_prng());
    return 1;
}

WRAP(int, getentropy, (void *bytes, size_t len))
{
    return generate_random_bytes(bytes, (int)len) == 1 ? 0 : -1;
}

/* --- The virtual disk --------------------------------------------------------------------------------------------- */

static struct directory {
    char path[64];
    struct disk *disk;
} directories[DIRECTORIES_MAX];

static const struct disk_ops *virtual_ops;
static struct disk_ops slow_ops; /* Like virtual_ops, but a sync takes time and the disk outlives its process. */

static void wait_while_disk_hangs(void)
{
    while (process_current()->host->disk_hangs > 0)
        thread_sleep(10 * MILLISECOND);
}

static lapse_result read_slowly(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t len,
                                struct lapse_error *error)
{
    wait_while_disk_hangs();
    return virtual_ops->read(disk, file, offset, data, len, error);
}

static lapse_result sync_slowly(struct disk *disk, struct disk_file *file, struct lapse_error *error)
{
    const int64_t mean_us = process_current()->host->sync_us;
    thread_sleep(sim_between(mean_us / 2, 3 * mean_us / 2));
    wait_while_disk_hangs();
    return virtual_ops->sync(disk, file, error);
}

static void keep_disk(struct disk *disk)
{
}

static struct directory *find_directory(const char *path)
{
    struct directory *directory = directories;
    while (directory->disk != NULL && strcmp(directory->path, path) != 0)
        CHECK(++directory < directories + DIRECTORIES_MAX);
    return directory;
}

void platform_replace_disk(const char *path, struct disk *disk)
{
    struct directory *directory = find_directory(path);
    CHECK(slice_to_cstr(slice_str(path), directory->path, sizeof directory->path));
    directory->disk = disk;
    disk->ops = &slow_ops;
}

struct disk *platform_get_disk(const char *path)
{
    if (find_directory(path)->disk == NULL)
        platform_replace_disk(path, virtual_disk_new());
    return find_directory(path)->disk;
}

WRAP(lapse_result, disk_posix_open, (const char *path, struct disk **disk, struct lapse_error *error))
{
    *disk = platform_get_disk(path);
    return lapse_ok();
}

WRAP(lapse_result, disk_posix_open_readonly, (const char *path, struct disk **disk, struct lapse_error *error))
{
    return disk_posix_open(path, disk, error);
}

/* --- SQLite: the death of a process rolls back its transactions and releases its locks ---------------------------- */

static LIST_HEAD(, database) databases;

struct database {
    LIST_ENTRY(database) entry;
    sqlite3 *connection; /* NULL once it is closed. */
};

WRAP(int, sqlite3_close, (sqlite3 * connection))
{
    struct database *database;
    LIST_FOREACH (database, &databases, entry)
        if (database->connection == connection)
            database->connection = NULL;
    return __real_sqlite3_close(connection);
}

static void close_database(void *arg)
{
    sqlite3 *connection = ((struct database *)arg)->connection;
    if (connection == NULL)
        return;
    for (sqlite3_stmt *statement; (statement = sqlite3_next_stmt(connection, NULL)) != NULL;)
        (void)sqlite3_finalize(statement);
    CHECK(sqlite3_close(connection) == SQLITE_OK);
}

WRAP(int, sqlite3_open_v2, (const char *path, sqlite3 **connection, int flags, const char *vfs))
{
    const int status = __real_sqlite3_open_v2(path, connection, flags, vfs);
    struct database *database = mem_calloc(1, sizeof *database);
    database->connection = *connection;
    LIST_INSERT_HEAD(&databases, database, entry);
    process_on_exit(close_database, database);
    return status;
}

/* --- The real machine must not influence a run, and a run must not change the real process ------------------------ */

WRAP(void, memory_measure, (const struct memory *memory, struct memory_use *use))
{
    const struct host *host = process_current()->host;
    *use = (struct memory_use){.max = UINT64_C(16) << 30, .bound = "simulation"};
    use->used = host->memory_shortages > 0 ? use->max - host->free_memory : 0;
}

WRAP(uint64_t, memory_of_process, (const struct memory *memory))
{
    return 0;
}
WRAP(uint64_t, heap_used, (void))
{
    return 0;
}
WRAP(void, forced_exit_after, (uint32_t ms))
{
}
WRAP(void, resolver_prefetch, (const char *host, enum resolver_use use))
{
}
WRAP(void, thread_set_name, (const char *name))
{
}
WRAP(void, thread_set_short_time_slice, (void))
{
}
WRAP(void, thread_give_way, (void))
{
}
WRAP(void, thread_let_others, (void))
{
}

WRAP(void, log_write, (enum log_level level, const char *message, const struct log_field *fields))
{
    char line[LOG_LINE_MAX];
    if (!sim_is_tracing())
        return;
    line[log_format_line(level, message, fields, line) - 1] = '\0';
    sim_trace("log:%s", strchr(line, ' ')); /* Omit the first word, which is the real time. */
}

WRAP(void, log_write_batched, (enum log_level level, const char *message, const struct log_field *fields))
{
    log_write(level, message, fields);
}

WRAP(_Noreturn void, forced_exit, (const char *reason))
{
    sim_trace("exits: %s", reason);
    process_kill(process_current());
    abort();
}

void platform_init(void)
{
    static const RAND_METHOD random_method = {.bytes = generate_random_bytes};
    CHECK(RAND_set_rand_method(&random_method) == 1);
    /* Generate the secret of the hash tables without consuming random numbers. A new table then changes no seed. */
    const struct prng prng = *sim_prng();
    (void)hash_keyed(slice_str(""));
    *sim_prng() = prng;

    struct disk *disk = virtual_disk_new();
    virtual_ops = disk->ops;
    virtual_disk_free(disk);
    slow_ops = *virtual_ops;
    slow_ops.read = read_slowly;
    slow_ops.sync = sync_slowly;
    slow_ops.destroy = keep_disk;

    process_register_global(&shared, sizeof shared);           /* `shared` is defined in guard_reaper.c. */
    process_register_global(&serving_now, sizeof serving_now); /* `serving_now` is defined in health.c. */
    process_register_global(&list, sizeof list);
}
