/* Measures the size of active grants, in the store's memory and in a snapshot. It uses no I/O.
 *
 *   store-bench [--grants N]
 *
 * Each grant has about 120 bytes of strings. Half are shared with other grants (subject, requester, resource, action,
 * policy), and half are unique (a justification). Each request has a request key, so the idempotency table is as full
 * as possible. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/policy/policy.h"
#include "store/store.h"

#define START_MS 1767225600000LL
#define DEADLINE_MS (START_MS + 3600 * 1000)
#define SUBJECTS 20000u
#define RESOURCES 2000u

/* Storage for a command's slices. */
struct strings {
    char subject[40], resource[40], justification[80];
};

static struct grant_id id_of(uint64_t i)
{
    uint8_t random[10];
    /* A bijection of i, which looks random but is reproducible. */
    uint64_t mixed = i * 0x9E3779B97F4A7C15ULL;
    memcpy(random, &mixed, 8);
    random[8] = random[9] = 0;
    return grant_id_make(START_MS + (int64_t)(i / 1000), random);
}

static struct request_key key_of(uint64_t i)
{
    struct request_key key;
    uint64_t words[2] = {i * 0xD6E8FEB86659FD93ULL + 1, COMMAND_REQUEST + (i << 8)};
    memcpy(key.bytes, words, sizeof key.bytes);
    return key;
}

static struct command build_request(uint64_t i, struct strings *strings)
{
    struct command command = {.type = COMMAND_REQUEST};
    (void)snprintf(strings->subject, sizeof strings->subject, "user:dev%05u@example.com",
                   (unsigned)(i * 7919 % SUBJECTS));
    (void)snprintf(strings->resource, sizeof strings->resource, "db/prod/orders-%04u",
                   (unsigned)(i * 104729 % RESOURCES));
    (void)snprintf(strings->justification, sizeof strings->justification,
                   "restore order %09llu for a customer, see the ticket", (unsigned long long)i);
    command.key = key_of(i);
    command.principal = slice_str(strings->subject);
    command.request.grant = id_of(i);
    command.request.terms.subject = command.principal;
    command.request.terms.resource = slice_str(strings->resource);
    command.request.terms.actions[0] = slice_str("read");
    command.request.terms.n_actions = 1;
    command.request.terms.justification = slice_str(strings->justification);
    command.request.terms.policy = slice_str("prod-read");
    command.request.terms.deadline_ms = DEADLINE_MS;
    return command;
}

static void ignore_event(void *arg, const struct store_event *event)
{
    (void)arg, (void)event;
}

/* Applies the command, and exits if the store rejects it. */
static void apply_command(struct store *store, struct command command, int64_t time_ms)
{
    struct store_outcome outcome;
    command.domains_revision = store_local_domains(store)->revision;
    store_apply(store, &command, time_ms, ignore_event, NULL, &outcome);
    if (outcome.error.code == LAPSE_OK)
        return;
    fprintf(stderr, "store-bench: command %d was rejected: %s\n", (int)command.type, outcome.error.message);
    exit(1);
}

static void set_roles(struct store *store, const char *member, uint32_t roles)
{
    struct command command = {.type = COMMAND_SET_ROLES, .principal = slice_str("user:root"), .set_roles.roles = roles};
    command.set_roles.member = slice_str(member);
    apply_command(store, command, START_MS);
}

/* Applies a policy with one rule that matches every request. */
static void open_policy(struct store *store, const char *name)
{
    struct slice all = slice_str("*");
    struct policy_rule rule = {
        .name = slice_str("all"), .requesters = {&all, 1}, .subjects = {&all, 1}, .resources = {&all, 1}};
    struct policy policy = {.name = slice_str(name), .rules = &rule, .n_rules = 1};
    struct command command = {.type = COMMAND_APPLY_POLICY, .principal = slice_str("user:root")};
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(policy_encode(&policy, &bytes)));
    command.apply_policy.policy = buf_slice(&bytes);
    apply_command(store, command, START_MS);
    buf_free(&bytes);
}

static struct store *new_store(void)
{
    struct store *store = store_new(&(struct store_options){.ended_grants_max = 4000000});
    struct command init = {.type = COMMAND_INIT,
                           .init = {.epoch = 1, .feature_level = LEVEL_OLDEST, .cluster = slice_str("bench")}};
    init.init.first_operator = slice_str("user:root");
    apply_command(store, init, START_MS);
    set_roles(store, "user:dev*", ROLE_REQUESTER);
    set_roles(store, "user:oncall", ROLE_APPROVER);
    open_policy(store, "prod-read");
    return store;
}

static void create_grants(struct store *store, uint64_t n)
{
    struct strings strings;
    for (uint64_t i = 0; i < n; i++)
        apply_command(store, build_request(i, &strings), START_MS + (int64_t)(i / 1000));
    for (uint64_t i = 0; i < n; i++) {
        struct command approval = {.type = COMMAND_APPROVE, .principal = slice_str("user:oncall")};
        command_set_grant(&approval, id_of(i));
        apply_command(store, approval, START_MS + (int64_t)(n / 1000));
    }
}

static uint64_t measure_snapshot_bytes(struct store *store)
{
    struct store_view *view = store_freeze(store);
    struct buf snapshot;
    buf_init(&snapshot, 1ULL << 32);
    for (bool done = false; !done;)
        CHECK(lapse_is_ok(store_view_read(view, LIMIT_SNAPSHOT_CHUNK, &snapshot, &done)));
    uint64_t bytes = snapshot.len;
    buf_free(&snapshot);
    store_view_free(view);
    return bytes;
}

int main(int argc, char **argv)
{
    uint64_t n = 1000000;
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--grants") == 0 && i + 1 < argc) {
            n = strtoull(argv[++i], NULL, 10);
        } else {
            fprintf(stderr, "usage: %s [--grants N]\n", argv[0]);
            return 2;
        }
    }
    if (n < 1000 || n > 3000000) {
        fprintf(stderr, "%s: --grants must be from 1000 to 3000000\n", argv[0]);
        return 2;
    }
    struct store *store = new_store();
    struct store_counts counts;
    create_grants(store, n);
    store_counts(store, &counts);
    printf("memory per grant, by the store's own accounting: %.1f bytes\n", (double)counts.bytes / (double)n);
    printf("snapshot: %.1f MB\n", (double)measure_snapshot_bytes(store) / 1e6);
    store_free(store);
    return 0;
}
