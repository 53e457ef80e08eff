/* Tests node/edge/snapshot_slots.h on virtual time. Each receiver has its own link, and reads at a fixed rate. The
 * whole-system simulator covers a shared link. */
#include "base/minmax.h"
#include "net/grpc/limits.h"
#include "node/edge/snapshot_slots.h"
#include "tests/unit/unit.h"

#define SLICE_BYTES 65536
#define USUAL_SLOTS (SNAPSHOT_SLOTS - 1) /* The last slot is for distant receivers. */
#define STEP_US 250
#define PROBES_MAX 256u
/* Rates in bytes per second. */
#define TRICKLE 40000
#define SLOW 300000
#define NEARBY 200000000

struct receiver {
    struct snapshot_transfer *transfer; /* NULL once the snapshot is complete. */
    int64_t rate, round_trip_us, busy_until_us, sent_bytes;
    uint32_t slices; /* The size of the snapshot, in units of SLICE_BYTES. */
    bool is_frozen, is_paused;
    struct {
        uint32_t token;
        int64_t echo_us;
    } probes[PROBES_MAX];
    uint32_t n_probes, n_echoes;
};

static struct snapshot_slots slots;
static struct receiver receivers[128];
static uint32_t n_receivers;
static int64_t now_us = UINT32_MAX - 500000ll; /* The tokens wrap around in every test. */

static void send_probe(void *owner, uint32_t token)
{
    struct receiver *receiver = owner;
    const uint32_t i = receiver->n_probes++ % PROBES_MAX;
    receiver->probes[i].token = token;
    receiver->probes[i].echo_us = max_i64(receiver->busy_until_us, now_us) + receiver->round_trip_us;
}

static void resume_receiver(void *owner)
{
    ((struct receiver *)owner)->is_paused = false;
}

static void set_up(void)
{
    static const struct snapshot_slots_io io = {send_probe, resume_receiver};
    snapshot_slots_init(&slots, &io);
}

static void tear_down(void)
{
    for (uint32_t i = 0; i < n_receivers; i++)
        if (receivers[i].transfer != NULL)
            snapshot_transfer_close(receivers[i].transfer, now_us);
}

TestSuite(snapshot_slots, .init = set_up, .fini = tear_down);

/* Adds `n` copies of `model`, and returns the first. */
static struct receiver *add_receivers(uint32_t n, uint32_t principal, struct receiver model)
{
    for (uint32_t i = 0; i < n; i++) {
        struct receiver *receiver = &receivers[n_receivers++];
        *receiver = model;
        receiver->transfer = snapshot_transfer_open(&slots, principal, receiver, now_us);
    }
    return &receivers[n_receivers - n];
}

static void step_receiver(struct receiver *receiver)
{
    struct snapshot_transfer *transfer = receiver->transfer;
    while (!receiver->is_frozen && receiver->n_echoes < receiver->n_probes &&
           receiver->probes[receiver->n_echoes % PROBES_MAX].echo_us <= now_us)
        snapshot_transfer_record_echo(transfer, receiver->probes[receiver->n_echoes++ % PROBES_MAX].token, now_us);
    const bool is_complete = receiver->sent_bytes >= (int64_t)receiver->slices * SLICE_BYTES;
    if (is_complete && snapshot_transfer_is_drained(transfer)) {
        snapshot_transfer_close(transfer, now_us);
        receiver->transfer = NULL;
    } else if (is_complete || !snapshot_transfer_may_send(transfer)) {
        snapshot_transfer_flush(transfer);
        receiver->is_paused = true;
    } else if (!receiver->is_paused) {
        const int64_t bytes = min_i64(SLICE_BYTES, snapshot_transfer_slice_bytes(transfer));
        receiver->sent_bytes += bytes;
        receiver->busy_until_us = max_i64(receiver->busy_until_us, now_us) + bytes * 1000000 / receiver->rate;
        snapshot_transfer_record_slice(transfer, (size_t)bytes, now_us);
    }
}

