/* Seeds of fuzz_issuer: encoded documents, and a literal token (RFC 7515, A.3), claims and templates. */
#include "base/check.h"
#include "proto/policy/issuer.h"
#include "tests/fuzz/seeds/make_corpus.h"

enum { DOCUMENT = 0, TOKEN = 1, CLAIMS = 2, TEMPLATE = 3, KEYS = 4 };

#define S(text) {(const uint8_t *)(text), sizeof(text) - 1}

static struct claim_test when[] = {{S("repository"), S("shop/.*")}, {S("ref_protected"), S("true")}};

static void seed_document(const char *name, const struct issuer *issuer)
{
    struct buf bytes;
    struct issuer *decoded = NULL;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(issuer_encode(issuer, &bytes)));
    CHECK(lapse_is_ok(issuer_decode(buf_slice(&bytes), &decoded, NULL)));
    seed_write("issuer", name, DOCUMENT, buf_slice(&bytes));
    issuer_free(decoded);
    buf_free(&bytes);
}

static void seed_documents(void)
{
    static struct slice groups[] = {S("db-.*"), S("ops")}, kept[] = {S("ref"), S("sha")};
    static struct workload_rule rules[] = {
        {S("protected"), when, 2, S("ci/{repository/}/{environment}")},
        {S("others"), when, 1, S("ci-tests"), .keep = {kept, 2}, .responsible = S("user:{actor}")}};
    const struct issuer people = {.name = S("corp"),
                                  .url = S("https://login.corp.example"),
                                  .client_id = S("lapse"),
                                  .description = S("everybody"),
                                  .person = {S("email"), S("groups"), {groups, 2}, when, 1},
                                  .login_ms = 36000000,
                                  .certificate_ms = 3600000,
                                  .scopes = S("profile email"),
                                  .device = true,
                                  .version = 3,
                                  .applied_by = S("user:operator"),
                                  .applied_ms = 1700000000000,
                                  .revision = 3,
                                  .removed = S("moved")};
    const struct issuer jobs = {.name = S("ci"),
                                .url = S("http://127.0.0.1:8080/tokens"),
                                .client_id = S("lapse"),
                                .workloads = rules,
                                .n_workloads = 2};
    seed_document("document-people", &people);
    seed_document("document-workloads", &jobs);
}

static void seed_text(const char *name, uint8_t kind, const char *text)
{
    seed_write("issuer", name, kind, slice_str(text));
}

void seed_issuers(void)
{
    seed_documents();
    seed_text(
        "token", TOKEN,
        "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ij"
        "p0cnVlfQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q");
    seed_text("claims-person", CLAIMS,
              "{\"sub\":\"7\",\"name\":\"dev1\",\"groups\":[\"dba\",\"a "
              "b\",\"dba\",7],\"auth_time\":1700000000,\"acr\":\"1\"}");
    seed_text("claims-workload", CLAIMS, "{\"sub\":\"7\",\"a\":{\"b\":\"x/y\"},\"a.c\":true,\"c\":12}");
    seed_text(
        "keys", KEYS, /* RFC 7517, A.1 */
        "{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"use\":\"sig\",\"kid\":\"1\",\"x\":"
        "\"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4\",\"y\":\"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM\"},"
        "{\"kty\":\"RSA\",\"alg\":\"RS256\",\"e\":\"AQAB\",\"n\":\"0vx7agoebGcQSuuPiLJXZptN9nndrQmbXEps2aiA\"}]}");
    seed_text("template", TEMPLATE, "ci/x-{a/}/{b.c}.y\n{\"a\":\"shop/web\",\"b\":{\"c\":1.5}}");
}
