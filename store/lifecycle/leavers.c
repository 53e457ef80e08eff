/* Leavers are accounts that a SCIM client has disabled. The person is disabled with the account, under all names.
 *
 *   the client disables --+-- too many within an hour --> HELD --an operator confirms--.
 *                         |<-----------------------------------------------------------'
 *                         +-- the last operator --> LAST_OPERATOR --there is another one--.
 *                         |<--------------------------------------------------------------'
 *                         '--> DISABLED: logins, grants end --retires_ms--> RETIRED: roles, eligibility removed
 *                                 '--------- the client enables ------------------'--> RETURNING --LOG_IN--> removed
 *
 * An operator's ENABLE_ACCOUNT removes a leaver in any state. A leaver stores its person's name, so that removing or
 * moving the account does not enable the person. Index entries (OBJECT_SCIM_KEY) speed up frequent lookups. Each starts
 * with a character that cannot start a SCIM client's name:
 *
 *   = PERSON HASH       a leaver that disables the person
 *   ? CLIENT REVISION   a leaver that is held
 *   ! PERSON HASH       a leaver that is the last operator
 *   # CLIENT REVISION   a person was disabled within the last hour
 *   > CLIENT REVISION   the leavers of a closed hold are being processed; the value is the confirming operator, if any
 *   @ NAME BARRIER      the confirmed hold with that barrier has disabled the person with this name
 *   @ * BARRIER         all such names of that hold are recorded
 */
#include "store/lifecycle/leavers.h"

#include <stdio.h>
#include <stdlib.h>

#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/changes/events.h"
#include "store/enforcement/barrier_steps.h"
#include "store/grants/bulk_revocations.h"
#include "store/identity/leaver_records.h"
#include "store/identity/locks.h"
#include "store/identity/login_records.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/accounts_index.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/leaver_lookup.h"
#include "store/lookup/role_expiry_lookup.h"
#include "store/lookup/scim_lookup.h"

#define HOLD_PREFIX "leavers:"
_Static_assert(sizeof HOLD_PREFIX - 1 + LIMIT_SCIM_CLIENT_NAME <= LIMIT_HOLD_NAME,
               "the name of a SCIM client's hold must fit");

#define HOUR_MS (3600LL * 1000)
/* Number of leavers that are processed per millisecond after an operator has confirmed or dismissed a mass
 * disabling. */
#define RELEASED_AT_ONCE 8u

/* Returns the account's person, or an empty slice if the account has never logged in and no operator has added it. */
static struct slice person_of(const struct store *store, struct slice account_name)
{
    const struct object *object = store_object(store, OBJECT_ACCOUNT, account_name);
    struct account account;
    if (object == NULL)
        return (struct slice){0};
    CHECK(lapse_is_ok(account_decode(object->value, true, &account, NULL)));
    return account.person;
}

/* --- Keys --------------------------------------------------------------------------------------------------------- */

static uint64_t revision_of(const struct object *key)
{
    char digits[LEAVER_REVISION_DIGITS + 1] = "";
    if (key->name.len > LEAVER_REVISION_DIGITS)
        memcpy(digits, key->name.data + key->name.len - LEAVER_REVISION_DIGITS, LEAVER_REVISION_DIGITS);
    return strtoull(digits, NULL, 16);
}

static uint32_t count_keys(const struct store *store, char mark, struct slice owner)
{
    char name_buf[LIMIT_OBJECT_NAME];
    return store_objects_count(store, OBJECT_SCIM_KEY, leavers_key_name(mark, owner, "", name_buf));
}

