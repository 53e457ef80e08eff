/* Handles GET. The core loop only copies bytes, one page at a time. They are parsed and filtered on the request's
 * thread. */
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "node/limits.h"
#include "node/identity/scim_port/scim_port_internal.h"
#include "proto/model.h"
#include "store/scim_outcomes.h"

/* Maximum number of items that one read of the store copies. */
#define RESOURCES_PER_READ 256u
#define MEMBERS_PER_READ 8192u
#define RECEIPTS_DISPLAYED 1000u

/* --- Reading the store -------------------------------------------------------------------------------------------- */

/* Iterates, across several reads, over the objects of a kind whose names start with `start`. */
struct walk {
    enum object_kind kind;
    enum scim_type type;
    struct slice start;
    size_t skip;  /* Number of leading objects to skip. */
    uint32_t max; /* Maximum number of objects per read. */
    char last[SCIM_NAME_SIZE];
    size_t last_len; /* Length of the name of the last object read, or 0 before the first object. */
    uint32_t total;
    bool more;
    struct buf *out; /* The output: the ids of group members, or the encoded resources, each as field 1 of a list. */
};

static void continue_walk(const struct store *store, const struct scim_client *client, void *arg)
{
    struct walk *walk = arg;
    struct wire_writer writer = wire_writer(walk->out);
    const struct slice last = slice_of(walk->last, walk->last_len);
    const struct object *object;
    char name_buffer[SCIM_NAME_SIZE];
    if (walk->start.data[walk->start.len - 1] == ' ')
        walk->total = store_objects_count(store, walk->kind, walk->start);
    uint32_t i = last.len == 0
                     ? store_object_from(store, walk->kind, walk->start) +
                           (uint32_t)(walk->skip < walk->total ? walk->skip : walk->total)
                     : store_object_from(store, walk->kind, last) + (store_object(store, walk->kind, last) != NULL);
    for (uint32_t n = 0;; n++, i++) {
        object = store_object_at(store, walk->kind, i);
        walk->more = object != NULL && slice_starts_with(object->name, walk->start);
        if (!walk->more || n == walk->max)
            return;
        CHECK(slice_to_cstr(object->name, walk->last, sizeof walk->last));
        walk->last_len = object->name.len;
        const struct scim_resource_path resource_path = {client->name, walk->type, scim_id_of(object->name)};
        if (walk->kind == OBJECT_SCIM_KEY)
            object = store_object(store, OBJECT_SCIM_RESOURCE, scim_resource_name(&resource_path, name_buffer));
        if (walk->kind == OBJECT_SCIM_MEMBER)
            CHECK(lapse_is_ok(buf_append(walk->out, resource_path.id.data, resource_path.id.len)));
        else if (object != NULL)
            wire_put_bytes(&writer, 1, object->value);
    }
}

static bool take_resource(struct slice *list, struct scim_resource *resource)
{
    struct wire_field field;
    *resource = (struct scim_resource){0};
    return wire_take(list, &field) && scim_resource_read(field.bytes, resource);
}

bool scim_fetch(struct scim_exchange *exchange, struct slice id, struct buf *bytes, struct scim_resource *resource)
{
    char name_buffer[SCIM_NAME_SIZE];
    struct walk walk = {OBJECT_SCIM_RESOURCE, exchange->type, .max = 1, .out = bytes};
    buf_init(bytes, LIMIT_OBJECT_BYTES);
    if (scim_id_is_valid(id)) {
        walk.start = scim_resource_name(
            &(struct scim_resource_path){slice_str(exchange->client_name), exchange->type, id}, name_buffer);
        if (!scim_read_store(exchange, continue_walk, &walk))
            return false;
    }
    return take_resource(&(struct slice){bytes->data, bytes->len}, resource) ||
           scim_fail(&exchange->error, 404, NULL, "%s not found", exchange->type == SCIM_USERS ? "user" : "group");
}

bool scim_fetch_members(struct scim_exchange *exchange, struct slice group, struct buf *ids)
{
    char name_buffer[SCIM_NAME_SIZE];
    struct walk walk = {OBJECT_SCIM_MEMBER, .max = MEMBERS_PER_READ, .more = true, .out = ids,
                        .start =
                            scim_member_name(slice_str(exchange->client_name), group, (struct slice){0}, name_buffer)};
    while (walk.more)
        if (!scim_read_store(exchange, continue_walk, &walk))
            return false;
    return true;
}

