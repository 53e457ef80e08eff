#include "node/webhooks/hook_body.h"

#include <inttypes.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <time.h>

#include "base/base64.h"
#include "base/check.h"
#include "node/webhooks/hook_event.h"
#include "proto/api/json.h"

#define ID_SIZE 48
#define TIME_SIZE 40
#define TIME_MS_MAX 253402300799999 /* The end of the year 9999. */

/* --- Helpers ------------------------------------------------------------------------------------------------------ */

static void format_id(const struct hook_record *record, char id[ID_SIZE])
{
    (void)snprintf(id, ID_SIZE, "%" PRIu64 "-%" PRIu64, record->epoch, record->revision);
}

/* --- JSON --------------------------------------------------------------------------------------------------------- */

static json_t *cloud_event(const struct hook_record *record, const struct hook_event *event, const char *id)
{
    char time[TIME_SIZE], type[64];
    const char *grant = hook_text(json_object_get(event->value, "grant"), "id");
    /* Format the time as CloudEvents requires. A record's time may be any number, and one out of range becomes the Unix
     * epoch. */
    int64_t time_ms = event->time_ms < 0 || event->time_ms > TIME_MS_MAX ? 0 : event->time_ms;
    struct tm parts;
    time_t seconds = (time_t)(time_ms / 1000);
    CHECK(gmtime_r(&seconds, &parts) != NULL);
    (void)strftime(time, TIME_SIZE, "%Y-%m-%dT%H:%M:%S", &parts);
    cstr_append(time, TIME_SIZE, ".%03dZ", (int)(time_ms % 1000));
    (void)snprintf(type, sizeof type, "lapse.v1.%s", store_event_name(event->type));
    return json_pack("{s:s, s:s, s:s, s:s, s:s, s:s*, s:s, s:O}", "specversion", "1.0", "id", id, "source",
                     record->cluster, "type", type, "time", time, "subject", *grant == '\0' ? NULL : grant,
                     "datacontenttype", "application/json", "data", event->value);
}

static void put_signature(const struct hook_options *hook, const char *id, int64_t wall_s, struct slice body,
                          struct buf *headers)
{
    struct buf signed_bytes;
    uint8_t mac[EVP_MAX_MD_SIZE];
    unsigned len = 0;
    buf_init(&signed_bytes, ID_SIZE + 32 + body.len);
    CHECK(lapse_is_ok(buf_printf(&signed_bytes, "%s.%" PRId64 ".", id, wall_s)));
    CHECK(lapse_is_ok(buf_append(&signed_bytes, body.data, body.len)));
    CHECK(HMAC(EVP_sha256(), hook->secret, (int)hook->secret_len, signed_bytes.data, signed_bytes.len, mac, &len) !=
          NULL);
    CHECK(lapse_is_ok(buf_printf(headers, "webhook-signature: v1,")));
    CHECK(lapse_is_ok(base64_append(headers, slice_of(mac, len))) && lapse_is_ok(buf_append(headers, "\n", 1)));
    buf_free(&signed_bytes);
}

static enum hook_body build_json(const struct hook_options *hook, const struct hook_record *record,
                                 const struct hook_event *event, int64_t wall_s, struct buf *headers, struct buf *body)
{
    char id[ID_SIZE];
    format_id(record, id);
    if (!lapse_is_ok(json_of_value(cloud_event(record, event, id), body)))
        return HOOK_BODY_IMPOSSIBLE;
    CHECK(lapse_is_ok(buf_printf(headers,
                                 "Content-Type: application/cloudevents+json\nwebhook-id: %s\nwebhook-timestamp: "
                                 "%" PRId64 "\n",
                                 id, wall_s)));
    if (hook->secret_len > 0)
        put_signature(hook, id, wall_s, buf_slice(body), headers);
    return HOOK_BODY_READY;
}

/* --- CAEP --------------------------------------------------------------------------------------------------------- */

/* Returns the subject whose session the event ends, and sets `*reason`. Returns "" if it ends none, as for a lock on a
 * resource or a point. */
static const char *find_subject(const struct hook_event *event, const char **reason)
{
    const json_t *grant = json_object_get(event->value, "grant"), *lock = json_object_get(event->value, "lock");
    const json_t *about = lock != NULL ? lock : grant;
    *reason = hook_text(about, "reason");
    if (lock != NULL)
        return strcmp(hook_text(lock, "kind"), "LOCK_SUBJECT") == 0 ? hook_text(lock, "target") : "";
    return hook_text(grant, "subject");
}

static const char *find_initiator(const struct hook_event *event, const char *subject)
{
    const char *actor = hook_text(event->value, "actor");
    if (*actor == '\0' || event->type == STORE_EVENT_EXPIRED || event->type == STORE_EVENT_EXHAUSTED)
        return "policy";
    return strcmp(actor, subject) == 0 ? "user" : "admin";
}

static json_t *subject_id(const char *subject, const char *grant)
{
    json_t *id = json_pack("{s:s, s:{s:s, s:s}}", "format", "complex", "user", "format", "opaque", "id", subject);
    if (*grant != '\0')
        json_object_set_new(id, "session", json_pack("{s:s, s:s}", "format", "opaque", "id", grant));
    return id;
}

