/* Tests feature levels in the store, using the next release's levels (tests/next/next_levels.c). The cluster is raised
 * to a level only once, and members of an older release cannot apply that command. */

#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/model.h"
#include "store/cluster/feature_level.h"
#include "store/operations/command_validate.h"
#include "tests/next/next.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

static struct command raise_to(uint32_t level, const char *left_behind)
{
    struct command command = fixture_about(COMMAND_SET_FEATURE_LEVEL, 0, "user:ops");
    command.set_feature_level.feature_level = level;
    command.set_feature_level.points_to_fence = slice_str(left_behind);
    return command;
}

static struct command register_at(const char *id, uint64_t instance, uint32_t level)
{
    struct command command = fixture_register(id, instance, SCOPE);
    command.register_point.feature_level = level;
    return command;
}

static bool is_fenced(const struct store *store, uint64_t instance)
{
    struct point point;
    expect(store_point_get(store, fixture_random_id(instance), &point));
    return point.fenced;
}

Test(feature_level, a_level_is_raised_once_and_stays)
{
    fixture_use_level(THIS_LEVEL);
    struct store *store = fixture_store(NULL);
    struct command by_another = raise_to(NEXT_LEVEL, "");
    struct points_log log;
    by_another.principal = slice_str("user:app1");
    expect_eq(store_level(store), THIS_LEVEL);
    expect_eq(fixture_apply(store, by_another, T0).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(fixture_apply(store, raise_to(NEXT_LEVEL + 1, ""), T0).error.code, LAPSE_OUT_OF_RANGE);
    points_apply_logged(store, raise_to(NEXT_LEVEL, ""), T0, &log);
    expect(log.n == 1 && log.types[0] == STORE_EVENT_LEVEL_RAISED);
    expect_eq(store_level(store), NEXT_LEVEL);
    expect_eq(fixture_apply(store, raise_to(NEXT_LEVEL, ""), T0).error.code, LAPSE_ALREADY_EXISTS);
    expect_eq(fixture_apply(store, raise_to(LEVEL_FIRST, ""), T0).error.code, LAPSE_OUT_OF_RANGE);
    points_finish(store);
}

Test(feature_level, outdated_points_must_be_upgraded_or_excluded_by_name)
{
    fixture_use_level(THIS_LEVEL);
    struct store *store = fixture_store(NULL);
    fixture_must(store, register_at("new", 1, NEXT_LEVEL), T0);
    fixture_must(store, register_at("old", 2, THIS_LEVEL), T0);
    fixture_must(store, register_at("forgotten", 3, THIS_LEVEL), T0);
    struct store_outcome refused = fixture_apply(store, raise_to(NEXT_LEVEL, "forgotten"), T0);
    expect_eq(refused.error.code, LAPSE_FAILED_PRECONDITION);
    expect(strstr(refused.error.message, "old") != NULL && strstr(refused.error.message, "forgotten") == NULL);
    expect_eq(fixture_apply(store, raise_to(NEXT_LEVEL, "forgotten nobody"), T0).error.code, LAPSE_NOT_FOUND);
    fixture_must(store, register_at("old", 4, NEXT_LEVEL), T0);
    fixture_must(store, raise_to(NEXT_LEVEL, "forgotten new"), T0);
    expect(is_fenced(store, 3));
    expect(!is_fenced(store, 1) && !is_fenced(store, 4));
    expect_eq(fixture_apply(store, register_at("forgotten", 5, THIS_LEVEL), T0).error.code, LAPSE_PERMISSION_DENIED);
    fixture_must(store, register_at("forgotten", 6, NEXT_LEVEL), T0);
    points_finish(store);
}

static uint32_t level_of(const struct command *command)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    expect(lapse_is_ok(command_encode(command, &bytes)));
    uint32_t level = level_of_command(buf_slice(&bytes));
    expect_eq(level_admits(THIS_LEVEL, buf_slice(&bytes), NULL).code == LAPSE_OK, level == LEVEL_FIRST);
    expect(lapse_is_ok(level_admits(NEXT_LEVEL, buf_slice(&bytes), NULL)));
    buf_free(&bytes);
    return level;
}

/* Returns the level of a REQUEST with one more field in the command itself, and one field in its terms. */
static uint32_t level_with_field(uint32_t number, uint32_t inner)
{
    struct buf bytes;
    buf_init(&bytes, 1024);
    struct wire_writer writer = wire_writer(&bytes);
    size_t request = wire_begin(&writer, DISK_COMMAND_REQUEST), terms = wire_begin(&writer, DISK_REQUEST_COMMAND_TERMS);
    wire_put_uint(&writer, inner, 1);
    wire_end(&writer, terms);
    wire_end(&writer, request);
    wire_put_uint(&writer, number, 1);
    uint32_t level = level_of_command(buf_slice(&bytes));
    buf_free(&bytes);
    return level;
}

