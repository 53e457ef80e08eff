#include "client/cli/changes.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/sha256.h"
#include "client/cli/lists.h"
#include "client/cli/policy/policy_diff.h"
#include "client/audit/records/record_source.h"
#include "client/lib/api.h"
#include "proto/model.h"

/* Bytes that a change set needs in addition to its items: a reason and a source. Each policy in the set repeats the
 * source. */
#define SET_REST_BYTES (LIMIT_REASON + LIMIT_CHANGE_SOURCE + 16u)
#define POLICY_REST_BYTES (LIMIT_CHANGE_SOURCE + 8u)
/* Maximum number of names in one call of lapse_find_leavers(). */
#define LEAVER_BATCH_SIZE 64u

/* --- Reading the cluster ------------------------------------------------------------------------------------------ */

struct reading {
    struct cli_changes *changes;
    enum item_kind kind;
    const struct codec_message *schema;
};

/* Adds a policy, an issuer or an eligibility. */
static lapse_result add_object(void *arg, const void *object, int64_t now_ms, struct lapse_error *error)
{
    const struct reading *reading = arg;
    const struct lapse_policy *policy = object;
    const struct lapse_issuer *issuer = object;
    const struct lapse_eligibility *eligibility = object;
    struct change_item item;
    struct buf bytes;
    (void)now_ms;
    buf_init(&bytes, 2 * LIMIT_MESSAGE_OUT);
    /* Encoding cannot fail, because the object arrived in one message. */
    CHECK(lapse_is_ok(codec_encode(reading->schema, object, &bytes)));
    if (reading->kind == ITEM_POLICY)
        item = (struct change_item){ITEM_POLICY, slice_str(policy->name), false, policy->version,
                                    .policy = buf_slice(&bytes)};
    else if (reading->kind == ITEM_ISSUER)
        item = (struct change_item){ITEM_ISSUER, slice_str(issuer->name), false, issuer->version,
                                    .issuer = buf_slice(&bytes)};
    else
        item = (struct change_item){ITEM_ELIGIBILITY, slice_str(eligibility->name), false, eligibility->revision,
                                    .eligibility = buf_slice(&bytes)};
    lapse_result result = folder_add(&reading->changes->cluster, &item, NULL, error);
    buf_free(&bytes);
    return result;
}

static lapse_result add_bindings(struct cli *cli, struct folder *cluster, struct lapse_error *error)
{
    struct lapse_role_list list;
    lapse_result result = lapse_list_roles(cli->client, NULL, cli->timeout_ms, &list, error);
    if (!lapse_is_ok(result))
        return result;
    for (size_t i = 0; i < list.n_bindings && lapse_is_ok(result); i++) {
        const struct lapse_role_binding *binding = &list.bindings[i];
        struct member_roles named = {0};
        struct slice scope[LIMIT_SCOPE_PATTERNS];
        uint32_t n = 0;
        for (; named.n_roles < binding->n_roles && named.n_roles < ITEM_ROLES_MAX; named.n_roles++)
            named.roles[named.n_roles] = slice_str(binding->roles[named.n_roles]);
        for (; n < binding->n_scope && n < ARRAY_LEN(scope); n++)
            scope[n] = slice_str(binding->scope[n]);
        const struct change_item item = {ITEM_ROLES, slice_str(binding->member),
                                         .roles = folder_roles(cluster, member_roles_bits(&named), scope, n)};
        result = folder_add(cluster, &item, NULL, error);
    }
    lapse_role_list_free(&list);
    return result;
}

static lapse_result add_role_expiry(void *arg, const void *object, int64_t now_ms, struct lapse_error *error)
{
    struct folder *cluster = arg;
    const struct lapse_role_expiry *expiry = object;
    const struct folder_entry *found = folder_find(cluster, ITEM_ROLES, slice_str(expiry->member));
    (void)now_ms, (void)error;
    /* The member's roles were assigned after the list of roles was read. */
    if (found == NULL || (member_roles_bits(&found->item.roles) & ADMIN_ROLE_MASK) == 0)
        return lapse_ok();
    struct folder_entry *entry = &cluster->entries[found - cluster->entries];
    entry->item.roles.owner = arena_copy(&cluster->arena, slice_str(expiry->owner));
    entry->until_ms = entry->item.roles.expires_ms = expiry->expires_ms;
    return lapse_ok();
}

