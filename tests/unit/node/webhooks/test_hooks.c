/* Tests the settings of webhooks and the requests that they receive. */
#include <jansson.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "node/webhooks/hook_body.h"
#include "proto/command/event.h"
#include "proto/grant/lock.h"
#include "store/store.h"
#include "tests/unit/unit.h"

static char directory[] = "/tmp/lapse-hooks-XXXXXX";
static struct buf headers, body, event;
static struct hooks_config config;

static void setup(void)
{
    expect_not_null(mkdtemp(directory));
    expect_eq(chdir(directory), 0);
    buf_init(&headers, LIMIT_HEADER_BYTES);
    buf_init(&body, LIMIT_MESSAGE_OUT);
    buf_init(&event, LIMIT_MESSAGE_OUT);
}

static void teardown(void)
{
    hooks_config_free(&config);
    buf_free(&headers);
    buf_free(&body);
    buf_free(&event);
}

TestSuite(hooks, .init = setup, .fini = teardown);

static void write_file(const char *name, const char *text, mode_t mode)
{
    FILE *file = fopen(name, "w");
    expect_not_null(file);
    expect_geq(fputs(text, file), 0);
    expect_eq(fclose(file), 0);
    expect_eq(chmod(name, mode), 0);
}

/* Writes the secret files. The key is the example from RFC 8410. */
static void write_files(void)
{
    write_file("secret", "0123456789abcdef01234567\n", 0600);
    write_file("token", "Bearer abc\n", 0600);
    write_file("key.pem",
               "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n"
               "-----END PRIVATE KEY-----\n",
               0600);
}

static void write_with_nul(const char *name)
{
    write_file(name, "Bearer abc", 0600);
    FILE *file = fopen(name, "a");
    expect_not_null(file);
    expect_eq(fwrite("\0hidden\n", 1, 8, file), 8);
    expect_eq(fclose(file), 0);
}

static void write_encrypted_key(const char *name)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    FILE *file = fopen(name, "w");
    expect(key != NULL && file != NULL);
    expect_eq(PEM_write_PrivateKey(file, key, EVP_aes_256_cbc(), (const unsigned char *)"secret", 6, NULL, NULL), 1);
    expect_eq(fclose(file), 0);
    expect_eq(chmod(name, 0600), 0);
    EVP_PKEY_free(key);
}

static void read_config(const char *text)
{
    struct lapse_error error;
    write_files();
    write_file("hooks.conf", text, 0644);
    lapse_result result = hooks_config_read("hooks.conf", &config, &error);
    expect(lapse_is_ok(result), "%s", error.message);
}

static void make_event(enum store_event_type type, const struct grant *grant, const struct object *object)
{
    struct event_message words = {.revision = 42,
                                  .time_ms = 1767225600123,
                                  .type = type,
                                  .grant = grant,
                                  .object = object,
                                  .actor = slice_str("user:ops")};
    buf_clear(&event);
    expect(lapse_is_ok(event_encode(&words, &event)));
}

static enum hook_body make_of(struct slice bytes)
{
    const struct hook_record record = {.cluster = "test", .epoch = 7, .revision = 42, .event = bytes};
    return hook_body_make(&config.hooks[0], &record, 1767225601, &headers, &body);
}

static bool build_delivery(void)
{
    return make_of(buf_slice(&event)) == HOOK_BODY_READY;
}

static struct grant some_grant(void)
{
    return (struct grant){.id = grant_id_make(1767225600000, (const uint8_t *)"0123456789"),
                          .state = GRANT_REVOKED,
                          .subject = slice_str("user:dev1"),
                          .resource = slice_str("db/prod/orders"),
                          .reason = slice_str("laptop \"lost\"")};
}

static json_t *parse_body(struct slice text)
{
    json_error_t error;
    json_t *value = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, &error);
    expect_not_null(value, "%s", error.text);
    return value;
}

static const char *text_at(json_t *value, const char *name)
{
    const char *text = json_string_value(json_object_get(value, name));
    return text == NULL ? "" : text;
}