static const struct object *first_key(const struct store *store, char mark, struct slice owner)
{
    char name_buf[LIMIT_OBJECT_NAME];
    return scim_first(store, OBJECT_SCIM_KEY, leavers_key_name(mark, owner, "", name_buf));
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

uint32_t store_operators_spared(const struct store *store)
{
    return store_objects_count(store, OBJECT_SCIM_KEY, slice_str("! "));
}

bool leavers_are_held(const struct store *store, struct slice client)
{
    return first_key(store, '?', client) != NULL;
}

/* --- Changes ------------------------------------------------------------------------------------------------------ */

static struct slice hold_of(struct slice client, char name_buf[LIMIT_HOLD_NAME + 1])
{
    (void)snprintf(name_buf, LIMIT_HOLD_NAME + 1, HOLD_PREFIX "%.*s", (int)client.len, (const char *)client.data);
    return slice_str(name_buf);
}

/* Removes the leaver's person from the pending mass disabling (hold), unless another of the person's accounts also
 * awaits confirmation. */
static void leave_hold(struct apply *apply, const struct leaver *leaver)
{
    const struct object *account = NULL;
    char name_buf[LIMIT_HOLD_NAME + 1];
    while ((account = accounts_index_next(apply->store, leaver->person, account)) != NULL) {
        const struct object *other = store_object(apply->store, OBJECT_LEAVER, account->name);
        if (other != NULL && !slice_equal(other->name, leaver->name) && leavers_read(other).state == LEAVER_HELD &&
            slice_equal(leavers_read(other).scim_client, leaver->scim_client))
            return;
    }
    holds_remove_person(apply, hold_of(leaver->scim_client, name_buf), leaver->person);
    holds_update(apply, HOLD_LEAVERS, slice_str(name_buf), (struct slice){0});
}

static void remove_one(struct apply *apply, const struct object *object, struct slice reason)
{
    const struct leaver leaver = leavers_read(object);
    if (leaver.state == LEAVER_HELD)
        leave_hold(apply, &leaver);
    leavers_remove(apply, object, reason);
}

/* --- Disabling ---------------------------------------------------------------------------------------------------- */

/* Calls `end` for each of the person's names. `end` reads the principal and the reason from the current command. That
 * may be an ADVANCE, which has neither, so it is temporarily replaced with a command that has both. */
static void end_each(struct apply *apply, const struct leaver *leaver, void (*end)(struct apply *, struct slice))
{
    const struct command *command = apply->command;
    const struct person_names person = accounts_names(apply->store, leaver->person);
    char reason[LIMIT_REASON];
    const struct command with_reason = {.type = COMMAND_LOG_OUT,
                                        .principal = slice_str(SCIM_PRINCIPAL),
                                        .log_out.reason = leavers_reason(leaver, reason)};
    apply->command = &with_reason;
    for (uint32_t i = 0; i < person.n; i++)
        end(apply, person.names[i]);
    apply->command = command;
}

static bool can_start_revocation(const struct store *store)
{
    return store->bulk_revocations.n < LIMIT_BULK_REVOCATIONS - LIMIT_BULK_REVOCATIONS_RESERVED;
}

/* Revokes the grants and tasks of all of the person's names. If too many bulk revocations are in progress, the leaver's
 * timer retries the revocation shortly afterwards. */
static void revoke_grants(struct apply *apply, struct leaver *leaver)
{
    char reason[LIMIT_REASON];
    uint64_t outcome = apply->outcome->revision;
    const struct bulk_revocation revocation = {.filter = {.person = leaver->person},
                                               .by = slice_str(SCIM_PRINCIPAL),
                                               .reason = leavers_reason(leaver, reason)};
    leaver->ending = !can_start_revocation(apply->store);
    if (!leaver->ending) {
        leaver->barrier = apply->store->revision + 1;
        bulk_revocations_begin(apply, &revocation, false);
    }
    apply->outcome->revision = outcome;
    leavers_put(apply, 0, leaver);
}

static bool is_last_operator(const struct apply *apply, struct slice person)
{
    return !role_expiries_has_other_operator(apply->store, person, apply->now_ms) &&
           role_expiries_has_other_operator(apply->store, (struct slice){0}, apply->now_ms);
}

static void disable_leaver(struct apply *apply, struct leaver *leaver)
{
    struct store *store = apply->store;
    const struct slice person = person_of(store, leaver->name);
    leaver->person = person.len > 0 ? person : leaver->person;
    if (leaver->person.len > 0 && is_last_operator(apply, leaver->person)) {
        bool is_new = leaver->state != LEAVER_LAST_OPERATOR;
        leaver->state = LEAVER_LAST_OPERATOR;
        leavers_put(apply, is_new ? STORE_EVENT_NOT_DISABLED : 0, leaver);
        return;
    }
    leaver->state = LEAVER_DISABLED;
    leaver->since_ms = apply->now_ms;
    if (leaver->person.len > 0)
        leaver->retires_ms = cluster_time_after(store, apply->now_ms, store_lifecycle(store).leavers_kept_ms);
    leavers_put(apply, STORE_EVENT_DISABLED, leaver);
    if (leaver->person.len == 0)
        return;
    end_each(apply, leaver, logins_end_all);
    revoke_grants(apply, leaver);
}

static bool has_reached_limit(const struct store *store, struct slice client)
{
    return count_keys(store, '#', client) >= store_lifecycle(store).leavers_max;
}

lapse_result leavers_check_capacity(struct apply *apply, const struct scim_client *client, struct slice id)
{
    const struct store *store = apply->store;
    char name[ACCOUNT_NAME_SIZE], hold[LIMIT_HOLD_NAME + 1];
    if (id.len == 0 || leavers_find(store, client->issuer, id) != NULL)
        return lapse_ok();
    /* One command creates at most two leavers. */
    uint32_t n = store->objects.kinds[OBJECT_LEAVER].n + 2;
    bool fits =
        person_of(store, account_name(client->issuer, id, name)).len > 0
            ? n <= LIMIT_LEAVERS &&
                  (!has_reached_limit(store, client->name) || holds_have_capacity(store, hold_of(client->name, hold)))
            : n + store_objects_count(store, OBJECT_LEAVER, account_name(client->issuer, (struct slice){0}, name)) <=
                  LIMIT_LEAVERS / 2;
    return fits ? lapse_ok()
                : lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                             "too many accounts are disabled or on hold; an operator can review them with `lapse "
                             "lifecycle show`, and remove the records of former users (lapse scim enable)");
}

