#include "tests/sim/workload/workload_logins.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "proto/policy/account.h"
#include "proto/policy/issuer.h"
#include "tests/sim/oracle/oracle.h"

#define ISSUER "corp"

bool logins_are_there(const struct sim *sim)
{
    return sim->profile->logins_ppm > 0;
}

/* --- Choosing a user ---------------------------------------------------------------------------------------------- */

/* Returns a recent key of the subject, whose login may no longer be valid, or NULL. */
static const uint8_t *logins_draw_key(const struct logins *logins, const char *subject)
{
    const struct known_login *fitting[ARRAY_LEN(logins->recent)];
    uint32_t n = 0;
    for (uint32_t i = 0; i < ARRAY_LEN(logins->recent) && i < logins->n; i++) {
        if (strcmp(logins->recent[i].subject, subject) == 0) {
            fitting[n++] = &logins->recent[i];
        }
    }
    return n == 0 ? NULL : fitting[sim_below(logins->sim, n)]->key;
}

void logins_call(const struct logins *logins, struct workload_op *op)
{
    const uint8_t *key = logins_draw_key(logins, op->is_read ? op->subject : op->principal);
    if (key != NULL && sim_chance(logins->sim, 700000)) {
        memcpy(op->login, key, sizeof(op->login));
        op->command.login = slice_of(op->login, sizeof(op->login));
    }
}

static struct slice draw_person(struct sim *sim, char out[32])
{
    static const char *const people[] = {SIM_GROUP_MEMBERS, SIM_GROUP_MEMBERS, "user:req", "user:app", "user:sub"};
    uint64_t kind = sim_below(sim, ARRAY_LEN(people));
    snprintf(out, 32, "%s%" PRIu64, people[kind], sim_below(sim, kind < 2 ? 2 : 4));
    return slice_str(out);
}

/* Picks one of the latest logins. Returns NULL if there is none. */
static const struct known_login *draw_known(const struct logins *logins)
{
    uint64_t n = logins->n < ARRAY_LEN(logins->recent) ? logins->n : ARRAY_LEN(logins->recent);
    return n == 0 ? NULL : &logins->recent[(logins->n - 1 - sim_below(logins->sim, n)) % ARRAY_LEN(logins->recent)];
}

/* --- Choosing an operation ---------------------------------------------------------------------------------------- */

static enum command_type draw_type(struct sim *sim)
{
    uint64_t roll = sim_below(sim, 100);
    return roll < 38   ? COMMAND_LOG_IN
           : roll < 49 ? COMMAND_ADD_ACCOUNT
           : roll < 50 ? COMMAND_REMOVE_ACCOUNT
           : roll < 72 ? COMMAND_RENEW_LOGIN
           : roll < 88 ? COMMAND_LOG_OUT
           : roll < 92 ? COMMAND_PUT_ISSUER
           : roll < 98 ? COMMAND_SET_ROLES
           : roll < 99 ? (sim_chance(sim, 500000) ? COMMAND_REMOVE_ISSUER : COMMAND_REGISTER_CERTIFICATE)
                       : COMMAND_RELEASE_NAME;
}

/* Writes the user's current name at the identity provider to op->subject. */
static void draw_provider_name(struct sim *sim, struct workload_op *op)
{
    if (sim_chance(sim, 150000)) {
        draw_person(sim, op->subject);
    } else {
        snprintf(op->subject, sizeof(op->subject), "%s", op->member);
    }
}

static void log_in(struct logins *logins, struct workload_op *op)
{
    struct sim *sim = logins->sim;
    draw_person(sim, op->member);
    if (sim_chance(sim, 50000)) {
        snprintf(op->member, sizeof(op->member), "a new user");
        draw_person(sim, op->subject);
    } else {
        draw_provider_name(sim, op);
    }
    if (logins->expects) {
        memcpy(op->login, logins->expected, sizeof(op->login));
        logins->expects = false;
    } else {
        sim_random_bytes(sim, op->login, sizeof(op->login));
    }
}

static void renew_login(struct sim *sim, struct workload_op *op, const struct known_login *known)
{
    snprintf(op->member, sizeof(op->member), "%s", known->account);
    draw_provider_name(sim, op);
    memcpy(op->login, known->key, sizeof(op->login));
}

/* Chooses an account and its owner, mostly the user who opened it. Either an operator adds the account, or the user
 * does so with a certificate and the key of the next login. */
static void add_account(struct sim *sim, struct workload_op *op)
{
    draw_person(sim, op->member);
    snprintf(op->subject, sizeof(op->subject), "%s", op->member);
    if (sim_chance(sim, 100000)) {
        draw_person(sim, op->subject);
    }
    if (sim_chance(sim, 200000)) {
        snprintf(op->principal, sizeof(op->principal), "%s", op->subject);
        sim_random_bytes(sim, op->login, sizeof(op->login));
    }
}

/* Revokes one login or all logins of a user, as that user or as an operator. */
static void log_out(struct logins *logins, struct workload_op *op, const struct known_login *known)
{
    struct sim *sim = logins->sim;
    char name[LOGIN_NAME_SIZE];
    snprintf(op->member, sizeof(op->member), "%s", known->subject);
    if (sim_chance(sim, 500000)) {
        struct slice key = slice_of(known->key, sizeof(known->key));
        CHECK(slice_to_cstr(login_name(slice_str(known->subject), key, name), op->name, sizeof(op->name)));
        op->command.log_out.name = slice_str(op->name);
    } else {
        op->command.log_out.subject = slice_str(op->member);
    }
    if (sim_chance(sim, 400000)) {
        snprintf(op->principal, sizeof(op->principal), "%s", known->subject);
    }
    op->command.log_out.reason = slice_str("a laptop is gone");
}

