/* Issuers and people who log in, for tests of the store. The values of commands are valid for the next few commands. */
#ifndef LAPSE_TESTS_UNIT_STORE_GOVERNANCE_LOGINS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_GOVERNANCE_LOGINS_FIXTURE_H

#include "base/bytes.h"
#include "proto/policy/account.h"
#include "tests/unit/store/store_fixture.h"

#define HOUR_MS 3600000

struct slice keep(const struct buf *value);
/* SHA-256 of a key, as far as the store can tell. */
struct slice key(uint8_t number);

struct command put_issuer(const char *name);
/* A login by "corp" that lasts 10 hours, unless it says otherwise. */
struct command word_of_issuer(enum command_type type, struct login login);
/* The same with one group, or none. The issuer's id for a person is their name. */
struct login login_of(const char *subject, uint8_t number, const char *group);
struct command log_in(const char *subject, uint8_t number, const char *group);
struct command log_out(const char *by, const char *whom);
struct command put_account(const char *by, const struct account *account);
struct command give_roles(const char *member, uint32_t roles);

/* Adds the SCIM sender "hr" for "corp", and returns its command that disables the account with this id. */
struct command scim_disable(struct store *store, const char *person);

/* fixture_store() with the issuer "corp". */
struct store *store_with_issuer(void);

/* The command must fail with this code, and with this word in its message. */
void expect_refused(struct store *store, struct command command, enum lapse_code code, const char *word);

#endif
