/* Writes the fuzzers' seeds. They are small valid inputs from the real encoders, so that mutations reach deep into each
 * format. When a format changes, run this program again and commit its output.
 *
 *    make-corpus tests/fuzz/corpus
 */
#include "tests/fuzz/seeds/make_corpus.h"

#include "base/check.h"

struct grant sample_terms(void)
{
    struct grant terms = {
        .subject = slice_str("spiffe://example.org/user/dev1"),
        .resource = slice_str("db/prod/*"),
        .actions = {slice_str("read"), slice_str("write")},
        .n_actions = 2,
        .justification = slice_str("restore one order\nby hand"),
        .ticket = slice_str("OPS-17"),
        .task = slice_str("restore"),
        .labels = {{slice_str("env"), slice_str("prod")}, {slice_str("team"), slice_str("orders")}},
        .n_labels = 2,
        .policy = slice_str("two-eyes"),
        .duration_ms = 3600000,
        .max_uses = 5,
    };
    terms.binding.spiffe_id = slice_str("spiffe://example.org/host/a");
    terms.binding.certificate_sha256 = slice_str("0123456789abcdef0123456789abcdef");
    terms.binding.networks[0] = slice_str("10.2.0.0/16");
    terms.binding.networks[1] = slice_str("2001:db8::/32");
    terms.binding.n_networks = 2;
    return terms;
}

struct grant sample_grant(void)
{
    struct grant grant = sample_terms();
    grant.id = grant_id_make(1767225600000, (const uint8_t[10]){1});
    grant.parent = grant_id_make(1767225600000, (const uint8_t[10]){2});
    grant.state = GRANT_REVOKED;
    grant.requester = slice_str("user:req1");
    grant.approvals[0] = (struct grant_approval){slice_str("user:app1"), 1767225601000, slice_str("go ahead")};
    grant.n_approvals = 1;
    grant.policy_version = 3;
    grant.break_glass = true;
    grant.not_before_ms = 1767225602000;
    grant.deadline_ms = 1767229202000;
    grant.pending_until_ms = 1767312000000;
    grant.uses = 2;
    grant.ended_by = slice_str("user:ops");
    grant.reason = slice_str("done");
    grant.requested_ms = 1767225600000, grant.requested_revision = 5;
    grant.approved_ms = 1767225601000, grant.approved_revision = 6;
    grant.activated_ms = 1767225602000, grant.activated_revision = 7;
    grant.ended_ms = grant.end_recorded_ms = 1767225603000, grant.ended_revision = 300;
    grant.revision = 300;
    return grant;
}

static void seed_spiffe(void)
{
    static const struct {
        const char *name, *text;
    } ids[] = {
        {"good-user", "spiffe://example.org/user/dev1"},
        {"good-host", "spiffe://a-1.b_2.example.org/ns/prod/host/db-1.internal"},
        {"good-dots-in-segment", "spiffe://example.org/a..b/.c"},
        {"bad-scheme", "https://example.org/user/dev1"},
        {"bad-scheme-case", "SPIFFE://example.org/user/dev1"},
        {"bad-no-path", "spiffe://example.org"},
        {"bad-no-domain", "spiffe:///user/dev1"},
        {"bad-slash-at-end", "spiffe://example.org/user/"},
        {"bad-empty-segment", "spiffe://example.org//dev1"},
        {"bad-dot-dot", "spiffe://example.org/user/../ops"},
        {"bad-port", "spiffe://example.org:443/user/dev1"},
        {"bad-user-info", "spiffe://dev1@example.org/user/dev1"},
        {"bad-percent", "spiffe://example.org/user/%64ev1"},
        {"bad-query", "spiffe://example.org/user/dev1?x=1#y"},
        {"bad-domain-case", "spiffe://Example.org/user/dev1"},
        {"bad-utf8", "spiffe://example.org/user/d\xC3\xA9v1"},
        {"login", "lapse:user:dev1%40partner.example"},
        {"login-of-two-spellings", "lapse:user:%64ev1%40partner.example"},
    };
    char path[LIMIT_PRINCIPAL + 2];
    for (size_t i = 0; i < ARRAY_LEN(ids); i++)
        seed_write("spiffe", ids[i].name, SEED_NO_PREFIX, slice_str(ids[i].text));
    seed_write("spiffe", "bad-nul", SEED_NO_PREFIX, slice_of("spiffe://example.org/user/dev1\0x", 32));
    memset(path, 'a', sizeof path);
    memcpy(path, "spiffe://b/", strlen("spiffe://b/"));
    seed_write("spiffe", "good-longest", SEED_NO_PREFIX, slice_of(path, LIMIT_PRINCIPAL));
    seed_write("spiffe", "bad-too-long", SEED_NO_PREFIX, slice_of(path, LIMIT_PRINCIPAL + 1));
}

void seed_all(void)
{
    seed_policies();
    seed_issuers();
    seed_commands();
    seed_snapshots();
    seed_events();
    seed_log();
    seed_spiffe();
    seed_peers();
    seed_lease();
    seed_messages();
    seed_h2();
    seed_agent();
    seed_handover();
    seed_scim();
    seed_write("request", "seed", SEED_NO_PREFIX, slice_str("The target uses only the hash of its input.\n"));
}
