#include "client/integrations/proxy/standing_findings.h"

#include <stdlib.h>

#include "base/sha256.h"
#include "base/text.h"
#include "client/point/config.h"

#define EVERYBODY "PUBLIC"
#define HASH_DIGITS 16

const char *const finding_kinds[FINDING_KINDS] = {"leaver", "superuser", "login",    "membership",
                                                  "owner",  "default",   "privilege"};

char *findings_show(const char *text, size_t max)
{
    static const char dots[] = "... ";
    const struct slice whole = slice_str(text);
    char *out = mem_alloc(max + 1), escaped[TEXT_ESCAPED_SIZE];
    size_t len = 0, truncated = 0;
    for (struct slice rest = whole; rest.len > 0;) {
        (void)text_escape_next(&rest, escaped);
        if (len + strlen(escaped) > max) {
            uint8_t hash[SHA256_BYTES];
            sha256_of(&whole, 1, hash);
            slice_to_hex(slice_of(hash, HASH_DIGITS / 2), stpcpy(out + truncated, dots));
            return out;
        }
        len = (size_t)(stpcpy(out + len, escaped) - out);
        truncated = len + strlen(dots) + HASH_DIGITS <= max ? len : truncated;
    }
    out[len] = '\0';
    return mem_realloc(out, len + 1);
}

void findings_add(struct scanner_findings *findings, enum finding_kind kind, const char *name, const char *detail)
{
    /* An account may be called PUBLIC, so that name is quoted. */
    const char *account = name == NULL ? EVERYBODY : strcmp(name, EVERYBODY) == 0 ? "\"" EVERYBODY "\"" : name;
    ARRAY_GROW(findings->all, findings->n, findings->capacity);
    findings->all[findings->n++] = (struct scanner_finding){.kind = kind,
                                                            .name = name == NULL ? NULL : mem_strdup(name),
                                                            .account = findings_show(account, LIMIT_STANDING_ACCOUNT),
                                                            .detail = findings_show(detail, LIMIT_REASON)};
}

void findings_add_row(struct scanner_findings *findings, const char *kind, const char *name, const char *detail)
{
    if (findings->n >= FINDINGS_ROWS_MAX || kind == NULL || *kind < '0' + FINDING_SUPERUSER ||
        *kind > '0' + FINDING_ACCOUNT)
        findings->is_truncated = true;
    else
        findings_add(findings, (enum finding_kind)(*kind - '0'), name, detail == NULL ? "" : detail);
}

static bool is_listed(const char *list, const struct scanner_finding *finding)
{
    /* PUBLIC in the list means all users, never an account of that name. */
    if (finding->name == NULL)
        return point_list_has(list, EVERYBODY);
    return strcmp(finding->name, EVERYBODY) != 0 && point_list_has(list, finding->name);
}

/* Compares the members by which the cluster identifies a finding. */
static int compare_identity(const void *first, const void *second)
{
    const struct scanner_finding *a = first, *b = second;
    int order = a->kind != b->kind ? (int)a->kind - (int)b->kind : strcmp(a->account, b->account);
    return order != 0 ? order : strcmp(a->detail, b->detail);
}

static int compare_urgency(const void *first, const void *second)
{
    const struct scanner_finding *a = first, *b = second;
    return a->expected != b->expected ? (int)a->expected - (int)b->expected : compare_identity(a, b);
}

static void free_finding(struct scanner_finding *finding)
{
    free(finding->name);
    free(finding->account);
    free(finding->detail);
}

void findings_finish(struct scanner_findings *findings, const struct standing_settings *settings)
{
    size_t n = 0;
    if (findings->n == 0)
        return;
    qsort(findings->all, findings->n, sizeof *findings->all, compare_identity);
    for (size_t i = 0; i < findings->n; i++) {
        struct scanner_finding *finding = &findings->all[i];
        finding->expected = finding->kind != FINDING_LEFT &&
                            (is_listed(settings->expected_superusers, finding) ||
                             (finding->kind != FINDING_SUPERUSER && is_listed(settings->expected, finding)));
        const bool is_duplicate = n > 0 && compare_identity(&findings->all[n - 1], finding) == 0;
        if (is_duplicate)
            findings->all[n - 1].expected = findings->all[n - 1].expected && finding->expected;
        if (is_duplicate || finding->kind == FINDING_ACCOUNT)
            free_finding(finding);
        else
            findings->all[n++] = *finding;
    }
    qsort(findings->all, n, sizeof *findings->all, compare_urgency);
    for (; n > LIMIT_STANDING_FINDINGS_PER_SCAN; n--) {
        free_finding(&findings->all[n - 1]);
        findings->is_truncated = true;
    }
    findings->n = n;
}

void findings_free(struct scanner_findings *findings)
{
    for (size_t i = 0; i < findings->n; i++)
        free_finding(&findings->all[i]);
    free(findings->all);
    *findings = (struct scanner_findings){.n = 0};
}
