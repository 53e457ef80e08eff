#include "raft/time/cluster_clock.h"

#include "base/check.h"
#include "base/drift.h"
#include "base/minmax.h"

#define BUCKET_US 1000000
/* Maximum age of a voter's estimate of cluster time that a new leader uses. Drift adds an error of at most 1 % of that
 * age. */
#define ESTIMATE_AGE_US_MAX 5000000
/* Maximum uncertainty of an estimate of cluster time that a new leader adopts. See "Change of leader" in
 * cluster_clock.h. */
#define UNCERTAINTY_US_MAX 100000
/* Between distant nodes, the uncertainty of an adopted estimate of cluster time may be half of the round trip plus this
 * margin. Round trips are capped at ROUND_TRIP_US_MAX. */
#define DISTANT_MARGIN_US 20000
#define ROUND_TRIP_US_MAX 500000
#define DRIFT_PARTS 100 /* Clocks drift by at most one part in 100. */
/* Wall clocks that are at most this far behind the time of the last applied entry are considered correct, because
 * cluster time may have run ahead. */
#define WALL_LAG_US_MAX 10000000
/* An applied time up to this value means that the log has only the bootstrap entries, whose time comes from no clock.
 * There is then no grant that a wrong clock could extend, and no reference for checking the wall clocks. */
#define UNSTAMPED_US 1000000

static const struct clock_bounds no_bounds = {CLOCK_NONE, CLOCK_NONE, CLOCK_NONE};

void cluster_clock_init(struct cluster_clock *clock)
{
    *clock = (struct cluster_clock){
        .offset = CLOCK_NONE, .current = no_bounds, .previous = no_bounds, .ceiling_us = CLOCK_NONE};
}

static struct clock_voice *get_or_add_source(struct cluster_clock *clock, uint64_t id)
{
    struct clock_voice *oldest = &clock->voices[0];
    for (uint32_t i = 0; i < clock->n_voices; i++) {
        if (clock->voices[i].id == id)
            return &clock->voices[i];
        if (clock->voices[i].last_contact_us < oldest->last_contact_us)
            oldest = &clock->voices[i];
    }
    struct clock_voice *source = clock->n_voices < LIMIT_PEERS ? &clock->voices[clock->n_voices++] : oldest;
    *source = (struct clock_voice){
        .id = id, .lower = CLOCK_NONE, .upper = CLOCK_NONE, .wall = CLOCK_NONE, .warned_us = CLOCK_NONE};
    return source;
}

static int64_t min_known(int64_t a, int64_t b)
{
    return a == CLOCK_NONE ? b : b == CLOCK_NONE || a < b ? a : b;
}

/* Returns true if a new lower bound exceeds the known upper bound, which means that cluster time was set forward. */
static bool has_jumped(const struct cluster_clock *clock, int64_t lower)
{
    int64_t upper = min_known(clock->current.upper, clock->previous.upper);
    return upper != CLOCK_NONE && lower > upper + UNCERTAINTY_US_MAX;
}

/* Returns the ceiling (the upper bound of cluster time that allows for drift, as its value at boot time 0) that follows
 * from cluster time being at most `time_us` at `boot_us`. The added microseconds cover the rounding of the two calls of
 * drift_most_us, here and in evaluate_ceiling. */
static int64_t compute_ceiling(int64_t time_us, int64_t boot_us)
{
    return time_us - drift_most_us(boot_us) + 2;
}

/* Returns the upper bound of cluster time at `boot_us`, allowing for drift, or 0 if there is none. */
static int64_t evaluate_ceiling(const struct cluster_clock *clock, int64_t boot_us)
{
    return clock->ceiling_us == CLOCK_NONE ? 0 : clock->ceiling_us + drift_most_us(boot_us);
}

static void update_ceiling(struct cluster_clock *clock, const struct clock_sample *sample, int64_t boot_us)
{
    if (sample->time_us > evaluate_ceiling(clock, boot_us))
        clock->ceiling_us = CLOCK_NONE;
    if (sample->echo_us <= 0)
        return;
    const int64_t ceiling_us = compute_ceiling(sample->time_us, sample->echo_us);
    clock->ceiling_us = sample->term == clock->ceiling_term ? min_known(clock->ceiling_us, ceiling_us) : ceiling_us;
    clock->ceiling_term = sample->term;
}