static json_t *claims_of(const struct hook_options *hook, const struct hook_record *record,
                         const struct hook_event *event, const char *subject, const char *reason, int64_t wall_s)
{
    char id[ID_SIZE];
    format_id(record, id);
    return json_pack("{s:s, s:s, s:I, s:s, s:o, s:{s:{s:I, s:s, s:{s:s}}}}", "iss", hook->issuer, "aud", hook->audience,
                     "iat", (json_int_t)wall_s, "jti", id, "sub_id",
                     subject_id(subject, hook_text(json_object_get(event->value, "grant"), "id")), "events",
                     "https://schemas.openid.net/secevent/caep/event-type/session-revoked", "event_timestamp",
                     (json_int_t)(event->time_ms / 1000), "initiating_entity", find_initiator(event, subject),
                     "reason_admin", "en", *reason != '\0' ? reason : store_event_name(event->type));
}

/* Appends the public key's thumbprint (RFC 7638), by which a receiver with several keys selects the right one. */
static void put_key_id(const struct hook_options *hook, struct buf *out)
{
    uint8_t key[32], digest[EVP_MAX_MD_SIZE];
    size_t len = sizeof key;
    unsigned digest_len = 0;
    struct buf json;
    buf_init(&json, 256);
    CHECK(EVP_PKEY_get_raw_public_key(hook->signing_key, key, &len) == 1 && len == sizeof key);
    CHECK(lapse_is_ok(buf_printf(&json, "{\"crv\":\"Ed25519\",\"kty\":\"OKP\",\"x\":\"")) &&
          lapse_is_ok(base64url_append(&json, slice_of(key, len))) && lapse_is_ok(buf_append(&json, "\"}", 2)));
    CHECK(EVP_Digest(json.data, json.len, digest, &digest_len, EVP_sha256(), NULL) == 1);
    CHECK(lapse_is_ok(base64url_append(out, slice_of(digest, digest_len))));
    buf_free(&json);
}

static json_t *token_header(const struct hook_options *hook)
{
    struct buf key_id;
    buf_init(&key_id, 64);
    put_key_id(hook, &key_id);
    json_t *header = json_pack("{s:s, s:s, s:s#}", "typ", "secevent+jwt", "alg", "EdDSA", "kid",
                               (const char *)key_id.data, (int)key_id.len);
    buf_free(&key_id);
    return header;
}

/* Takes ownership of `value`. */
static lapse_result put_part(json_t *value, struct buf *out)
{
    struct buf text;
    buf_init(&text, out->max);
    lapse_result result = json_of_value(value, &text);
    if (lapse_is_ok(result))
        result = base64url_append(out, buf_slice(&text));
    buf_free(&text);
    return result;
}

/* Appends the token in compact serialization (RFC 7515): header.payload.signature. Returns false if it does not fit.
 * Takes ownership of `claims`. */
static bool put_token(const struct hook_options *hook, json_t *claims, struct buf *out)
{
    uint8_t signature[64];
    size_t len = sizeof signature;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool fits = lapse_is_ok(put_part(token_header(hook), out));
    fits = lapse_is_ok(buf_append(out, ".", 1)) && fits;
    fits = lapse_is_ok(put_part(claims, out)) && fits;
    CHECK(context != NULL && EVP_DigestSignInit(context, NULL, NULL, NULL, hook->signing_key) == 1 &&
          EVP_DigestSign(context, signature, &len, out->data, out->len) == 1);
    EVP_MD_CTX_free(context);
    fits = lapse_is_ok(buf_append(out, ".", 1)) && fits;
    return lapse_is_ok(base64url_append(out, slice_of(signature, len))) && fits;
}

static enum hook_body build_caep(const struct hook_options *hook, const struct hook_record *record,
                                 const struct hook_event *event, int64_t wall_s, struct buf *headers, struct buf *body)
{
    const char *reason = NULL, *subject = find_subject(event, &reason);
    if (*subject == '\0')
        return HOOK_BODY_NOTHING;
    CHECK(lapse_is_ok(buf_printf(headers, "Content-Type: application/secevent+jwt\nAccept: application/json\n")));
    return put_token(hook, claims_of(hook, record, event, subject, reason, wall_s), body) ? HOOK_BODY_READY
                                                                                          : HOOK_BODY_IMPOSSIBLE;
}

/* --- All kinds ---------------------------------------------------------------------------------------------------- */

void hook_body_begin(const struct hook_options *hook, struct buf *headers, struct buf *body)
{
    buf_clear(headers);
    buf_clear(body);
    if (hook->authorization[0] != '\0')
        CHECK(lapse_is_ok(buf_printf(headers, "Authorization: %s\n", hook->authorization)));
}

enum hook_body hook_body_make(const struct hook_options *hook, const struct hook_record *record, int64_t wall_s,
                              struct buf *headers, struct buf *body)
{
    struct hook_event event;
    hook_body_begin(hook, headers, body);
    if (!hook_event_read(record->event, &event))
        return HOOK_BODY_IMPOSSIBLE;
    enum hook_body made = hook->kind == HOOK_CAEP ? build_caep(hook, record, &event, wall_s, headers, body)
                                                  : build_json(hook, record, &event, wall_s, headers, body);
    hook_event_free(&event);
    return made;
}
