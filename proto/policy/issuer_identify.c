/* Derives names from a token's claims. The token's owner may have chosen some of the values, so values are never
 * guessed, truncated or repaired. A value that does not yield a valid name is rejected. A group with an invalid name is
 * only omitted, so that its members can still log in. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/principal.h"
#include "proto/policy/identity_template.h"
#include "proto/policy/limits.h"
#include "proto/policy/login.h"

#define REFUSE(error, ...) lapse_fail(error, LAPSE_INVALID_ARGUMENT, __VA_ARGS__)
#define DENY(error, ...) lapse_fail(error, LAPSE_PERMISSION_DENIED, __VA_ARGS__)
/* Expands to the arguments for "%.*s". */
#define TEXT(slice) (int)(slice).len, (const char *)(slice).data

/* --- Single claims ------------------------------------------------------------------------------------------------ */

static bool first_value(const struct claims *claims, const char *name, struct claim *claim)
{
    return claims->value(claims->source, slice_str(name), 0, claim);
}

static bool holds_text(const struct claims *claims, const char *name, const char *text)
{
    struct claim claim;
    return first_value(claims, name, &claim) && claim.type != CLAIM_NESTED && slice_equal(claim.text, slice_str(text));
}

/* Copies an optional claim if it is a single line that fits. Otherwise `out` stays unchanged. */
static void copy_if_text(const struct claims *claims, const char *name, char *out, size_t size)
{
    struct claim claim;
    if (first_value(claims, name, &claim) && claim.type == CLAIM_TEXT && !claim.listed &&
        lapse_is_ok(printable_validate(claim.text, size - 1, name, NULL)))
        (void)slice_to_cstr(claim.text, out, size);
}

static int64_t auth_time_ms(const struct claims *claims)
{
    struct claim claim;
    char text[sizeof claim.buf], *end = text;
    if (!first_value(claims, "auth_time", &claim) || claim.type != CLAIM_SCALAR ||
        !slice_to_cstr(claim.text, text, sizeof text))
        return 0;
    long long seconds = strtoll(text, &end, 10);
    return *end == '\0' && seconds > 0 && seconds <= LIMIT_TIME_MS_MAX / 1000 ? seconds * 1000 : 0;
}

static bool test_passes(const struct claim_test *test, const struct claims *claims)
{
    struct claim claim;
    for (uint32_t i = 0; claims->value(claims->source, test->claim, i, &claim); i++)
        if (claim.type != CLAIM_NESTED && text_matches(test->pattern, claim.text))
            return true;
    return false;
}

/* Returns the first test that fails, or NULL. */
static const struct claim_test *failed_test(const struct claim_test *when, uint32_t n, const struct claims *claims)
{
    for (uint32_t i = 0; i < n; i++)
        if (!test_passes(&when[i], claims))
            return &when[i];
    return NULL;
}

/* --- Groups ------------------------------------------------------------------------------------------------------- */

/* Returns the index of a group, or the index at which to insert it. Sets `*there` if the group is present. */
static uint32_t find_group(const struct issuer_identity *identity, const char *group, bool *there)
{
    uint32_t low = 0, high = identity->n_groups;
    *there = false;
    while (low < high && !*there) {
        uint32_t middle = (low + high) / 2;
        int order = strcmp(identity->groups[middle], group);
        *there = order == 0;
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    return high;
}

/* Inserts a group in sorted order. If there are too many, the first ones by name are kept, so every renewal keeps the
 * same groups. */
static void add_group(struct issuer_identity *identity, const char *group)
{
    bool there, full = identity->n_groups == LIMIT_LOGIN_GROUPS;
    uint32_t at = find_group(identity, group, &there);
    if (there)
        return;
    identity->groups_omitted += full;
    if (at == LIMIT_LOGIN_GROUPS)
        return;
    identity->n_groups += !full;
    memmove(identity->groups[at + 1], identity->groups[at], (identity->n_groups - 1 - at) * sizeof identity->groups[0]);
    (void)slice_to_cstr(slice_str(group), identity->groups[at], sizeof identity->groups[at]);
}

static bool is_selected_group(const struct person_rule *person, const struct claim *claim)
{
    for (uint32_t i = 0; i < person->only_groups.n; i++)
        if (claim->type == CLAIM_TEXT && text_matches(person->only_groups.items[i], claim->text))
            return true;
    return person->only_groups.n == 0;
}

static bool name_group(const struct claim *claim, char group[LIMIT_GROUP + 1])
{
    size_t len = 0;
    if (claim->type != CLAIM_TEXT || claim->text.len == 0 || !group_spell(claim->text, false, group, LIMIT_GROUP, &len))
        return false;
    group[len] = '\0';
    return lapse_is_ok(principal_validate(slice_of(group, len), "group", NULL));
}

static lapse_result read_groups(const struct person_rule *person, const struct claims *claims,
                                struct issuer_identity *identity, struct lapse_error *error)
{
    char group[LIMIT_GROUP + 1], elsewhere[sizeof "_claim_names." + LIMIT_CLAIM];
    struct claim claim;
    /* Reject a token that contains a link to its groups instead of listing them, as Microsoft's tokens do with more
     * than 200 groups. Without the groups, deny rules for them would not apply. */
    (void)snprintf(elsewhere, sizeof elsewhere, "_claim_names.%.*s", TEXT(person->groups));
    if (first_value(claims, elsewhere, &claim))
        return REFUSE(error,
                      "the issuer omitted the claim %.*s from the token, because you have too many groups; configure "
                      "it to send only the groups that are assigned to this application",
                      TEXT(person->groups));
    for (uint32_t i = 0; claims->value(claims->source, person->groups, i, &claim); i++)
        if (!is_selected_group(person, &claim))
            continue;
        else if (name_group(&claim, group))
            add_group(identity, group);
        else
            identity->groups_omitted++;
    return lapse_ok();
}

lapse_result issuer_groups(const struct issuer *issuer, const struct claims *claims, struct buf *joined)
{
    const struct person_rule *person = &issuer->person;
    char group[LIMIT_GROUP + 1];
    struct claim claim;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; claims->value(claims->source, person->groups, i, &claim) && lapse_is_ok(result); i++)
        if (is_selected_group(person, &claim) && name_group(&claim, group))
            result = buf_printf(joined, "%s%s", joined->len > 0 ? " " : "", group);
    return result;
}

