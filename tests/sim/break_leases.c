/* Plants each fault by wrapping a function of the leader, and discarding the state that the omitted wait requires. */
#include "tests/sim/break_leases.h"

#include "node/leases/lease_leader_internal.h"
#include "tests/sim/system/runtime/wrap.h"

static enum lease_broken planted;

void break_leases(enum lease_broken broken)
{
    planted = broken;
}

WRAP(void, lease_leader_begin, (struct lease_leader * leader, uint64_t term, int64_t since_us))
{
    __real_lease_leader_begin(leader, term, since_us);
    if (planted == LEASE_BROKEN_TERM)
        leader->since_us -= drift_most_us(lease_total_us(true) + LEASE_POINT_US_MAX);
    if (planted == LEASE_BROKEN_FAR)
        leader->since_us -= drift_most_us(lease_total_us(true) - lease_total_us(false));
}

WRAP(void, lease_leader_receive,
     (struct lease_leader * leader, uint64_t from, uint64_t incarnation, uint64_t term, struct slice frame,
      int64_t now_us))
{
    __real_lease_leader_receive(leader, from, incarnation, term, frame, now_us);
    for (uint32_t i = 0; i < LIMIT_PEERS && planted == LEASE_BROKEN_INCARNATION; i++)
        leader->slots[i].started_us = NEVER;
}

WRAP(void, lease_table_report,
     (struct lease_leader * leader, struct lease_point *point, uint32_t slot, const struct lease_item *item,
      int64_t now_us))
{
    __real_lease_table_report(leader, point, slot, item, now_us);
    if (planted == LEASE_BROKEN_POINT)
        point->bound_us[slot] = NEVER;
}

WRAP(void, lease_leader_flush, (struct lease_leader * leader, int64_t now_us))
{
    __real_lease_leader_flush(leader, now_us);
    for (uint32_t i = 0; i < LIMIT_PEERS && planted == LEASE_BROKEN_NODE; i++)
        leader->slots[i].grant_us = NEVER;
    if (planted != LEASE_BROKEN_ADMISSION && planted != LEASE_BROKEN_TERM)
        return;
    for (struct lease_point *point = leader->points; point != NULL; point = point->hh.next) {
        if (planted == LEASE_BROKEN_ADMISSION)
            point->admitted = 0;
        else
            point->floor_us = NEVER; /* The wait for a first lease would hide most of the omitted wait. */
    }
}
