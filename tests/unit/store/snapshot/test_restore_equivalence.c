/* A store that was restored from a snapshot must behave like one that never was, with the same results, events, chain
 * heads and digests for all commands. Governance matters most, since most of its data is derived from objects.
 *
 * Random commands of all types are applied to a store and its twin. Occasionally the twin is frozen, and its snapshot
 * is read several commands later. The restored store receives the commands that it missed, and replaces the twin.
 *
 * The value space is small so that commands conflict: few names (some for the same person), few resources, and
 * durations of a few milliseconds. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/command/event_types.h"
#include "proto/command/levels.h"
#include "proto/grant/lock.h"
#include "store/lookup/limits.h"
#include "store/lookup/rules.h"
#include "store/state/apply.h"
#include "tests/unit/store/random_commands.h"
#include "tests/unit/store/last_operator.h"
#include "tests/unit/unit.h"

#define MISSED_MAX 400u
#define KINDS (COMMAND_LAST + 1)
#define BURST 2300u /* More grants than one command can revoke. */

struct missed {
    struct buf bytes;
    int64_t time_ms;
};

struct world {
    struct store *store, *twin;
    struct random_commands commands;
    uint64_t seed;
    struct store_view *view; /* Frozen view of the twin. */
    struct missed missed[MISSED_MAX];
    uint32_t n_missed, read_at;
    struct chain_head head, twin_head;
    uint32_t done[KINDS]; /* commands that took effect */
    uint32_t n_restored;
};

/* The limits are small enough that one requester exceeds its quota, and that ended grants are removed early. */
static const struct store_options options = {.ended_grants_max = 1000,
                                             .ended_retention_ms = 300,
                                             .requester_bytes_max = 16 * 1024,
                                             .ended_bytes_max = 256 * 1024};

/* --- both stores -------------------------------------------------------------------------------------------------- */

static struct event_types told;

static void keep_head(void *arg, const struct store_event *event)
{
    event_types_add(&told, event->type);
    *(struct chain_head *)arg = *event->head;
}