/* --- JSON --------------------------------------------------------------------------------------------------------- */

static json_t *time_json(int64_t time_ms)
{
    char text[32];
    struct tm utc;
    const time_t seconds = (time_t)(time_ms / 1000);
    return json_stringn(text, strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &utc)));
}

/* Returns whether a comma-separated list contains this attribute. With `or_part`, one of its parts also counts. */
static bool lists_attribute(const struct scim_exchange *exchange, const char *list, const char *attribute, bool or_part)
{
    char *copy = mem_strdup(list), *rest = copy, *name;
    bool found = false;
    while (!found && (name = strsep(&rest, ",")) != NULL) {
        struct scim_error ignored;
        struct scim_path path = {0};
        found = scim_path_parse(exchange->type, name, &path, &ignored) && path.attribute != NULL &&
                strcmp(path.attribute->name, attribute) == 0 && (or_part || path.part == NULL);
        scim_filter_free(path.filter);
    }
    free(copy);
    return found;
}

/* Implements RFC 7644, 3.9, for whole attributes only. */
static bool is_wanted(const struct scim_exchange *exchange, const char *attribute)
{
    if (strcmp(attribute, "id") == 0)
        return true;
    if (exchange->attributes != NULL)
        return lists_attribute(exchange, exchange->attributes, attribute, true);
    return exchange->excluded == NULL || !lists_attribute(exchange, exchange->excluded, attribute, false);
}

/* Returns a resource as JSON, without its members. */
static json_t *resource_json(const struct scim_exchange *exchange, const struct scim_resource *resource)
{
    const struct slice id = scim_id_of(resource->name);
    struct scim_draft draft;
    scim_draft_init(&draft, exchange->type, resource);
    json_t *json = json_pack(
        "{s:[s], s:s%, s:{s:s, s:o, s:o, s:o}}", "schemas", scim_schema_urn(exchange->type), "id", id.data, id.len,
        "meta", "resourceType", exchange->type == SCIM_USERS ? "User" : "Group", "created",
        time_json(resource->created_ms), "lastModified", time_json(resource->modified_ms), "location",
        json_sprintf("%s/%s/%.*s", exchange->base, scim_type_name(exchange->type), (int)id.len, (const char *)id.data));
    json_object_update_missing(json, draft.attributes);
    scim_draft_free(&draft);
    return json;
}

static bool add_members(struct scim_exchange *exchange, json_t *group)
{
    struct buf ids;
    if (exchange->type != SCIM_GROUPS || json_object_get(group, "members") != NULL)
        return true;
    json_t *members = json_array();
    buf_init(&ids, SIZE_MAX);
    bool ok = scim_fetch_members(exchange, slice_str(json_string_value(json_object_get(group, "id"))), &ids);
    bool had_few = exchange->members <= SCIM_MANY_MEMBERS;
    exchange->members += ids.len / SCIM_ID_LEN;
    if (had_few && exchange->members > SCIM_MANY_MEMBERS)
        CHECK(pthread_mutex_lock(&exchange->port->large) == 0);
    for (size_t at = 0; ok && at < ids.len; at += SCIM_ID_LEN)
        json_array_append_new(members, json_pack("{s:s%}", "value", ids.data + at, (size_t)SCIM_ID_LEN));
    json_object_set_new(group, "members", members);
    buf_free(&ids);
    return ok;
}

/* Reduces a resource to the attributes that the request selects, and adds the members if they are among them. */
static bool project_attributes(struct scim_exchange *exchange, json_t *json)
{
    for (const struct scim_attribute *attribute = scim_attributes(exchange->type); attribute->name != NULL; attribute++)
        if (!is_wanted(exchange, attribute->name))
            json_object_del(json, attribute->name);
    return !is_wanted(exchange, "members") || add_members(exchange, json);
}