static void put_on_hold(struct apply *apply, struct leaver *leaver)
{
    char name[LIMIT_HOLD_NAME + 1], reason[LIMIT_REASON];
    leaver->state = LEAVER_HELD;
    leavers_put(apply, STORE_EVENT_NOT_DISABLED, leaver);
    if (!holds_have_capacity(apply->store, hold_of(leaver->scim_client, name)))
        return;
    holds_put_person(apply, slice_str(name),
                     &(struct held_person){
                         .person = leaver->person, .reason = leavers_reason(leaver, reason), .since_ms = apply->now_ms},
                     0);
    const uint32_t limit = store_lifecycle(apply->store).leavers_max;
    (void)snprintf(reason, sizeof reason, "SCIM client %.*s tried to disable more than %u user%s within an hour",
                   TRUNCATED(leaver->scim_client), limit, limit == 1 ? "" : "s");
    holds_update(apply, HOLD_LEAVERS, slice_str(name), slice_str(reason));
}

/* Only people who have an account count towards the SCIM client's hourly limit, because people without an account lose
 * no access. */
void leavers_disable(struct apply *apply, const struct scim_client *client, struct slice id, struct slice called)
{
    struct store *store = apply->store;
    const struct object *was = leavers_find(store, client->issuer, id);
    char name[ACCOUNT_NAME_SIZE], name_buf[LIMIT_OBJECT_NAME];
    if (id.len == 0 || (was != NULL && leavers_read(was).state != LEAVER_RETURNING))
        return;
    struct leaver leaver = {.name = account_name(client->issuer, id, name),
                            .issuer = client->issuer,
                            .id = id,
                            .scim_client = client->name,
                            .external_name = called,
                            .since_ms = apply->now_ms};
    leaver.person = was != NULL ? leavers_read(was).person : person_of(store, leaver.name);
    bool counts = was == NULL && leaver.person.len > 0;
    if (counts && has_reached_limit(store, client->name)) {
        put_on_hold(apply, &leaver);
        return;
    }
    if (counts)
        objects_write(store, &(struct object){OBJECT_SCIM_KEY,
                                              leavers_key_at_revision('#', client->name, store->revision, name_buf),
                                              .due_ms = cluster_time_after(store, apply->now_ms, HOUR_MS)});
    disable_leaver(apply, &leaver);
}

