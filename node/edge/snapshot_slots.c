#include "node/edge/snapshot_slots.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "raft/replica/link_window.h"

/* Size up to which a snapshot needs no slot: about 100 grants. */
#define SMALL_SNAPSHOT_BYTES (32u * 1024)
/* The delivery rate from which a transfer needs no slot: half of the slowest supported link. The number of fast
 * transfers is thus proportional to the capacity of their link, and of this thread. */
#define FAST_BYTES_PER_SECOND 1000000
/* The slice and the smallest window of a slow transfer. The slots of all nodes and threads may share one link, so
 * full slices would keep its queue full, and the link would drop the responses to the pings of waiting points. */
#define SLOW_SLICE_BYTES (8u * 1024)
/* A long slot completes most snapshots, so that the first points of a site recover early. */
#define LONG_SLOT_US 5000000
/* One slot is short and prefers untested transfers, so that it soon finds a fast one among many slow ones. */
#define SHORT_SLOT (SNAPSHOT_SLOTS - 2)
#define SHORT_SLOT_US 25000
/* The last slot is used only while all other holders are distant. They need more data in transit to fill their link,
 * whereas that data would overflow the queue of a nearer link. */
#define DISTANT_SLOT (SNAPSHOT_SLOTS - 1)
#define DISTANT_ROUND_TRIP_US 120000
/* An untested transfer with a shorter round trip is tested first, because its link is unlikely to be congested. */
#define NEARBY_ROUND_TRIP_US 10000
/* A transfer loses its slot after this time without an echo. It allows for three retransmission timeouts. */
#define ECHO_TIMEOUT_US 2000000
/* Interval between the probes of a transfer that does not have to wait. A client limits the rate of control frames. */
#define PROBE_INTERVAL_US 10000

enum transfer_state { TRANSFER_DRAINING, TRANSFER_WAITING, TRANSFER_SENDING, TRANSFER_YIELDING, TRANSFER_FAST };

struct snapshot_transfer {
    struct snapshot_slots *slots;
    void *owner;
    uint32_t principal;
    enum transfer_state state;
    struct fair_queue *queue; /* The queue in which the transfer waits, or will wait next. */
    struct fair_entry in_queue;
    int64_t slot_began_us; /* When the first slice of the current slot was sent, or INT64_MAX. */
    int64_t timeout_us;    /* When the current slot times out. */
    /* The timestamps of the latest slices that were sent, probed and echoed. A token is a timestamp's lower half. */
    int64_t sent_us, probed_us, echoed_us;
    int64_t round_trip_us; /* The shortest delay of an echo. Unlike the kernel's value, it extends past a TCP proxy. */
    struct link_window window;
    bool is_slow; /* The latest measured rate is below FAST_BYTES_PER_SECOND. */
};

/* --- Slots -------------------------------------------------------------------------------------------------------- */

void snapshot_slots_init(struct snapshot_slots *slots, const struct snapshot_slots_io *io)
{
    *slots = (struct snapshot_slots){.io = io};
    fair_queue_init(&slots->untested);
    fair_queue_init(&slots->slow);
}

/* Changes the state, and releases the slot or the position in a queue that the new state does not have. */
static void set_state(struct snapshot_transfer *transfer, enum transfer_state state)
{
    struct snapshot_slots *slots = transfer->slots;
    fair_queue_remove(transfer->queue, &transfer->in_queue);
    for (uint32_t i = 0; i < SNAPSHOT_SLOTS; i++)
        if (slots->holders[i] == transfer && state != TRANSFER_SENDING && state != TRANSFER_YIELDING)
            slots->holders[i] = NULL;
    transfer->state = state;
    const bool is_nearby = transfer->round_trip_us < NEARBY_ROUND_TRIP_US;
    if (state == TRANSFER_WAITING && transfer->queue == &slots->untested && is_nearby)
        fair_queue_put_first(transfer->queue, transfer->principal, &transfer->in_queue);
    else if (state == TRANSFER_WAITING)
        fair_queue_put(transfer->queue, transfer->principal, &transfer->in_queue);
    else if (state == TRANSFER_SENDING)
        transfer->queue = &slots->slow;
    else if (state == TRANSFER_FAST)
        transfer->queue = &slots->untested;
}

static bool has_waiting_transfers(const struct snapshot_slots *slots)
{
    return !fair_queue_is_empty(&slots->untested) || !fair_queue_is_empty(&slots->slow);
}