/* Appends a group with all spaces encoded. It is truncated to a length that still exceeds that of every pattern. */
static lapse_result append_invalid_group(struct slice name, struct buf *joined)
{
    char group[sizeof GROUP_PREFIX + 3 * LIMIT_PRINCIPAL];
    size_t len = 0;
    name.len = min_u64(name.len, LIMIT_PRINCIPAL);
    const bool fits = group_spell(name, false, group, sizeof group, &len);
    CHECK(fits);
    lapse_result result = joined->len > 0 ? buf_append(joined, " ", 1) : lapse_ok();
    for (size_t i = 0; i < len && lapse_is_ok(result); i++)
        result = group[i] == ' ' ? buf_append(joined, "%20", 3) : buf_append(joined, &group[i], 1);
    return result;
}

lapse_result issuer_invalid_groups(const struct issuer *issuer, const struct claims *claims, struct buf *joined)
{
    const struct person_rule *person = &issuer->person;
    char group[LIMIT_GROUP + 1];
    struct claim claim;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; claims->value(claims->source, person->groups, i, &claim) && lapse_is_ok(result); i++)
        if (claim.type != CLAIM_NESTED && is_selected_group(person, &claim) && !name_group(&claim, group))
            result = append_invalid_group(claim.text, joined);
    return result;
}

/* --- People ------------------------------------------------------------------------------------------------------- */

/* Sets the subject from the name claim. Colons and slashes are rejected, because they separate the kind of a principal
 * and the segments of a path. */
static lapse_result name_person(struct slice from, const struct claim *claim, struct issuer_identity *identity,
                                struct lapse_error *error)
{
    if (claim->type != CLAIM_TEXT || claim->listed || claim->text.len == 0)
        return REFUSE(error,
                      "the token's claim %.*s is not a single string, so it cannot be a user name; configure another "
                      "claim in the issuer",
                      TEXT(from));
    if (claim->text.len > LIMIT_PRINCIPAL - strlen("user:") || memchr(claim->text.data, ':', claim->text.len) != NULL ||
        memchr(claim->text.data, '/', claim->text.len) != NULL ||
        memchr(claim->text.data, '\0', claim->text.len) != NULL)
        return REFUSE(error,
                      "the token's claim %.*s is too long for a user name, or contains a colon or slash; configure "
                      "another claim in the issuer",
                      TEXT(from));
    (void)snprintf(identity->subject, sizeof identity->subject, "user:%.*s", TEXT(claim->text));
    identity->given = (uint32_t)strlen("user:");
    return principal_validate(slice_str(identity->subject), "the name in your token", error);
}

/* Sets the account's ID. A missing claim is an error, because all tokens without the claim would otherwise map to one
 * account. */
static lapse_result read_id(const struct issuer *issuer, const struct claims *claims, struct issuer_identity *identity,
                            struct lapse_error *error)
{
    struct slice id = issuer_id_claim(issuer);
    struct claim claim;
    if (id.len == 0)
        return lapse_ok();
    if (claims->value(claims->source, id, 0, &claim) && claim.type == CLAIM_TEXT && !claim.listed &&
        claim.text.len > 0 && lapse_is_ok(printable_validate(claim.text, LIMIT_PRINCIPAL, "id", NULL)) &&
        slice_to_cstr(claim.text, identity->id, sizeof identity->id))
        return lapse_ok();
    return REFUSE(
        error,
        "the token's claim %.*s, which identifies the account (person.id), is missing or is not one line of text",
        TEXT(id));
}