static void observe_leader(struct cluster_clock *clock, const struct clock_sample *sample, int64_t boot_us)
{
    bool is_unverified = sample->upper_us == 0;
    if (sample->era < clock->era)
        return;
    /* Discard the old bounds, because cluster time may jump past them when a leader sets it from the wall clocks (a new
     * era), or when an unverified time is corrected. */
    if (sample->era > clock->era || is_unverified != clock->is_unverified) {
        clock->era = sample->era;
        clock->is_unverified = is_unverified;
        clock->current = clock->previous = no_bounds;
        clock->ceiling_us = CLOCK_NONE;
    }
    update_ceiling(clock, sample, boot_us);
    /* An upper bound is only as recent as its echo, so a leader that receives nothing cannot replace precise bounds. */
    if (clock->current.lower == CLOCK_NONE || sample->echo_us - clock->bucket_us >= BUCKET_US) {
        clock->previous = clock->current;
        clock->current = no_bounds;
        clock->bucket_us = boot_us;
    }
    if (has_jumped(clock, sample->time_us - boot_us))
        clock->current = clock->previous = no_bounds;
    clock->round_trip_us = sample->round_trip_us;
    clock->current.lower = max_i64(clock->current.lower, sample->time_us - boot_us);
    if (sample->echo_us <= 0)
        return;
    clock->current.upper = min_known(clock->current.upper, sample->time_us - sample->echo_us);
    clock->current.newest_us = max_i64(clock->current.newest_us, sample->echo_us);
}

/* Returns the difference between the wall clocks that network delay cannot explain. The sender read its clock between
 * `echo_us` and now. */
static int64_t wall_difference(const struct clock_sample *sample, int64_t boot_us, int64_t wall_us)
{
    int64_t ahead = sample->wall_us - wall_us;
    if (ahead > 0)
        return ahead;
    int64_t behind = sample->echo_us > 0 ? sample->wall_us - (wall_us - (boot_us - sample->echo_us)) : 0;
    return behind < 0 ? behind : 0;
}

/* Returns the offset of the sender's wall clock, which it read between `echo_us` and now. For a delayed frame the
 * reading is dated to `echo_us`, so that deadlines come early rather than late. */
static int64_t wall_offset(const struct clock_sample *sample, int64_t boot_us)
{
    bool is_delayed = boot_us - sample->echo_us > UNCERTAINTY_US_MAX;
    return sample->wall_us - (is_delayed ? sample->echo_us : boot_us);
}

int64_t cluster_clock_observe(struct cluster_clock *clock, const struct clock_sample *sample, int64_t boot_us,
                              int64_t wall_us)
{
    struct clock_voice *source = get_or_add_source(clock, sample->from);
    source->last_contact_us = boot_us;
    source->lower = sample->time_us > 0 ? sample->time_us - boot_us : CLOCK_NONE;
    source->upper = sample->upper_us > 0 && sample->echo_us > 0 ? sample->upper_us - sample->echo_us : CLOCK_NONE;
    source->era = sample->era;
    if (sample->wall_us > 0 && sample->echo_us > 0)
        source->wall = wall_offset(sample, boot_us);
    if (sample->from_leader && sample->time_us > 0 && !clock->leading)
        observe_leader(clock, sample, boot_us);
    return sample->wall_us > 0 ? wall_difference(sample, boot_us, wall_us) : 0;
}

void cluster_clock_applied(struct cluster_clock *clock, int64_t time_ms, int64_t boot_us)
{
    clock->floor_us = max_i64(clock->floor_us, time_ms * 1000);
    if (clock->leading && clock->offset != CLOCK_NONE)
        clock->offset = max_i64(clock->offset, clock->floor_us - boot_us);
}

/* Returns the offset of cluster time from the boot clock after `passed_us` have elapsed, during which cluster time
 * before `until_us` ran at half speed. The function is monotonic, so a bound remains a bound. */
static int64_t slow_offset(int64_t offset, int64_t until_us, int64_t boot_us, int64_t passed_us)
{
    int64_t before_us = boot_us - passed_us + offset;
    if (offset == CLOCK_NONE || before_us >= until_us)
        return offset;
    int64_t half_us = passed_us / 2;
    return offset - (half_us < until_us - before_us ? half_us : until_us - before_us);
}

static void slow_bounds(struct clock_bounds *bounds, int64_t until_us, int64_t boot_us, int64_t passed_us)
{
    bounds->lower = slow_offset(bounds->lower, until_us, boot_us, passed_us);
    bounds->upper = slow_offset(bounds->upper, until_us, boot_us, passed_us);
}

