#include "net/tls/crl_set.h"

#include <time.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/sha256.h"
#include "net/tls/limits.h"

/* The part of a CA file that is left for CRLs, in addition to a comment. */
#define PEM_BYTES_MAX (LIMIT_TLS_FILE - 256)

struct member {
    X509_CRL *crl;
    const X509 *ca;     /* NULL if no CA in the file has signed the CRL. */
    uint64_t ca_id;     /* As in struct crl_summary_ca. */
    size_t pem_bytes;   /* An upper bound. */
    bool is_in_file;    /* The file has this CRL. */
    bool is_referenced; /* The file has its CA, or a CRL of that CA. */
};

struct members {
    struct member list[LIMIT_KEPT_CRLS + 1]; /* In the order of their addition. */
    size_t n;
    bool has_changed;
};

/* --- One CRL ------------------------------------------------------------------------------------------------------ */

static bool is_signed_by(X509_CRL *crl, const X509 *ca)
{
    return X509_NAME_cmp(X509_get_subject_name(ca), X509_CRL_get_issuer(crl)) == 0 &&
           X509_CRL_verify(crl, X509_get0_pubkey(ca)) == 1;
}

const X509 *crl_find_signer(X509_CRL *crl, const STACK_OF(X509) * cas)
{
    for (int i = 0; i < sk_X509_num(cas); i++)
        if (is_signed_by(crl, sk_X509_value(cas, i)))
            return sk_X509_value(cas, i);
    return NULL;
}

bool crl_entry_is_release(const X509_REVOKED *entry)
{
    ASN1_ENUMERATED *reason = X509_REVOKED_get_ext_d2i(entry, NID_crl_reason, NULL, NULL);
    const bool result = reason != NULL && ASN1_ENUMERATED_get(reason) == CRL_REASON_REMOVE_FROM_CRL;
    ASN1_ENUMERATED_free(reason);
    return result;
}

/* OpenSSL returns 2 for a release. */
static bool lists_serial(X509_CRL *crl, const ASN1_INTEGER *serial)
{
    X509_REVOKED *entry;
    return X509_CRL_get0_by_serial(crl, &entry, serial) == 1;
}

static struct slice slice_of_string(const ASN1_STRING *string)
{
    return slice_of(ASN1_STRING_get0_data(string), (size_t)ASN1_STRING_length(string));
}

/* Returns the encoded value of an extension, which is empty if the CRL lacks it. */
static struct slice get_extension(const X509_CRL *crl, int nid)
{
    const int index = X509_CRL_get_ext_by_NID(crl, nid, -1);
    return index < 0 ? slice_of(NULL, 0) : slice_of_string(X509_EXTENSION_get_data(X509_CRL_get_ext(crl, index)));
}

static uint64_t hash_pair(struct slice first, struct slice second)
{
    uint8_t digest[SHA256_BYTES];
    uint64_t hash = 0;
    sha256_of((const struct slice[]){first, second}, second.len > 0 ? 2 : 1, digest);
    for (size_t i = 0; i < sizeof hash; i++)
        hash = hash << 8 | digest[i];
    return hash;
}

static uint64_t identify_ca(const X509 *ca)
{
    return hash_pair(slice_of_string(X509_get0_pubkey_bitstr(ca)), slice_of(NULL, 0));
}

static struct member describe_crl(X509_CRL *crl, const STACK_OF(X509) * cas)
{
    const unsigned char *name = NULL;
    size_t name_len = 0;
    const X509 *ca = crl_find_signer(crl, cas);
    const size_t der_bytes = (size_t)max_i64(i2d_X509_CRL(crl, NULL), 0);
    (void)X509_NAME_get0_der(X509_CRL_get_issuer(crl), &name, &name_len);
    return (struct member){
        .crl = crl,
        .ca = ca,
        .ca_id = ca != NULL ? identify_ca(ca)
                            : hash_pair(slice_of(name, name_len), get_extension(crl, NID_authority_key_identifier)),
        .pem_bytes = (der_bytes / 48 + 2) * 65,
        .is_referenced = ca != NULL};
}

/* --- Replacement -------------------------------------------------------------------------------------------------- */

