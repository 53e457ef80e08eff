/* Tests which CRLs a process keeps, while versions of a CA file come and go. Both CAs have the same name. */
#include "net/tls/crl_set.h"
#include "net/tls/limits.h"
#include "tests/sim/prng.h"
#include "tests/unit/net/tls_fixture.h"

#define CAS 2
#define SERIALS 6
#define VERSIONS 5
#define T0 1700000000

static struct ca {
    X509 *certificate;
    EVP_PKEY *key;
} cas[CAS];
static STACK_OF(X509_CRL) * set;
static struct crl_merge merge;

static void set_up(void)
{
    set = sk_X509_CRL_new_null();
    for (int i = 0; i < CAS; i++) {
        char *dir = fixture_ca("example.org");
        cas[i] = (struct ca){fixture_read_certificate(fixture_path(dir, "ca.pem")),
                             fixture_read_key(fixture_path(dir, "ca.key"))};
        fixture_remove(dir);
    }
    expect_eq(X509_subject_name_cmp(cas[0].certificate, cas[1].certificate), 0);
}

static void tear_down(void)
{
    sk_X509_CRL_pop_free(set, X509_CRL_free);
    for (int i = 0; i < CAS; i++) {
        X509_free(cas[i].certificate);
        EVP_PKEY_free(cas[i].key);
    }
}

TestSuite(crl_set, .init = set_up, .fini = tear_down);

struct version {
    int ca;
    long number;
    unsigned serials; /* Bit i stands for the serial number i + 1. */
    bool is_of_lapse; /* It expires with its CA. Any other CRL has already expired. */
    bool is_delta;
};

static X509_CRL *create_crl(struct version version)
{
    const struct ca *ca = &cas[version.ca];
    X509_CRL *crl = X509_CRL_new();
    ASN1_TIME *time = ASN1_TIME_set(NULL, T0 + version.number);
    ASN1_INTEGER *number = ASN1_INTEGER_new();
    for (int i = 0; i < SERIALS; i++) {
        X509_REVOKED *entry = (version.serials >> i & 1) != 0 ? X509_REVOKED_new() : NULL;
        CHECK(entry == NULL || (ASN1_INTEGER_set(number, i + 1) && X509_REVOKED_set_serialNumber(entry, number) &&
                                X509_REVOKED_set_revocationDate(entry, time) && X509_CRL_add0_revoked(crl, entry)));
    }
    CHECK(X509_CRL_set_version(crl, X509_CRL_VERSION_2) && ASN1_INTEGER_set(number, version.number) &&
          X509_CRL_add1_ext_i2d(crl, NID_crl_number, number, 0, 0) &&
          (!version.is_delta || X509_CRL_add1_ext_i2d(crl, NID_delta_crl, number, 1, 0)) &&
          X509_CRL_set_issuer_name(crl, X509_get_subject_name(ca->certificate)) &&
          X509_CRL_set1_lastUpdate(crl, time) &&
          X509_CRL_set1_nextUpdate(crl, version.is_of_lapse ? X509_get0_notAfter(ca->certificate) : time) &&
          X509_CRL_sign(crl, ca->key, EVP_sha256()) > 0);
    X509_CRL *parsed = X509_CRL_dup(crl);
    ASN1_INTEGER_free(number);
    ASN1_TIME_free(time);
    X509_CRL_free(crl);
    return parsed;
}

/* Merges a CA file with the CAs in the bit set `trusted`. */
static void load_file(unsigned trusted, const struct version *versions, size_t n)
{
    STACK_OF(X509) *certificates = sk_X509_new_null();
    STACK_OF(X509_CRL) *crls = sk_X509_CRL_new_null();
    for (int i = 0; i < CAS; i++)
        CHECK((trusted >> i & 1) == 0 || sk_X509_push(certificates, cas[i].certificate) > 0);
    for (size_t i = 0; i < n; i++)
        CHECK(sk_X509_CRL_push(crls, create_crl(versions[i])) > 0);
    crl_set_merge(set, certificates, crls, &merge);
    sk_X509_free(certificates);
    sk_X509_CRL_pop_free(crls, X509_CRL_free);
}