static bool is_principal_without_slot(void *arg, const struct fair_entry *entry)
{
    const struct snapshot_slots *slots = arg;
    for (uint32_t i = 0; i < SNAPSHOT_SLOTS; i++)
        if (slots->holders[i] != NULL && slots->holders[i]->principal == entry->owner)
            return false;
    return true;
}

static bool has_principal(void *principal, const struct fair_entry *entry)
{
    return entry->owner == *(const uint32_t *)principal;
}

/* Dequeues the waiting transfer for a free slot. Principals without a slot have priority, because round robin alone
 * would let the principal with the slowest points occupy all slots for most of the time. */
static struct fair_entry *dequeue_transfer(struct snapshot_slots *slots, uint32_t slot)
{
    const bool selects_untested =
        slot == SHORT_SLOT ? !fair_queue_is_empty(&slots->untested) : fair_queue_is_empty(&slots->slow);
    struct fair_queue *queue = selects_untested ? &slots->untested : &slots->slow;
    struct fair_entry *entry = fair_queue_take_if(queue, is_principal_without_slot, slots);
    if (entry == NULL)
        entry = fair_queue_take_if(&slots->untested, is_principal_without_slot, slots);
    if (entry == NULL)
        entry = fair_queue_take(queue);
    const struct snapshot_transfer *short_holder = slots->holders[SHORT_SLOT];
    const struct snapshot_transfer *transfer = CONTAINER_OF(entry, struct snapshot_transfer, in_queue);
    uint32_t principal = transfer->principal;
    if (transfer->queue != &slots->slow || short_holder == NULL || short_holder->principal == principal)
        return entry;
    /* Another principal can keep the short slot indefinitely, so this one tests its transfers in its long slot. */
    struct fair_entry *untested = fair_queue_take_if(&slots->untested, has_principal, &principal);
    if (untested == NULL)
        return entry;
    fair_queue_put(&slots->slow, principal, entry);
    return untested;
}

static void assign_slot(struct snapshot_slots *slots, uint32_t slot, int64_t now_us)
{
    struct fair_entry *entry = dequeue_transfer(slots, slot);
    struct snapshot_transfer *transfer = CONTAINER_OF(entry, struct snapshot_transfer, in_queue);
    CHECK(slots->holders[slot] == NULL && transfer->state == TRANSFER_WAITING);
    slots->holders[slot] = transfer;
    transfer->slot_began_us = INT64_MAX;
    transfer->timeout_us = now_us + ECHO_TIMEOUT_US;
    set_state(transfer, TRANSFER_SENDING);
    slots->io->resume(transfer->owner);
}

static bool are_holders_distant(const struct snapshot_slots *slots)
{
    for (uint32_t i = 0; i < DISTANT_SLOT; i++) {
        const struct snapshot_transfer *holder = slots->holders[i];
        if (holder == NULL || holder->round_trip_us == INT64_MAX || holder->round_trip_us < DISTANT_ROUND_TRIP_US)
            return false;
    }
    return true;
}

static void assign_free_slots(struct snapshot_slots *slots, int64_t now_us)
{
    for (uint32_t i = 0; i < SNAPSHOT_SLOTS && has_waiting_transfers(slots); i++)
        if (slots->holders[i] == NULL && (i != DISTANT_SLOT || are_holders_distant(slots)))
            assign_slot(slots, i, now_us);
}

static void expire_slot(struct snapshot_transfer *holder, int64_t duration_us, int64_t now_us)
{
    const bool is_wanted = has_waiting_transfers(holder->slots), is_drained = snapshot_transfer_is_drained(holder);
    if (is_wanted && now_us - duration_us >= holder->slot_began_us)
        set_state(holder, TRANSFER_YIELDING);
    if ((holder->state == TRANSFER_YIELDING && is_drained) || (is_wanted && now_us >= holder->timeout_us))
        set_state(holder, is_drained ? TRANSFER_WAITING : TRANSFER_DRAINING);
}

void snapshot_slots_update(struct snapshot_slots *slots, int64_t now_us)
{
    assign_free_slots(slots, now_us);
    for (uint32_t i = 0; i < SNAPSHOT_SLOTS; i++)
        if (slots->holders[i] != NULL)
            expire_slot(slots->holders[i], i == SHORT_SLOT ? SHORT_SLOT_US : LONG_SLOT_US, now_us);
    assign_free_slots(slots, now_us);
}