/* The number and the time must agree, because a CA can be restored from a backup, and its clock can be wrong. */
static bool is_newer(const X509_CRL *crl, const X509_CRL *other)
{
    const int by_time = ASN1_TIME_compare(X509_CRL_get0_lastUpdate(crl), X509_CRL_get0_lastUpdate(other));
    ASN1_INTEGER *number = X509_CRL_get_ext_d2i(crl, NID_crl_number, NULL, NULL);
    ASN1_INTEGER *other_number = X509_CRL_get_ext_d2i(other, NID_crl_number, NULL, NULL);
    const bool result = number != NULL && other_number != NULL
                            ? ASN1_INTEGER_cmp(number, other_number) > 0 && by_time >= 0
                            : by_time > 0;
    ASN1_INTEGER_free(number);
    ASN1_INTEGER_free(other_number);
    return result;
}

static bool lists_all_of(X509_CRL *crl, X509_CRL *other)
{
    const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(other);
    for (int i = 0; i < sk_X509_REVOKED_num(entries); i++) {
        const X509_REVOKED *entry = sk_X509_REVOKED_value(entries, i);
        if (!lists_serial(crl, X509_REVOKED_get0_serialNumber(entry)) && !crl_entry_is_release(entry))
            return false;
    }
    return true;
}

/* Returns whether the CA has deliberately omitted the certificates of `older` that `newer` lacks. */
static bool is_complete_successor(const struct member *newer, const struct member *older)
{
    const ASN1_TIME *next_update = X509_CRL_get0_nextUpdate(newer->crl);
    if (get_extension(newer->crl, NID_delta_crl).len > 0 ||
        !slice_equal(get_extension(newer->crl, NID_issuing_distribution_point),
                     get_extension(older->crl, NID_issuing_distribution_point)))
        return false;
    if (newer->ca == NULL) /* A name alone does not prove that both have the same CA. */
        return get_extension(newer->crl, NID_authority_key_identifier).len > 0;
    /* The CRLs of pki_revoke expire with their CA. */
    return next_update == NULL || ASN1_TIME_compare(next_update, X509_get0_notAfter(newer->ca)) != 0;
}

static bool replaces(const struct member *member, const struct member *other)
{
    if (member->ca_id != other->ca_id || is_newer(other->crl, member->crl))
        return false;
    const bool may_omit = !(member->is_in_file && other->is_in_file) && is_newer(member->crl, other->crl) &&
                          is_complete_successor(member, other);
    return may_omit || lists_all_of(member->crl, other->crl);
}

static void remove_member(struct members *members, size_t index)
{
    X509_CRL_free(members->list[index].crl);
    members->n--;
    memmove(members->list + index, members->list + index + 1, (members->n - index) * sizeof members->list[0]);
    members->has_changed = true;
}

static bool exceeds_limits(const struct members *members)
{
    size_t bytes = 0;
    for (size_t i = 0; i < members->n; i++)
        bytes += members->list[i].pem_bytes;
    return members->n > LIMIT_KEPT_CRLS || bytes > PEM_BYTES_MAX;
}

static void evict_members(struct members *members)
{
    while (exceeds_limits(members)) {
        size_t index = 0;
        while (index < members->n && members->list[index].is_referenced)
            index++;
        remove_member(members, index < members->n ? index : 0);
    }
}

static void add_crl(struct members *members, struct member added)
{
    bool is_present = false;
    added.is_in_file = added.is_referenced = true;
    for (size_t i = 0; i < members->n; i++) {
        members->list[i].is_referenced |= members->list[i].ca_id == added.ca_id;
        is_present |= X509_CRL_match(members->list[i].crl, added.crl) == 0;
    }
    for (size_t i = 0; i < members->n && !is_present; i++)
        if (replaces(&members->list[i], &added))
            return;
    for (size_t i = members->n; i-- > 0;)
        if (X509_CRL_match(members->list[i].crl, added.crl) != 0 && replaces(&added, &members->list[i]))
            remove_member(members, i);
    if (is_present)
        return;
    added.crl = X509_CRL_dup(added.crl); /* Other threads will use the original, and a lookup sorts its entries. */
    CHECK(added.crl != NULL);
    members->list[members->n++] = added;
    members->has_changed = true;
    evict_members(members);
}

/* --- Summary ------------------------------------------------------------------------------------------------------ */

/* Returns the row of a CA, which it adds if necessary. Returns NULL if the summary is full. */
static struct crl_summary_ca *find_or_add_row(struct crl_summary *summary, uint64_t id)
{
    for (uint32_t i = 0; i < summary->n_cas; i++)
        if (summary->cas[i].id == id)
            return &summary->cas[i];
    if (summary->n_cas == CRL_SUMMARY_CAS)
        return NULL;
    summary->cas[summary->n_cas] = (struct crl_summary_ca){.id = id};
    return &summary->cas[summary->n_cas++];
}

