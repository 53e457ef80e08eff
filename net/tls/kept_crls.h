/* Keeps the newest CRLs of each CA (crl_set.h) in the state directory of a node or an enforcement point, so that a
 * restart with an older CA file accepts no revoked certificate. The state belongs to the process, like that of
 * revocations.h, which passes every loaded CA file to this module. Until kept_crls_open, the functions do nothing.
 *
 * The file is in PEM, so an operator can append it to a CA file. A thread writes it, so a slow disk blocks no caller.
 * Any thread may call these functions. */
#ifndef LAPSE_NET_TLS_KEPT_CRLS_H
#define LAPSE_NET_TLS_KEPT_CRLS_H

#include <openssl/x509.h>

#include "net/crl_summary.h"

#define KEPT_CRLS_FILE "kept-crls.pem"

/* Reads the file in `directory`, and merges the CRLs of `ca_file`. It writes nothing, and does nothing if the module is
 * already open or `directory` is "". The valid CRLs of a damaged file still apply. `on_error` receives the failures of
 * reads and writes, on any thread, and must not call this module. Blocks. */
void kept_crls_open(const char *directory, const char *ca_file, void (*on_error)(const char *message));
/* Saves the CRLs, now and after each change. Call it once the process owns the directory. A failed write is retried. */
void kept_crls_start_saving(void);
/* Waits for a write in progress, and forgets the CRLs. */
void kept_crls_close(void);

/* Merges the contents of a CA file. Returns the number of kept revocations that it lacks, although it has their CA. */
size_t kept_crls_merge(const STACK_OF(X509) * cas, const STACK_OF(X509_CRL) * crls);
/* Returns whether a kept CRL that `issuer` has signed lists `certificate`. */
bool kept_crls_contain(const X509 *certificate, const X509 *issuer);
/* Describes the kept CRLs of the CAs in the latest CA file. Returns whether that file lacks kept revocations. */
bool kept_crls_summarize(struct crl_summary *summary);

/* A value for `on_error` that writes to the log. Only programs may use it. */
void kept_crls_log_error(const char *message);

#endif