/* --- Transfers ---------------------------------------------------------------------------------------------------- */

bool snapshot_is_large(size_t bytes)
{
    return bytes > SMALL_SNAPSHOT_BYTES;
}

struct snapshot_transfer *snapshot_transfer_open(struct snapshot_slots *slots, uint32_t principal, void *owner,
                                                 int64_t now_us)
{
    struct snapshot_transfer *transfer = mem_alloc(sizeof *transfer);
    *transfer =
        (struct snapshot_transfer){.slots = slots,
                                   .owner = owner,
                                   .principal = principal,
                                   .queue = &slots->untested,
                                   .sent_us = now_us,
                                   .echoed_us = now_us - 1,
                                   .round_trip_us = INT64_MAX,
                                   .window = {.size_bytes = LINK_WINDOW_BYTES_MIN, .min_bytes = SLOW_SLICE_BYTES}};
    /* The first probe measures the round trip. Only a receiver that has echoed it may wait for an occupied slot. */
    snapshot_transfer_flush(transfer);
    set_state(transfer, TRANSFER_WAITING);
    assign_free_slots(slots, now_us);
    if (transfer->state == TRANSFER_WAITING)
        set_state(transfer, TRANSFER_DRAINING);
    return transfer;
}

void snapshot_transfer_close(struct snapshot_transfer *transfer, int64_t now_us)
{
    set_state(transfer, TRANSFER_DRAINING);
    assign_free_slots(transfer->slots, now_us);
    free(transfer);
}

bool snapshot_transfer_may_send(const struct snapshot_transfer *transfer)
{
    return (transfer->state == TRANSFER_SENDING || transfer->state == TRANSFER_FAST) &&
           link_window_frame_bytes(&transfer->window) > 0;
}

uint32_t snapshot_transfer_slice_bytes(const struct snapshot_transfer *transfer)
{
    return transfer->is_slow ? SLOW_SLICE_BYTES : UINT32_MAX;
}

bool snapshot_transfer_is_drained(const struct snapshot_transfer *transfer)
{
    return transfer->echoed_us == transfer->sent_us;
}

void snapshot_transfer_flush(struct snapshot_transfer *transfer)
{
    if (transfer->probed_us == transfer->sent_us)
        return;
    transfer->probed_us = transfer->sent_us;
    transfer->slots->io->send_probe(transfer->owner, (uint32_t)transfer->probed_us);
}

void snapshot_transfer_record_slice(struct snapshot_transfer *transfer, size_t bytes, int64_t now_us)
{
    transfer->slot_began_us = min_i64(transfer->slot_began_us, now_us);
    if (bytes > 0) {
        transfer->sent_us = max_i64(now_us, transfer->sent_us + 1);
        link_window_record_sent(&transfer->window, transfer->sent_us, (int64_t)bytes);
    }
    if (now_us - transfer->probed_us >= PROBE_INTERVAL_US || !snapshot_transfer_may_send(transfer))
        snapshot_transfer_flush(transfer);
}

void snapshot_transfer_record_echo(struct snapshot_transfer *transfer, uint32_t token, int64_t now_us)
{
    const int64_t echo_us = transfer->probed_us - (uint32_t)((uint32_t)transfer->probed_us - token);
    if (echo_us <= transfer->echoed_us)
        return;
    transfer->echoed_us = echo_us;
    transfer->round_trip_us = min_i64(transfer->round_trip_us, max_i64(now_us - echo_us, 0));
    const int64_t rate = link_window_record_echo(&transfer->window, echo_us, transfer->round_trip_us, now_us);
    if (rate >= 0)
        transfer->is_slow = rate < FAST_BYTES_PER_SECOND;
    if (rate >= FAST_BYTES_PER_SECOND)
        set_state(transfer, TRANSFER_FAST);
    else if ((transfer->state == TRANSFER_FAST && rate >= 0) ||
             (transfer->state == TRANSFER_DRAINING && snapshot_transfer_is_drained(transfer)))
        set_state(transfer, TRANSFER_WAITING);
    else if (transfer->state == TRANSFER_SENDING && rate >= 0)
        transfer->timeout_us = now_us + ECHO_TIMEOUT_US;
    snapshot_slots_update(transfer->slots, now_us);
    if (snapshot_transfer_may_send(transfer))
        transfer->slots->io->resume(transfer->owner);
}
