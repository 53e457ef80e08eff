#include "tests/unit/store/store_fixture.h"

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "proto/model.h"
#include "proto/policy/policy.h"

void fixture_open(struct store *store, const char *name)
{
    struct slice all = slice_str("*");
    struct policy_rule rule = {.name = slice_str("all"),
                               .requesters = {&all, 1},
                               .subjects = {&all, 1},
                               .resources = {&all, 1},
                               .delegation_depth = LIMIT_GRANT_DEPTH - 1};
    struct policy policy = {.name = slice_str(name), .rules = &rule, .n_rules = 1};
    struct command command = {.type = COMMAND_APPLY_POLICY, .principal = slice_str("user:ops")};
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(policy_encode(&policy, &bytes)));
    command.apply_policy.policy = buf_slice(&bytes);
    fixture_must(store, command, T0);
    buf_free(&bytes);
}

struct grant_id fixture_id(uint64_t number)
{
    uint8_t random[10] = {0};
    for (int i = 0; i < 8; i++)
        random[2 + i] = (uint8_t)(number >> (8 * (7 - i)));
    return grant_id_make(T0, random);
}

struct request_key fixture_key(uint64_t number)
{
    struct request_key key = {{1}};
    memcpy(key.bytes + 8, &number, sizeof number);
    return key;
}

struct command fixture_request(uint64_t number)
{
    struct command command = {
        .type = COMMAND_REQUEST, .principal = slice_str("user:req1"), .request.grant = fixture_id(number)};
    command.request.terms.subject = slice_str("user:dev1");
    command.request.terms.resource = slice_str("db/prod/orders");
    command.request.terms.actions[0] = slice_str("read");
    command.request.terms.n_actions = 1;
    command.request.terms.justification = slice_str("restore one order");
    command.request.terms.duration_ms = 60000;
    return command;
}

struct command fixture_about(enum command_type type, uint64_t number, const char *principal)
{
    struct command command = {.type = type, .principal = slice_str(principal)};
    if (command_has_grant(type))
        command_set_grant(&command, fixture_id(number));
    if (type == COMMAND_USE)
        command.use.count = 1;
    return command;
}

struct command fixture_named(enum command_type type, const char *principal, const char *name)
{
    struct command command = {.type = type, .principal = slice_str(principal)};
    if (name != NULL)
        command_set_name(&command, slice_str(name));
    return command;
}

void fixture_set_comment(struct command *command, const char *comment)
{
    if (command->type == COMMAND_APPROVE)
        command->approve.comment = slice_str(comment);
    else if (command->type == COMMAND_CLOSE_REVIEW)
        command->close_review.comment = slice_str(comment);
    else if (command_has_reason(command->type))
        command_set_reason(command, slice_str(comment));
}

struct command fixture_activate_point(uint64_t instance)
{
    return (struct command){.type = COMMAND_ACTIVATE_POINT,
                            .principal = slice_str("user:ep"),
                            .activate_point.instance = fixture_random_id(instance)};
}

struct command fixture_session(enum command_type type, uint64_t id, uint64_t instance, uint64_t grant, const char *text)
{
    struct command command = {.type = type, .principal = slice_str("user:ep")};
    if (type == COMMAND_REPORT_SESSION_START)
        command.report_session_start =
            (struct command_report_session_start){.session = fixture_random_id(id), .description = slice_str(text)};
    else
        command.report_session_end =
            (struct command_report_session_end){.session = fixture_random_id(id), .record = slice_str(text)};
    command_set_instance(&command, fixture_random_id(instance));
    if (grant != 0)
        command_set_grant(&command, fixture_id(grant));
    return command;
}

struct command fixture_advance(uint32_t count)
{
    return (struct command){.type = COMMAND_ADVANCE, .advance.max_timers = count};
}

struct random_id fixture_random_id(uint64_t number)
{
    struct random_id id = {{0}};
    memcpy(id.bytes, &number, sizeof number);
    return id;
}

struct command fixture_register(const char *id, uint64_t instance, const char *scope)
{
    return (struct command){.type = COMMAND_REGISTER_POINT,
                            .principal = slice_str("user:ep"),
                            .register_point = {.point = slice_str(id),
                                               .instance = fixture_random_id(instance),
                                               .scope = slice_str(scope),
                                               .lease_ms = 3000,
                                               .feature_level = level_newest(),
                                               .ends = TERMINATION_ALWAYS}};
}

