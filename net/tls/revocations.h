/* The certificate revocations that this process has ever loaded.
 *
 * A CA file can go back to an earlier version, for example from an old checkout or a backup. Its CRLs then lack the
 * latest revocations. The process therefore remembers the entries of every CRL until it exits. The table belongs to the
 * process and not to an identity, because a program has several identities, and creates more while it runs.
 *
 * An entry names its CA by the public key, because a CA that replaces another one often has the same name and can reuse
 * serial numbers. The entry thus has an effect only while that CA is trusted. If no CA in the file has signed a CRL,
 * its entries name the CA as the CRL does, by the subject.
 *
 * Nodes and enforcement points also keep the newest CRLs across restarts (kept_crls.h). These functions include them.
 *
 * Any thread may call these functions. */
#ifndef LAPSE_NET_TLS_REVOCATIONS_H
#define LAPSE_NET_TLS_REVOCATIONS_H

#include <stdbool.h>
#include <stddef.h>

#include <openssl/x509.h>

/* Adds the entries of `crls`, which are all CRLs of the file `ca_file`. `cas` are the certificates in that file. Beyond
 * LIMIT_REVOCATIONS, the entries that have been absent from the loaded files for longest are evicted. */
void revocations_remember(const char *ca_file, const STACK_OF(X509) * cas, const STACK_OF(X509_CRL) * crls);
/* Returns whether a remembered CRL lists `certificate`. `issuer` has signed it, and is NULL if it is unknown. */
bool revocations_contain(const X509 *certificate, const X509 *issuer);

/* The result of loading a CA file. */
struct revocations_report {
    const char *ca_file;
    size_t n_missing; /* Number of remembered revocations that the file lacks, although it still has their CA. */
    size_t n_evicted; /* Number of revocations that were evicted to stay within LIMIT_REVOCATIONS. */
};
/* Sets the function that receives a report whenever n_missing changes or an entry is evicted. It runs on the loading
 * thread, must not block or load a CA file, and must not keep the report. */
void revocations_set_observer(void (*observer)(const struct revocations_report *report));
/* An observer that writes to the log. Only programs may use it. */
void revocations_log(const struct revocations_report *report);

#endif
