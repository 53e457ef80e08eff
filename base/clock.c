#include "base/clock.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/pause.h"
#include "base/slew.h"

#ifdef __x86_64__
#include <cpuid.h>
#include <sys/prctl.h>
#include <x86intrin.h>
#endif

#define READINGS 4 /* Number of clock readings, of which read_precisely uses the fastest. */
#define REPORT_THRESHOLD_US 10000
#define MARK_WORDS 6 /* Size of the larger of the two marks. */
_Static_assert(sizeof(struct pause_mark) <= MARK_WORDS * sizeof(uint64_t) &&
                   sizeof(struct slew_mark) <= MARK_WORDS * sizeof(uint64_t),
               "a mark must fit into its slot");

static int64_t read_us(clockid_t clock)
{
    struct timespec now;
    CHECK(clock_gettime(clock, &now) == 0);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

/* --- CPU counter -------------------------------------------------------------------------------------------------- */

#ifdef __x86_64__
static uint64_t read_counter(void)
{
    return __rdtsc();
}

/* Returns true if the time stamp counter is usable. Its rate must be independent of the CPU frequency. Hypervisors
 * often hide that flag because they may migrate the guest, so a guest's counter is assumed to qualify. A sandbox may
 * forbid reading the counter. */
static bool counter_exists(void)
{
    unsigned a, b, c, d;
    int allowed = PR_TSC_SIGSEGV;
    bool is_guest = __get_cpuid(1, &a, &b, &c, &d) != 0 && (c & 1u << 31) != 0;
    bool is_steady = __get_cpuid(0x80000007, &a, &b, &c, &d) != 0 && (d & 1u << 8) != 0;
    return (is_guest || is_steady) && prctl(PR_GET_TSC, &allowed) == 0 && allowed == PR_TSC_ENABLE;
}
#else
/* Arm's counter cannot reveal a pause, because it stops together with the clocks when QEMU pauses the machine. */
static uint64_t read_counter(void)
{
    return 0;
}

static bool counter_exists(void)
{
    return false;
}
#endif

/* --- Reference readings ("marks"), shared by all threads ---------------------------------------------------------- */

/* The current mark is slots[generation % 2]. The next mark is written to the other slot, so readers never wait. */
struct shared_mark {
    _Atomic(uint64_t) slots[2][MARK_WORDS];
    _Atomic(uint32_t) generation;
    pthread_mutex_t lock; /* Serializes the writers. */
};

static struct shared_mark pauses = {.lock = PTHREAD_MUTEX_INITIALIZER}, slews = {.lock = PTHREAD_MUTEX_INITIALIZER};
/* The latest time that a thread has derived from a slew mark which it could not publish. */
static _Atomic(int64_t) unpublished_us;
static _Atomic(bool) has_counter;
static pthread_once_t init_once = PTHREAD_ONCE_INIT;

static inline void load_shared(struct shared_mark *shared, void *mark, size_t size)
{
    uint64_t words[MARK_WORDS];
    uint32_t seen;
    do {
        seen = atomic_load_explicit(&shared->generation, memory_order_acquire);
        for (size_t i = 0; i * sizeof *words < size; i++)
            words[i] = atomic_load_explicit(&shared->slots[seen % 2][i], memory_order_acquire);
    } while (atomic_load_explicit(&shared->generation, memory_order_relaxed) != seen);
    memcpy(mark, words, size);
}

/* Publishes a new mark. The caller holds the lock. */
static void store_shared(struct shared_mark *shared, const void *mark, size_t size)
{
    uint64_t words[MARK_WORDS] = {0};
    uint32_t next = atomic_load_explicit(&shared->generation, memory_order_relaxed) + 1;
    memcpy(words, mark, size);
    for (size_t i = 0; i < MARK_WORDS; i++)
        atomic_store_explicit(&shared->slots[next % 2][i], words[i], memory_order_release);
    atomic_store_explicit(&shared->generation, next, memory_order_release);
}

/* --- Slews (base/slew.h) ------------------------------------------------------------------------------------------ */

static struct slew_mark load_slew(void)
{
    struct slew_mark mark;
    load_shared(&slews, &mark, sizeof mark);
    return mark;
}

/* Repeats a reading that was interrupted, because its duration limits the precision. */
static struct slew_reading read_slew(void)
{
    struct slew_reading best = {.took_us = INT64_MAX};
    for (int i = 0; i < READINGS && best.took_us > 1; i++) {
        struct slew_reading now = {.raw_us = read_us(CLOCK_MONOTONIC_RAW)};
        now.monotonic_us = read_us(CLOCK_MONOTONIC);
        now.boot_us = read_us(CLOCK_BOOTTIME);
        now.took_us = llabs(read_us(CLOCK_MONOTONIC_RAW) - now.raw_us);
        if (now.took_us < best.took_us)
            best = now;
    }
    return best;
}

/* Publishes the next mark, unless another thread has just done so, and returns the time. The caller holds the lock. */
static int64_t move_slew(void)
{
    struct slew_mark mark = load_slew();
    const struct slew_reading now = read_slew();
    if (slew_mark_is_old(&mark, now.boot_us)) {
        mark = slew_mark_next(&mark, now);
        store_shared(&slews, &mark, sizeof mark);
    }
    return slew_correct_us(&mark, now.boot_us);
}

/* Derives the time from an old mark while another thread is publishing the next one. That thread has its own reading,
 * and may arrive at a slightly lower correction, so the result becomes a lower bound of all later ones. */
static int64_t extend_slew(const struct slew_mark *mark)
{
    const struct slew_mark next = slew_mark_next(mark, read_slew());
    const int64_t now_us = slew_correct_us(&next, next.at.boot_us);
    int64_t latest_us = atomic_load(&unpublished_us);
    while (latest_us < now_us && !atomic_compare_exchange_weak(&unpublished_us, &latest_us, now_us))
        continue;
    return now_us;
}

/* Returns the boot clock without fast slews. It never waits for another thread, because access checks are lock-free. */
static int64_t read_unslewed_us(void)
{
    const struct slew_mark mark = load_slew();
    int64_t now_us = read_us(CLOCK_BOOTTIME);
    if (!slew_mark_is_old(&mark, now_us)) {
        now_us = slew_correct_us(&mark, now_us);
    } else if (pthread_mutex_trylock(&slews.lock) == 0) {
        now_us = move_slew();
        CHECK(pthread_mutex_unlock(&slews.lock) == 0);
    } else {
        now_us = extend_slew(&mark);
    }
    return max_i64(now_us, atomic_load(&unpublished_us));
}

/* --- Pauses (base/pause.h) ---------------------------------------------------------------------------------------- */

static struct pause_mark load_mark(void)
{
    struct pause_mark mark;
    load_shared(&pauses, &mark, sizeof mark);
    return mark;
}

static struct pause_reading read_both_clocks(void)
{
    struct pause_reading now = {.count = read_counter()};
    now.boot_us = read_unslewed_us();
    return now;
}

/* Reads both clocks several times and returns the fastest reading, so that preemption between the two reads is not
 * later mistaken for a pause. */
static struct pause_reading read_precisely(void)
{
    struct pause_reading best = {0};
    uint64_t least = UINT64_MAX;
    for (int i = 0; i < READINGS; i++) {
        struct pause_reading now = read_both_clocks();
        uint64_t took = read_counter() - now.count;
        if (took < least) {
            least = took;
            best = now;
        }
    }
    return best;
}

/* Unlocks the marks in a child process, whose parent's other threads may have been writing the unused slots. Taking the
 * locks before the fork could deadlock with another fork handler, which waits for a thread that reads the clock. */
static void reset_locks(void)
{
    CHECK(pthread_mutex_init(&pauses.lock, NULL) == 0 && pthread_mutex_init(&slews.lock, NULL) == 0);
}

/* Takes the first reference readings. */
static void init_mark(void)
{
    CHECK(pthread_atfork(NULL, NULL, reset_locks) == 0);
    store_shared(&slews, &(struct slew_mark){.at = read_slew()}, sizeof(struct slew_mark));
    if (!counter_exists())
        return;
    store_shared(&pauses, &(struct pause_mark){.at = read_precisely()}, sizeof(struct pause_mark));
    atomic_store(&has_counter, true);
}

/* Takes a new reference reading of both clocks, unless another thread has just done so. The caller holds the lock
 * of `pauses`. */
static void move_mark(void)
{
    struct pause_mark mark = load_mark();
    struct pause_reading now = read_precisely();
    if (pause_counter_went_back(&mark, now)) {
        atomic_store(&has_counter, false);
    } else if (pause_mark_is_old(&mark, now)) {
        mark = pause_mark_next(&mark, now);
        store_shared(&pauses, &mark, sizeof mark);
    }
}

/* Updates the reference reading of both clocks. A thread waits for the lock only if it has detected a pause of the
 * machine, because it must then include the missed time in its result. */
static void refresh_mark(bool was_paused)
{
    if (was_paused)
        CHECK(pthread_mutex_lock(&pauses.lock) == 0);
    else if (pthread_mutex_trylock(&pauses.lock) != 0)
        return;
    move_mark();
    CHECK(pthread_mutex_unlock(&pauses.lock) == 0);
}

int64_t clock_boot_us(void)
{
    CHECK(pthread_once(&init_once, init_mark) == 0);
    struct pause_mark mark = load_mark();
    if (!atomic_load_explicit(&has_counter, memory_order_relaxed))
        return read_unslewed_us() + mark.missed_us;
    struct pause_reading now = read_both_clocks();
    if (!pause_mark_is_old(&mark, now))
        return now.boot_us + mark.missed_us;
    refresh_mark(pause_since_us(&mark, now) > 0);
    return now.boot_us + load_mark().missed_us;
}

int64_t clock_paused_us(void)
{
    return load_mark().missed_us;
}

int64_t clock_correction_us(void)
{
    return clock_paused_us() + load_slew().correction_us;
}

int64_t clock_timer_us(int64_t duration_us)
{
    const double rate = load_slew().rate;
    return rate > 0 ? (int64_t)((double)duration_us / (1 + rate)) : duration_us;
}

int64_t clock_unreported_pause_ms(void)
{
    static _Atomic(int64_t) reported_us;
    int64_t paused_us = clock_paused_us();
    if (paused_us - atomic_load(&reported_us) < REPORT_THRESHOLD_US)
        return 0;
    return (paused_us - atomic_exchange(&reported_us, paused_us)) / 1000;
}

int64_t clock_boot_ms(void)
{
    return clock_boot_us() / 1000;
}

int64_t clock_wall_ms(void)
{
    return read_us(CLOCK_REALTIME) / 1000;
}

const char *clock_utc_text(int64_t time_s, char text[CLOCK_TEXT_SIZE])
{
    struct tm utc;
    time_t moment = (time_t)time_s;
    text[0] = '\0';
    if (gmtime_r(&moment, &utc) != NULL)
        (void)strftime(text, CLOCK_TEXT_SIZE, "%Y-%m-%dT%H:%M:%SZ", &utc);
    return text;
}

void clock_condition_init(pthread_cond_t *condition)
{
    pthread_condattr_t monotonic;
    CHECK(pthread_condattr_init(&monotonic) == 0 && pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_cond_init(condition, &monotonic) == 0 && pthread_condattr_destroy(&monotonic) == 0);
}

struct timespec clock_moment_after(uint32_t ms)
{
    struct timespec at;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &at) == 0);
    at.tv_sec += ms / 1000;
    at.tv_nsec += (long)(ms % 1000) * 1000000;
    if (at.tv_nsec >= 1000000000) {
        at.tv_nsec -= 1000000000;
        at.tv_sec++;
    }
    return at;
}

void clock_boot_id(char id[CLOCK_BOOT_ID_SIZE])
{
    FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
    id[0] = '\0';
    if (file == NULL)
        return;
    if (fscanf(file, "%39s", id) != 1)
        id[0] = '\0';
    (void)fclose(file); /* The file was only read, so a failure loses nothing. */
}

bool clock_read_boot_offset(int64_t *offset_us)
{
    long long seconds = 0, nanoseconds = 0;
    FILE *file = fopen("/proc/self/timens_offsets", "re");
    bool is_known = file == NULL && errno == ENOENT; /* A kernel without time namespaces has no such file. */
    if (file != NULL) {
        is_known = fscanf(file, "monotonic %*s %*s boottime %lld %lld", &seconds, &nanoseconds) == 2;
        (void)fclose(file); /* The file was only read, so a failure loses nothing. */
    }
    if (is_known)
        *offset_us = seconds * 1000000 + nanoseconds / 1000;
    return is_known;
}
