/* Saves cluster time, relative to this machine's boot clock, in the file `clock`. A node that restarts within the same
 * boot resumes from there without using a wall clock, even if all nodes were down. After a reboot only REACHED is
 * meaningful: it is a value that cluster time has reached, possibly later than the last entry in the log.
 *
 *   lapse clock 3 BOOT-ID ERA LOWER UPPER CEILING REACHED
 *
 * LOWER, UPPER and CEILING are microseconds, relative to CLOCK_BOOTTIME. REACHED is in milliseconds.
 *
 * A container can restart its boot clock at zero while the boot ID stays the same, which would hide the time for which
 * the node was down. In such a time namespace, BOOT-ID is NO_BOOT_ID, and every restart counts as a reboot. */
#include "node/context/node_clock.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/timex.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/drift.h"
#include "node/shared/side_file.h"

#define FILE_BYTES_MAX 256
#define NO_BOOT_ID "none"
/* The bounds of cluster time count as moved only if they have changed by more than this, because they change slightly
 * with each frame. */
#define MOVED_US 1000
/* Interval between two writes of the file: MOVED_EVERY_US if the bounds of cluster time have moved, and otherwise
 * SAVE_EVERY_US. */
#define MOVED_EVERY_US 1000000
#define SAVE_EVERY_US 30000000

struct node_clock {
    struct side_file file;
    char boot_id[CLOCK_BOOT_ID_SIZE]; /* NO_BOOT_ID if it is unknown, or does not identify the boot clock. */
    struct clock_memory saved;
    int64_t saved_us;
    bool wall_is_set;                /* The kernel reports that the wall clock is synchronized. */
    int64_t boot_offset_us;          /* See clock_read_boot_offset. */
    _Atomic(int64_t) time_offset_ms; /* Offset from the boot clock to cluster time, or CLOCK_NONE if unknown. */
    _Atomic(int64_t) reached_ms;     /* See node_clock_publish_reached. */
};

/* Returns false if the file is invalid or belongs to another boot. */
static bool parse_clock_file(const struct node_clock *clock, struct clock_memory *memory, int64_t *reached_ms)
{
    char text[FILE_BYTES_MAX + 1], boot_id[CLOCK_BOOT_ID_SIZE];
    return slice_to_cstr(buf_slice(&clock->file.image), text, sizeof text) &&
           sscanf(text, "lapse clock 3 %39s %" SCNu64 " %" SCNd64 " %" SCNd64 " %" SCNd64 " %" SCNd64, boot_id,
                  &memory->era, &memory->lower, &memory->upper, &memory->ceiling_us, reached_ms) == 6 &&
           strcmp(boot_id, NO_BOOT_ID) != 0 && strcmp(boot_id, clock->boot_id) == 0;
}

/* Returns whether the kernel reports a synchronized clock. Many virtual machines never do, although their hosts keep
 * their clocks correct. */
static bool wall_is_set(void)
{
    struct timex state = {0};
    return adjtimex(&state) != -1 && (state.status & STA_UNSYNC) == 0;
}

struct node_clock *node_clock_new(void)
{
    struct node_clock *clock = mem_calloc(1, sizeof *clock);
    clock->time_offset_ms = CLOCK_NONE;
    return clock;
}

bool node_clock_open(struct node_clock *clock, struct disk *disk, struct clock_memory *memory, int64_t *reached_ms)
{
    struct lapse_error error;
    side_file_open(&clock->file, disk, "clock", FILE_BYTES_MAX);
    clock_boot_id(clock->boot_id);
    if (!clock_read_boot_offset(&clock->boot_offset_us) || clock->boot_offset_us != 0 || clock->boot_id[0] == '\0')
        (void)snprintf(clock->boot_id, sizeof clock->boot_id, NO_BOOT_ID);
    clock->wall_is_set = wall_is_set();
    return lapse_is_ok(side_file_read(&clock->file, &error)) && parse_clock_file(clock, memory, reached_ms);
}

/* Either offset may be unknown (CLOCK_NONE). */
static bool has_moved(int64_t now, int64_t saved)
{
    if (now == CLOCK_NONE || saved == CLOCK_NONE)
        return now != saved;
    return llabs(now - saved) > MOVED_US;
}

static bool is_due(const struct node_clock *clock, const struct clock_memory *now, int64_t now_us)
{
    const struct clock_memory *saved = &clock->saved;
    bool moved = has_moved(now->lower, saved->lower) || has_moved(now->upper, saved->upper);
    return now->era != saved->era || now_us - clock->saved_us >= (moved ? MOVED_EVERY_US : SAVE_EVERY_US);
}

/* Saves the bounds of cluster time if a write is due. Only this process has its correction of the boot clock for pauses
 * and slews, so that correction is added to the offsets. */
void node_clock_housekeep(struct node_clock *clock, struct replica *replica)
{
    struct clock_memory now;
    int64_t now_us = clock_boot_us();
    clock->wall_is_set = wall_is_set();
    if (!side_file_is_free(&clock->file) || !replica_get_clock(replica, &now))
        return;
    int64_t reached_ms = (now_us + now.lower) / 1000;
    const int64_t correction_us = clock_correction_us();
    now.lower += correction_us;
    now.upper += now.upper == CLOCK_NONE ? 0 : correction_us;
    now.ceiling_us += now.ceiling_us == CLOCK_NONE ? 0 : drift_most_us(correction_us);
    if (!is_due(clock, &now, now_us))
        return;
    buf_clear(&clock->file.image);
    CHECK(lapse_is_ok(buf_printf(&clock->file.image,
                                 "lapse clock 3 %s %" PRIu64 " %" PRId64 " %" PRId64 " %" PRId64 " %" PRId64 "\n",
                                 clock->boot_id, now.era, now.lower, now.upper, now.ceiling_us, reached_ms)));
    side_file_write(&clock->file);
    clock->saved = now;
    clock->saved_us = now_us;
}

/* A new leader has no cluster time until its first entry is committed, and a follower has none until that leader has
 * received a message from the follower. The previous offset from the boot clock remains valid meanwhile. */
void node_clock_publish(struct node_clock *clock, int64_t time_ms)
{
    if (time_ms != 0)
        atomic_store_explicit(&clock->time_offset_ms, time_ms - clock_boot_ms(), memory_order_relaxed);
}

int64_t node_clock_time_ms(const struct node_clock *clock)
{
    int64_t offset_ms = atomic_load_explicit(&clock->time_offset_ms, memory_order_relaxed);
    return offset_ms == CLOCK_NONE ? 0 : clock_boot_ms() + offset_ms;
}

void node_clock_publish_reached(struct node_clock *clock, int64_t time_ms)
{
    atomic_store_explicit(&clock->reached_ms, time_ms, memory_order_release);
}

int64_t node_clock_reached_ms(const struct node_clock *clock)
{
    return atomic_load_explicit(&clock->reached_ms, memory_order_acquire);
}

void node_clock_read(const struct node_clock *clock, struct replica_time *now)
{
    now->boot_us = clock_boot_us();
    now->wall_ms = clock_wall_ms();
    now->wall_is_set = clock->wall_is_set;
    now->boot_offset_us = clock->boot_offset_us;
}

void node_clock_close(struct node_clock *clock)
{
    side_file_close(&clock->file);
}

void node_clock_free(struct node_clock *clock)
{
    free(clock);
}
