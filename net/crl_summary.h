/* A compact description of the revocations that a process applies (net/tls/crl_set.h), which nodes compare. */
#ifndef LAPSE_NET_CRL_SUMMARY_H
#define LAPSE_NET_CRL_SUMMARY_H

#include <stdbool.h>
#include <stdint.h>

/* Maximum number of CAs in a summary. Those with a CRL come first. */
#define CRL_SUMMARY_CAS 16u

struct crl_summary_ca {
    uint64_t id;        /* A hash of the CA's key, or of the issuer that its CRLs name if the CA file lacks the CA. */
    uint64_t digest;    /* A hash of the set of revoked serial numbers, which is 0 for the empty set. */
    uint64_t n_revoked; /* The size of that set. */
    /* The highest CRL number, and the latest Unix time of issue. Each is 0 if there is none. */
    uint64_t number, issued_s;
    /* The CA file has a CRL of this CA without its certificate, which peers may send in their chains. */
    bool is_required;
};

struct crl_summary {
    int64_t changed_s; /* The Unix time since which the process, or its predecessors, have had these CRLs, or 0. */
    uint32_t n_cas;    /* 0 if the summary is unknown. */
    struct crl_summary_ca cas[CRL_SUMMARY_CAS];
};

#endif