void logins_next(struct logins *logins, struct workload_op *op)
{
    struct sim *sim = logins->sim;
    struct command *command = &op->command;
    const struct known_login *known = draw_known(logins);
    command->type = draw_type(sim);
    if (known == NULL && (command->type == COMMAND_RENEW_LOGIN || command->type == COMMAND_LOG_OUT)) {
        command->type = COMMAND_PUT_ISSUER;
    }
    op->logs_in = true;
    snprintf(op->principal, sizeof(op->principal), "user:operator");
    if (command->type == COMMAND_LOG_IN) {
        log_in(logins, op);
    } else if (command->type == COMMAND_RENEW_LOGIN) {
        renew_login(sim, op, known);
    } else if (command->type == COMMAND_ADD_ACCOUNT) {
        add_account(sim, op);
    } else if (command->type == COMMAND_REMOVE_ACCOUNT) {
        draw_person(sim, op->member);
        snprintf(op->name, sizeof(op->name), ISSUER " %s", op->member);
        command->remove_account.name = slice_str(op->name);
    } else if (command->type == COMMAND_LOG_OUT) {
        log_out(logins, op, known);
    } else if (command->type == COMMAND_SET_ROLES) {
        command->set_roles.member = slice_str(SIM_GROUP);
        command->set_roles.roles = ROLE_APPROVER;
    } else if (command->type == COMMAND_REMOVE_ISSUER) {
        command->remove_issuer.name = slice_str(ISSUER);
    } else if (command->type == COMMAND_REGISTER_CERTIFICATE) {
        command->register_certificate.expires_ms = 1 + (int64_t)sim_below(sim, 1000000);
    } else if (command->type == COMMAND_RELEASE_NAME) {
        command->release_name.name = draw_person(sim, op->member);
    }
    bool by_issuer = command->type == COMMAND_LOG_IN || command->type == COMMAND_RENEW_LOGIN;
    command->principal = by_issuer ? (struct slice){0} : slice_str(op->principal);
}

/* --- Filling in values -------------------------------------------------------------------------------------------- */

static void store_value(struct workload_op *op, struct buf *out, lapse_result encoded)
{
    CHECK(lapse_is_ok(encoded) && out->len <= sizeof(op->value));
    memcpy(op->value, out->data, out->len);
    command_set_object(&op->command, slice_of(op->value, out->len));
    buf_free(out);
}

static void fill_login(struct sim *sim, struct workload_op *op)
{
    struct login login = {.key = slice_of(op->login, sizeof(op->login)),
                          .subject = slice_str(op->subject),
                          .issuer = slice_str(ISSUER),
                          .issuer_subject = slice_str(op->member),
                          .until_ms = -(sim_chance(sim, 200000) ? 3600000 : sim_between(sim, 200, 8000))};
    struct buf out;
    if (sim_chance(sim, 500000)) {
        login.groups[login.n_groups++] = slice_str(SIM_GROUP);
    }
    if (sim_chance(sim, 300000)) {
        login.groups[login.n_groups++] = slice_str("group:everybody");
    }
    buf_init(&out, sizeof(op->value));
    store_value(op, &out, login_encode(&login, &out));
}

static void fill_issuer(struct workload_op *op)
{
    const struct issuer issuer = {.name = slice_str(ISSUER),
                                  .url = slice_str("https://login.corp.example"),
                                  .client_id = slice_str("lapse"),
                                  .person.name = slice_str("preferred_username"),
                                  .person.groups = slice_str("groups")};
    struct buf out;
    buf_init(&out, sizeof(op->value));
    store_value(op, &out, issuer_encode(&issuer, &out));
}

static void fill_account(struct workload_op *op)
{
    struct account account = {.person = slice_str(op->subject)};
    struct buf out;
    if (strcmp(op->principal, op->subject) == 0) {
        account.key = slice_of(op->login, sizeof(op->login));
        account.until_ms = -600000;
    } else {
        account.issuer = slice_str(ISSUER);
        account.id = slice_str(op->member);
    }
    buf_init(&out, sizeof(op->value));
    store_value(op, &out, account_encode(&account, &out));
}

void logins_fill(struct logins *logins, struct workload_op *op)
{
    if (op->command.type == COMMAND_PUT_ISSUER) {
        fill_issuer(op);
    } else if (op->command.type == COMMAND_ADD_ACCOUNT) {
        fill_account(op);
    } else if (op->command.type == COMMAND_LOG_IN || op->command.type == COMMAND_RENEW_LOGIN) {
        fill_login(logins->sim, op);
    }
}

void logins_succeeded(struct logins *logins, const struct workload_op *op)
{
    if (op->command.type == COMMAND_LOG_IN) {
        const char *subject = oracle_login(logins->sim->oracle, slice_of(op->login, sizeof(op->login)));
        struct known_login *known = &logins->recent[logins->n++ % ARRAY_LEN(logins->recent)];
        snprintf(known->subject, sizeof(known->subject), "%.15s", subject);
        snprintf(known->account, sizeof(known->account), "%.15s", op->member);
        memcpy(known->key, op->login, sizeof(known->key));
    } else if (op->command.type == COMMAND_ADD_ACCOUNT && strcmp(op->principal, op->subject) == 0) {
        logins->expects = true;
        memcpy(logins->expected, op->login, sizeof(logins->expected));
    }
}
