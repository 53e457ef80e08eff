/* Planted faults in the leader's side of the leases. The unit tests and the system simulator use them to show that
 * their oracles detect a violation of the lease guarantee. Each fault omits one wait from the table in
 * docs/design/leases.md#when-a-lease-has-certainly-expired. */
#ifndef LAPSE_TESTS_SIM_BREAK_LEASES_H
#define LAPSE_TESTS_SIM_BREAK_LEASES_H

enum lease_broken {
    LEASE_BROKEN_NOTHING,
    LEASE_BROKEN_POINT,       /* The leader ignores the remaining duration of a point's last renewal. */
    LEASE_BROKEN_NODE,        /* The leader forgets the node leases that it has granted. */
    LEASE_BROKEN_TERM,        /* The leader does not wait for the leases of earlier terms. */
    LEASE_BROKEN_FAR,         /* The wait for earlier terms lacks the addition for distant nodes. */
    LEASE_BROKEN_INCARNATION, /* The leader does not wait for the leases of a node's earlier processes. */
    LEASE_BROKEN_ADMISSION    /* The leader forgets the admissions that it has granted. */
};

/* Plants a fault in all leaders of this process. The program must wrap the functions of break_leases.c. */
void break_leases(enum lease_broken broken);

#endif