/* --- Enabling ----------------------------------------------------------------------------------------------------- */

/* A SCIM client alone cannot restore access, not even for a person with a certificate. The issuer must confirm the
 * person with a login. */
void leavers_enable(struct apply *apply, const struct scim_client *client, struct slice id)
{
    const struct object *object = leavers_find(apply->store, client->issuer, id);
    if (object == NULL)
        return;
    struct leaver leaver = leavers_read(object);
    if (!leavers_is_blocked(&leaver) || leaver.person.len == 0 || leavers_name_is_free(apply->store, &leaver)) {
        remove_one(apply, object, slice_str("enabled by its SCIM client"));
    } else if (leaver.state != LEAVER_RETURNING) {
        leaver.state = LEAVER_RETURNING;
        leaver.retires_ms = 0;
        leavers_put(apply, STORE_EVENT_ENABLED, &leaver);
    }
}

lapse_result leavers_validate(const struct command *command, struct lapse_error *error)
{
    return command->enable_account.name.len > 0
               ? lapse_ok()
               : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "name is missing; `lapse scim leavers` lists the issuers and IDs");
}

lapse_result leavers_apply(struct apply *apply)
{
    const struct object *object = store_object(apply->store, OBJECT_LEAVER, apply->command->enable_account.name);
    if (object == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "this account is not disabled; see `lapse scim leavers`");
    if (leavers_read(object).ending)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the user's grants are still being revoked; try again in a moment");
    const lapse_result result =
        locks_check_seen(apply, apply->command->enable_account.revision, leavers_read(object).revision);
    if (apply_acts(apply, result))
        remove_one(apply, object, apply->command->enable_account.reason);
    return result;
}

/* --- Holds -------------------------------------------------------------------------------------------------------- */

/* Records that the barrier of a confirmed mass disabling covers this name. If too many names are recorded, the barrier
 * is treated as covering all names (E6). */
static void record_covered(struct apply *apply, struct slice name, uint64_t barrier)
{
    struct store *store = apply->store;
    char buf[LIMIT_OBJECT_NAME];
    if (store_objects_count(store, OBJECT_SCIM_KEY, slice_str("@ ")) < LIMIT_LEAVERS)
        objects_write(store, &(struct object){OBJECT_SCIM_KEY, leavers_key_at_revision('@', name, barrier, buf),
                                              .due_ms = cluster_time_after(store, apply->now_ms, HOUR_MS)});
    else
        objects_discard(store, OBJECT_SCIM_KEY, leavers_key_at_revision('@', LEAVER_ALL_RECORDED, barrier, buf));
}

/* Disables one leaver of the mass disabling that an operator has confirmed, and whose barrier is `barrier`. */
static void disable_held(struct apply *apply, struct leaver *leaver, uint64_t barrier)
{
    disable_leaver(apply, leaver);
    const struct person_names person = accounts_names(apply->store, leaver->person);
    for (uint32_t i = 0; i < person.n && leavers_is_blocked(leaver); i++)
        record_covered(apply, person.names[i], barrier);
}

static void begin_release(struct apply *apply, struct slice hold, struct slice by)
{
    const struct slice client = slice_of(hold.data + strlen(HOLD_PREFIX), hold.len - strlen(HOLD_PREFIX));
    char name_buf[LIMIT_OBJECT_NAME];
    objects_write(apply->store, &(struct object){OBJECT_SCIM_KEY,
                                                 leavers_key_at_revision('>', client, apply->store->revision, name_buf),
                                                 by, apply->now_ms});
}

