#include "node/health/scim_mapping.h"

#include <stdio.h>

#include "base/check.h"
#include "proto/model.h"
#include "store/scim_outcomes.h"

struct mismatch {
    struct scim_client client;
    struct scim_resource user;
    struct slice person; /* The owner of the account that has the user's name. */
};

/* Fills `mismatch` and returns true if the object is an unmatched user of a current SCIM client. Accepts NULL. */
static bool read_mismatch(const struct store *store, const struct object *object, struct mismatch *mismatch)
{
    struct scim_resource_path path;
    if (object == NULL || !scim_resource_path_parse(object->name, &path) || path.type != SCIM_USERS)
        return false;
    const struct object *client = store_object(store, OBJECT_SCIM_CLIENT, path.scim_client);
    *mismatch = (struct mismatch){0};
    if (client == NULL || !scim_client_read(client->value, &mismatch->client) || mismatch->client.removed)
        return false;
    CHECK(scim_resource_read(object->value, &mismatch->user));
    mismatch->person = store_scim_find_namesake(store, &mismatch->client, &mismatch->user);
    return mismatch->person.len > 0;
}

/* Like read_mismatch, for the user that an earlier scan has recorded for the SCIM client at this position. */
static bool read_recorded(const struct scim_mapping *mapping, const struct store *store, uint32_t position,
                          struct mismatch *mismatch)
{
    const struct slice name = slice_str(mapping->users[position]);
    return name.len > 0 && read_mismatch(store, store_object(store, OBJECT_SCIM_RESOURCE, name), mismatch) &&
           store_object_from(store, OBJECT_SCIM_CLIENT, mismatch->client.name) == position;
}

static void examine_resource(struct scim_mapping *mapping, const struct store *store, const struct object *object)
{
    struct mismatch found, recorded;
    if (!read_mismatch(store, object, &found))
        return;
    const uint32_t position = store_object_from(store, OBJECT_SCIM_CLIENT, found.client.name);
    CHECK(position < LIMIT_SCIM_CLIENTS);
    if (found.user.inactive || !read_recorded(mapping, store, position, &recorded))
        CHECK(slice_to_cstr(object->name, mapping->users[position], sizeof mapping->users[position]));
}

/* A pass may miss a user if the store changes meanwhile, but another pass then follows. */
static void continue_scan(struct scim_mapping *mapping, const struct store *store)
{
    if (mapping->next == 0 && mapping->scanned_revision == store_revision(store))
        return;
    if (mapping->next == 0)
        mapping->pass_revision = store_revision(store);
    for (uint32_t i = 0; i < SCIM_MAPPING_SCAN; i++) {
        const struct object *object = store_object_at(store, OBJECT_SCIM_RESOURCE, mapping->next++);
        if (object == NULL) {
            mapping->next = 0;
            mapping->scanned_revision = mapping->pass_revision;
            return;
        }
        examine_resource(mapping, store, object);
    }
}

void scim_mapping_add_findings(struct scim_mapping *mapping, const struct store *store, struct findings *findings)
{
    continue_scan(mapping, store);
    for (uint32_t i = 0; i < LIMIT_SCIM_CLIENTS; i++) {
        struct mismatch found;
        char culprit[FINDING_CULPRIT_SIZE];
        if (!read_recorded(mapping, store, i, &found))
            continue;
        (void)snprintf(culprit, sizeof culprit, "SCIM client %.*s", (int)found.client.name.len,
                       (const char *)found.client.name.data);
        findings_add(findings, FINDING_SCIM_UNMATCHED, found.user.inactive ? FINDING_CRITICAL : FINDING_WARNING,
                     culprit, "%s %s %.*s, because the externalId of its user with that name matches no account",
                     culprit, found.user.inactive ? "has failed to disable" : "cannot remove the access of",
                     (int)found.person.len, (const char *)found.person.data);
    }
}
