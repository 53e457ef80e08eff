/* Accounts for what each principal writes, and decides when it may write more (guarantee G8;
 * docs/design/replication.md#shares-of-written-bytes).
 *
 * The accounts are not replicated state. They decide only whether this node proposes a command (writes.h). The
 * functions perform no I/O and receive the boot time as an argument. They are not thread-safe. */
#ifndef LAPSE_NODE_CALLS_WRITE_SHARES_H
#define LAPSE_NODE_CALLS_WRITE_SHARES_H

#include "base/hash_table.h"
#include "store/store.h"

/* Each principal has a separate rate for each of the first three kinds. */
enum write_kind {
    WRITE_ORDINARY,
    WRITE_ENDING,    /* The command ends access. */
    WRITE_DELEGATED, /* An enforcement point counts a use, or requests a grant, on behalf of a subject. */
    WRITE_EXEMPT
};

struct write_payer {
    enum write_kind kind;
    struct slice principal; /* Borrowed from the command, or from the store until its next change. */
};

/* Returns the rate and the principal to which a command is charged. `roles` are those of the command's caller. */
struct write_payer write_find_payer(const struct store *store, const struct command *command, uint32_t roles);

/* The size of one command's events. Zero it before the first event. */
struct write_size {
    uint64_t link_bytes; /* The largest event of each changed grant, which is what an enforcement point receives. */
    uint64_t disk_bytes; /* All events, and the receipts that they will cause. */

    /* Private: the latest grant with its largest event, and the latest barrier. */
    struct grant_id grant;
    uint64_t grant_bytes, barrier;
};

void write_size_add_event(struct write_size *size, const struct store_event *event);

struct write_rate {
    int64_t paid_until_ns;   /* The applied writes have consumed the rate up to this time. */
    uint64_t reserved_bytes; /* The estimates of the writes that this node has proposed and that have no outcome. */
    uint64_t time_bytes;     /* Maintained by the caller: write_shares_weigh_time of the latest proposed write. */
};

struct write_account {
    UT_hash_handle hh;
    struct write_rate rates[WRITE_EXEMPT];
    uint32_t n_references;  /* Maintained by the caller. An account with references is not freed. */
    uint64_t reserve_bytes; /* The size of its commands that have ended access since the disks became full. */
    char principal[];       /* NUL-terminated. */
};

/* The settings and measurements on which the shares depend. */
struct write_capacity {
    uint32_t writes_per_second; /* At least 1. */
    uint64_t reserve_bytes;     /* The size of the disk reserve. 0 disables its shares. */
    bool are_disks_full;        /* The cluster accepts only commands that end access. */
};

/* Zero it, and then call write_shares_update. */
struct write_shares {
    struct write_capacity capacity;
    struct write_account *accounts;
    int64_t cleanup_due_us;
    int64_t full_until_us; /* The use of the reserve is remembered at least until this time. */
};

/* Sets the capacity, and frees the idle accounts. Call it at least once per second. */
void write_shares_update(struct write_shares *shares, const struct write_capacity *capacity, int64_t now_us);
void write_shares_free(struct write_shares *shares);
/* Finds or creates an account. Without a reference, it is valid until the next write_shares_update. */
struct write_account *write_shares_get_account(struct write_shares *shares, struct slice principal);

/* In the remaining functions, `kind` must not be WRITE_EXEMPT. */

/* Returns the number of small writes per second that a rate allows. */
uint32_t write_shares_per_second(const struct write_shares *shares, enum write_kind kind);
/* Returns the time from which the next write may be proposed, whatever its size. Returns INT64_MAX if a proposed write
 * must complete first. */
int64_t write_shares_ready_us(const struct write_shares *shares, const struct write_account *account,
                              enum write_kind kind);
/* Returns false if the account has exhausted its share of the reserve. */
bool write_shares_has_disk_space(const struct write_shares *shares, const struct write_account *account,
                                 enum write_kind kind);
/* Returns the least size to reserve for a write whose evaluation took `duration_us`. It is 0 for a fast write, and for
 * every kind other than WRITE_ORDINARY, because a busy machine must neither delay a revocation nor deny a use. */
uint64_t write_shares_weigh_time(const struct write_shares *shares, enum write_kind kind, int64_t duration_us);
/* Reserves the estimated size of a proposed write. Release the same size when the write has an outcome. */
void write_account_reserve(struct write_account *account, enum write_kind kind, uint64_t bytes);
void write_account_release(struct write_account *account, enum write_kind kind, uint64_t bytes);
/* Charges a write that took effect at `time_us`, which may be in the past. It costs at least one small write. */
void write_shares_charge(const struct write_shares *shares, struct write_account *account, enum write_kind kind,
                         const struct write_size *size, int64_t time_us);

#endif