Test(hooks, a_json_delivery_is_a_cloud_event)
{
    struct grant grant = some_grant();
    read_config("[chat]\nurl = https://chat.example.org/hook\nauthorization-file = token\n");
    make_event(STORE_EVENT_REVOKED, &grant, NULL);
    expect(build_delivery());
    json_t *value = parse_body(buf_slice(&body));
    expect_str_eq(text_at(value, "id"), "7-42");
    expect_str_eq(text_at(value, "type"), "lapse.v1.REVOKED");
    expect_str_eq(text_at(value, "time"), "2026-01-01T00:00:00.123Z");
    expect_str_eq(text_at(value, "source"), "test");
    expect_eq(strlen(text_at(value, "subject")), 26);
    json_t *shown = json_object_get(json_object_get(value, "data"), "grant");
    expect_str_eq(text_at(shown, "reason"), "laptop \"lost\"");
    json_decref(value);
    expect(lapse_is_ok(buf_append(&headers, "", 1)));
    expect_not_null(strstr((char *)headers.data, "Authorization: Bearer abc\n"));
    expect_null(strstr((char *)headers.data, "webhook-signature"), "there is no secret");
}

Test(hooks, a_delivery_is_signed_over_id_time_and_body)
{
    struct grant grant = some_grant();
    struct buf message;
    uint8_t mac[32], text[64];
    unsigned len = 0;
    read_config("[chat]\nurl = http://127.0.0.1:1/hook\nsecret-file = secret\n");
    make_event(STORE_EVENT_REVOKED, &grant, NULL);
    expect(build_delivery());
    buf_init(&message, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(buf_printf(&message, "7-42.1767225601.%.*s", (int)body.len, (const char *)body.data)));
    expect_not_null(HMAC(EVP_sha256(), "0123456789abcdef01234567", 24, message.data, message.len, mac, &len));
    EVP_EncodeBlock(text, mac, (int)len);
    expect(lapse_is_ok(buf_append(&headers, "", 1)));
    const char *signature = strstr((char *)headers.data, "webhook-signature: v1,");
    expect_not_null(signature);
    expect_eq(strncmp(signature + strlen("webhook-signature: v1,"), (char *)text, strlen((char *)text)), 0);
    buf_free(&message);
}

#define CAEP                                                                                                           \
    "[idp]\nkind = caep\nurl = https://idp.example.org/events\nissuer = https://lapse.example.org\n"                   \
    "audience = https://idp.example.org\nsigning-key-file = key.pem\n"

/* Decodes one of a token's three parts into `out`. */
static size_t decode_token_part(struct slice token, int which, uint8_t *out)
{
    char text[4096], *rest = NULL, *piece;
    expect(slice_to_cstr(token, text, sizeof text));
    piece = strtok_r(text, ".", &rest);
    for (int i = 0; i < which; i++)
        piece = strtok_r(NULL, ".", &rest);
    size_t len = strlen(piece), padded = (len + 3) / 4 * 4;
    for (size_t i = 0; i < len; i++)
        piece[i] = piece[i] == '-' ? '+' : piece[i] == '_' ? '/' : piece[i];
    char full[4096];
    (void)snprintf(full, sizeof full, "%.*s%.*s", (int)len, piece, (int)(padded - len), "===");
    int n = EVP_DecodeBlock(out, (const uint8_t *)full, (int)padded);
    expect_geq(n, 0);
    return (size_t)n - (padded - len);
}