static lapse_result check_hold(struct apply *apply, const struct hold *hold)
{
    if (apply->command->type == COMMAND_CONFIRM_HOLD && leavers_confirmed(apply->store, 0) >= LIMIT_MOVERS_CONFIRMED)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "%u confirmed mass revocations of leavers are being processed, which is the limit; try again in a moment",
            LIMIT_MOVERS_CONFIRMED);
    return hold->name.len > strlen(HOLD_PREFIX)
               ? lapse_ok()
               : lapse_fail(apply_error(apply), LAPSE_INTERNAL, "this hold does not name a SCIM client");
}

/* Each leaver gets its own bulk revocation. The barrier of the confirmation completes after all of these bulk
 * revocations. */
static void confirm_leavers(struct apply *apply, struct slice hold)
{
    const struct bulk_revocation all = {.id = apply->store->revision + 1,
                                        .by = apply->command->principal,
                                        .reason = apply->command->confirm_hold.reason,
                                        .hold = hold};
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_BULK_REVOCATION_STARTED, .bulk_revocation = &all});
    apply->outcome->revision = all.id;
    barrier_begin(apply, slice_str("*"), &(struct selector){.kind = SELECT_LEAVERS});
    record_covered(apply, LEAVER_ALL_RECORDED, all.id);
    begin_release(apply, hold, all.by);
}

static void dismiss_leavers(struct apply *apply, struct slice hold)
{
    begin_release(apply, hold, (struct slice){0});
}

const struct hold_module leavers_hold_module = {
    .check = check_hold, .confirm = confirm_leavers, .dismiss = dismiss_leavers};

uint32_t leavers_confirmed(const struct store *store, uint64_t barrier)
{
    uint32_t first = store_object_from(store, OBJECT_SCIM_KEY, slice_str("> ")), found = 0;
    for (uint32_t n = store_objects_count(store, OBJECT_SCIM_KEY, slice_str("> ")); n > 0; n--) {
        const struct object *key = store_object_at(store, OBJECT_SCIM_KEY, first + n - 1);
        found += key->value.len > 0 && (barrier == 0 || revision_of(key) == barrier);
    }
    return found;
}

/* Processes a few of the leavers that were waiting when an operator confirmed or dismissed the mass disabling. Returns
 * true if none is left. */
static bool release_some(struct apply *apply, const struct object *work, struct slice client)
{
    struct store *store = apply->store;
    bool confirmed = work->value.len > 0;
    if (first_key(store, '>', client) != work) /* Wait until the SCIM client's earlier mass disabling is processed. */
        return false;
    for (uint32_t i = 0; i < RELEASED_AT_ONCE && (!confirmed || can_start_revocation(store)); i++) {
        const struct object *key = first_key(store, '?', client);
        if (key == NULL || revision_of(key) > revision_of(work))
            return true;
        const struct object *object = store_object(store, OBJECT_LEAVER, key->value);
        struct leaver leaver = object == NULL ? (struct leaver){0} : leavers_read(object);
        objects_discard(store, OBJECT_SCIM_KEY, key->name);
        if (leaver.state == LEAVER_HELD && confirmed)
            disable_held(apply, &leaver, revision_of(work));
        else if (leaver.state == LEAVER_HELD)
            remove_one(apply, object, slice_str("its hold was dismissed"));
    }
    return false;
}