static bool is_listed_earlier(const struct members *members, const struct member *member, const ASN1_INTEGER *serial)
{
    for (const struct member *earlier = members->list; earlier < member; earlier++)
        if (earlier->ca_id == member->ca_id && lists_serial(earlier->crl, serial))
            return true;
    return false;
}

static bool is_listed_in_file(const STACK_OF(X509_CRL) * crls, const struct member *member, const ASN1_INTEGER *serial)
{
    for (int i = 0; i < sk_X509_CRL_num(crls); i++) {
        X509_CRL *crl = sk_X509_CRL_value(crls, i);
        if (X509_CRL_cmp(crl, member->crl) == 0 && lists_serial(crl, serial)) /* It compares only the issuers. */
            return true;
    }
    return false;
}

static void summarize_member(const struct members *members, const struct member *member,
                             const STACK_OF(X509_CRL) * crls, struct crl_merge *merge)
{
    struct crl_summary_ca unlisted = {0}, *found = find_or_add_row(&merge->summary, member->ca_id);
    struct crl_summary_ca *row = found != NULL ? found : &unlisted;
    struct tm issued;
    uint64_t number = 0;
    ASN1_INTEGER *extension = X509_CRL_get_ext_d2i(member->crl, NID_crl_number, NULL, NULL);
    if (extension != NULL && ASN1_INTEGER_get_uint64(&number, extension) == 1)
        row->number = max_u64(row->number, number);
    ASN1_INTEGER_free(extension);
    if (ASN1_TIME_to_tm(X509_CRL_get0_lastUpdate(member->crl), &issued) == 1)
        row->issued_s = max_u64(row->issued_s, (uint64_t)max_i64(timegm(&issued), 0));
    row->is_required = member->ca == NULL && member->is_referenced;
    const STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(member->crl);
    for (int i = 0; i < sk_X509_REVOKED_num(entries); i++) {
        const X509_REVOKED *entry = sk_X509_REVOKED_value(entries, i);
        const ASN1_INTEGER *serial = X509_REVOKED_get0_serialNumber(entry);
        if (crl_entry_is_release(entry) || is_listed_earlier(members, member, serial))
            continue;
        row->n_revoked++;
        row->digest += hash_pair(slice_of_string(serial), slice_of(NULL, 0));
        merge->n_missing += member->ca != NULL && !member->is_in_file && !is_listed_in_file(crls, member, serial);
    }
}

/* --- Sets --------------------------------------------------------------------------------------------------------- */

void crl_set_merge(STACK_OF(X509_CRL) * set, const STACK_OF(X509) * cas, const STACK_OF(X509_CRL) * crls,
                   struct crl_merge *merge)
{
    struct members members = {.n = 0};
    while (sk_X509_CRL_num(set) > 0) {
        struct member *member = &members.list[members.n++];
        *member = describe_crl(sk_X509_CRL_shift(set), cas);
        for (int i = 0; i < sk_X509_CRL_num(crls); i++)
            member->is_in_file |= X509_CRL_match(member->crl, sk_X509_CRL_value(crls, i)) == 0;
        evict_members(&members);
    }
    for (int i = 0; i < sk_X509_CRL_num(crls); i++)
        add_crl(&members, describe_crl(sk_X509_CRL_value(crls, i), cas));
    *merge = (struct crl_merge){.has_changed = members.has_changed};
    for (const struct member *member = members.list; member < members.list + members.n; member++) {
        CHECK(sk_X509_CRL_push(set, member->crl) > 0);
        if (member->is_referenced)
            summarize_member(&members, member, crls, merge);
    }
    for (int i = 0; i < sk_X509_num(cas); i++)
        (void)find_or_add_row(&merge->summary, identify_ca(sk_X509_value(cas, i)));
    ERR_clear_error();
}

bool crl_set_revokes(const STACK_OF(X509_CRL) * set, const X509 *certificate, const X509 *issuer)
{
    bool is_revoked = false;
    ERR_set_mark(); /* The caller may be in a handshake. */
    for (int i = 0; i < sk_X509_CRL_num(set) && !is_revoked; i++) {
        X509_CRL *crl = sk_X509_CRL_value(set, i);
        is_revoked = lists_serial(crl, X509_get0_serialNumber(certificate)) && is_signed_by(crl, issuer);
    }
    ERR_pop_to_mark();
    return is_revoked;
}