Test(hooks, a_caep_delivery_is_a_signed_security_event_token)
{
    struct grant grant = some_grant();
    uint8_t header[4096], claims[4096], signature[4096];
    read_config(CAEP);
    make_event(STORE_EVENT_REVOKED, &grant, NULL);
    expect(build_delivery());
    struct slice token = buf_slice(&body);
    size_t header_len = decode_token_part(token, 0, header), claims_len = decode_token_part(token, 1, claims);
    expect_eq(decode_token_part(token, 2, signature), 64);
    json_t *value = parse_body(slice_of(header, header_len));
    expect_str_eq(text_at(value, "typ"), "secevent+jwt");
    expect_str_eq(text_at(value, "alg"), "EdDSA");
    json_decref(value);
    value = parse_body(slice_of(claims, claims_len));
    expect_str_eq(text_at(value, "iss"), "https://lapse.example.org");
    expect_str_eq(text_at(value, "jti"), "7-42");
    json_t *user = json_object_get(json_object_get(value, "sub_id"), "user");
    expect_str_eq(text_at(user, "id"), "user:dev1");
    json_t *revoked = json_object_get(json_object_get(value, "events"),
                                      "https://schemas.openid.net/secevent/caep/event-type/session-revoked");
    expect_eq(json_integer_value(json_object_get(revoked, "event_timestamp")), 1767225600);
    expect_str_eq(text_at(revoked, "initiating_entity"), "admin");
    json_decref(value);
    /* The signature covers the first two parts in their encoded form. */
    const uint8_t *dot = memrchr(token.data, '.', token.len);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    expect_eq(EVP_DigestVerifyInit(context, NULL, NULL, NULL, config.hooks[0].signing_key), 1);
    expect_eq(EVP_DigestVerify(context, signature, 64, token.data, (size_t)(dot - token.data)), 1);
    expect_eq(EVP_DigestVerify(context, signature, 64, token.data, (size_t)(dot - token.data) - 1), 0);
    EVP_MD_CTX_free(context);
}

Test(hooks, only_a_lock_on_a_subject_is_sent_as_caep)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    read_config(CAEP);
    struct lock lock = {.kind = LOCK_SUBJECT, .target = slice_str("user:dev1"), .reason = slice_str("gone")};
    struct object object = {.kind = OBJECT_LOCK, .name = slice_str("n")};
    for (int kind = LOCK_SUBJECT; kind <= LOCK_RESOURCE; kind++) {
        lock.kind = (enum lock_kind)kind;
        lock.target = kind == LOCK_SUBJECT ? slice_str("user:dev1") : slice_str("db/prod");
        buf_clear(&value);
        expect(lapse_is_ok(lock_encode(&lock, &value)));
        object.value = buf_slice(&value);
        make_event(STORE_EVENT_LOCKED, NULL, &object);
        expect_eq(build_delivery(), kind == LOCK_SUBJECT);
    }
    buf_free(&value);
}

/* Audit records come from the store, but a record that is damaged or from a newer release must not crash the leader,
 * and then every later leader. */
Test(hooks, an_invalid_record_is_undeliverable_but_not_fatal)
{
    static const struct {
        const char *bytes;
        size_t len;
    } cases[] = {
        {"\x0A", 1},             /* truncated */
        {"\x0A\x01x", 3},        /* a revision that is a string */
        {"\x22\x02\x0A\x05", 4}, /* a grant with a truncated ID */
        {"\x08\x01\x08\x02", 4}, /* two revisions */
        {"\x22\x00\x22\x00", 4}, /* two grants */
    };
    read_config("[chat]\nurl = https://chat.example.org/hook\nsecret-file = secret\n");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_eq(make_of(slice_of((const uint8_t *)cases[i].bytes, cases[i].len)), HOOK_BODY_IMPOSSIBLE, "case %zu",
                  i);
}

Test(hooks, oversized_strings_are_undeliverable_but_not_fatal)
{
    struct grant grant = some_grant();
    make_event(STORE_EVENT_REVOKED, &grant, NULL);
    for (int kind = 0; kind < 2; kind++) {
        hooks_config_free(&config);
        read_config(kind == 0 ? "[chat]\nurl = https://chat.example.org/hook\nsecret-file = secret\n" : CAEP);
        buf_free(&body);
        buf_init(&body, LIMIT_MESSAGE_OUT);
        expect(build_delivery());
        size_t whole = body.len;
        for (size_t max = 1; max < whole; max++) {
            buf_free(&body);
            buf_init(&body, max);
            expect_eq(make_of(buf_slice(&event)), HOOK_BODY_IMPOSSIBLE, "%zu bytes", max);
        }
    }
}