/* The lists may be from different revisions, so each item records the state that it replaces. */
lapse_result changes_read_cluster(struct cli *cli, struct cli_changes *changes, struct lapse_error *error)
{
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    const struct cli_list *lists[] = {
        [ITEM_ISSUER] = &cli_issuers, [ITEM_POLICY] = &cli_policies, [ITEM_ELIGIBILITY] = &cli_eligibilities};
    struct lapse_cluster_status status;
    struct slice domain;
    lapse_result result = add_bindings(cli, &changes->cluster, error);
    for (enum item_kind kind = ITEM_ISSUER; kind <= ITEM_ELIGIBILITY && lapse_is_ok(result); kind++)
        result = cli_list_each(cli, lists[kind], &args, add_object, &(struct reading){changes, kind, lists[kind]->item},
                               error);
    /* Read the status after the lists, because reading the lists has made the node catch up with the leader. */
    if (lapse_is_ok(result))
        result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, error);
    if (!lapse_is_ok(result))
        return result;
    changes->now_ms = status.time_ms;
    changes->domains = arena_copy(&changes->cluster.arena, slice_str(status.domains));
    lapse_cluster_status_free(&status);
    for (struct slice rest = changes->domains; lapse_is_ok(result) && scope_next(&rest, &domain);)
        result = folder_add(&changes->cluster, &(struct change_item){ITEM_DOMAIN, domain}, NULL, error);
    folder_sort(&changes->cluster);
    return lapse_is_ok(result)
               ? cli_list_each(cli, &cli_role_expiries, &args, add_role_expiry, &changes->cluster, error)
               : result;
}

/* --- Differences -------------------------------------------------------------------------------------------------- */

static uint32_t roles_of(const struct folder_entry *entry)
{
    return entry == NULL ? 0 : member_roles_bits(&entry->item.roles);
}

static bool item_differs(const struct change_item *item, const struct change_item *was)
{
    struct policy *before, *after;
    if (item->kind == ITEM_ROLES)
        return member_roles_bits(&item->roles) != member_roles_bits(&was->roles) ||
               !slice_equal(item->roles.scope, was->roles.scope) || item->roles.owner.len > 0 ||
               item->roles.expires_ms != 0;
    if (item->kind != ITEM_POLICY)
        return !slice_equal(item->issuer, was->issuer) || !slice_equal(item->eligibility, was->eligibility);
    CHECK(lapse_is_ok(policy_decode(was->policy, &before, NULL)) &&
          lapse_is_ok(policy_decode(item->policy, &after, NULL)));
    const bool same = policy_same(before, after);
    policy_free(before);
    policy_free(after);
    return !same;
}

static void compare_entry(struct cli_changes *changes, const struct folder_entry *was,
                          const struct folder_entry *wanted, const char *left_out)
{
    struct change_item item =
        wanted != NULL ? wanted->item : (struct change_item){was->item.kind, was->item.name, true};
    if (was != NULL) {
        item.version = was->item.version;
        item.expected_roles = was->item.roles;
        /* Sending an expiry counts as a recertification of the roles, so an unchanged expiry is omitted. */
        if (item.roles.expires_ms == item.expected_roles.expires_ms)
            item.roles.expires_ms = 0;
        if (slice_equal(item.roles.owner, item.expected_roles.owner))
            item.roles.owner = (struct slice){0};
    }
    if (was != NULL && wanted != NULL && !item_differs(&item, &was->item))
        return;
    ARRAY_GROW(changes->all, changes->n, changes->capacity);
    changes->all[changes->n++] = (struct cli_change){was, wanted, item, left_out};
}

/* --- Entries that a folder must not restore ----------------------------------------------------------------------- */