json_t *scim_get(struct scim_exchange *exchange, struct slice id)
{
    struct scim_resource resource;
    struct buf bytes;
    json_t *json = scim_fetch(exchange, id, &bytes, &resource) ? resource_json(exchange, &resource) : NULL;
    buf_free(&bytes);
    if (json == NULL || project_attributes(exchange, json))
        return json;
    json_decref(json);
    return NULL;
}

/* --- Lists -------------------------------------------------------------------------------------------------------- */

struct listing {
    struct scim_filter *filter; /* NULL matches all. */
    size_t first, count;        /* `first` is zero-based. */
    size_t matches;
    json_t *resources;
};

/* A value out of range is clamped (RFC 7644, 3.4.2.4). */
static bool parse_number(struct scim_exchange *exchange, const char *text, int64_t least, int64_t most, size_t *number)
{
    char *end = NULL;
    if (text != NULL)
        *number = (size_t)min_i64(max_i64(strtoll(text, &end, 10), least), most);
    return text == NULL || (end != text && *end == '\0') ||
           scim_fail(&exchange->error, 400, "invalidValue", "startIndex and count must be integers");
}

/* If the filter requires one id, name or externalId, restricts the scan to the resources with that value. */
static void narrow_walk(const struct scim_exchange *exchange, const struct scim_filter *filter, struct walk *walk,
                        char name_buffer[SCIM_NAME_SIZE])
{
    struct scim_resource_path resource_path = {slice_str(exchange->client_name), exchange->type};
    const struct slice id = slice_str(scim_filter_requires(filter, "id"));
    const struct slice name = slice_str(scim_filter_requires(filter, scim_name_attribute(exchange->type)));
    const struct slice key = name.len > 0 ? name : slice_str(scim_filter_requires(filter, "externalId"));
    if (scim_id_is_valid(id)) {
        resource_path.id = id;
        walk->start = scim_resource_name(&resource_path, name_buffer);
    } else if (key.len > 0 && key.len <= LIMIT_SCIM_NAME) {
        walk->kind = OBJECT_SCIM_KEY;
        walk->start =
            scim_key_name(&resource_path, name.len > 0 ? SCIM_BY_NAME : SCIM_BY_EXTERNAL_ID, key, name_buffer);
    }
}

static bool consider_resource(struct scim_exchange *exchange, struct listing *listing,
                              const struct scim_resource *resource)
{
    const struct scim_filter *filter = listing->filter;
    json_t *json = resource_json(exchange, resource);
    bool ok = filter == NULL || !scim_filter_mentions(filter, "members") || add_members(exchange, json);
    if (ok && (filter == NULL || scim_filter_matches(filter, json)) && listing->matches++ >= listing->first &&
        json_array_size(listing->resources) < listing->count) {
        ok = project_attributes(exchange, json);
        json_array_append(listing->resources, json);
    }
    json_decref(json);
    return ok;
}

json_t *scim_list(struct scim_exchange *exchange)
{
    struct listing listing = {.count = LIMIT_SCIM_PAGE};
    struct scim_resource resource;
    struct buf page;
    char name_buffer[SCIM_NAME_SIZE];
    size_t start_index = 1;
    if (!parse_number(exchange, exchange->start_index, 1, INT32_MAX, &start_index) ||
        !parse_number(exchange, exchange->count, 0, LIMIT_SCIM_PAGE, &listing.count) ||
        (exchange->filter != NULL &&
         !(listing.filter = scim_filter_parse(exchange->type, exchange->filter, &exchange->error))))
        return NULL;
    struct walk walk = {
        OBJECT_SCIM_RESOURCE, exchange->type,
        scim_resource_name(&(struct scim_resource_path){slice_str(exchange->client_name), exchange->type}, name_buffer),
        .max = RESOURCES_PER_READ, .out = &page};
    listing.first = start_index - 1;
    if (listing.filter != NULL) {
        narrow_walk(exchange, listing.filter, &walk, name_buffer);
    } else { /* One read returns the whole page. */
        walk.skip = listing.matches = listing.first;
        walk.max = (uint32_t)listing.count;
    }
    listing.resources = json_array();
    buf_init(&page, SIZE_MAX);
    bool ok;
    do {
        buf_clear(&page);
        ok = scim_read_store(exchange, continue_walk, &walk);
        for (struct slice rest = buf_slice(&page); ok && take_resource(&rest, &resource);)
            ok = consider_resource(exchange, &listing, &resource);
    } while (ok && walk.more && listing.filter != NULL);
    json_t *list =
        scim_list_json(listing.resources, listing.filter != NULL ? listing.matches : walk.total, start_index);
    buf_free(&page);
    scim_filter_free(listing.filter);
    if (ok)
        return list;
    json_decref(list);
    return NULL;
}