static unsigned list_revoked(int ca)
{
    unsigned serials = 0;
    X509 *certificate = X509_new();
    for (int i = 0; i < SERIALS; i++) {
        CHECK(ASN1_INTEGER_set(X509_get_serialNumber(certificate), i + 1) == 1);
        serials |= (unsigned)crl_set_revokes(set, certificate, cas[ca].certificate) << i;
    }
    X509_free(certificate);
    return serials;
}

/* The first CA is external, so its newest CRL counts. The second is Lapse's own, so all of its CRLs count. */
static void check_random_files(uint64_t seed)
{
    struct prng prng = {seed};
    struct version versions[CAS][VERSIONS], newest = {0};
    unsigned all = 0;
    for (int i = 0; i < CAS * VERSIONS; i++)
        versions[i % CAS][i / CAS] = (struct version){.ca = i % CAS,
                                                      .number = i / CAS + 1,
                                                      .serials = (unsigned)prng_below(&prng, 1u << SERIALS),
                                                      .is_of_lapse = i % CAS == 1};
    for (int step = 0; step < 12; step++) {
        struct version file[CAS];
        size_t n = 0;
        const unsigned trusted = 1 + (unsigned)prng_below(&prng, 3);
        for (int ca = 0; ca < CAS; ca++)
            if ((trusted >> ca & 1) != 0 && prng_chance(&prng, 70))
                file[n++] = versions[ca][prng_below(&prng, VERSIONS)];
        for (size_t i = 0; i < n; i++) {
            newest = file[i].ca == 0 && file[i].number > newest.number ? file[i] : newest;
            all |= file[i].ca == 1 ? file[i].serials : 0;
        }
        load_file(trusted, file, n);
        expect(list_revoked(0) == newest.serials && list_revoked(1) == all, "seed %u, step %d", (unsigned)seed, step);
    }
}

Test(crl_set, random_ca_files_lose_no_revocation_and_revoke_no_other_certificate)
{
    for (uint64_t seed = 1; seed <= 40; seed++) {
        check_random_files(seed);
        sk_X509_CRL_pop_free(set, X509_CRL_free);
        set = sk_X509_CRL_new_null();
    }
}

Test(crl_set, a_delta_or_a_crl_in_the_same_file_releases_nothing)
{
    const struct version base = {.number = 1, .serials = 1}, next = {.number = 3, .serials = 4};
    load_file(1, &base, 1);
    load_file(1, &(struct version){.number = 2, .serials = 2, .is_delta = true}, 1);
    expect(list_revoked(0) == 3 && merge.n_missing == 1 && merge.summary.cas[0].n_revoked == 2);
    load_file(1, &next, 1);
    expect(list_revoked(0) == 4 && merge.n_missing == 0 && merge.summary.cas[0].number == 3);
    load_file(1, (struct version[]){{.number = 4, .serials = 8}, {.number = 5, .serials = 16}}, 2);
    expect_eq(list_revoked(0), 24);
}

Test(crl_set, the_summary_depends_only_on_the_revocations_of_the_cas_in_the_file)
{
    load_file(1, (struct version[]){{.number = 1, .serials = 3}, {.number = 2, .serials = 6}}, 2);
    const uint64_t digest = merge.summary.cas[0].digest;
    load_file(1, &(struct version){.number = 3, .serials = 7}, 1);
    expect(merge.summary.n_cas == 1 && merge.summary.cas[0].digest == digest && sk_X509_CRL_num(set) == 1);
    load_file(2, NULL, 0);
    expect(merge.summary.n_cas == 1 && merge.summary.cas[0].digest == 0 && merge.n_missing == 0 && !merge.has_changed);
    load_file(2, &(struct version){.number = 3, .serials = 7}, 1);
    expect(merge.summary.cas[0].is_required && merge.summary.cas[0].digest == digest && list_revoked(1) == 0);
}

Test(crl_set, the_crls_of_removed_cas_are_evicted_first)
{
    load_file(1, &(struct version){.number = 1, .serials = 1}, 1);
    while (sk_X509_CRL_num(set) < (int)LIMIT_KEPT_CRLS)
        CHECK(sk_X509_CRL_push(set, create_crl((struct version){.ca = 1, .number = 1, .serials = 1})) > 0);
    load_file(1, &(struct version){.number = 2, .serials = 2, .is_delta = true}, 1);
    expect(sk_X509_CRL_num(set) == (int)LIMIT_KEPT_CRLS && list_revoked(0) == 3);
}
