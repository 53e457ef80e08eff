/* Commands about power over Lapse itself, for tests of the store. Their values are valid for the next few commands. */
#ifndef LAPSE_TESTS_UNIT_STORE_GOVERNANCE_POWER_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_GOVERNANCE_POWER_FIXTURE_H

#include "proto/grant/lock.h"
#include "proto/policy/power.h"
#include "tests/unit/store/governance/governed_fixture.h"
#include "tests/unit/store/governance/logins_fixture.h"

#define DAY_MS (24LL * HOUR_MS)
#define ALL_ROLES "lapse/roles/approver lapse/roles/auditor lapse/roles/operator"

/* fixture_store() with the issuer "corp". Everybody may request the three roles, and all else, with one
 * approver. */
struct store *power_store(void);
/* The same command from another caller. */
struct command sent_by(const char *principal, struct command command);
/* A request for oneself, for an hour. */
struct command ask_for_role(uint64_t number, const char *principal, uint32_t role);
/* These are by user:ops. A negative time counts from the command's. */
struct command give_term(const char *member, uint32_t roles, int64_t expires_ms);
struct command lock_on(enum lock_kind kind, const char *target, int64_t until_ms);
struct command lift_lock(const char *name);
struct command offboard_one(const char *member);
/* `resource` NULL: all. */
struct command start_campaign_on(const char *name, const char *resource, int64_t due_ms);
/* Does all that is due. */
void catch_up_to(struct store *store, int64_t now_ms);
/* Of POWER_ROLES, with a certificate that isn't a login's. */
uint32_t power_at(const struct store *store, const char *principal, int64_t now_ms);
/* Its member is empty when there is none. */
struct role_expiry term_for(const struct store *store, const char *member);
/* A store made from this one's snapshot. */
struct store *restored_from(struct store *store);

#endif
