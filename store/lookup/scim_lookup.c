#include "store/lookup/scim_lookup.h"

#include "proto/model.h"

const struct object *scim_first(const struct store *store, enum object_kind kind, struct slice start)
{
    const struct object *object = store_object_at(store, kind, store_object_from(store, kind, start));
    return object != NULL && slice_starts_with(object->name, start) ? object : NULL;
}

struct scim_client scim_clients_read(const struct object *object)
{
    struct scim_client client = {0};
    CHECK(scim_client_read(object->value, &client));
    return client;
}

bool scim_clients_find(const struct store *store, struct slice name, struct scim_client *client)
{
    const struct object *object = object_find(&store->objects, OBJECT_SCIM_CLIENT, name);
    if (object != NULL)
        *client = scim_clients_read(object);
    return object != NULL && !client->removed;
}

bool scim_clients_next(const struct store *store, struct slice issuer, uint32_t *at, struct scim_client *client)
{
    const struct object *object;
    while ((object = object_at(&store->objects, OBJECT_SCIM_CLIENT, (*at)++)) != NULL) {
        *client = scim_clients_read(object);
        if (!client->removed && slice_equal(client->issuer, issuer))
            return true;
    }
    return false;
}

bool scim_clients_of(const struct store *store, struct slice issuer)
{
    struct scim_client client;
    return scim_clients_next(store, issuer, &(uint32_t){0}, &client);
}