static void process_closed_hold(struct apply *apply, const struct object *work)
{
    struct store *store = apply->store;
    const struct slice client = slice_of(work->name.data + 2, work->name.len - 3 - LEAVER_REVISION_DIGITS);
    bool confirmed = work->value.len > 0;
    char hold[LIMIT_HOLD_NAME + 1];
    if (!release_some(apply, work, client) || (confirmed && store->bulk_revocations.n > 0)) {
        objects_write(store, &(struct object){work->kind, work->name, work->value, apply->now_ms + 1});
        return;
    }
    if (confirmed) {
        const struct bulk_revocation all = {.id = revision_of(work), .by = work->value, .hold = hold_of(client, hold)};
        barrier_announce(apply, all.id, slice_str("*"));
        events_emit(apply,
                    &(struct store_event){.type = STORE_EVENT_BULK_REVOCATION_COMPLETED, .bulk_revocation = &all});
        barrier_finish(apply, all.id, 0);
    }
    objects_discard(store, OBJECT_SCIM_KEY, work->name);
}

/* --- The object modules ------------------------------------------------------------------------------------------- */

static const char *check_key(const struct store *store, const struct object *key)
{
    bool is_work = key->name.data[0] == '>';
    (void)store;
    if (is_work)
        return key->name.len > 3 + LEAVER_REVISION_DIGITS &&
                       key->name.len <= 3 + LIMIT_POLICY + LEAVER_REVISION_DIGITS && key->name.data[1] == ' ' &&
                       key->name.data[key->name.len - LEAVER_REVISION_DIGITS - 1] == ' ' && key->due_ms > 0 &&
                       revision_of(key) > 0 && key->value.len <= LIMIT_PRINCIPAL
                   ? NULL
                   : "invalid progress record for a hold of leavers";
    bool is_leavers = memchr("=?!#@", key->name.data[0], 5) != NULL;
    return is_leavers || (key->name.len > SCIM_ID_LEN && scim_id_is_valid(scim_id_of(key->name))) ? NULL
                                                                                                  : "invalid SCIM key";
}

static void key_due(struct apply *apply, const struct object *key)
{
    struct store *store = apply->store;
    if (key->name.data[0] == '>')
        process_closed_hold(apply, key);
    else if (key->name.data[0] == '@' && barriers_find(&store->barriers, revision_of(key)) != 0)
        objects_write(
            store, &(struct object){key->kind, key->name, .due_ms = cluster_time_after(store, apply->now_ms, HOUR_MS)});
    else
        objects_discard(store, OBJECT_SCIM_KEY, key->name);
}

const struct object_module scim_key_module = {.check = check_key, .due = key_due};

static const char *check_leaver(const struct store *store, const struct object *object)
{
    struct leaver leaver = {0};
    char name[ACCOUNT_NAME_SIZE];
    bool is_valid = leaver_read(object->value, &leaver) && leaver.state != 0 && leaver.id.len > 0 &&
                    lapse_is_ok(object_name_validate(leaver.issuer, "issuer", NULL)) &&
                    lapse_is_ok(object_name_validate(leaver.scim_client, "sender", NULL)) &&
                    slice_equal(object->name, account_name(leaver.issuer, leaver.id, name)) &&
                    slice_equal(object->name, leaver.name) && leaver.external_name.len <= LIMIT_SCIM_NAME &&
                    leaver.reason.len == 0 && leaver.revision <= store->revision;
    if (is_valid && leaver.person.len == 0)
        is_valid = leaver.state == LEAVER_DISABLED && object->due_ms == 0;
    else if (is_valid)
        is_valid = lapse_is_ok(principal_validate(leaver.person, "person", NULL));
    return is_valid ? NULL : "invalid leaver";
}

static void leaver_due(struct apply *apply, const struct object *object)
{
    struct leaver leaver = leavers_read(object);
    if (leaver.ending) {
        revoke_grants(apply, &leaver);
    } else if (leaver.state == LEAVER_LAST_OPERATOR) {
        disable_leaver(apply, &leaver);
    } else {
        leaver.state = LEAVER_RETIRED;
        leaver.retires_ms = 0;
        leavers_put(apply, STORE_EVENT_RETIRED, &leaver);
        end_each(apply, &leaver, locks_strip);
    }
}

const struct object_module leaver_module = {.check = check_leaver, .due = leaver_due};
