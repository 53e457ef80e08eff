/* A company for the mover tests. Its users are user:p0, user:p1 and so on. They all have the requester role through the
 * prefix "user:p*". Its policy "p" sets revoke_disallowed and has these rules:
 *
 *   db    for group:dba and group:ops, also for others    automatic; may be delegated to any subject
 *   web   for users with an eligibility                   automatic
 *   log   for group:ops; outlives its basis               automatic
 *   hr    for group:dba                                   one approver
 *   team  by any user for the members of group:dba        automatic
 */
#ifndef LAPSE_TESTS_UNIT_STORE_MOVERS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_MOVERS_FIXTURE_H

#include "tests/unit/store/logins_fixture.h"

enum { DBA = 1, ENG = 2, OPS = 4 }; /* Groups, as bit flags. */

/* Returns a store in which one change may automatically revoke the access of at most `most` users. The first `people`
 * users (fewer than 100) are logged in and belong to `groups`. */
struct store *movers_store(uint32_t most, uint32_t people, uint32_t groups);
/* Returns the user's name, which is valid until the program exits. */
const char *movers_person(uint32_t person);
/* Returns a LOG_IN or RENEW_LOGIN command with these groups. */
struct command movers_groups(enum command_type type, uint32_t person, uint32_t groups);
/* Returns the command that applies the policy. `databases` is the resource pattern of the rule "db", and `dba` is its
 * first group. With `for_all`, any user may also request any resource from an approver. */
struct command movers_policy(const char *databases, const char *dba, bool for_all);
/* Returns the user's request for two hours of access for themselves, made with their login. */
struct command movers_request(uint64_t number, uint32_t person, const char *resource);
struct command movers_eligibility(const char *name, const char *member, const char *resource, int64_t expires_ms);
/* Returns a command by user:ops about the object `name`. */
struct command movers_named(enum command_type type, const char *name);
struct command movers_limit(uint32_t most);

#endif
