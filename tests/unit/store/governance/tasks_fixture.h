/* Agents and their tasks, for tests of the store. */
#ifndef LAPSE_TESTS_UNIT_STORE_GOVERNANCE_TASKS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_GOVERNANCE_TASKS_FIXTURE_H

#include "store/state/internal.h"
#include "tests/unit/store/governance/logins_fixture.h"
#include "tests/unit/store/governance/store_policy_fixture.h"
#include "tests/unit/store/points_fixture.h"

#define AGENT "spiffe://a/agent"
#define HELPER "spiffe://a/helper1"
#define HELPER2 "spiffe://a/helper2"
#define MINUTE_MS 60000

/* Everybody may request, for themselves and for helpers, and gets at once what a rule allows:
 *
 *   mcp/db/drop    denied                   purpose destroy, if `purposes`
 *   mcp/db/wipe    at once                  purpose destroy
 *   mcp/db/read    at once                  purpose read
 *   mcp/db/ask     by an approver           with the budget
 *   mcp/db/inner   at once, within a task
 *   mcp/work/...   at once                  with the budget
 *   db/...         at once */
struct store *tasks_store(struct task_budget budget, bool purposes);

/* A request of `who` for `subject` (NULL: for themselves), for a minute. */
struct command task_ask(uint64_t number, const char *who, const char *subject, const char *resource);
/* The same, derived from the grant `parent`. */
struct command task_pass_on(uint64_t number, uint64_t parent, const char *who, const char *subject);
struct command task_use(uint64_t number, uint32_t count);
/* The grant that the command makes, which must take effect. */
struct grant task_got(struct store *store, struct command command, int64_t time_ms);
/* There must be one. */
struct task task_numbered(const struct store *store, uint64_t number);
bool task_has(const struct grant *grant, uint64_t number);
/* The command must fail with this code, and with these words in its message. */
struct store_outcome task_refuses(struct store *store, struct command command, int64_t time_ms, enum lapse_code code,
                                  const char *says);
/* Does all that is due until then. */
void tasks_advance(struct store *store, int64_t time_ms);
/* Frees the store, and returns the one that its snapshot gives. */
struct store *tasks_restored(struct store *store);

#endif