static void remember_command(struct world *world, const struct command *command)
{
    CHECK(world->n_missed < MISSED_MAX);
    struct missed *missed = &world->missed[world->n_missed++];
    missed->time_ms = world->commands.now_ms;
    buf_init(&missed->bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = command_encode(command, &missed->bytes);
    CHECK(lapse_is_ok(result));
}

static void compare_stores(const struct world *world, const struct command *command, const struct store_outcome *a,
                           const struct store_outcome *b)
{
    unsigned long long seed = world->seed;
    int type = command->type;
    expect_eq(a->error.code, b->error.code, "seed %llu: command %d: %s, %s", seed, type, a->error.message,
              b->error.message);
    expect_str_eq(a->error.message, b->error.message, "seed %llu: command %d", seed, type);
    expect(a->revision == b->revision && a->time_ms == b->time_ms && a->n_events == b->n_events &&
               a->repeated == b->repeated && grant_id_compare(a->grant, b->grant) == 0,
           "seed %llu: command %d has another outcome", seed, type);
    expect_eq(memcmp(&world->head, &world->twin_head, sizeof world->head), 0,
              "seed %llu: command %d emits different events", seed, type);
    expect(fixture_same_digest(world->store, world->twin), "seed %llu: command %d: digests differ", seed, type);
    expect_eq(store_next_due_ms(world->store), store_next_due_ms(world->twin), "seed %llu: command %d", seed, type);
}

static bool is_a_callers(enum command_type type)
{
    return type != COMMAND_ADVANCE && type != COMMAND_RECORD_RECEIPTS && type != COMMAND_DEREGISTER_POINT &&
           type != COMMAND_SET_WEBHOOK_CURSOR && type != COMMAND_ALLOW_DISTANT_NODES &&
           type != COMMAND_RECORD_CLOCK_OFFSET && type != COMMAND_RECORD_SETTLED_REVISION &&
           type != COMMAND_RECORD_MEMBERS;
}

/* Predicts the effect of a command before it is applied. The prediction must not change the store. */
static bool predict_outcome(struct world *world, const struct command *command, struct store_outcome *foreseen)
{
    struct store_digest before = store_digest(world->store);
    if (!is_a_callers(command->type))
        return true;
    bool would = store_would_change(world->store, command, world->commands.now_ms, foreseen);
    struct store_digest after = store_digest(world->store);
    expect_eq(memcmp(&before, &after, sizeof before), 0, "seed %llu: the dry run of command %d changed the store",
              (unsigned long long)world->seed, command->type);
    return would;
}

static void compare_foreseen(const struct world *world, const struct command *command, bool would,
                             const struct store_outcome *foreseen, const struct store_outcome *outcome)
{
    unsigned long long seed = world->seed;
    if (!is_a_callers(command->type))
        return;
    /* Some commands change state without an event. An empty use batch advances the time up to which the point's use
     * records are complete. A catalog has no event, and an exposure report may change only its version. */
    bool is_silent = (command->type == COMMAND_RECORD_USE || command->type == COMMAND_SET_CATALOG ||
                      command->type == COMMAND_REPORT_EXPOSURES || command->type == COMMAND_RECORD_REPORTS) &&
                     outcome->error.code == LAPSE_OK && !outcome->repeated;
    expect_eq(would, outcome->n_events > 0 || is_silent, "seed %llu: command %d: %s", seed, command->type,
              outcome->error.message);
    if (would)
        return;
    expect_str_eq(foreseen->error.message, outcome->error.message, "seed %llu: command %d", seed, command->type);
    expect(foreseen->error.code == outcome->error.code && foreseen->revision == outcome->revision &&
               foreseen->time_ms == outcome->time_ms && foreseen->repeated == outcome->repeated &&
               foreseen->rejected_reports == outcome->rejected_reports &&
               grant_id_compare(foreseen->grant, outcome->grant) == 0,
           "seed %llu: command %d has another outcome than was foreseen", seed, command->type);
}

static enum lapse_code apply_to_both(struct world *world, const struct command *command)
{
    struct store_outcome outcome, twin;
    if (world->view != NULL)
        remember_command(world, command);
    uint64_t revision = store_revision(world->store);
    struct store_outcome foreseen;
    bool would = predict_outcome(world, command, &foreseen);
    bool had_operator = fixture_has_operator(world->store);
    store_apply(world->store, command, world->commands.now_ms, keep_head, &world->head, &outcome);
    expect(!had_operator || fixture_has_operator(world->store), "seed %llu: command %d removes the last operator",
           (unsigned long long)world->seed, command->type);
    compare_foreseen(world, command, would, &foreseen, &outcome);
    store_apply(world->twin, command, world->commands.now_ms, keep_head, &world->twin_head, &twin);
    compare_stores(world, command, &outcome, &twin);
    bool may_record = command->type == COMMAND_REQUEST && store_object_at(world->store, OBJECT_TASK, 0) != NULL;
    if (outcome.error.code != LAPSE_OK)
        expect_eq(store_revision(world->store), revision + (may_record && outcome.n_events == 1),
                  "seed %llu: command %d was rejected, but emitted an event", (unsigned long long)world->seed,
                  command->type);
    if (outcome.error.code == LAPSE_OK && !outcome.repeated) {
        world->done[command->type]++;
        random_command_done(&world->commands, command);
    }
    return outcome.error.code;
}

static void freeze_store(struct world *world)
{
    if (world->view != NULL)
        return;
    world->view = store_freeze(world->twin);
    world->read_at = random_pick(&world->commands, MISSED_MAX - 100);
}

static struct buf read_view(struct world *world)
{
    struct buf bytes;
    bool done = false;
    buf_init(&bytes, 1u << 30);
    while (!done)
        expect(lapse_is_ok(store_view_read(world->view, 5000, &bytes, &done)));
    store_view_free(world->view);
    world->view = NULL;
    return bytes;
}

static void catch_up(struct world *world, struct store *store)
{
    for (uint32_t i = 0; i < world->n_missed; i++) {
        struct command command;
        struct store_outcome outcome;
        lapse_result result = command_decode(buf_slice(&world->missed[i].bytes), &command);
        CHECK(lapse_is_ok(result));
        store_apply(store, &command, world->missed[i].time_ms, keep_head, &world->twin_head, &outcome);
        buf_free(&world->missed[i].bytes);
    }
    world->n_missed = 0;
}

static void restore_twin(struct world *world)
{
    struct lapse_error error = {0};
    if (world->view == NULL || world->n_missed < world->read_at)
        return;
    struct buf bytes = read_view(world);
    struct store *restored = fixture_restore(buf_slice(&bytes), 5000, &options, &error);
    expect_not_null(restored, "seed %llu: %s", (unsigned long long)world->seed, error.message);
    struct buf again = fixture_snapshot(restored, 5000);
    expect(slice_equal(buf_slice(&bytes), buf_slice(&again)), "seed %llu", (unsigned long long)world->seed);
    buf_free(&bytes);
    buf_free(&again);
    catch_up(world, restored);
    expect(fixture_same_digest(world->store, restored),
           "seed %llu: replaying the missed commands gives a different state", (unsigned long long)world->seed);
    store_free(world->twin);
    world->twin = restored;
    world->n_restored++;
}

/* --- a run -------------------------------------------------------------------------------------------------------- */

static void lift_lock(struct world *world, enum lock_kind kind, const char *target)
{
    char name[LOCK_NAME_SIZE];
    const struct command command = {
        .type = COMMAND_UNLOCK,
        .principal = slice_str("user:ops"),
        .unlock = {.name = lock_name(kind, slice_str(target), name), .reason = slice_str("needed")}};
    (void)apply_to_both(world, &command);
}

/* Creates enough requests for one person that a bulk revocation needs several commands and others queue behind it. That
 * bulk revocation is often triggered by a policy that no longer allows the grants. */
static void request_burst(struct world *world)
{
    struct command roles = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_REQUESTER};
    roles.set_roles.member = slice_str("user:dev0");
    (void)apply_to_both(world, &roles);
    lift_lock(world, LOCK_SUBJECT, "user:dev0");
    lift_lock(world, LOCK_RESOURCE, "web/shop");
    lift_lock(world, LOCK_RESOURCE, "web/*");
    lift_lock(world, LOCK_RESOURCE, "*");
    for (uint32_t i = 0; i < BURST; i++) {
        struct command command = fixture_request(++world->commands.n_grants);
        command.principal = command.request.terms.subject = slice_str("user:dev0");
        command.request.terms.resource = slice_str("web/shop");
        command.request.terms.duration_ms = 400;
        (void)apply_to_both(world, &command);
    }
    for (int i = 0; i < 4; i++) {
        const struct command change = random_policy(&world->commands);
        (void)apply_to_both(world, &change);
    }
}

