/* A company for the tests of movers. Its people are user:p0, user:p1, ...; all of them have the role requester by the
 * prefix "user:p*". Its policy "p" says revoke_disallowed, and has these rules:
 *
 *   db    for group:dba and group:ops, also for others    at once; may be passed on to anybody
 *   web   for whoever has an eligibility                  at once
 *   log   for group:ops; outlives its basis               at once
 *   hr    for group:dba                                   one approver
 *   team  by anybody for the people of group:dba          at once */
#ifndef LAPSE_TESTS_UNIT_STORE_GOVERNANCE_MOVERS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_GOVERNANCE_MOVERS_FIXTURE_H

#include "tests/unit/store/governance/logins_fixture.h"

enum { DBA = 1, ENG = 2, OPS = 4 }; /* groups, as bits */

/* A cause may end the access of `most` people. The first `people` (below 100) are logged in, in these groups. */
struct store *company(uint32_t most, uint32_t people, uint32_t groups);
/* The text is valid until the program ends. */
const char *company_person(uint32_t person);
/* LOG_IN or RENEW_LOGIN. */
struct command company_groups(enum command_type type, uint32_t person, uint32_t groups);
/* The policy; `databases` are the resources of its rule "db", and `dba` the first of its groups. With `for_all`
 * everybody may ask an approver for anything, too. */
struct command company_policy(const char *databases, const char *dba, bool for_all);
/* A request for two hours, by the person's login and for themselves. */
struct command company_request(uint64_t number, uint32_t person, const char *resource);
struct command company_eligibility(const char *name, const char *member, const char *resource, int64_t expires_ms);
/* By user:ops, about what has that name. */
struct command company_named(enum command_type type, const char *name);
struct command company_limit(uint32_t most);

#endif
