/* Shared by the tests of policies in the store. */
#ifndef LAPSE_TESTS_UNIT_STORE_STORE_POLICY_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_STORE_POLICY_FIXTURE_H

#include "tests/unit/proto/policy/policy_fixture.h"
#include "tests/unit/store/store_fixture.h"

/* The events of one command. The test frees `policy`. */
struct event_log {
    enum store_event_type types[64];
    uint32_t n;
    struct buf policy; /* The policy in the last policy event. */
};
struct store_outcome fixture_apply_logged(struct store *store, struct command command, int64_t time_ms,
                                          struct event_log *emitted);

/* Returns a command by user:ops that applies the policy. Its bytes are valid until the next call. */
struct command fixture_applying(const struct policy *policy);
struct command fixture_removing(const char *name);
/* Returns the policy "p". Its only rule "r", stored in `rule`, lets user:req* request any resource for any subject. */
struct policy fixture_open_policy(struct policy_rule *rule);

/* Returns the grant `number`, which must exist. */
struct grant fixture_get(const struct store *store, uint64_t number);

#endif