static bool is_expired(const struct cli_changes *changes, const struct folder_entry *entry)
{
    return entry->until_ms != 0 && entry->until_ms <= changes->now_ms;
}

/* Returns whether the change gives a member a new eligibility, or one of `roles` that the member lacks. */
static bool adds_access(const struct cli_change *change, uint32_t roles)
{
    if (change->left_out != NULL || change->wanted == NULL)
        return false;
    return change->item.kind == ITEM_ELIGIBILITY ? change->was == NULL
                                                 : (roles_of(change->wanted) & ~roles_of(change->was) & roles) != 0;
}

static lapse_result leave_out_leavers(struct cli *cli, struct cli_changes *changes, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < changes->n && lapse_is_ok(result);) {
        struct cli_change *queried[LEAVER_BATCH_SIZE];
        char buffers[LEAVER_BATCH_SIZE][LIMIT_PRINCIPAL + 1];
        const char *names[LEAVER_BATCH_SIZE];
        struct lapse_find_leavers_args args = {names, 0};
        struct lapse_leavers leavers = {0};
        for (; i < changes->n && args.n_names < LEAVER_BATCH_SIZE; i++) {
            if (!adds_access(&changes->all[i], ROLE_ALL))
                continue;
            queried[args.n_names] = &changes->all[i];
            CHECK(slice_to_cstr(changes->all[i].wanted->member, buffers[args.n_names], sizeof buffers[0]));
            names[args.n_names] = buffers[args.n_names];
            args.n_names++;
        }
        if (args.n_names > 0)
            result = lapse_find_leavers(cli->client, &args, cli->timeout_ms, &leavers, error);
        for (size_t k = 0; k < leavers.n_states && k < args.n_names; k++)
            if (strcmp(leavers.states[k], "offboarded") == 0 || strcmp(leavers.states[k], "disabled") == 0)
                queried[k]->left_out = "its member was offboarded or disabled; remove the entry from the file";
        lapse_leavers_free(&leavers);
    }
    return result;
}

static const char not_certified[] =
    "it expired because it was not certified; set a later `until`, or remove the entry from the file";

/* Processes one audit record. The latest record about a role expiry or the end of an eligibility takes precedence. */
static void note_end(void *arg, const struct lapse_audit_record *record)
{
    struct cli_changes *changes = arg;
    struct lapse_event event;
    if (!lapse_is_ok(codec_decode(&schema_event, slice_of(record->event.data, record->event.len), &event, NULL)))
        return;
    const bool of_roles = event.type == LAPSE_EVENT_ROLES_CHANGED;
    const struct slice name = slice_str(of_roles ? event.role_expiry.member : event.eligibility.name);
    const char *ended = of_roles ? event.role_expiry.ended : event.eligibility.ended;
    const int64_t was_ms = of_roles ? event.role_expiry.expires_ms : event.eligibility.expires_ms;
    const bool by_itself = strcmp(ended, "NOT_CERTIFIED") == 0 || strcmp(ended, "EXPIRED") == 0;
    for (struct cli_change *change = changes->all; change < ARRAY_END(changes->all, changes->n); change++)
        if (change->item.kind == (of_roles ? ITEM_ROLES : ITEM_ELIGIBILITY) && slice_equal(change->item.name, name) &&
            (change->left_out == not_certified || adds_access(change, ADMIN_ROLE_MASK)))
            change->left_out = by_itself && change->wanted->until_ms <= was_ms ? not_certified : NULL;
    codec_release(&schema_event, &event);
}

/* Skips file entries that have expired or were not recertified. Otherwise the next `lapse apply` would restore the
 * access that a campaign has removed. Only the audit log records which entries have ended. */
