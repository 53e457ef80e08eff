/* Implements revocations.h with a hash table that is ordered by the latest load that listed each entry. */
#include "net/tls/revocations.h"

#include <pthread.h>
#include <stdlib.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/minmax.h"
#include "net/tls/crl_set.h"
#include "net/tls/kept_crls.h"
#include "net/tls/limits.h"

struct ca_id {
    bool is_name;     /* `hash` is that of the CA's subject, and not of its public key. */
    uint8_t hash[32]; /* Padded with zeros. */
};

struct revocation_key {
    struct ca_id ca;
    uint8_t serial[20]; /* The low-order bytes, big-endian. RFC 5280 allows no more. */
};

struct revocation {
    struct revocation_key key;
    uint64_t load; /* The value of n_loads when a CRL last listed this entry. */
    UT_hash_handle hh;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* Protects the following variables. */
static struct revocation *table;
static uint64_t n_loads;
static size_t n_missing_reported;
static void (*current_observer)(const struct revocations_report *report);

static struct ca_id identify_by_key(const X509 *ca)
{
    struct ca_id id = {.is_name = false};
    CHECK(X509_pubkey_digest(ca, EVP_sha256(), id.hash, NULL) == 1);
    return id;
}

/* Uses OpenSSL's hash of the canonical form, so that names are equal as they are for X509_NAME_cmp. */
static struct ca_id identify_by_name(const X509_NAME *name)
{
    struct ca_id id = {.is_name = true};
    const unsigned long hash = X509_NAME_hash_ex(name, NULL, NULL, NULL);
    memcpy(id.hash, &hash, sizeof hash);
    return id;
}

static struct ca_id identify_signer(X509_CRL *crl, const STACK_OF(X509) * cas)
{
    const X509 *ca = crl_find_signer(crl, cas);
    return ca != NULL ? identify_by_key(ca) : identify_by_name(X509_CRL_get_issuer(crl));
}

static struct revocation_key build_key(struct ca_id ca, const ASN1_INTEGER *serial)
{
    struct revocation_key key = {.ca = ca};
    const size_t len = (size_t)ASN1_STRING_length(serial), used = len < sizeof key.serial ? len : sizeof key.serial;
    if (used > 0)
        memcpy(key.serial + sizeof key.serial - used, ASN1_STRING_get0_data(serial) + len - used, used);
    return key;
}

static struct revocation *find_entry(struct ca_id ca, const ASN1_INTEGER *serial)
{
    const struct revocation_key key = build_key(ca, serial);
    struct revocation *entry;
    HASH_FIND(hh, table, &key, sizeof key, entry);
    return entry;
}

/* Adds the CRL's entries at the end of the table, or moves them there. */
static void add_crl(X509_CRL *crl, struct ca_id signer)
{
    const struct ca_id name = identify_by_name(X509_CRL_get_issuer(crl));
    const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(crl);
    for (int i = 0; i < sk_X509_REVOKED_num(entries); i++) {
        const X509_REVOKED *listed = sk_X509_REVOKED_value(entries, i);
        const ASN1_INTEGER *serial = X509_REVOKED_get0_serialNumber(listed);
        if (crl_entry_is_release(listed))
            continue;
        /* An earlier file may have had this CRL without its CA. */
        struct revocation *entry = find_entry(name, serial);
        if (entry == NULL)
            entry = find_entry(signer, serial);
        if (entry != NULL) {
            HASH_DEL(table, entry);
        } else {
            entry = mem_calloc(1, sizeof *entry);
            entry->key = build_key(signer, serial);
        }
        entry->load = n_loads;
        HASH_ADD(hh, table, key, sizeof entry->key, entry);
    }
}

static size_t evict_oldest(void)
{
    size_t n = 0;
    for (; HASH_COUNT(table) > LIMIT_REVOCATIONS; n++) {
        struct revocation *oldest = table;
        HASH_DEL(table, oldest);
        free(oldest);
    }
    return n;
}

/* Counts the entries of `ca` that the current load has not listed. NULL selects all CAs that are known only by name,
 * because they may be intermediate CAs that peers send. */
static size_t count_missing(const struct ca_id *ca)
{
    size_t n = 0;
    for (const struct revocation *entry = table; entry != NULL && entry->load < n_loads; entry = entry->hh.next)
        n += ca == NULL ? entry->key.ca.is_name : memcmp(&entry->key.ca, ca, sizeof *ca) == 0;
    return n;
}

/* Returns whether an earlier certificate in `cas` has the same key, as a renewed CA certificate does. */
static bool is_duplicate(const STACK_OF(X509) * cas, int index)
{
    const X509_PUBKEY *key = X509_get_X509_PUBKEY(sk_X509_value(cas, index));
    for (int i = 0; i < index; i++)
        if (X509_PUBKEY_eq(X509_get_X509_PUBKEY(sk_X509_value(cas, i)), key) == 1)
            return true;
    return false;
}

void revocations_remember(const char *ca_file, const STACK_OF(X509) * cas, const STACK_OF(X509_CRL) * crls)
{
    const size_t n_only_kept = kept_crls_merge(cas, crls);
    CHECK(pthread_mutex_lock(&lock) == 0);
    n_loads++;
    for (int i = 0; i < sk_X509_CRL_num(crls); i++)
        add_crl(sk_X509_CRL_value(crls, i), identify_signer(sk_X509_CRL_value(crls, i), cas));
    struct revocations_report report = {.ca_file = ca_file, .n_evicted = evict_oldest()};
    report.n_missing = count_missing(NULL);
    for (int i = 0; i < sk_X509_num(cas) && table != NULL && table->load < n_loads; i++) {
        const struct ca_id ca = identify_by_key(sk_X509_value(cas, i));
        report.n_missing += is_duplicate(cas, i) ? 0 : count_missing(&ca);
    }
    report.n_missing = max_u64(report.n_missing, n_only_kept);
    if (current_observer != NULL && (report.n_missing != n_missing_reported || report.n_evicted > 0))
        current_observer(&report);
    n_missing_reported = report.n_missing;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    ERR_clear_error();
}

bool revocations_contain(const X509 *certificate, const X509 *issuer)
{
    const ASN1_INTEGER *serial = X509_get0_serialNumber(certificate);
    CHECK(pthread_mutex_lock(&lock) == 0);
    const bool is_listed =
        table != NULL && (find_entry(identify_by_name(X509_get_issuer_name(certificate)), serial) != NULL ||
                          (issuer != NULL && find_entry(identify_by_key(issuer), serial) != NULL));
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return is_listed || (issuer != NULL && kept_crls_contain(certificate, issuer));
}

void revocations_set_observer(void (*observer)(const struct revocations_report *report))
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    current_observer = observer;
    CHECK(pthread_mutex_unlock(&lock) == 0);
}
