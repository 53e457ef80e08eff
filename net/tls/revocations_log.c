/* Implements the functions that log. They have their own file, so that the client library does not link the log. */
#include "base/log.h"
#include "net/tls/kept_crls.h"
#include "net/tls/limits.h"
#include "net/tls/revocations.h"

void revocations_log(const struct revocations_report *report)
{
    if (report->n_missing > 0)
        log_warn("the CA file lacks revocations of an earlier CRL; those certificates stay rejected",
                 LOG_STR("file", report->ca_file), LOG_U64("certificates", report->n_missing));
    if (report->n_evicted > 0)
        log_error("too many revoked certificates; forgot the oldest revocations that are absent from the CA file",
                  LOG_U64("certificates", report->n_evicted), LOG_U64("limit", LIMIT_REVOCATIONS));
}

void kept_crls_log_error(const char *message)
{
    log_error("cannot read or save the kept CRLs, so an older CA file could undo revocations at a restart",
              LOG_STR("error", message));
}