static lapse_result leave_out_uncertified(struct cli *cli, struct cli_changes *changes, struct lapse_error *error)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_ROLES_CHANGED, LAPSE_EVENT_ELIGIBILITY_ENDED};
    static const struct lapse_audit_callbacks callbacks = {note_end, NULL};
    struct record_source source;
    uint32_t i = 0;
    while (i < changes->n && !adds_access(&changes->all[i], ADMIN_ROLE_MASK))
        i++;
    if (i == changes->n)
        return lapse_ok();
    lapse_result result = record_source_open(cli->client, cli->timeout_ms, &source, error);
    if (!lapse_is_ok(result))
        return result;
    const struct lapse_audit_tail_args wanted = {
        {.types = types, .n_types = ARRAY_LEN(types)}, source.range.first, source.range.last};
    result = record_source_read(cli->client, cli->timeout_ms, &wanted, &callbacks, changes, error);
    record_source_close(&source);
    return result;
}

/* Applies the removals of a skipped entry, because only its additions are skipped. If its `until` has passed,
 * everything that can expire is removed. The skipped change stays in the diff to show the reason. */
static void keep_removals(struct cli_changes *changes, const struct folder_entry *was,
                          const struct folder_entry *wanted)
{
    const bool ends = is_expired(changes, wanted) && !is_expired(changes, was);
    const uint32_t stay = roles_of(was) & roles_of(wanted) & ~(ends ? ADMIN_ROLE_MASK : 0u);
    if (was->item.kind == ITEM_ELIGIBILITY ? ends : stay == 0) {
        compare_entry(changes, was, NULL, NULL);
    } else if (was->item.kind == ITEM_ROLES) {
        struct folder_entry *rest = arena_alloc(&changes->folder.arena, sizeof *rest);
        *rest = (struct folder_entry){
            {ITEM_ROLES, was->item.name, .roles = folder_roles(&changes->folder, stay, NULL, 0)}, was->member};
        if ((stay & ROLE_ENFORCER) != 0)
            rest->item.roles.scope = wanted->item.roles.scope;
        compare_entry(changes, was, rest, NULL);
    }
}

/* --- Ordering ----------------------------------------------------------------------------------------------------- */

/* Returns the sort rank of a change. Additions precede removals, so that a new operator is added before the last
 * operator is removed. Domains come first, because names depend on them. */
static int rank_change(const struct cli_change *change)
{
    const int kind = (int)change->item.kind;
    if (change->left_out != NULL)
        return 3 * ITEM_ROLES + 1;
    if (change->wanted == NULL)
        return 3 * ITEM_ROLES - kind;
    return kind + (kind == ITEM_ROLES && (roles_of(change->wanted) & ~roles_of(change->was) & ROLE_OPERATOR) == 0);
}

static int compare_changes(const void *a, const void *b)
{
    const struct cli_change *left = a, *right = b;
    if (rank_change(left) != rank_change(right))
        return rank_change(left) - rank_change(right);
    return left->item.kind != right->item.kind ? (int)left->item.kind - (int)right->item.kind
                                               : slice_compare(left->item.name, right->item.name);
}

static void put_in_order(struct cli_changes *changes)
{
    uint8_t hash[SHA256_BYTES];
    struct buf items;
    if (changes->n > 0)
        qsort(changes->all, changes->n, sizeof changes->all[0], compare_changes);
    buf_init(&items, SIZE_MAX / 2);
    struct wire_writer writer = wire_writer(&items);
    for (; changes->n_sent < changes->n && changes->all[changes->n_sent].left_out == NULL; changes->n_sent++)
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &changes->all[changes->n_sent].item);
    sha256_of((struct slice[]){buf_slice(&items)}, 1, hash);
    slice_to_hex(slice_of(hash, CHANGES_ID_SIZE / 2), changes->id);
    buf_free(&items);
}

