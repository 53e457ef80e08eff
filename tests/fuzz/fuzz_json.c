/* Fuzzes the conversions between events and JSON, in both directions:
 * - As an encoded event for a webhook, the input must yield valid JSON or an error, and building the delivery must not
 *   crash.
 * - As JSON from a client, the input must be rejected with a reason, or become a message that survives a round trip.
 * - Normalizing an encoded event a second time must not change it. */
#include <jansson.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/webhooks/hook_body.h"
#include "node/webhooks/hook_chat.h"
#include "proto/api/json.h"
#include "proto/api/normalize.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define BODY_MAX (1u << 20)

/* Checks that `text` is valid JSON. Its strings may contain NUL, which JSON permits. */
static void check_json(struct slice text)
{
    json_error_t error;
    json_t *value = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    CHECK(value != NULL);
    json_decref(value);
}

static void try_json(struct slice text)
{
    struct lapse_error error = {.message = ""};
    struct buf bytes, json, again;
    buf_init(&bytes, BODY_MAX);
    buf_init(&json, BODY_MAX);
    buf_init(&again, BODY_MAX);
    if (lapse_is_ok(json_to_message("lapse.v1.Event", text, &bytes, &error))) {
        CHECK(lapse_is_ok(json_of_message("lapse.v1.Event", buf_slice(&bytes), &json)));
        CHECK(lapse_is_ok(json_to_message("lapse.v1.Event", buf_slice(&json), &again, &error)));
        CHECK(slice_equal(buf_slice(&bytes), buf_slice(&again)));
    } else {
        CHECK(error.message[0] != '\0');
    }
    buf_free(&bytes);
    buf_free(&json);
    buf_free(&again);
}

static bool try_message(struct slice bytes)
{
    struct buf json;
    buf_init(&json, BODY_MAX);
    lapse_result result = json_of_message("lapse.v1.Event", bytes, &json);
    if (lapse_is_ok(result))
        check_json(buf_slice(&json));
    else
        CHECK(result.code == LAPSE_INVALID_ARGUMENT || result.code == LAPSE_RESOURCE_EXHAUSTED);
    buf_free(&json);
    return lapse_is_ok(result);
}

static void try_normalize(struct slice bytes, enum normalize_mode mode)
{
    const struct schema_message *event = schema_find_message(slice_str("lapse.v1.Event"));
    struct buf canonical, again;
    if (lapse_is_ok(proto_normalize(event, bytes, mode, &canonical, NULL))) {
        CHECK(lapse_is_ok(proto_normalize(event, buf_slice(&canonical), mode, &again, NULL)));
        CHECK(slice_equal(buf_slice(&canonical), buf_slice(&again)));
        buf_free(&again);
    }
    buf_free(&canonical);
}

static const struct hook_options *hook_options_for(enum hook_kind kind)
{
    static struct hook_options json = {.name = "chat", .secret = "0123456789abcdef01234567", .secret_len = 24};
    static struct hook_options caep = {
        .name = "idp", .kind = HOOK_CAEP, .issuer = "https://a", .audience = "https://b"};
    if (caep.signing_key == NULL)
        caep.signing_key = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    return kind == HOOK_CAEP ? &caep : &json;
}

static void try_body(struct slice bytes, bool is_message)
{
    const struct hook_record record = {.cluster = "fuzz", .epoch = 1, .revision = 2, .event = bytes};
    struct buf headers, body;
    buf_init(&headers, LIMIT_HEADER_BYTES);
    buf_init(&body, BODY_MAX);
    enum hook_body made = hook_body_make(hook_options_for(HOOK_JSON), &record, 1767225600, &headers, &body);
    CHECK(made == HOOK_BODY_READY ? is_message : made == HOOK_BODY_IMPOSSIBLE);
    if (made == HOOK_BODY_READY)
        check_json(buf_slice(&body));
    made = hook_body_make(hook_options_for(HOOK_CAEP), &record, 1767225600, &headers, &body);
    CHECK(made == HOOK_BODY_READY || made == HOOK_BODY_NOTHING || made == HOOK_BODY_IMPOSSIBLE);
    buf_free(&headers);
    buf_free(&body);
}

/* Adds the event twice, to produce a chat message about several events. */
static void try_chat(struct slice bytes, bool is_message, enum hook_kind kind)
{
    const struct hook_options hook = {.kind = kind, .console = "https://a"};
    struct hook_digest digest = {.n = 0};
    struct buf headers, body;
    buf_init(&headers, LIMIT_HEADER_BYTES);
    buf_init(&body, BODY_MAX);
    for (int i = 0; i < 2; i++)
        CHECK(hook_digest_add(&digest, &hook, bytes) || !is_message);
    if (digest.n > 0) {
        hook_digest_write(&digest, &hook, &headers, &body);
        check_json(buf_slice(&body));
    }
    hook_digest_clear(&digest);
    buf_free(&headers);
    buf_free(&body);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* With a separate copy of the input, the sanitizer detects a read past its end. */
    uint8_t *exact = mem_alloc(size + 1);
    if (size > 0)
        memcpy(exact + 1, data, size);
    bool is_message = try_message(slice_of(exact + 1, size));
    try_body(slice_of(exact + 1, size), is_message);
    try_chat(slice_of(exact + 1, size), is_message, HOOK_SLACK);
    try_chat(slice_of(exact + 1, size), is_message, HOOK_TEAMS);
    try_json(slice_of(exact + 1, size));
    try_normalize(slice_of(exact + 1, size), NORMALIZE_LENIENT);
    try_normalize(slice_of(exact + 1, size), NORMALIZE_STRICT);
    free(exact);
    return 0;
}