static lapse_result identify_person(const struct issuer *issuer, const struct claims *claims,
                                    struct issuer_identity *identity, struct lapse_error *error)
{
    const struct person_rule *person = &issuer->person;
    const struct claim_test *failed = failed_test(person->when, person->n_when, claims);
    struct claim name;
    if (failed != NULL)
        return DENY(error,
                    "your token's claim %.*s does not meet the conditions of issuer %.*s; ask the identity provider's "
                    "administrator for access",
                    TEXT(failed->claim), TEXT(issuer->name));
    if (!claims->value(claims->source, person->name, 0, &name))
        return REFUSE(error,
                      "the token has no claim %.*s, which provides the user name; configure the identity provider to "
                      "send it, or use another claim",
                      TEXT(person->name));
    /* Some issuers let people enter any email address, so reject one that is marked as unverified. */
    if (slice_equal(person->name, slice_str("email")) && holds_text(claims, "email_verified", "false"))
        return DENY(error,
                    "your identity provider has not verified your email address; verify it there, then log in again");
    lapse_result result = name_person(person->name, &name, identity, error);
    if (lapse_is_ok(result))
        result = read_id(issuer, claims, identity, error);
    return lapse_is_ok(result) && person->groups.len > 0 ? read_groups(person, claims, identity, error) : result;
}

/* --- Workloads ---------------------------------------------------------------------------------------------------- */

/* Stores a claim with the identity. A claim that is missing, too long or not a single line is omitted instead of
 * truncated. Policy rules that require the claim then refuse the request. */
static void keep_claim(struct slice name, const struct claims *claims, struct issuer_identity *identity)
{
    struct claim claim;
    if (claims->value(claims->source, name, 0, &claim) && claim.type != CLAIM_NESTED && !claim.listed &&
        lapse_is_ok(printable_validate(claim.text, LIMIT_STORED_CLAIM - name.len - 1, "claim", NULL)))
        (void)snprintf(identity->claims[identity->n_claims++], sizeof identity->claims[0], "%.*s=%.*s", TEXT(name),
                       TEXT(claim.text));
}

static lapse_result identify_workload(const struct issuer *issuer, struct slice trust_domain,
                                      const struct claims *claims, struct issuer_identity *identity,
                                      struct lapse_error *error)
{
    const struct workload_rule *rule = NULL;
    for (uint32_t i = 0; i < issuer->n_workloads && rule == NULL; i++)
        if (failed_test(issuer->workloads[i].when, issuer->workloads[i].n_when, claims) == NULL)
            rule = &issuer->workloads[i];
    if (rule == NULL)
        return DENY(error, "no rule of issuer %.*s matches this token (sub: %s); ask an operator to add one",
                    TEXT(issuer->name), identity->sub);
    struct buf id;
    buf_init(&id, LIMIT_PRINCIPAL);
    lapse_result result = buf_printf(&id, "spiffe://%.*s/", TEXT(trust_domain));
    identity->given = (uint32_t)(id.len + slice_find(rule->identity, '{'));
    identity->new_key = rule->new_key;
    identity->outlives_token = rule->outlives_token;
    if (lapse_is_ok(result))
        result = identity_template_fill(rule->identity, claims, &id, error);
    if (lapse_is_ok(result))
        (void)slice_to_cstr(buf_slice(&id), identity->subject, sizeof identity->subject);
    buf_free(&id);
    for (uint32_t i = 0; i < rule->keep.n; i++)
        keep_claim(rule->keep.items[i], claims, identity);
    if (lapse_is_ok(result) && rule->responsible.len > 0)
        result = person_template_fill(rule->responsible, claims, identity->responsible, error);
    return result;
}

lapse_result issuer_identify(const struct issuer *issuer, struct slice trust_domain, const struct claims *claims,
                             struct issuer_identity *identity, struct lapse_error *error)
{
    struct issuer_identity mapped;
    memset(&mapped, 0, sizeof mapped);
    copy_if_text(claims, "sub", mapped.sub, sizeof mapped.sub);
    copy_if_text(claims, "acr", mapped.acr, sizeof mapped.acr);
    mapped.auth_time_ms = auth_time_ms(claims);
    if (mapped.sub[0] == '\0')
        return REFUSE(
            error,
            "the token has no sub claim, or its value is not one line of text; OpenID Connect requires this claim");
    lapse_result result = issuer_names_people(issuer) ? identify_person(issuer, claims, &mapped, error)
                                                      : identify_workload(issuer, trust_domain, claims, &mapped, error);
    if (lapse_is_ok(result))
        *identity = mapped;
    return result;
}