lapse_result changes_find(struct cli *cli, bool prune, struct cli_changes *changes, struct lapse_error *error)
{
    struct folder *folder = &changes->folder, *cluster = &changes->cluster;
    lapse_result result = lapse_ok();
    for (int i = 0; i < cli->n_operands && lapse_is_ok(result); i++)
        result = folder_read(folder, cli->operands[i], error);
    if (lapse_is_ok(result) && folder->kinds == 0)
        result = lapse_fail(error, LAPSE_NOT_FOUND,
                            "%.150s has no roles, eligibility, policies, issuers or domains in *.yaml files; check the "
                            "path, or create the files with `lapse export DIR`",
                            cli->operands[0]);
    if (lapse_is_ok(result))
        result = changes_read_cluster(cli, changes, error);
    if (lapse_is_ok(result))
        result = folder_name(folder, changes->domains, error);
    if (!lapse_is_ok(result))
        return result;
    for (const struct folder_entry *entry = folder->entries; entry < ARRAY_END(folder->entries, folder->n); entry++)
        compare_entry(changes, folder_find(cluster, entry->item.kind, entry->item.name), entry,
                      is_expired(changes, entry)
                          ? "its `until` has passed; set a later one, or remove the entry from the file"
                          : NULL);
    for (uint32_t i = 0; i < cluster->n; i++) {
        const struct change_item *item = &cluster->entries[i].item;
        if ((folder->kinds & 1u << item->kind) != 0 && folder_find(folder, item->kind, item->name) == NULL)
            compare_entry(changes, &cluster->entries[i], NULL,
                          prune ? NULL : "it is not in any file, and is removed only with --prune");
    }
    result = leave_out_leavers(cli, changes, error);
    if (lapse_is_ok(result))
        result = leave_out_uncertified(cli, changes, error);
    for (uint32_t i = 0, n = changes->n; i < n; i++)
        if (changes->all[i].left_out != NULL && changes->all[i].was != NULL && changes->all[i].wanted != NULL)
            keep_removals(changes, changes->all[i].was, changes->all[i].wanted);
    put_in_order(changes);
    return result;
}

uint32_t changes_count_withheld(const struct cli_changes *changes)
{
    uint32_t n = 0;
    for (uint32_t i = changes->n_sent; i < changes->n; i++)
        n += changes->all[i].wanted != NULL && !is_expired(changes, changes->all[i].wanted);
    return n;
}

/* --- Sending ------------------------------------------------------------------------------------------------------ */

uint32_t changes_fit(const struct cli_changes *changes, uint32_t from)
{
    struct buf items;
    size_t rest = SET_REST_BYTES;
    uint32_t n = 0;
    buf_init(&items, LIMIT_MESSAGE_OUT);
    struct wire_writer writer = wire_writer(&items);
    for (; from + n < changes->n_sent && n < LIMIT_CHANGE_ITEMS; n++) {
        const struct change_item *item = &changes->all[from + n].item;
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, item);
        rest += item->policy.len > 0 ? POLICY_REST_BYTES : 0;
        if (n > 0 && items.len + rest > LIMIT_CHANGE_BYTES)
            break;
    }
    buf_free(&items);
    return n;
}

lapse_result changes_send(struct cli *cli, const struct cli_change *first, uint32_t n,
                          struct lapse_apply_changes_args args, uint64_t *revision, struct lapse_error *error)
{
    struct lapse_change_set decoded;
    struct lapse_change done;
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    struct wire_writer writer = wire_writer(&bytes);
    for (uint32_t i = 0; i < n; i++)
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &first[i].item);
    lapse_result result = codec_decode(&schema_change_set, buf_slice(&bytes), &decoded, error);
    buf_free(&bytes);
    if (!lapse_is_ok(result))
        return result;
    struct lapse_change_item *items = memcpy(mem_alloc(n * sizeof *items), decoded.items, n * sizeof *items);
    for (uint32_t i = 0; i < n; i++)
        if (first[i].item.policy.len > 0)
            items[i].policy.source = args.changes.source;
    args.changes.items = items;
    args.changes.n_items = n;
    result = lapse_apply_changes(cli->client, &args, cli->timeout_ms, &done, error);
    if (lapse_is_ok(result)) {
        *revision = done.revision;
        lapse_change_free(&done);
    }
    free(items);
    codec_release(&schema_change_set, &decoded);
    return result;
}

void changes_free(struct cli_changes *changes)
{
    folder_free(&changes->folder);
    folder_free(&changes->cluster);
    free(changes->all);
}