/* --- Receipts ----------------------------------------------------------------------------------------------------- */

struct receipts {
    struct slice id;
    json_t *json; /* NULL if this SCIM client has not disabled that account. */
};

static void add_receipt(void *arg, const struct receipt *receipt, struct slice point)
{
    static const char *const levels[] = {
        [RECEIPT_ENFORCED] = "ENFORCED", [RECEIPT_FAILED] = "FAILED",     [RECEIPT_LEASE_EXPIRED] = "LEASE_EXPIRED",
        [RECEIPT_LEFT] = "LEFT",         [RECEIPT_RECEIVED] = "RECEIVED", [RECEIPT_WAITING] = "WAITING"};
    if (json_array_size(arg) < RECEIPTS_DISPLAYED)
        json_array_append_new(arg, json_pack("{s:s%, s:s, s:o, s:b}", "point", point.data, point.len, "level",
                                             levels[receipt->level], "time", time_json(receipt->time_ms), "notEnded",
                                             receipt->not_ended));
}

static const char *access_by(const struct barrier *barrier)
{
    return barrier->untracked                      ? "unknown"
           : barrier->outcome == OUTCOME_PENDING   ? "pending"
           : barrier->outcome == OUTCOME_FAILED    ? "failed"
           : barrier->outcome == OUTCOME_NOT_ENDED ? "not ended"
           : barrier->lease_expired > 0            ? "lease expired"
                                                   : "ended";
}

static void read_receipts(const struct store *store, const struct scim_client *client, void *arg)
{
    static const char *const states[] = {"", "held", "last operator", "disabled", "retired", "returning"};
    struct receipts *receipts = arg;
    char name[ACCOUNT_NAME_SIZE];
    const struct object *object = store_object(store, OBJECT_LEAVER, account_name(client->issuer, receipts->id, name));
    struct leaver leaver = {0};
    struct barrier barrier = {0};
    if (object == NULL || !leaver_read(object->value, &leaver) || !slice_equal(leaver.scim_client, client->name))
        return;
    json_t *list = json_array();
    bool is_stored = leaver.barrier != 0 && store_barrier_get(store, leaver.barrier, &barrier) &&
                     store_barrier_receipts(store, leaver.barrier, add_receipt, list);
    const struct scim_resource user = {.external_name = leaver.external_name, .external_id = leaver.id};
    const char *access = store_scim_leaver_outcome(store, client, &user) != SCIM_COMPLETE ? "active"
                         : leaver.person.len == 0                                         ? "no account"
                         : leaver.ending                                                  ? "pending"
                         : is_stored                                                      ? access_by(&barrier)
                                                                                          : "unknown";
    receipts->json = json_pack("{s:s%, s:s, s:o, s:s, s:I, s:I, s:i, s:o}", "externalId", leaver.id.data, leaver.id.len,
                               "state", states[leaver.state], "since", time_json(leaver.since_ms), "access", access,
                               "barrier", (json_int_t)leaver.barrier, "grants", (json_int_t)barrier.grants, "points",
                               (int)barrier.points, "receipts", list);
}

json_t *scim_receipts(struct scim_exchange *exchange)
{
    struct receipts receipts = {slice_str(exchange->external_id)};
    if (receipts.id.len == 0 || receipts.id.len > LIMIT_PRINCIPAL)
        scim_fail(&exchange->error, 400, "invalidValue",
                  "externalId is missing or too long: use Receipts?externalId=ID");
    else if (scim_read_store(exchange, read_receipts, &receipts) && receipts.json == NULL)
        scim_fail(&exchange->error, 404, NULL, "this SCIM client has not disabled an account with this externalId");
    return receipts.json;
}
