/* Names of people and workloads.
 *
 * A person is one subject, however their name is written. Where a name enters (a call, a certificate, a check at an
 * enforcement point, a policy) it gets its one form, and everything behind compares bytes:
 *
 *   what comes in                          own domains: corp.example      kept
 *   user:dev1  User:Dev1  dev1                                            user:dev1
 *   user:dev1@corp.example                                                user:dev1
 *   spiffe://corp.example/user/dev1                                       user:dev1
 *   user:Dev1@partner.example              not its own                    user:dev1@partner.example
 *   spiffe://partner.example/user/Dev1     not its own                    as it is
 *   spiffe://corp.example/ci/build, host:db1                              as they are
 *   lapse:user:dev1%40partner.example      a login's certificate          user:dev1@partner.example
 *   group:Database Admins                  a group, spelled as in a URL   group:Database%20Admins
 *   group:CORP\dba                                                        group:CORP%5Cdba
 *
 * Own domains are those whose people are the cluster's: state of the store (docs/design/identity.md#names). */
#ifndef LAPSE_PROTO_GRANT_PRINCIPAL_H
#define LAPSE_PROTO_GRANT_PRINCIPAL_H

#include "base/bytes.h"
#include "base/limits.h"

/* Own domains with one space between each, and the revision of their latest change: 0 while there is none. */
struct own_domains {
    uint64_t revision;
    size_t len;
    char text[LIMIT_LOCAL_DOMAINS * (LIMIT_DOMAIN + 1)];
};

static inline struct slice own_domains_list(const struct own_domains *domains)
{
    return slice_of(domains->text, domains->len);
}

/* Takes over a snapshot's list. False when we can't have written it: it must be sorted and unique, with at most
 * LIMIT_LOCAL_DOMAINS. */
bool own_domains_restore(struct own_domains *domains, struct slice list, uint64_t revision) LAPSE_MUST_USE;

/* The message for a call whose names were canonicalised with an outdated list. */
#define OWN_DOMAINS_CHANGED "the cluster's own domains have just changed, and with them how names are read: ask again"

/* Makes the canonical form of a name, or of a prefix of names ended by one asterisk. `own` is a list of domains as
 * above. `*canonical` lies in `name` or in `room`. A name that has no canonical form (an empty one, too) is returned
 * unchanged, so the caller still has to call principal_validate(). INVALID_ARGUMENT, with `field` in the message: a
 * person's name is empty, has two domains, is not UTF-8 or is too long; a pattern covers both people and workloads;
 * lapse:user: stands before an impossible name. */
lapse_result principal_canonical(struct slice name, struct slice own, const char *field, char room[LIMIT_PRINCIPAL],
                                 struct slice *canonical, struct lapse_error *error) LAPSE_MUST_USE;

/* Makes "group:" and the provider's name of a group, with blanks, quotes and backslashes escaped as in a URL, since
 * lists separate names by a space. `open`: it is a prefix of names. Blanks at the ends or side by side stay as they
 * are, so that principal_validate() refuses them. False when it is longer than `size`; `out` isn't terminated. */
bool group_spell(struct slice name, bool open, char *out, size_t size, size_t *len) LAPSE_MUST_USE;

/* Replaces `name` by its canonical form. After an error it is unchanged. */
lapse_result principal_make(char name[LIMIT_PRINCIPAL + 1], const struct own_domains *own, const char *field,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* Whether a canonical name or pattern would change if `domain` became an own domain. */
bool principal_is_under(struct slice name, struct slice domain);

/* Checks that a domain can become an own one: a DNS name in lower case. */
lapse_result domain_validate(struct slice domain, struct lapse_error *error) LAPSE_MUST_USE;

/* The trust domain of a SPIFFE ID: "corp.example" of "spiffe://corp.example/user/dev1". Empty for other names. */
struct slice principal_trust_domain(struct slice name);

#endif