Test(hooks, an_out_of_range_time_is_sent_as_the_epoch)
{
    read_config("[chat]\nurl = https://chat.example.org/hook\n");
    expect_eq(make_of(slice_str("\x10\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\x7F\x18\x01")), HOOK_BODY_READY);
    json_t *value = parse_body(buf_slice(&body));
    expect_str_eq(text_at(value, "time"), "1970-01-01T00:00:00.000Z");
    json_decref(value);
}

Test(hooks, a_url_is_parsed_as_it_will_be_requested)
{
    static const char *const good[] = {"https://example.org", "https://chat.example.org/hooks/@team?to=a@b",
                                       "http://127.0.0.1:8080/x", "http://[::1]/x"};
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        char text[256];
        (void)snprintf(text, sizeof text, "[a]\nurl = %s\n", good[i]);
        read_config(text);
        expect_str_eq(config.hooks[0].url, good[i]);
        hooks_config_free(&config);
    }
}

Test(hooks, settings_of_other_hook_kinds_may_be_present_if_empty)
{
    read_config("[a]\nurl = https://x\nissuer =\naudience =\n");
    expect_str_eq(config.hooks[0].issuer, "");
}

Test(hooks, revocation_subscribers_also_receive_bulk_revocations)
{
    read_config("[a]\nurl = https://x\nkind = slack\nevents = REVOKED\nconsole = https://lapse.example.org/x//\n");
    expect_eq(config.hooks[0].types.words[0],
              1ull << STORE_EVENT_REVOKED | 1ull << STORE_EVENT_BULK_REVOCATION_COMPLETED);
    expect_str_eq(config.hooks[0].console, "https://lapse.example.org/x");
}

Test(hooks, a_standard_webhooks_secret_is_decoded_and_events_are_retried_without_a_time_limit)
{
    static const struct {
        const char *secret, *key; /* `key` is NULL if the secret is rejected. */
    } cases[] = {
        {"whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3\n", "0123456789abcdef01234567"},
        {"whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3OA==\r\n", "0123456789abcdef012345678"},
        {"whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3OA", "0123456789abcdef012345678"},
        {"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3"},
        {"whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY="},
        {"whsec_this-secret-is-long-enough-but-not-base64"},
        {"whsec_"},
    };
    write_files();
    write_file("hooks.conf", "[a]\nurl = https://x\nsecret-file = secret\n", 0644);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct lapse_error error;
        write_file("secret", cases[i].secret, 0600);
        expect_eq(lapse_is_ok(hooks_config_read("hooks.conf", &config, &error)), cases[i].key != NULL, "case %zu", i);
        if (cases[i].key == NULL) {
            expect_not_null(strstr(error.message, "not the base64 of at least 24 bytes"), "%s", error.message);
            continue;
        }
        expect(slice_equal(slice_of(config.hooks[0].secret, config.hooks[0].secret_len), slice_str(cases[i].key)));
        expect_eq(config.hooks[0].give_up_ms, 0);
        hooks_config_free(&config);
    }
}

