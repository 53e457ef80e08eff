/* Fuzzes the input of a SCIM client: a filter, or the body of a PUT or PATCH request. The stored resource must never
 * contain a password, and must survive a round trip. The first byte selects PUT or PATCH, and users or groups. */
#include <stdlib.h>

#include "base/check.h"
#include "node/identity/scim/scim_message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_kept(const struct scim_draft *draft)
{
    char storage[LIMIT_SCIM_ATTRIBUTES];
    struct scim_resource resource = {0};
    struct scim_draft again;
    scim_draft_resource(draft, &resource, storage);
    scim_draft_init(&again, draft->type, &resource);
    CHECK(resource.external_name.len > 0 && scim_member(draft->attributes, "password") == NULL);
    CHECK(resource.attributes.len == 0 || resource.external_id.len == 0 ||
          json_equal(draft->attributes, again.attributes));
    scim_draft_free(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct scim_resource was = {.external_name = slice_str("dev1"),
                                      .external_id = slice_str("x1"),
                                      .attributes = slice_str("{\"emails\":[{\"type\":\"work\",\"value\":\"a@b\"}]}")};
    struct scim_error error = {0};
    struct scim_draft draft;
    if (size == 0)
        return 0;
    char *text = strndup((const char *)data + 1, size - 1);
    uint8_t *bytes = memcpy(mem_alloc(size), data, size);
    json_t *body = scim_body_parse(bytes + 1, size - 1, &error);
    free(bytes);
    scim_draft_init(&draft, data[0] % 2 == 0 ? SCIM_USERS : SCIM_GROUPS, &was);
    struct scim_filter *filter = scim_filter_parse(draft.type, text, &error);
    if (filter != NULL)
        (void)scim_filter_matches(filter, draft.attributes);
    if ((data[0] & 2 ? scim_draft_replace : scim_draft_patch)(&draft, body, &error)) {
        check_kept(&draft);
    } else {
        json_t *answer = scim_error_json(&error);
        CHECK(answer != NULL && error.status >= 400);
        json_decref(answer);
    }
    scim_filter_free(filter);
    scim_draft_free(&draft);
    json_decref(body);
    free(text);
    return 0;
}