/* Removes a role from more users than the limit allows. The revocations then wait for confirmation (a hold), which the
 * random commands give or refuse. */
static void move_many(struct world *world)
{
    struct command roles = {.type = COMMAND_SET_ROLES,
                            .principal = slice_str("user:ops"),
                            .domains_revision = store_local_domains(world->store)->revision,
                            .set_roles = {.member = slice_str("spiffe://m/*"), .roles = ROLE_REQUESTER}};
    (void)apply_to_both(world, &roles);
    for (uint32_t i = 0; i <= LIMIT_MOVERS_DEFAULT; i++) {
        char name[16];
        struct command command = fixture_request(++world->commands.n_grants);
        (void)snprintf(name, sizeof name, "spiffe://m/%u", i);
        command.principal = command.request.terms.subject = slice_str(name);
        command.domains_revision = roles.domains_revision;
        (void)apply_to_both(world, &command);
    }
    roles.set_roles.roles = 0;
    (void)apply_to_both(world, &roles);
}

static void run_step(struct world *world)
{
    struct command command = random_command(&world->commands);
    command.domains_revision = store_local_domains(world->store)->revision - random_chance(&world->commands, 1);
    world->commands.now_ms += random_chance(&world->commands, 30) ? random_pick(&world->commands, 4) : 0;
    (void)apply_to_both(world, &command);
    if (random_pick(&world->commands, 700) == 0 && world->view == NULL)
        request_burst(world);
    if (random_pick(&world->commands, 200) == 0 && world->view == NULL)
        move_many(world);
    if (random_chance(&world->commands, 2))
        freeze_store(world);
    if (world->n_missed >= MISSED_MAX - 1)
        world->read_at = 0;
    restore_twin(world);
}

static void bind_roles(struct store *store, const char *member, uint32_t roles)
{
    struct command command = {.type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = roles};
    command.set_roles.member = slice_str(member);
    fixture_must(store, command, T0);
}

static struct store *new_store(void)
{
    struct store *store = fixture_store(&options);
    bind_roles(store, "user:dev*", ROLE_REQUESTER);
    bind_roles(store, "user:app*", ROLE_APPROVER);
    bind_roles(store, "spiffe://a/*", ROLE_REQUESTER);
    return store;
}

static void finish_run(struct world *world)
{
    struct command advance = fixture_advance(LIMIT_ADVANCE_BATCH);
    while (store_next_due_ms(world->store) <= world->commands.now_ms)
        (void)apply_to_both(world, &advance);
    world->read_at = 0;
    restore_twin(world);
    store_free(world->store);
    store_free(world->twin);
    random_commands_free(&world->commands);
}

/* Adds to `done` how many commands of each type took effect. */
static void run_seed(uint64_t seed, uint32_t steps, uint32_t done[KINDS])
{
    struct world *world = calloc(1, sizeof *world);
    world->seed = seed;
    random_commands_init(&world->commands, seed);
    /* Half of the runs start at the newest level. The others start at the oldest level, and may raise it. */
    fixture_use_level(seed % 2 == 0 ? level_newest() : LEVEL_OLDEST);
    world->commands.store = world->store = new_store();
    world->twin = new_store();
    for (uint32_t i = 0; i < steps; i++)
        run_step(world);
    finish_run(world);
    for (int type = 0; type < KINDS; type++)
        done[type] += world->done[type];
    expect(world->n_restored > 0);
    free(world);
}

