/* Builds issuers and logins for store tests. The encoded data in a command stays valid until a few more commands have
 * been built. */
#ifndef LAPSE_TESTS_UNIT_STORE_LOGINS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_LOGINS_FIXTURE_H

#include "base/bytes.h"
#include "proto/policy/account.h"
#include "tests/unit/store/store_fixture.h"

#define HOUR_MS 3600000

struct slice keep(const struct buf *value);
/* Returns 32 bytes that the store treats as the SHA-256 of a key. */
struct slice key(uint8_t number);

struct command put_issuer(const char *name);
/* Returns a command for a login through the issuer "corp". It lasts 10 hours unless `login` specifies otherwise. */
struct command issuer_command(enum command_type type, struct login login);
/* Returns a login with one group or none. The issuer's ID for the user is the user's name. */
struct login login_of(const char *subject, uint8_t number, const char *group);
struct command log_in(const char *subject, uint8_t number, const char *group);
struct command log_out(const char *by, const char *whom);
struct command put_account(const char *by, const struct account *account);
struct command give_roles(const char *member, uint32_t roles);

/* Adds the SCIM client "hr" for "corp", and returns its command that disables the account with this ID. */
struct command scim_disable(struct store *store, const char *person);

/* Returns fixture_store() with the issuer "corp". */
struct store *store_with_issuer(void);

/* Expects the command to fail with `code` and a message that contains `word`. */
void expect_refused(struct store *store, struct command command, enum lapse_code code, const char *word);

#endif