struct command fixture_receipt(uint64_t barrier, uint64_t instance, enum receipt_level level, int64_t time_ms)
{
    static struct buf bytes;
    struct receipt receipt = {
        .barrier = barrier, .instance = fixture_random_id(instance), .level = level, .time_ms = time_ms};
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = receipts_add(&bytes, &receipt);
    CHECK(lapse_is_ok(result));
    return (struct command){.type = COMMAND_RECORD_RECEIPTS, .record_receipts.receipts = buf_slice(&bytes)};
}

struct unverified_session fixture_unverified(uint64_t id, uint64_t grant)
{
    static struct buf lists[8];
    static uint32_t next;
    struct buf *grants = &lists[next++ % ARRAY_LEN(lists)];
    buf_free(grants);
    buf_init(grants, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(grants);
    exposed_grant_put(&writer, FIELD_UNVERIFIED_SESSION_GRANTS, &(struct exposed_grant){.grant = fixture_id(grant)});
    return (struct unverified_session){.id = fixture_random_id(id),
                                       .grants = buf_slice(grants),
                                       .subject = slice_str("user:dev1"),
                                       .resource = slice_str("db/prod/orders"),
                                       .reason = slice_str("the backend did not exit")};
}

struct command fixture_report(uint64_t instance, struct exposure_report report,
                              const struct unverified_session *sessions, uint32_t n)
{
    static struct buf bytes;
    struct buf list;
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    buf_init(&list, LIMIT_COMMAND_BYTES);
    struct wire_writer writer = wire_writer(&list);
    for (uint32_t i = 0; i < n; i++)
        unverified_session_put(&writer, FIELD_EXPOSURE_REPORT_SESSIONS, &sessions[i]);
    CHECK(!writer.failed);
    report.sessions = buf_slice(&list);
    writer = wire_writer(&bytes);
    exposure_report_write(&writer, &report);
    buf_free(&list);
    return (struct command){.type = COMMAND_REPORT_EXPOSURES,
                            .principal = slice_str("user:ep"),
                            .report_exposures = {.instance = fixture_random_id(instance), .report = buf_slice(&bytes)}};
}

struct command fixture_attest(uint64_t id, struct exposure_selector selector)
{
    static struct buf bytes;
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    exposure_selector_write(&writer, &selector);
    return (struct command){.type = COMMAND_RESOLVE_EXPOSURE,
                            .principal = slice_str("user:ops"),
                            .resolve_exposure = {.id = id,
                                                 .reason = slice_str("pg_stat_activity lists no backend"),
                                                 .selector = buf_slice(&bytes)}};
}

struct command fixture_report_probe(const char *prober, const struct probe_report *report)
{
    static struct buf bytes;
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    probe_report_write(&writer, report);
    CHECK(!writer.failed);
    return (struct command){.type = COMMAND_REPORT_PROBE_RESULT,
                            .principal = slice_str(prober),
                            .report_probe_result.result = buf_slice(&bytes)};
}

struct command fixture_set_catalog(const char *principal, const struct catalog *catalog)
{
    static struct buf bytes;
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    catalog_write(&writer, catalog);
    CHECK(!writer.failed);
    return (struct command){
        .type = COMMAND_SET_CATALOG, .principal = slice_str(principal), .set_catalog.catalog = buf_slice(&bytes)};
}

struct command fixture_record_use(uint64_t instance, struct use_batch batch, uint64_t grant, struct grant_use use)
{
    static struct buf bytes;
    struct buf uses;
    char id[GRANT_ID_TEXT_SIZE];
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    buf_init(&uses, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&uses);
    grant_id_format(fixture_id(grant), id);
    use.grant_id = slice_str(id);
    grant_use_put(&writer, FIELD_USE_BATCH_USES, grant == 0 ? NULL : &use);
    batch.uses = buf_slice(&uses);
    writer = wire_writer(&bytes);
    use_batch_write(&writer, &batch);
    buf_free(&uses);
    return (struct command){.type = COMMAND_RECORD_USE,
                            .principal = slice_str("user:ep"),
                            .record_use = {.instance = fixture_random_id(instance), .batch = buf_slice(&bytes)}};
}

struct command fixture_reports(const struct command *reports, uint32_t n)
{
    static struct buf list;
    buf_free(&list);
    buf_init(&list, REPORTS_BYTES_MAX);
    for (uint32_t i = 0; i < n; i++) {
        struct command report = reports[i];
        struct buf bytes;
        if (request_key_is_zero(&report.key))
            report.key = fixture_key(1000000ull + command_content_hash(&report));
        buf_init(&bytes, LIMIT_COMMAND_BYTES);
        CHECK(lapse_is_ok(command_encode(&report, &bytes)));
        CHECK(lapse_is_ok(reports_add(&list, buf_slice(&bytes))));
        buf_free(&bytes);
    }
    return (struct command){.type = COMMAND_RECORD_REPORTS, .record_reports.reports = buf_slice(&list)};
}

struct store_outcome fixture_apply(struct store *store, struct command command, int64_t time_ms)
{
    struct store_outcome outcome;
    store_apply(store, &command, time_ms, NULL, NULL, &outcome);
    return outcome;
}

struct store_outcome fixture_must(struct store *store, struct command command, int64_t time_ms)
{
    struct store_outcome outcome = fixture_apply(store, command, time_ms);
    if (outcome.error.code != LAPSE_OK)
        check_failed(outcome.error.message, __FILE__, __LINE__);
    return outcome;
}

static void bind_roles(struct store *store, const char *member, uint32_t roles)
{
    struct command command = {.type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = roles};
    command.set_roles.member = slice_str(member);
    fixture_must(store, command, T0);
}

struct command fixture_raise_level(uint32_t level)
{
    return (struct command){.type = COMMAND_SET_FEATURE_LEVEL,
                            .principal = slice_str("user:ops"),
                            .set_feature_level.feature_level = level};
}

static uint32_t chosen_level;

void fixture_use_level(uint32_t level)
{
    chosen_level = level;
}

struct store *fixture_store(const struct store_options *options)
{
    struct store *store = store_new(options);
    struct command init = {.type = COMMAND_INIT, .init = {.epoch = 1, .cluster = slice_str("test-1")}};
    init.init.first_operator = slice_str("user:ops");
    init.init.feature_level = chosen_level != 0 ? chosen_level : level_newest();
    fixture_must(store, init, T0);
    bind_roles(store, "user:req*", ROLE_REQUESTER);
    bind_roles(store, "user:app1", ROLE_APPROVER);
    bind_roles(store, "user:app2", ROLE_APPROVER | ROLE_REQUESTER);
    bind_roles(store, "user:ep", ROLE_ENFORCER);
    return store;
}

enum grant_state fixture_state(const struct store *store, uint64_t number)
{
    struct grant grant;
    return store_get(store, fixture_id(number), &grant) ? grant.state : 0;
}

bool fixture_same_digest(const struct store *a, const struct store *b)
{
    struct store_digest x = store_digest(a), y = store_digest(b);
    return x.words[0] == y.words[0] && x.words[1] == y.words[1];
}

struct buf fixture_snapshot(struct store *store, size_t piece)
{
    struct buf bytes;
    bool done = false;
    struct store_view *view = store_freeze(store);
    buf_init(&bytes, 1u << 30);
    CHECK(view != NULL);
    while (!done) {
        lapse_result result = store_view_read(view, piece, &bytes, &done);
        CHECK(lapse_is_ok(result));
    }
    store_view_free(view);
    return bytes;
}

struct store *fixture_restore(struct slice bytes, size_t piece, const struct store_options *options,
                              struct lapse_error *error)
{
    struct store *store = NULL;
    struct store_restore *restore = store_restore_begin(options);
    lapse_result result = lapse_ok();
    for (size_t at = 0; at < bytes.len && lapse_is_ok(result); at += piece)
        result = store_restore_feed(restore, slice_of(bytes.data + at, bytes.len - at < piece ? bytes.len - at : piece),
                                    error);
    if (!lapse_is_ok(result)) {
        store_restore_abort(restore);
        return NULL;
    }
    result = store_restore_end(restore, &store, error);
    return lapse_is_ok(result) ? store : NULL;
}

uint64_t fixture_random(struct fixture_random *random)
{
    uint64_t z = (random->state += 0x9E3779B97F4A7C15ULL);
    z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9ULL;
    z = (z ^ z >> 27) * 0x94D049BB133111EBULL;
    return z ^ z >> 31;
}

uint32_t fixture_pick(struct fixture_random *random, uint32_t n)
{
    return (uint32_t)(fixture_random(random) % n);
}

static struct member_roles member_roles_of(uint32_t bits, struct slice scope, struct slice owner, int64_t expires_ms)
{
    struct member_roles roles = {.scope = scope, .owner = owner, .expires_ms = expires_ms};
    for (uint32_t role = 1; role <= ROLE_ALL; role <<= 1)
        if ((bits & role) != 0)
            roles.roles[roles.n_roles++] = slice_str(role_name(role));
    return roles;
}

static struct change_item roles_item(const struct store *store, const struct command *command)
{
    const struct command_set_role_expiry change = command_role_change(command);
    struct change_item item = {.kind = ITEM_ROLES, .name = change.member, .remove = change.roles == 0};
    const struct object *object = store_object(store, OBJECT_ROLE_EXPIRY, item.name);
    struct role_expiry term = {0};
    struct role_binding binding;
    CHECK(object == NULL || role_expiry_read(object->value, &term));
    if (!item.remove)
        item.roles = member_roles_of(change.roles, change.scope, change.owner, change.expires_ms);
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        if (slice_equal(binding.member, item.name))
            item.expected_roles = member_roles_of(binding.roles, binding.scope, term.owner, term.expires_ms);
    return item;
}

/* Returns the field `number`, or an empty field if the message does not have it. */
static struct wire_field field_of(struct slice message, uint32_t number)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    while (wire_next(&reader, &field))
        if (field.number == number)
            return field;
    return (struct wire_field){0};
}

