/* Tests the request of POST /access/v1/evaluation, and the format of bearer tokens. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/api/authzen.h"
#include "tests/unit/unit.h"

#define TOKEN "lps_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"
#define REST "\"resource\":{\"type\":\"t\",\"id\":\"db/orders\"},\"action\":{\"name\":\"read\"}"
#define SUBJECT(type, id) "\"subject\":{\"type\":\"" type "\",\"id\":\"" id "\"}"

static struct authzen_request question;
static struct lapse_error error;

static void parse_evaluation(const char *json)
{
    expect(lapse_is_ok(authzen_parse(slice_str(json), &question, &error)), "%s: %s", json, error.message);
}

static void expect_rejected(const char *json, const char *word)
{
    const struct authzen_request before = question;
    expect_eq(authzen_parse(slice_str(json), &question, &error).code, LAPSE_INVALID_ARGUMENT, "%s", json);
    expect_not_null(strstr(error.message, word), "\"%s\" has no \"%s\"", error.message, word);
    expect_arr_eq(&before, &question, sizeof before, "nothing is filled");
}

Test(authzen, a_subject_is_prefixed_with_its_type_unless_it_already_is)
{
    static const struct {
        const char *type, *id, *subject;
    } cases[] = {
        {"user", "dev1@example.com", "user:dev1@example.com"},
        {"user", "user:dev1", "user:dev1"},
        {"user", "users", "user:users"},
        {"workload", "spiffe://example.org/ci", "spiffe://example.org/ci"},
        {"user", "team:dev1", "user:team:dev1"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char json[512];
        snprintf(json, sizeof json, "{\"subject\":{\"type\":\"%s\",\"id\":\"%s\"}," REST "}", cases[i].type,
                 cases[i].id);
        parse_evaluation(json);
        expect_str_eq(question.subject, cases[i].subject);
        expect_str_eq(question.resource, "db/orders");
        expect_str_eq(question.action, "read");
        expect_not(question.has_token || question.has_certificate);
    }
}

Test(authzen, the_context_carries_the_presented_credentials)
{
    parse_evaluation("{" SUBJECT(
        "user", "dev1") "," REST ",\"context\":{\"spiffe_id\":\"spiffe://example.org/x\","
                        "\"address\":\"2001:db8::1\",\"certificate_sha256\":"
                        "\"00ff00ff00ff00ff00ff00ff00ff00ff00FF00FF00FF00FF00FF00FF00FF00FF\",\"token\":\"" TOKEN "\","
                        "\"time\":\"noon\"},\"more\":[]}");
    uint8_t hash[32];
    expect(token_hash(slice_str(TOKEN), hash));
    expect_str_eq(question.spiffe_id, "spiffe://example.org/x");
    expect_str_eq(question.address, "2001:db8::1");
    expect(question.has_certificate);
    expect_eq(question.certificate_sha256[0], 0);
    expect_eq(question.certificate_sha256[31], 0xff);
    expect(question.has_token);
    expect_arr_eq(question.token_sha256, hash, sizeof hash);
}

Test(authzen, a_token_may_be_the_subject)
{
    parse_evaluation("{" SUBJECT("token", TOKEN) "," REST "}");
    expect_str_eq(question.subject, "");
    expect(question.has_token);
    expect_rejected("{" SUBJECT("token", TOKEN) "," REST ",\"context\":{\"token\":\"" TOKEN "\"}}", "context.token");
    expect_rejected("{" SUBJECT("token", "secret") "," REST "}", "subject.id is not a bearer token");
    expect_null(strstr(error.message, "secret"));
}

Test(authzen, missing_or_mistyped_fields_are_reported)
{
    char longer[1000];
    expect_rejected("", "not a JSON object");
    expect_rejected("{\"subject\":\"lps_secret", "line 1");
    expect_null(strstr(error.message, "secret"), "the error does not echo the input");
    expect_rejected("[]", "not a JSON object");
    expect_rejected("{}", "subject is missing");
    expect_rejected("{\"subject\":7}", "subject must be an object");
    expect_rejected("{\"subject\":{\"id\":\"dev1\"}}", "subject.type is missing");
    expect_rejected("{\"subject\":{\"type\":\"user\"}}", "subject.id is missing");
    expect_rejected("{\"subject\":{\"type\":\"user\",\"id\":7}}", "subject.id must be a string");
    expect_rejected("{\"subject\":{\"type\":\"\",\"id\":\"dev1\"}}", "subject.type must be a string");
    expect_rejected("{" SUBJECT("user", "dev1") "}", "resource is missing");
    expect_rejected("{" SUBJECT("user", "dev1") ",\"resource\":{\"id\":\"db\"}}", "resource.type is missing");
    expect_rejected("{" SUBJECT("user", "dev1") ",\"resource\":{\"type\":\"t\",\"id\":[]}}", "resource.id");
    expect_rejected("{" SUBJECT("user", "dev1") ",\"resource\":{\"type\":\"t\",\"id\":\"db\"}}", "action is missing");
    expect_rejected("{" SUBJECT("user", "dev1") ",\"resource\":{\"type\":\"t\",\"id\":\"db\"},\"action\":{}}",
                    "action.name is missing");
    expect_rejected("{" SUBJECT("user", "dev1") "," REST ",\"context\":[]}", "context must be an object");
    expect_rejected("{" SUBJECT("user", "dev1") "," REST ",\"context\":{\"address\":\"home\"}}", "IP address");
    expect_rejected("{" SUBJECT("user", "dev1") "," REST ",\"context\":{\"spiffe_id\":7}}", "context.spiffe_id");
    expect_rejected("{" SUBJECT("user", "dev1") "," REST ",\"context\":{\"certificate_sha256\":\"0x\"}}",
                    "hexadecimal");
    expect_rejected("{" SUBJECT("user", "dev1") "," REST ",\"context\":{\"token\":7}}",
                    "context.token is not a bearer token");
    expect_rejected("{" SUBJECT("user", "dev1") "," SUBJECT("user", "dev2") "," REST "}", "not a JSON object");
    snprintf(longer, sizeof longer, "{\"subject\":{\"type\":\"user\",\"id\":\"%0256d\"}," REST "}", 1);
    expect_rejected(longer, "longer than");
    snprintf(longer, sizeof longer, "{\"subject\":{\"type\":\"user\",\"id\":\"%0257d\"}," REST "}", 1);
    expect_rejected(longer, "subject.id must be");
}

Test(authzen, a_response_has_a_decision_and_a_reason)
{
    char *text = authzen_render(&(struct authzen_response){
        .decision = true, .reason = "ALLOWS", .detail = "", .subject = "user:dev1", .revision = 7, .valid_for_ms = 9});
    expect_str_eq(text, "{\"decision\":true,\"context\":{\"reason\":\"ALLOWS\",\"subject\":\"user:dev1\","
                        "\"revision\":7,\"valid_for_ms\":9}}");
    free(text);
    text = authzen_render(&(struct authzen_response){.reason = "NO_GRANT", .detail = "\xff"});
    expect_str_eq(text, "{\"decision\":false,\"context\":{\"reason\":\"NO_GRANT\",\"revision\":0}}");
    free(text);
}

Test(authzen, a_token_is_its_prefix_and_43_characters)
{
    uint8_t hash[32], before[32] = {0};
    static const char *const bad[] = {"",
                                      "lps_",
                                      TOKEN "A",
                                      "lps_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh+",
                                      "lpt_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8",
                                      (" " TOKEN)};
    memset(hash, 0, sizeof hash);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_not(token_hash(slice_str(bad[i]), hash), "%s", bad[i]);
    expect_arr_eq(hash, before, sizeof hash);
    expect(token_hash(slice_str(TOKEN), hash));
    expect_arr_neq(hash, before, sizeof hash);
    expect(token_has_prefix(slice_str("lps_short")));
    expect_not(token_has_prefix(slice_str("lps")));
}