Test(feature_level, a_command_needs_the_level_of_its_type_and_of_its_fields)
{
    struct command command = fixture_request(1);
    expect_eq(level_of(&command), LEVEL_FIRST);
    command = raise_to(NEXT_LEVEL, "");
    expect_eq(level_of(&command), LEVEL_FIRST);
    expect_eq(level_of_field(&layout_disk_command, COMMAND_RESOLVE_EXPOSURE), LEVEL_FIRST);
    expect_eq(level_of_field(&layout_disk_command, NEXT_NUMBER), NEXT_LEVEL);
    expect_eq(level_of_field(&layout_policy, NEXT_NUMBER), LEVEL_FIRST);
    const struct slice note = slice_of("\xC2\x07\x00", 3); /* The empty field NEXT_NUMBER. */
    expect_eq(level_of_command(note), NEXT_LEVEL);
    expect_eq(level_admits(THIS_LEVEL, note, NULL).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(level_admits(NEXT_LEVEL, note, NULL).code, LAPSE_OK);
    expect_eq(level_with_field(DISK_COMMAND_DOMAINS_REVISION, 1), LEVEL_FIRST);
    expect_eq(level_with_field(NEXT_NUMBER, 1), NEXT_LEVEL);
    expect_eq(level_with_field(DISK_COMMAND_DOMAINS_REVISION, 1000), NEXT_LEVEL);
}

/* A node receives a snapshot with a higher level than it supports. */
Test(feature_level, a_snapshot_of_an_unknown_level_is_newer_and_not_damaged)
{
    fixture_use_level(THIS_LEVEL);
    struct lapse_error error;
    struct store *store = fixture_store(NULL);
    level_set((struct store *)store, NEXT_LEVEL + 1);
    struct buf bytes = fixture_snapshot(store, 1u << 20);
    expect_null(fixture_restore(buf_slice(&bytes), 4096, NULL, &error));
    expect_eq(error.code, LAPSE_FAILED_PRECONDITION);
    expect(strstr(error.message, "upgrade this node first") != NULL, "%s", error.message);
    buf_free(&bytes);
    store_free(store);
}

Test(feature_level, a_store_is_neither_restored_nor_initialized_below_the_oldest_level)
{
    const struct command init = {.type = COMMAND_INIT,
                                 .init = {.epoch = 1,
                                          .cluster = slice_str("old"),
                                          .first_operator = slice_str("user:ops"),
                                          .feature_level = LEVEL_OLDEST - 1}};
    struct lapse_error error;
    struct store *store = fixture_store(NULL);
    level_set(store, LEVEL_OLDEST - 1);
    struct buf bytes = fixture_snapshot(store, 1u << 20);
    expect_null(fixture_restore(buf_slice(&bytes), 4096, NULL, &error));
    expect_eq(error.code, LAPSE_FAILED_PRECONDITION);
    expect(strstr(error.message, "run `lapse cluster upgrade`") != NULL, "%s", error.message);
    buf_free(&bytes);
    store_free(store);
    store = store_new(NULL);
    expect_eq(fixture_apply(store, init, T0).error.code, LAPSE_OUT_OF_RANGE);
    store_free(store);
}

/* --- cluster settings --------------------------------------------------------------------------------------------- */

Test(feature_level, the_distant_nodes_flag_is_permanent)
{
    struct store *store = fixture_store(NULL);
    const struct command far = {.type = COMMAND_ALLOW_DISTANT_NODES};
    struct command by_somebody = far;
    struct lapse_error error;
    by_somebody.principal = slice_str("user:ops");
    expect_eq(fixture_apply(store, by_somebody, T0).error.code, LAPSE_PERMISSION_DENIED);
    expect(!store_has_distant_nodes(store));
    struct store_digest before = store_digest(store);
    fixture_must(store, far, T0);
    expect(store_has_distant_nodes(store));
    struct store_digest after = store_digest(store);
    expect_neq(memcmp(&before, &after, sizeof before), 0);
    fixture_must(store, far, T0); /* A retry by a leader that did not learn the first result. */
    struct store_digest again = store_digest(store);
    expect_eq(memcmp(&again, &after, sizeof again), 0);
    struct buf bytes = fixture_snapshot(store, 100);
    struct store *restored = fixture_restore(buf_slice(&bytes), 100, NULL, &error);
    expect(restored != NULL && store_has_distant_nodes(restored));
    store_free(restored);
    buf_free(&bytes);
    store_free(store);
}

Test(feature_level, the_leader_preference_lasts_until_the_next_epoch)
{
    struct store *store = fixture_store(NULL);
    struct command prefer = {.type = COMMAND_PREFER_LEADER,
                             .principal = slice_str("user:req1"),
                             .prefer_leader.preference = slice_str("\n\2\10\3\n\2\10\1")};
    struct lapse_error error;
    expect_eq(fixture_apply(store, prefer, T0).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(store_preference(store).n_nodes, 0);
    prefer.principal = slice_str("user:ops");
    expect_eq(fixture_must(store, prefer, T0 + 5).n_events, 1);
    struct buf bytes = fixture_snapshot(store, 100);
    struct store *restored = fixture_restore(buf_slice(&bytes), 100, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    const struct leader_preference kept = store_preference(restored);
    expect(kept.n_nodes == 2 && kept.nodes[0].id == 3 && kept.nodes[1].id == 1 && kept.set_ms == T0 + 5);
    fixture_must(restored,
                 (struct command){.type = COMMAND_BEGIN_EPOCH,
                                  .begin_epoch = {.epoch = 1ull << 32, .reason = slice_str("restored")}},
                 T0 + 6);
    expect_eq(store_preference(restored).n_nodes, 0);

    /* A duplicate node, node 0, and a time supplied by the caller. */
    const struct slice wrong[] = {slice_str("\n\2\10\3\n\2\10\3"), slice_of("\n\0", 2), slice_str("\n\2\10\3\20\1")};
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++) {
        prefer.prefer_leader.preference = wrong[i];
        expect_eq(command_validate(&prefer, &error).code, LAPSE_INVALID_ARGUMENT, "%zu", i);
    }
    prefer.prefer_leader.preference = (struct slice){0};
    fixture_must(store, prefer, T0 + 6);
    expect_eq(store_preference(store).n_nodes, 0);
    store_free(restored);
    buf_free(&bytes);
    store_free(store);
}
