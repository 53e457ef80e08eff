/* Names of people and workloads.
 *
 * A person is one subject, however the name is written. Every name is converted to its canonical form where it enters
 * the system: in a call, a certificate, a check at an enforcement point or a policy. All later code compares bytes.
 * With the local domain corp.example:
 *
 *    input                                  note                           canonical form
 *    user:dev1  User:Dev1  dev1                                            user:dev1
 *    user:dev1@corp.example                                                user:dev1
 *    spiffe://corp.example/user/dev1                                       user:dev1
 *    user:Dev1@partner.example              not a local domain             user:dev1@partner.example
 *    spiffe://partner.example/user/Dev1     not a local domain             unchanged
 *    spiffe://corp.example/ci/build, host:db1                              unchanged
 *    lapse:user:dev1%40partner.example      a login's certificate          user:dev1@partner.example
 *    group:Database Admins                  a group, percent-encoded       group:Database%20Admins
 *    group:CORP\dba                                                        group:CORP%5Cdba
 *
 * Local domains are the domains whose people belong to the cluster. The store keeps their list
 * (docs/design/identity.md#names). */
#ifndef LAPSE_PROTO_GRANT_PRINCIPAL_H
#define LAPSE_PROTO_GRANT_PRINCIPAL_H

#include "base/bytes.h"
#include "base/limits.h"

/* The local domains, separated by spaces, and the revision of their latest change. The revision is 0 if they have never
 * changed. */
struct local_domain_set {
    uint64_t revision;
    size_t len;
    char text[LIMIT_LOCAL_DOMAINS * (LIMIT_DOMAIN + 1)];
};

static inline struct slice local_domains_list(const struct local_domain_set *domains)
{
    return slice_of(domains->text, domains->len);
}

/* Loads the list from a snapshot. Returns false unless it has at most LIMIT_LOCAL_DOMAINS valid domains that are sorted
 * and unique. */
bool local_domains_restore(struct local_domain_set *domains, struct slice list, uint64_t revision) LAPSE_MUST_USE;

/* The error message for a call whose names were canonicalized with an outdated list of local domains. */
#define LOCAL_DOMAINS_CHANGED                                                                                          \
    "the cluster's local domains changed during the request, which affects how user names are resolved; retry the "    \
    "request"

/* Canonicalizes a name, or a prefix of names followed by an asterisk. `own` is the list of local domains. `*canonical`
 * points into `name` or `buf`. A name without a canonical form, including an empty one, is returned unchanged, so the
 * caller must still call principal_validate().
 *
 * Returns INVALID_ARGUMENT, with `field` in the message, in these cases:
 * - A person's name is empty, has two domains, is not UTF-8 or is too long.
 * - A pattern covers both people and workloads.
 * - The name after "lapse:user:" is invalid. */
lapse_result principal_canonical(struct slice name, struct slice own, const char *field, char buf[LIMIT_PRINCIPAL],
                                 struct slice *canonical, struct lapse_error *error) LAPSE_MUST_USE;

/* Writes "group:" followed by the provider's name of a group. Spaces, quotes and backslashes are percent-encoded,
 * because lists of names are separated by spaces. Leading, trailing and consecutive spaces are left unencoded, so that
 * principal_validate() rejects them. Set `open` if `name` is a prefix of names. Returns false if the result is longer
 * than `size`. `out` is not NUL-terminated. */
bool group_spell(struct slice name, bool open, char *out, size_t size, size_t *len) LAPSE_MUST_USE;

/* Replaces `name` with its canonical form. On failure, `name` is unchanged. */
lapse_result principal_canonicalize(char name[LIMIT_PRINCIPAL + 1], const struct local_domain_set *own,
                                    const char *field, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns true if a canonical name or pattern would change if `domain` became a local domain. */
bool principal_is_under(struct slice name, struct slice domain);

/* Checks that a domain can be a local domain. It must be a DNS name in lower case. */
lapse_result domain_validate(struct slice domain, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns the trust domain of a SPIFFE ID, such as "corp.example" for "spiffe://corp.example/user/dev1". The result is
 * empty for other names. */
struct slice principal_trust_domain(struct slice name);

#endif
