/* Each remembered name is one object without a value, named "unlinked NAME" or "linked NAME".
 *
 *   a write with a certificate --> unlinked --an account is added--> linked
 *                                      ^------the last account is removed--'
 *
 * RELEASE_NAME removes the name in either state. An account protects a linked name, which therefore does not count
 * against the limit. The store keeps it because an operator may remove an account that was linked by mistake, and that
 * account must not claim the name at its next login. */
#include "store/identity/certificate_names.h"

#include <stdlib.h>

#include "base/arrays.h"
#include "proto/command/levels.h"
#include "proto/grant/identifiers.h"
#include "store/changes/events.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/rules.h"

#define LINKED "linked"
#define UNLINKED "unlinked"
#define KEY_SIZE (sizeof UNLINKED + LIMIT_PRINCIPAL)
_Static_assert(KEY_SIZE <= LIMIT_OBJECT_NAME, "a key must fit in an object name");

static struct slice format_key(bool is_linked, struct slice name, char buf[KEY_SIZE])
{
    CHECK(name.len <= LIMIT_PRINCIPAL);
    return slice_join(slice_str(is_linked ? LINKED : UNLINKED), ' ', name, buf);
}

/* Returns the user name in a key, or an empty slice if the key is malformed. */
static struct slice parse_key(struct slice key)
{
    const size_t skipped = slice_starts_with(key, slice_str(LINKED " "))     ? sizeof LINKED
                           : slice_starts_with(key, slice_str(UNLINKED " ")) ? sizeof UNLINKED
                                                                             : key.len;
    return slice_of(key.data + skipped, key.len - skipped);
}

static const struct object *find_name(const struct store *store, struct slice name)
{
    char buf[KEY_SIZE];
    const struct object *object = store_object(store, OBJECT_CERTIFICATE_NAME, format_key(false, name, buf));
    return object != NULL ? object : store_object(store, OBJECT_CERTIFICATE_NAME, format_key(true, name, buf));
}

static void write_name(struct store *store, struct slice name)
{
    char buf[KEY_SIZE];
    const struct slice key = format_key(accounts_use_name(store, name), name, buf);
    objects_write(store, &(struct object){.kind = OBJECT_CERTIFICATE_NAME, .name = key});
}

static void remember_name(struct store *store, struct slice name)
{
    if (find_name(store, name) == NULL &&
        store->objects.kinds[OBJECT_CERTIFICATE_NAME].n < object_kind_max(OBJECT_CERTIFICATE_NAME) &&
        (accounts_use_name(store, name) || certificate_names_count(store) < LIMIT_CERTIFICATE_NAMES))
        write_name(store, name);
}

/* Removes the name. Returns false if it was not remembered. */
static bool forget_name(struct store *store, struct slice name)
{
    const struct object *object = find_name(store, name);
    if (object != NULL)
        objects_discard(store, OBJECT_CERTIFICATE_NAME, object->name);
    return object != NULL;
}

bool certificate_names_contain(const struct store *store, struct slice name)
{
    return find_name(store, name) != NULL;
}

uint32_t certificate_names_count(const struct store *store)
{
    return store_objects_count(store, OBJECT_CERTIFICATE_NAME, slice_str(UNLINKED " "));
}

void certificate_names_record_caller(struct apply *apply)
{
    const struct command *command = apply->command;
    if (apply->store->level >= LEVEL_SEVENTH && command->login.len == 0 && principal_is_person(command->principal))
        remember_name(apply->store, command->principal);
}

void certificate_names_update_link(struct store *store, struct slice name)
{
    if (forget_name(store, name))
        write_name(store, name);
}

void certificate_names_release(struct apply *apply, struct slice name)
{
    if (forget_name(apply->store, name))
        events_emit(apply, &(struct store_event){.type = STORE_EVENT_NAME_RELEASED, .member = name});
}

/* Inserting a new name can only move later names to higher positions, so the loop skips none. */
void certificate_names_canonicalize(struct store *store, struct slice domain)
{
    const struct object *object;
    for (uint32_t i = 0; (object = store_object_at(store, OBJECT_CERTIFICATE_NAME, i)) != NULL;) {
        char name[LIMIT_PRINCIPAL + 1];
        CHECK(slice_to_cstr(parse_key(object->name), name, sizeof name));
        if (!principal_is_under(slice_str(name), domain)) {
            i++;
            continue;
        }
        objects_discard(store, OBJECT_CERTIFICATE_NAME, object->name);
        if (lapse_is_ok(principal_canonicalize(name, &store->local_domain_set, "name", NULL)) &&
            principal_is_person(slice_str(name)) && !principal_is_under(slice_str(name), domain))
            remember_name(store, slice_str(name));
    }
}

/* --- Seeding ------------------------------------------------------------------------------------------------------ */

struct seeding {
    const struct store *store;
    uint8_t *seen;       /* One bit for each interned string, because the same name occurs in many grants. */
    struct slice *names; /* Borrowed from the role assignments and the interned strings. */
    size_t n, capacity;
};

static void collect_name(struct seeding *seeding, struct slice name)
{
    if (!principal_is_person(name) || pattern_is_prefix(name) || accounts_use_name(seeding->store, name))
        return;
    ARRAY_GROW(seeding->names, seeding->n, seeding->capacity);
    seeding->names[seeding->n++] = name;
}

static void collect_string(struct seeding *seeding, string_id id)
{
    const uint8_t bit = (uint8_t)(1U << id % 8);
    if (id == 0 || (seeding->seen[id / 8] & bit) != 0)
        return;
    seeding->seen[id / 8] |= bit;
    collect_name(seeding, store_string(seeding->store, id));
}

static int compare_names(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* The order of the slots differs between nodes, so the names are sorted before the limit is applied. */
void certificate_names_seed(struct store *store)
{
    struct seeding seeding = {.store = store,
                              .seen = mem_calloc(((size_t)store->strings.n_chunks * STRING_CHUNK_UNITS / 8) + 1, 1)};
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        collect_name(&seeding, binding.member);
    for (uint32_t slot = 1; slot < store->records.n_items; slot++) {
        const struct grant_record *record = store_record(store, slot);
        if (record->state == GRANT_NONE)
            continue;
        collect_string(&seeding, record->requester);
        for (uint32_t i = 0; i < record->n_approvals; i++)
            collect_string(&seeding, approval_at(store, slot, i).approver);
    }
    if (seeding.n > 0)
        qsort(seeding.names, seeding.n, sizeof seeding.names[0], compare_names);
    for (size_t i = 0; i < seeding.n; i++)
        remember_name(store, seeding.names[i]);
    free(seeding.names);
    free(seeding.seen);
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_name(const struct store *store, const struct object *object)
{
    const struct slice name = parse_key(object->name);
    const bool is_valid = store->level >= LEVEL_SEVENTH && principal_is_person(name) && name.len <= LIMIT_PRINCIPAL &&
                          slice_is_text(name, false) && object->value.len == 0 && object->due_ms == 0;
    return is_valid ? NULL : "invalid name of a certificate";
}

const struct object_module certificate_name_module = {.check = check_name};
