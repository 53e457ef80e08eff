/* Builds commands about admin roles for store tests. The encoded data in a command stays valid until a few more
 * commands have been built. */
#ifndef LAPSE_TESTS_UNIT_STORE_ADMIN_ROLES_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_ADMIN_ROLES_FIXTURE_H

#include "proto/grant/lock.h"
#include "proto/policy/admin_roles.h"
#include "tests/unit/store/governed_fixture.h"
#include "tests/unit/store/logins_fixture.h"

#define DAY_MS (24LL * HOUR_MS)
#define ALL_ROLES "lapse/roles/approver lapse/roles/auditor lapse/roles/operator"

/* Returns fixture_store() with the issuer "corp". Any user may request the roles in ALL_ROLES, or any other resource,
 * with one approver. */
struct store *admin_roles_store(void);
/* Returns the command with `principal` as its caller. */
struct command sent_by(const char *principal, struct command command);
/* Returns the principal's request to hold the role for an hour. */
struct command request_role(uint64_t number, const char *principal, uint32_t role);
/* These functions return commands by user:ops. A negative time specifies an offset from the command's time. */
struct command give_roles_until(const char *member, uint32_t roles, int64_t expires_ms);
struct command lock_on(enum lock_kind kind, const char *target, int64_t until_ms);
struct command lift_lock(const char *name);
struct command offboard_one(const char *member);
/* A NULL `resource` selects all resources. */
struct command start_campaign_on(const char *name, const char *resource, int64_t due_ms);
/* Runs all timers that are due at `now_ms`. */
void catch_up_to(struct store *store, int64_t now_ms);
/* Returns the principal's admin roles (ADMIN_ROLE_MASK) when it uses a certificate that is not from a login. */
uint32_t admin_roles_at(const struct store *store, const char *principal, int64_t now_ms);
/* Returns the member's role expiry. Its `member` field is empty if there is none. */
struct role_expiry role_expiry_of(const struct store *store, const char *member);
/* Returns a store restored from a snapshot of `store`. */
struct store *restored_from(struct store *store);

#endif