void cluster_clock_slow(struct cluster_clock *clock, int64_t until_ms, int64_t boot_us)
{
    /* Consume an even number of microseconds, so that halving loses nothing. */
    int64_t passed_us = (boot_us - clock->paced_us) & ~1ll, until_us = until_ms * 1000;
    bool runs_slow = until_ms != 0 && clock->paced_us != 0;
    clock->paced_us = runs_slow ? clock->paced_us + passed_us : boot_us;
    if (!runs_slow || passed_us <= 0)
        return;
    clock->offset = slow_offset(clock->offset, until_us, boot_us, passed_us);
    slow_bounds(&clock->current, until_us, boot_us, passed_us);
    slow_bounds(&clock->previous, until_us, boot_us, passed_us);
    for (uint32_t i = 0; i < clock->n_voices; i++) {
        clock->voices[i].lower = slow_offset(clock->voices[i].lower, until_us, boot_us, passed_us);
        clock->voices[i].upper = slow_offset(clock->voices[i].upper, until_us, boot_us, passed_us);
    }
}

static int64_t lower_offset(const struct cluster_clock *clock)
{
    return max_i64(clock->current.lower, clock->previous.lower);
}

void cluster_clock_begin_leading(struct cluster_clock *clock, uint64_t term, int64_t boot_us)
{
    clock->leading = true;
    clock->led_term = term;
    clock->offset = CLOCK_NONE;
    clock->led_since_us = boot_us;
    clock->majority_since_us = INT64_MAX;
    if (clock->is_unverified)
        clock->current.upper = clock->previous.upper = clock->ceiling_us = CLOCK_NONE;
    clock->is_unverified = false;
}

void cluster_clock_end_leading(struct cluster_clock *clock, int64_t boot_us)
{
    /* The leader's own time remains the best lower bound until a frame from the next leader arrives. */
    if (clock->leading && clock->offset != CLOCK_NONE) {
        clock->previous = no_bounds;
        clock->current = (struct clock_bounds){clock->offset, clock->offset, boot_us};
        clock->bucket_us = boot_us;
        clock->ceiling_us = compute_ceiling(boot_us + clock->offset, boot_us);
        clock->ceiling_term = clock->led_term;
    }
    clock->leading = false;
    clock->offset = CLOCK_NONE;
}

static const struct clock_voice *find_source(const struct cluster_clock *clock, uint64_t id)
{
    for (uint32_t i = 0; i < clock->n_voices; i++) {
        if (clock->voices[i].id == id)
            return &clock->voices[i];
    }
    return NULL;
}

/* Combines this node's and the voters' bounds of cluster time, and returns their era. Only bounds of the latest era
 * (the period since cluster time was last set from the wall clocks) are used. */
static uint64_t common_bounds(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                              int64_t *lower, int64_t *upper)
{
    uint64_t era = clock->era;
    *lower = lower_offset(clock);
    *upper = min_known(clock->current.upper, clock->previous.upper);
    for (uint32_t i = 0; i < voters->n; i++) {
        const struct clock_voice *source = find_source(clock, voters->ids[i]);
        if (source == NULL || source->lower == CLOCK_NONE || boot_us - source->last_contact_us > ESTIMATE_AGE_US_MAX ||
            source->era < era)
            continue;
        if (source->era > era)
            *lower = *upper = CLOCK_NONE;
        era = source->era;
        *lower = max_i64(*lower, source->lower);
        *upper = min_known(*upper, source->upper);
    }
    return era;
}

/* Returns the estimated offset of cluster time, or CLOCK_NONE if no voter has an estimate. A lower bound alone may be
 * arbitrarily old, so it only raises the minimum time (`floor_us`). */
static int64_t running_estimate(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                                uint64_t *era)
{
    int64_t lower, upper;
    *era = common_bounds(clock, voters, boot_us, &lower, &upper);
    if (lower == CLOCK_NONE)
        return CLOCK_NONE;
    clock->floor_us = max_i64(clock->floor_us, boot_us + lower);
    if (upper == CLOCK_NONE)
        return CLOCK_NONE;
    int64_t one_way_us = min_i64(clock->round_trip_us, ROUND_TRIP_US_MAX) / 2;
    int64_t likely = lower + min_i64(one_way_us, (upper - lower) / 2);
    return upper - likely <= max_i64(UNCERTAINTY_US_MAX, one_way_us + DISTANT_MARGIN_US) ? likely : upper;
}

