/* Local domains: the domains whose people belong to this cluster (proto/grant/principal.h).
 *
 * A node converts names to their canonical form before it writes a command, using its current list of domains. The
 * command identifies that list in `domains_revision`. A command that was built with an older list is rejected, and the
 * node builds it again. A domain can become local only while the store names no principal in it, so a stored name never
 * changes its meaning. */
#include "store/identity/local_domains.h"

#include <stdlib.h>

#include "proto/policy/names.h"
#include "store/changes/events.h"
#include "store/identity/certificate_names.h"
#include "store/lookup/rules.h"

lapse_result domains_validate(const struct command *command, struct lapse_error *error)
{
    return domain_validate(command->set_local_domain.domain, error);
}

/* --- Searching for names in a domain ------------------------------------------------------------------------------ */

struct search {
    const struct store *store;
    struct slice domain;
    uint8_t *seen; /* A bit for each string that has been examined. */
    char found[LIMIT_PRINCIPAL + 1];
};

static bool is_found(const struct search *search)
{
    return search->found[0] != '\0';
}

static lapse_result match_name(void *arg, struct slice *name, const char *field, struct lapse_error *error)
{
    struct search *search = arg;
    (void)field;
    (void)error;
    if (principal_is_under(*name, search->domain))
        CHECK(slice_to_cstr(*name, search->found, sizeof search->found));
    return lapse_ok();
}

/* The same name occurs in many grants, so each interned string is examined only once. */
static void match_string(struct search *search, string_id id)
{
    struct slice name = store_string(search->store, id);
    uint8_t bit = (uint8_t)(1u << id % 8);
    if (id == 0 || (search->seen[id / 8] & bit) != 0)
        return;
    search->seen[id / 8] |= bit;
    (void)match_name(search, &name, NULL, NULL);
}

static void search_grants(struct search *search)
{
    const struct store *store = search->store;
    search->seen = mem_calloc((size_t)store->strings.n_chunks * STRING_CHUNK_UNITS / 8 + 1, 1);
    for (uint32_t slot = 1; slot < store->records.n_items && !is_found(search); slot++) {
        const struct grant_record *record = store_record(store, slot);
        if (record->state == GRANT_NONE)
            continue;
        match_string(search, record->subject);
        match_string(search, record->requester);
        struct slice responsible = slot_responsible(store, slot);
        if (responsible.len > 0)
            (void)match_name(search, &responsible, NULL, NULL);
        for (uint32_t i = 0; i < record->n_approvals; i++)
            match_string(search, approval_at(store, slot, i).approver);
    }
    free(search->seen);
}

static void search_objects(struct search *search)
{
    const struct object *object;
    for (int kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++)
        for (uint32_t i = 0; (object = object_at(&search->store->objects, (enum object_kind)kind, i)) != NULL; i++) {
            lapse_result result = object_each_name(object->kind, object->value, true, match_name, search, NULL, NULL);
            CHECK(lapse_is_ok(result));
        }
}

static void search_roles(struct search *search)
{
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(search->store, i, &binding); i++)
        (void)match_name(search, &binding.member, NULL, NULL);
    const struct object *expired;
    for (uint32_t i = 0; (expired = store_object_at(search->store, OBJECT_EXPIRED_ROLE, i)) != NULL; i++)
        (void)match_name(search, &(struct slice){expired->name.data, expired->name.len}, NULL, NULL);
}

static lapse_result check_unnamed(struct apply *apply, struct slice domain)
{
    struct search search = {.store = apply->store, .domain = domain};
    search_roles(&search);
    search_objects(&search);
    if (!is_found(&search))
        search_grants(&search);
    if (!is_found(&search))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "%.200s is named in roles, policies, locks or grants; remove these references first (a grant is "
                      "removed one hour after it ends)",
                      search.found);
}

/* --- The list of domains ------------------------------------------------------------------------------------------ */

/* Sets `*at` to the position that `domain` has or would have in the list. Returns true if it is present. */
static bool find_domain(const struct local_domain_set *own, struct slice domain, size_t *at)
{
    struct slice rest = local_domains_list(own), one;
    *at = 0;
    while (scope_next(&rest, &one)) {
        *at = (size_t)((const char *)one.data - own->text);
        int order = slice_compare(one, domain);
        if (order >= 0)
            return order == 0;
        *at = own->len;
    }
    return false;
}

static uint32_t count_domains(const struct local_domain_set *own)
{
    struct slice rest = local_domains_list(own), one;
    uint32_t n = 0;
    while (scope_next(&rest, &one))
        n++;
    return n;
}

/* Inserts the domain followed by a space or, at the end of the list, preceded by a space. */
static void insert_domain(struct local_domain_set *own, size_t at, struct slice domain)
{
    size_t space = own->len > 0;
    bool last = at == own->len;
    memmove(own->text + at + domain.len + space, own->text + at, own->len - at);
    if (space)
        own->text[last ? at : at + domain.len] = ' ';
    memcpy(own->text + at + (last ? space : 0), domain.data, domain.len);
    own->len += domain.len + space;
}

static void remove_domain(struct local_domain_set *own, size_t at, size_t len)
{
    size_t end = at + len;
    if (end < own->len)
        end++;
    else if (at > 0)
        at--;
    memmove(own->text + at, own->text + end, own->len - end);
    own->len -= end - at;
}

void domains_begin(struct store *store, struct slice domain)
{
    if (domain.len == 0)
        return;
    insert_domain(&store->local_domain_set, 0, domain);
    store->local_domain_set.revision = store->revision + 1;
}

static lapse_result check_change(struct apply *apply, bool is_there)
{
    const struct command *command = apply->command;
    if (!command->set_local_domain.add)
        return is_there ? lapse_ok()
                        : lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                                     "this is not a local domain of the cluster; see `lapse cluster domains list`");
    if (is_there)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS, "this is already a local domain of the cluster");
    if (count_domains(&apply->store->local_domain_set) == LIMIT_LOCAL_DOMAINS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has reached the limit of %d local domains; remove one", LIMIT_LOCAL_DOMAINS);
    return check_unnamed(apply, command->set_local_domain.domain);
}

lapse_result domains_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct local_domain_set *own = &apply->store->local_domain_set;
    size_t at;
    bool is_there = find_domain(own, command->set_local_domain.domain, &at);
    lapse_result result = check_change(apply, is_there);
    if (!apply_acts(apply, result))
        return result;
    if (is_there)
        remove_domain(own, at, command->set_local_domain.domain.len);
    else
        insert_domain(own, at, command->set_local_domain.domain);
    own->revision = apply->store->revision + 1;
    if (!is_there)
        certificate_names_canonicalize(apply->store, command->set_local_domain.domain);
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_DOMAINS_CHANGED});
    return lapse_ok();
}