/* Advances the time, and returns the largest number of receivers that had slices in transit together. */
static uint32_t run_for_ms(int64_t ms)
{
    uint32_t busy_max = 0;
    for (const int64_t until_us = now_us + 1000 * ms; now_us < until_us; now_us += STEP_US) {
        uint32_t busy = 0;
        snapshot_slots_update(&slots, now_us);
        for (struct receiver *receiver = receivers; receiver < receivers + n_receivers; receiver++) {
            if (receiver->transfer != NULL)
                step_receiver(receiver);
            busy += receiver->busy_until_us > now_us;
        }
        busy_max = busy > busy_max ? busy : busy_max;
    }
    return busy_max;
}

static uint32_t count_complete(const struct receiver *first, uint32_t n)
{
    uint32_t complete = 0;
    for (uint32_t i = 0; i < n; i++)
        complete += first[i].transfer == NULL;
    return complete;
}

Test(snapshot_slots, slow_receivers_use_all_slots_and_no_more)
{
    const struct receiver *site = add_receivers(12, 1, (struct receiver){.rate = SLOW, .slices = 10});
    expect_eq(run_for_ms(5000), USUAL_SLOTS);
    expect(count_complete(site, 12) >= 4, "the first receivers must not wait for the last ones");
    expect_eq(run_for_ms(5000), USUAL_SLOTS);
    expect_eq(count_complete(site, 12), 12);
}

Test(snapshot_slots, slow_and_distant_receivers_get_one_more_slot)
{
    (void)add_receivers(12, 1, (struct receiver){.rate = SLOW, .round_trip_us = 200000, .slices = 100});
    expect_eq(run_for_ms(5000), SNAPSHOT_SLOTS);
}

Test(snapshot_slots, a_receiver_has_less_data_in_transit_only_while_it_is_slow)
{
    struct receiver *receiver = add_receivers(1, 1, (struct receiver){.rate = SLOW, .slices = UINT32_MAX});
    expect(snapshot_transfer_slice_bytes(receiver->transfer) >= SLICE_BYTES);
    (void)run_for_ms(1000);
    for (uint32_t i = 0; i < 1000; i++) {
        (void)run_for_ms(1);
        expect((receiver->busy_until_us - now_us) * SLOW / 1000000 <= SLICE_BYTES / 4);
    }
    receiver->rate = NEARBY;
    (void)run_for_ms(100);
    expect(snapshot_transfer_slice_bytes(receiver->transfer) >= SLICE_BYTES);
}

Test(snapshot_slots, distant_receivers_with_links_of_their_own_load_in_parallel)
{
    (void)add_receivers(12, 1, (struct receiver){.rate = 2000000, .round_trip_us = 200000, .slices = 1000});
    expect_eq(run_for_ms(15000), 12);
}

Test(snapshot_slots, receivers_that_become_slow_need_slots_again)
{
    struct receiver *site = add_receivers(12, 1, (struct receiver){.rate = 2000000, .slices = 1000});
    expect_eq(run_for_ms(1000), 12);
    for (uint32_t i = 0; i < 12; i++)
        site[i].rate = SLOW;
    (void)run_for_ms(2000);
    expect_eq(run_for_ms(2000), USUAL_SLOTS);
}

Test(snapshot_slots, a_frozen_receiver_loses_its_slot_and_continues_later)
{
    struct receiver *frozen = add_receivers(20, 1, (struct receiver){.rate = NEARBY, .slices = 5, .is_frozen = true});
    const struct receiver *other = add_receivers(1, 1, (struct receiver){.rate = SLOW, .slices = 5});
    (void)run_for_ms(1000);
    expect_eq(other->sent_bytes, 0);
    (void)run_for_ms(3000);
    expect_eq(count_complete(other, 1), 1);
    for (uint32_t i = 0; i < 20; i++)
        frozen[i].is_frozen = false;
    (void)run_for_ms(100);
    expect_eq(count_complete(frozen, 20), 20);
}

Test(snapshot_slots, a_deliberately_slow_receiver_loses_a_long_slot)
{
    (void)add_receivers(USUAL_SLOTS, 1, (struct receiver){.rate = TRICKLE, .slices = 1000});
    const struct receiver *other = add_receivers(1, 1, (struct receiver){.rate = SLOW, .slices = 20});
    (void)run_for_ms(15000);
    expect_eq(count_complete(other, 1), 1);
}