/* Writes the known wall clock offsets of the voters, including this node's, in ascending order, and returns their
 * number. */
static uint32_t wall_offsets(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                             int64_t sorted[LIMIT_PEERS])
{
    int64_t own = voters->wall_us > 0 ? voters->wall_us - boot_us : CLOCK_NONE;
    uint32_t count = 0;
    for (uint32_t i = 0; i < voters->n; i++) {
        const struct clock_voice *source = find_source(clock, voters->ids[i]);
        int64_t offset = voters->ids[i] == voters->self ? own : source != NULL ? source->wall : CLOCK_NONE;
        if (offset == CLOCK_NONE)
            continue;
        uint32_t at = count++;
        for (; at > 0 && sorted[at - 1] > offset; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = offset;
    }
    return count;
}

bool cluster_clock_median_wall(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                               int64_t *wall_us)
{
    int64_t sorted[LIMIT_PEERS];
    uint32_t count = wall_offsets(clock, voters, boot_us, sorted);
    if (count > 0)
        *wall_us = boot_us + sorted[count / 2];
    return count > 0;
}

bool cluster_clock_measure_ahead(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                                 int64_t *ahead_us)
{
    int64_t sorted[LIMIT_PEERS];
    CHECK(clock->leading && clock->offset != CLOCK_NONE);
    uint32_t count = wall_offsets(clock, voters, boot_us, sorted);
    if (2 * count <= voters->n)
        return false;
    /* With an even number of clocks, either of the middle two may be the wrong one, so both must show a change. */
    const int64_t least_us = clock->offset - sorted[count / 2], most_us = clock->offset - sorted[(count - 1) / 2];
    if (least_us > CLOCK_GAP_US_MAX)
        return false;
    *ahead_us = max_i64(max_i64(0, least_us), min_i64(voters->ahead_us, most_us));
    return true;
}

/* Returns the cluster time that corresponds to a wall clock after an outage. A correction at half speed has continued
 * during the outage, which reduces the recorded offset. */
static int64_t convert_wall_time(const struct cluster_clock *clock, const struct clock_voters *voters, int64_t wall_us)
{
    const int64_t time_us = wall_us + voters->ahead_us, outage_us = max_i64(0, time_us - clock->floor_us);
    const int64_t remaining_us = max_i64(0, voters->slow_until_us - clock->floor_us);
    return max_i64(wall_us, time_us - min_i64(outage_us / 2, remaining_us));
}

enum clock_walls cluster_clock_compare_walls(const struct cluster_clock *clock, const struct clock_voters *voters,
                                             int64_t boot_us, int64_t *time_us)
{
    int64_t sorted[LIMIT_PEERS], from_us = max_i64(clock->floor_us, cluster_clock_now(clock, boot_us));
    uint32_t count = wall_offsets(clock, voters, boot_us, sorted);
    if (2 * count <= voters->n)
        return CLOCK_WALLS_UNKNOWN;
    *time_us = convert_wall_time(clock, voters, boot_us + sorted[count / 2]);
    if (from_us <= UNSTAMPED_US)
        return CLOCK_WALLS_RIGHT;
    if (*time_us < from_us - WALL_LAG_US_MAX)
        return CLOCK_WALLS_BEHIND;
    return *time_us > from_us + CLOCK_GAP_US_MAX ? CLOCK_WALLS_AHEAD : CLOCK_WALLS_RIGHT;
}

/* Establishes the time from the wall clocks when no voter has an estimate. Returns false if it must wait longer. */
static bool establish_cold(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                           int64_t grace_us)
{
    int64_t sorted[LIMIT_PEERS], time_us = 0, waiting_since_us = clock->led_since_us;
    bool is_right = cluster_clock_compare_walls(clock, voters, boot_us, &time_us) == CLOCK_WALLS_RIGHT;
    if (clock->floor_us <= UNSTAMPED_US) {
        if (!is_right)
            return false;
        /* In a new cluster, unsynchronized clocks arrive only after the first commit, however long that takes. */
        waiting_since_us = clock->majority_since_us = min_i64(clock->majority_since_us, boot_us);
    }
    if (wall_offsets(clock, voters, boot_us, sorted) < voters->n && boot_us - waiting_since_us < grace_us)
        return false;
    clock->is_unverified = !is_right;
    clock->offset = (is_right ? max_i64(time_us, clock->floor_us) : clock->floor_us) - boot_us;
    clock->era = clock->led_term;
    return true;
}

bool cluster_clock_establish(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us,
                             int64_t grace_us)
{
    uint64_t era;
    CHECK(clock->leading && voters->n <= LIMIT_PEERS);
    if (clock->offset != CLOCK_NONE)
        return true;
    int64_t offset = running_estimate(clock, voters, boot_us, &era);
    if (offset == CLOCK_NONE)
        return establish_cold(clock, voters, boot_us, grace_us);
    clock->era = era;
    clock->offset = max_i64(offset, clock->floor_us - boot_us);
    return true;
}

void cluster_clock_continue_unverified(struct cluster_clock *clock, const struct clock_voters *voters, int64_t boot_us)
{
    uint64_t era;
    CHECK(clock->leading && voters->n <= LIMIT_PEERS);
    if (clock->offset != CLOCK_NONE)
        return;
    int64_t offset = running_estimate(clock, voters, boot_us, &era);
    clock->era = offset == CLOCK_NONE ? clock->led_term : era;
    clock->offset = max_i64(offset, clock->floor_us - boot_us);
    clock->is_unverified = true;
}

void cluster_clock_mark_verified(struct cluster_clock *clock, int64_t offset)
{
    CHECK(clock->leading && clock->offset != CLOCK_NONE);
    clock->offset = max_i64(clock->offset, offset);
    clock->is_unverified = false;
}

int64_t cluster_clock_now(const struct cluster_clock *clock, int64_t boot_us)
{
    int64_t offset = clock->leading ? clock->offset : lower_offset(clock);
    return offset == CLOCK_NONE ? 0 : max_i64(boot_us + offset, 1);
}

bool cluster_clock_memory(const struct cluster_clock *clock, int64_t boot_us, struct clock_memory *memory)
{
    int64_t lower = clock->leading ? clock->offset : lower_offset(clock);
    int64_t upper = clock->leading ? lower : min_known(clock->current.upper, clock->previous.upper);
    if (lower == CLOCK_NONE)
        return false;
    int64_t ceiling_us = clock->leading ? compute_ceiling(boot_us + lower, boot_us) : clock->ceiling_us;
    if (clock->is_unverified)
        upper = ceiling_us = CLOCK_NONE;
    *memory = (struct clock_memory){clock->era, lower, upper, ceiling_us};
    return true;
}

void cluster_clock_remember(struct cluster_clock *clock, const struct clock_memory *memory, int64_t boot_us)
{
    clock->era = memory->era;
    clock->current = (struct clock_bounds){memory->lower, memory->upper, boot_us};
    clock->ceiling_us = memory->ceiling_us;
    clock->bucket_us = boot_us;
}

uint64_t cluster_clock_era(const struct cluster_clock *clock)
{
    return clock->era;
}

int64_t cluster_clock_upper(const struct cluster_clock *clock, int64_t boot_us)
{
    if (clock->leading)
        return cluster_clock_now(clock, boot_us);
    return clock->ceiling_us == CLOCK_NONE ? 0 : max_i64(evaluate_ceiling(clock, boot_us), clock->floor_us);
}

int64_t cluster_clock_upper_estimate(const struct cluster_clock *clock, int64_t boot_us)
{
    if (clock->leading)
        return cluster_clock_now(clock, boot_us);
    const struct clock_bounds *a = &clock->current, *b = &clock->previous;
    int64_t offset = min_known(a->upper, b->upper);
    if (offset == CLOCK_NONE)
        return 0;
    int64_t age = boot_us - (a->newest_us != CLOCK_NONE ? a->newest_us : b->newest_us) + 2 * BUCKET_US;
    return max_i64(boot_us + offset + age / DRIFT_PARTS, clock->floor_us);
}

int64_t cluster_clock_stamp_ms(struct cluster_clock *clock, int64_t boot_us)
{
    CHECK(clock->leading && clock->offset != CLOCK_NONE);
    clock->floor_us = max_i64(clock->floor_us, boot_us + clock->offset);
    return clock->floor_us / 1000;
}

int64_t cluster_clock_when(const struct cluster_clock *clock, int64_t time_ms)
{
    if (!clock->leading || clock->offset == CLOCK_NONE || time_ms > INT64_MAX / 1000)
        return INT64_MAX;
    return time_ms * 1000 - clock->offset;
}