Test(hooks, wrong_settings_are_refused_with_their_line)
{
    static const struct {
        const char *text, *words;
    } cases[] = {
        {"[a b]\nurl = https://x\n", "hooks.conf:2"},
        {"[a]\nurl = http://example.org/\n", "https://"},
        {"[a]\nurl = http://127.0.0.1.example.org/\n", "https://"},
        {"[a]\nurl = https://user:password@example.org/\n", "authorization-file"},
        {"[a]\nurl = ftp://example.org/\n", "https://"},
        {"[a]\nurl = https://user@example.org/\n", "authorization-file"},
        {"[a]\nurl = https://\n", "https://"},
        {"[a]\nurl = https://a b/\n", "https://"},
        {"[a]\nurl = https://example.org:99999/\n", "https://"},
        {"[a]\nurl = http://127.0.0.1:80.example.org/\n", "https://"},
        {"[a]\nurl = http://localhost/\n", "https://"},
        {"[a]\nurl = https://x\nurl = https://y\n", "hooks.conf:3: a: url: is set twice, first in line 2"},
        {"[a]\nurl = https://x\nevents = REVOKED\n[b]\nurl = https://y\n[a]\nevents = DENIED\n",
         "events: is set twice"},
        {"[a]\nurl = https://x\nca-file = none\n", "cannot open"},
        {"[a]\nurl = https://x\nca-file = secret\n", "no PEM CA certificate"},
        {"[a]\nurl = https://x\nsecret-file = pipe\n", "must be a file"},
        {"[a]\nurl = https://x\nsecret-file = .\n", "must be a file"},
        {"[a]\nurl = https://x\nauthorization-file = two-lines\n", "one line"},
        {"[a]\nurl = https://x\nauthorization-file = with-nul\n", "one line"},
        {"[a]\nurl = https://x\nsigning-key-file = encrypted.pem\n", "without a passphrase"},
        {"[a]\nsecret-file = secret\n", "url is missing"},
        {"[a]\nurl = https://x\nkind = soap\n", "json, caep, slack or teams"},
        {"[a]\nurl = https://x\nevents = REVOKED,NOTHING\n", "unknown event type NOTHING"},
        {"[a]\nurl = https://x\nresources = db/*, db/*/orders\n", "hooks.conf:3: a: resources"},
        {"[a]\nurl = https://x\nresources = ,\n", "at least one resource"},
        {"[a]\nurl = https://x\ntimeout = 10\n", "timeout"},
        {"[a]\nurl = https://x\ntimeout = 2m\n", "timeout"},
        {"[a]\nurl = https://x\ngive-up-after = 0s\n", "give-up-after"},
        {"[a]\nurl = https://x\nsecret-file = none\n", "cannot read"},
        {"[a]\nurl = https://x\nsecret-file = open\n", "chmod 600"},
        {"[a]\nurl = https://x\nsecret-file = short\n", "at least 24"},
        {"[a]\nurl = https://x\nsigning-key-file = key.pem\n", "for kind = caep"},
        {"[a]\nurl = https://x\nkind = caep\n", "needs issuer"},
        {CAEP "events = REQUESTED\n", "supports only the events REVOKED"},
        {CAEP "secret-file = secret\n", "for kind = json"},
        {"[a]\nurl = https://x\nkind = slack\nsecret-file = secret\n", "for kind = json"},
        {"[a]\nurl = https://x\nkind = slack\nevents = REVOKED,RECEIPTS\n", "support only events about requests"},
        {"[a]\nurl = https://x\nkind = teams\nissuer = https://y\n", "for kind = caep"},
        {"[a]\nurl = https://x\nkind = teams\nconsole = lapse.example.org\n", "console: the URL must use https://"},
        {"[a]\nurl = https://x\nkind = teams\nconsole = https://lapse.example.org/#/\n", "without ?, #"},
        {"[a]\nurl = https://x\nkind = slack\nconsole = https://lapse.example.org/|x\n", "without ?, #"},
        {"[a]\nurl = https://x\nconsole = https://lapse.example.org\n", "slack and teams"},
        {"[a]\nurl = https://x\ncolour = red\n", "colour: unknown setting"},
    };
    write_files();
    write_file("open", "0123456789abcdef01234567\n", 0644);
    write_file("short", "0123\n", 0600);
    write_file("two-lines", "Bearer abc\nX-Other: 1\n", 0600);
    write_with_nul("with-nul");
    write_encrypted_key("encrypted.pem");
    expect_eq(mkfifo("pipe", 0600), 0);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct lapse_error error;
        write_file("hooks.conf", cases[i].text, 0644);
        lapse_result result = hooks_config_read("hooks.conf", &config, &error);
        const bool may_be_late = strcmp(cases[i].words, "cannot read") == 0 || strstr(cases[i].text, "ca-file") != NULL;
        expect_eq(result.code, may_be_late ? LAPSE_UNAVAILABLE : LAPSE_FAILED_PRECONDITION, "case %zu", i);
        expect_not_null(strstr(error.message, cases[i].words), "case %zu: %s", i, error.message);
        expect_not_null(strstr(error.message, "hooks.conf"), "case %zu: %s", i, error.message);
    }
}
