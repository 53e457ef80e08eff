/* Builds AI agents and their tasks for store tests. A task is a group of grants that share one budget. */
#ifndef LAPSE_TESTS_UNIT_STORE_TASKS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_TASKS_FIXTURE_H

#include "store/state/internal.h"
#include "tests/unit/store/logins_fixture.h"
#include "tests/unit/store/store_policy_fixture.h"
#include "tests/unit/store/points_fixture.h"

#define AGENT "spiffe://a/agent"
#define HELPER "spiffe://a/helper1"
#define HELPER2 "spiffe://a/helper2"
#define MINUTE_MS 60000

/* Returns a store in which any principal may request access for itself and for helpers, under these rules:
 *
 *   mcp/db/drop    denied                     purpose destroy, if `purposes`
 *   mcp/db/wipe    automatic                  purpose destroy
 *   mcp/db/read    automatic                  purpose read
 *   mcp/db/ask     needs an approver          with the budget
 *   mcp/db/inner   automatic, within a task
 *   mcp/work/...   automatic                  with the budget
 *   db/...         automatic
 */
struct store *tasks_store(struct task_budget budget, bool purposes);

/* Returns a one-minute request by `who` for `subject`, or for `who` if `subject` is NULL. */
struct command task_request(uint64_t number, const char *who, const char *subject, const char *resource);
/* Like task_request, but derives the grant from the grant `parent`. */
struct command task_delegate(uint64_t number, uint64_t parent, const char *who, const char *subject);
struct command task_use(uint64_t number, uint32_t count);
/* Applies the command, which must succeed, and returns the grant that it creates. */
struct grant task_create_grant(struct store *store, struct command command, int64_t time_ms);
/* Returns the task `number`, which must exist. */
struct task task_numbered(const struct store *store, uint64_t number);
bool task_has(const struct grant *grant, uint64_t number);
/* Expects the command to fail with `code` and a message that contains `says`. */
struct store_outcome task_refuses(struct store *store, struct command command, int64_t time_ms, enum lapse_code code,
                                  const char *says);
/* Runs all timers that are due at `time_ms`. */
void tasks_advance(struct store *store, int64_t time_ms);
/* Frees the store and returns a store restored from its snapshot. */
struct store *tasks_restored(struct store *store);

#endif
