/* Checks that an account at an issuer always belongs to the same user, unless an operator reassigns it
 * (docs/design/identity.md#accounts).
 *
 * In the workload, users are renamed at the identity provider, and other users take over their old names. */
#include <inttypes.h>

#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/policy/account.h"
#include "tests/sim/oracle/oracle_governance.h"

#define G "accounts"

static struct seen_account *find_account(struct governance_model *model, struct slice id)
{
    for (uint32_t i = 0; i < model->n_accounts; i++) {
        if (slice_equal(slice_str(model->accounts[i].id), id)) {
            return &model->accounts[i];
        }
    }
    return NULL;
}

static void forget_account(struct governance_model *model, struct slice id)
{
    struct seen_account *seen = find_account(model, id);
    if (seen != NULL) {
        *seen = model->accounts[--model->n_accounts];
    }
}

static void add_account(struct governance_model *model, struct slice id, struct slice person)
{
    model->accounts = model_grown(model->accounts, model->n_accounts, &model->accounts_max, sizeof(*model->accounts));
    struct seen_account *seen = &model->accounts[model->n_accounts++];
    CHECK(slice_to_cstr(id, seen->id, sizeof(seen->id)) && slice_to_cstr(person, seen->person, sizeof(seen->person)));
}

static bool belongs_to(const struct seen_account *seen, struct slice person)
{
    return slice_equal(slice_str(seen->person), person);
}

static bool is_expected(const struct governance_model *model, struct slice key)
{
    for (uint32_t i = 0; i < ARRAY_LEN(model->expected); i++) {
        if (slice_equal(key, slice_of(model->expected[i], LOGIN_KEY_BYTES))) {
            return true;
        }
    }
    return false;
}

/* Returns the position of a certificate's name, or the number of names if no certificate has used it. */
static uint32_t find_certificate_name(const struct governance_model *model, struct slice name)
{
    uint32_t i = 0;
    while (i < model->n_certificate_names && !slice_equal(slice_str(model->certificate_names[i]), name)) {
        i++;
    }
    return i;
}

void account_applied(struct governance_model *model, const struct command *command, const struct store *store)
{
    if (command->type == COMMAND_RELEASE_NAME) {
        const uint32_t released = find_certificate_name(model, command->release_name.name);
        if (released < model->n_certificate_names) {
            memmove(model->certificate_names[released], model->certificate_names[--model->n_certificate_names], TEXT);
        }
    }
    if (store_level(store) >= LEVEL_SEVENTH && command->login.len == 0 &&
        slice_starts_with(command->principal, slice_str("user:")) &&
        find_certificate_name(model, command->principal) == model->n_certificate_names) {
        model->certificate_names =
            model_grown(model->certificate_names, model->n_certificate_names, &model->certificate_names_max, TEXT);
        CHECK(slice_to_cstr(command->principal, model->certificate_names[model->n_certificate_names++], TEXT));
    }
}

/* Checks that a new account does not get the user name of an existing account or of a certificate, unless that user has
 * registered the login's key in advance. */
static void check_new_account(struct governance_model *model, const struct login *login, uint64_t revision)
{
    if (find_certificate_name(model, login->subject) < model->n_certificate_names && !is_expected(model, login->key)) {
        sim_fail(model->sim, G,
                 "at revision %" PRIu64 " a new account gets the name %.*s, which a certificate has used", revision,
                 (int)login->subject.len, (const char *)login->subject.data);
    }
    for (uint32_t i = 0; i < model->n_accounts; i++) {
        if (belongs_to(&model->accounts[i], login->subject) && !is_expected(model, login->key)) {
            sim_fail(model->sim, G,
                     "at revision %" PRIu64 " the account of %s gets the name %s, which belongs to another user",
                     revision, model->accounts[i].id, model->accounts[i].person);
            return;
        }
    }
}

void account_login(struct governance_model *model, const struct login *login, uint64_t revision)
{
    const struct seen_account *seen = find_account(model, login->issuer_subject);
    if (seen == NULL) {
        check_new_account(model, login, revision);
        add_account(model, login->issuer_subject, login->subject);
    } else if (!belongs_to(seen, login->subject)) {
        sim_fail(model->sim, G, "at revision %" PRIu64 " an account logs in as %.*s, but belongs to another user",
                 revision, (int)login->subject.len, (const char *)login->subject.data);
    }
}

void account_event(struct governance_model *model, const struct store_event *event)
{
    struct account account;
    lapse_result decoded = account_decode(event->object->value, true, &account, NULL);
    CHECK(lapse_is_ok(decoded));
    if (account.key.len > 0 && event->type == STORE_EVENT_ACCOUNT_BOUND) {
        memcpy(model->expected[model->n_expected++ % ARRAY_LEN(model->expected)], account.key.data, LOGIN_KEY_BYTES);
        if (!slice_equal(event->actor, account.person)) {
            sim_fail(model->sim, G, "an account binding for %.*s was prepared by another user", (int)account.person.len,
                     (const char *)account.person.data);
        }
    }
    if (event->actor.len == 0 || account.key.len > 0) { /* The account is recorded from a past or future login event. */
        return;
    }
    forget_account(model, account.id);
    if (event->type == STORE_EVENT_ACCOUNT_BOUND) {
        add_account(model, account.id, account.person);
    }
}