static struct change_item item_of(const struct store *store, const struct command *command)
{
    struct change_item item = {.name = command_get_name(command), .remove = command_get_object(command).len == 0};
    enum object_kind kind = OBJECT_POLICY;
    uint32_t version = FIELD_POLICY_VERSION;
    if (command->type == COMMAND_SET_ROLES || command->type == COMMAND_SET_ROLE_EXPIRY)
        return roles_item(store, command);
    if (command->type == COMMAND_SET_LOCAL_DOMAIN)
        return (struct change_item){ITEM_DOMAIN, command->set_local_domain.domain, !command->set_local_domain.add};
    if (command->type == COMMAND_PUT_ISSUER || command->type == COMMAND_REMOVE_ISSUER) {
        item.kind = ITEM_ISSUER;
        item.issuer = command_get_object(command);
        kind = OBJECT_ISSUER;
        version = FIELD_ISSUER_VERSION;
    } else if (command->type == COMMAND_PUT_ELIGIBILITY || command->type == COMMAND_REMOVE_ELIGIBILITY) {
        item.kind = ITEM_ELIGIBILITY;
        item.eligibility = command_get_object(command);
        kind = OBJECT_ELIGIBILITY;
        version = FIELD_ELIGIBILITY_REVISION;
    } else {
        item.kind = ITEM_POLICY;
        item.policy = command_get_object(command);
    }
    if (!item.remove)
        item.name = field_of(command_get_object(command), 1).bytes;
    const struct object *object = store_object(store, kind, item.name);
    item.version = object == NULL ? 0 : field_of(object->value, version).value;
    return item;
}

struct command fixture_changes(const struct store *store, const struct command *commands, uint32_t n)
{
    static uint8_t kept[2 * LIMIT_COMMAND_BYTES];
    struct buf bytes;
    buf_init(&bytes, sizeof kept);
    struct wire_writer writer = wire_writer(&bytes);
    change_set_write(&writer,
                     &(struct change_set){.reason = slice_str("reviewed"), .source = slice_str("access@1f3c")});
    for (uint32_t i = 0; i < n; i++) {
        const struct change_item item = item_of(store, &commands[i]);
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &item);
    }
    CHECK(!writer.failed);
    const struct command command = {.type = COMMAND_APPLY_CHANGES,
                                    .principal = commands[0].principal,
                                    .login = commands[0].login,
                                    .domains_revision = store_local_domains(store)->revision,
                                    .apply_changes.changes = slice_of(memcpy(kept, bytes.data, bytes.len), bytes.len)};
    buf_free(&bytes);
    return command;
}