Test(restore_equivalence, a_repeatedly_restored_store_behaves_like_one_that_never_was)
{
    const char *from = getenv("STORE_TWINS_SEED"), *count = getenv("STORE_TWINS_RUNS");
    uint64_t seed = from == NULL ? 1 : strtoull(from, NULL, 10), runs = count == NULL ? 24 : strtoull(count, NULL, 10);
    uint32_t done[KINDS] = {0};
    for (uint64_t i = 0; i < runs; i++)
        run_seed(seed + i, 4000, done);
    if (getenv("STORE_TWINS_SHOW") != NULL)
        for (int type = COMMAND_REQUEST; type < KINDS; type++)
            fprintf(stderr, "command %d: %u\n", type, done[type]);
    for (int type = COMMAND_REQUEST; type < KINDS; type++)
        expect(type == COMMAND_INIT || strcmp(command_type_name(type), "UNKNOWN") == 0 || done[type] > 0,
               "the runs are worth something: no command %d took effect", type);
    for (unsigned type = STORE_EVENT_TASK_STARTED; type <= STORE_EVENT_TASK_ENDED; type++)
        expect(event_types_have(told, type), "the runs are worth something: no event %u", type);
}

/* --- malformed objects -------------------------------------------------------------------------------------------- */

/* Returns false for the index entries, whose values are empty or unstructured. */
static bool is_decoded(enum object_kind kind)
{
    return kind != OBJECT_SCIM_MEMBER && kind != OBJECT_SCIM_KEY && kind != OBJECT_TASK_MEMBER;
}

/* Restores one snapshot for each object, in which only that object's value is malformed and the digest is correct.
 * Counts the rejected snapshots by the kind of the object. Frees the store, whose indexes become invalid. */
static void restore_each_object_malformed(struct store *store, uint32_t rejected[OBJECT_KINDS])
{
    uint32_t n_held;
    struct held_object **held = object_table_freeze(&store->objects, &n_held);
    for (enum object_kind kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++)
        for (uint32_t i = 0; is_decoded(kind) && i < store->objects.kinds[kind].n; i++) {
            const struct object *object = object_at(&store->objects, kind, i);
            struct object malformed = *object;
            struct lapse_error error;
            malformed.value = slice_str("\xFF");
            object_put(&store->objects, &store->digest, &malformed);
            struct buf bytes = fixture_snapshot(store, 1u << 20);
            expect_null(fixture_restore(buf_slice(&bytes), bytes.len, &options, &error), "kind %d", kind);
            expect(error.code == LAPSE_DATA_LOSS && strstr(error.message, "digest") == NULL, "%s", error.message);
            rejected[kind]++;
            buf_free(&bytes);
            object_put(&store->objects, &store->digest, object);
        }
    store_free(store);
    object_table_thaw(held, n_held);
}

/* Returns a kind whose objects are decoded and of which no object was rejected yet, or OBJECT_KINDS. */
static enum object_kind find_untested_kind(const uint32_t rejected[OBJECT_KINDS])
{
    enum object_kind kind = OBJECT_POLICY;
    while (kind < OBJECT_KINDS && (!is_decoded(kind) || rejected[kind] > 0))
        kind++;
    return kind;
}

/* The validation of one object must not decode another that has not been validated yet, because that would abort. */
Test(restore_equivalence, a_snapshot_with_a_malformed_object_is_rejected)
{
    uint32_t rejected[OBJECT_KINDS] = {0};
    for (uint64_t seed = 1; seed <= 30 || (seed <= 300 && find_untested_kind(rejected) != OBJECT_KINDS); seed++) {
        struct random_commands commands;
        struct store *store = new_store();
        random_commands_init(&commands, seed);
        commands.store = store;
        for (int i = 0; i < 1500; i++) {
            struct command command = random_command(&commands);
            struct store_outcome outcome;
            command.domains_revision = store_local_domains(store)->revision;
            commands.now_ms += random_chance(&commands, 30);
            store_apply(store, &command, commands.now_ms, NULL, NULL, &outcome);
            if (outcome.error.code == LAPSE_OK && !outcome.repeated)
                random_command_done(&commands, &command);
        }
        restore_each_object_malformed(store, rejected);
        random_commands_free(&commands);
    }
    expect_eq(find_untested_kind(rejected), OBJECT_KINDS, "no seed has created an object of this kind");
}