Test(snapshot_slots, a_principal_with_many_slow_receivers_leaves_a_slot_to_another_principal)
{
    (void)add_receivers(60, 1, (struct receiver){.rate = TRICKLE, .slices = 1000});
    const struct receiver *others = add_receivers(60, 2, (struct receiver){.rate = NEARBY, .slices = 5});
    (void)run_for_ms(2000);
    expect_eq(count_complete(others, 60), 60);
}

Test(snapshot_slots, a_nearby_receiver_overtakes_a_slow_site_of_its_own_principal)
{
    (void)add_receivers(20, 1, (struct receiver){.rate = SLOW, .slices = 1000});
    (void)run_for_ms(6000);
    const struct receiver *nearby = add_receivers(1, 1, (struct receiver){.rate = NEARBY, .slices = 1000});
    (void)run_for_ms(1000);
    expect_eq(count_complete(nearby, 1), 1);
}

Test(snapshot_slots, nearby_receivers_do_not_wait_for_the_first_slices_of_a_slow_site)
{
    const struct receiver *site =
        add_receivers(40, 1, (struct receiver){.rate = SLOW, .round_trip_us = 30000, .slices = 5});
    (void)run_for_ms(100);
    const struct receiver *nearby = add_receivers(5, 1, (struct receiver){.rate = NEARBY, .slices = 5});
    (void)run_for_ms(500);
    expect_eq(count_complete(nearby, 5), 5);
    (void)run_for_ms(20000);
    expect_eq(count_complete(site, 40), 40);
}

/* A slow site of principal 1 has the long slots. Another principal keeps opening transfers that read no slice. */
static void expect_start_despite_stalled_transfers(uint32_t principal)
{
    const struct receiver *site = add_receivers(10, 1, (struct receiver){.rate = SLOW, .slices = 30});
    (void)run_for_ms(3000);
    (void)add_receivers(40, 9, (struct receiver){.rate = 1, .slices = 5});
    const struct receiver *nearby = add_receivers(20, principal, (struct receiver){.rate = NEARBY, .slices = 5});
    (void)run_for_ms(6000);
    expect_eq(count_complete(nearby, 20), 20);
    (void)run_for_ms(35000);
    expect_eq(count_complete(site, 10), 10);
}

Test(snapshot_slots, stalled_transfers_do_not_block_nearby_receivers_of_the_principal_of_a_slow_site)
{
    expect_start_despite_stalled_transfers(1);
}

Test(snapshot_slots, stalled_transfers_and_a_slow_site_leave_a_slot_to_a_third_principal)
{
    expect_start_despite_stalled_transfers(2);
}

Test(snapshot_slots, probes_stay_below_the_limit_of_a_client_for_control_frames)
{
    for (int64_t rate = NEARBY / 8; rate <= 2 * NEARBY; rate *= 2)
        (void)add_receivers(1, 1, (struct receiver){.rate = rate, .slices = UINT32_MAX});
    (void)run_for_ms(4000);
    for (uint32_t i = 0; i < n_receivers; i++)
        expect(receivers[i].n_probes / 4 < LIMIT_CONTROL_FRAMES_PER_SECOND * 2 / 3, "%u probes", receivers[i].n_probes);
}

Test(snapshot_slots, an_echo_of_no_outstanding_probe_is_ignored)
{
    const struct receiver *frozen =
        add_receivers(1, 1, (struct receiver){.rate = SLOW, .slices = 5, .is_frozen = true});
    (void)run_for_ms(1);
    const uint32_t token = frozen->probes[frozen->n_probes - 1].token;
    snapshot_transfer_record_echo(frozen->transfer, token + 1, now_us);
    snapshot_transfer_record_echo(frozen->transfer, token - 1000, now_us);
    expect(!snapshot_transfer_may_send(frozen->transfer));
    snapshot_transfer_record_echo(frozen->transfer, token, now_us);
    expect(snapshot_transfer_may_send(frozen->transfer));
}
