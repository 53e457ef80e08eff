/* Plants the login defects of --break (logout, groups, epoch, account) on all nodes. */
#include "proto/policy/login.h"
#include "store/identity/accounts.h"
#include "store/lookup/lock_lookup.h"
#include "tests/sim/node.h"
#include "tests/sim/workload/workload_logins.h"

static enum sim_break planted;

void break_logins(enum sim_break broken)
{
    planted = broken;
}

const struct object *__real_locks_of_login(const struct store *store, struct slice key, int64_t now_ms);
const struct object *__wrap_locks_of_login(const struct store *store, struct slice key, int64_t now_ms);
const struct object *__wrap_locks_of_login(const struct store *store, struct slice key, int64_t now_ms)
{
    return planted == BREAK_LOGOUT ? NULL : __real_locks_of_login(store, key, now_ms);
}

bool __real_store_epoch_start(const struct store *store, struct epoch_start *start);
bool __wrap_store_epoch_start(const struct store *store, struct epoch_start *start);
bool __wrap_store_epoch_start(const struct store *store, struct epoch_start *start)
{
    const bool is_restored = __real_store_epoch_start(store, start);
    if (is_restored && planted == BREAK_EPOCH) {
        start->time_ms = 0; /* Every login then appears to have started after the restore. */
    }
    return is_restored;
}

/* --break account: the user gets the name that the issuer claims, not the name of the account. */
lapse_result __real_accounts_identify(struct apply *apply, const struct login *login, struct account *account);
lapse_result __wrap_accounts_identify(struct apply *apply, const struct login *login, struct account *account);
lapse_result __wrap_accounts_identify(struct apply *apply, const struct login *login, struct account *account)
{
    lapse_result result = __real_accounts_identify(apply, login, account);
    if (planted == BREAK_ACCOUNT && lapse_is_ok(result)) {
        account->person = login->subject;
    }
    return result;
}

/* --break groups: a renewal does not remove a user from the group. */
lapse_result __real_login_encode(const struct login *login, struct buf *out);
lapse_result __wrap_login_encode(const struct login *login, struct buf *out);
lapse_result __wrap_login_encode(const struct login *login, struct buf *out)
{
    struct login kept = *login;
    if (planted == BREAK_GROUPS && login->confirmed_ms > login->started_ms && login->n_groups == 0) {
        kept.groups[kept.n_groups++] = slice_str(SIM_GROUP);
    }
    return __real_login_encode(&kept, out);
}
