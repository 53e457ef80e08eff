/* The period in which a certificate, or a whole certificate chain, is valid. */
#ifndef LAPSE_NET_VALIDITY_H
#define LAPSE_NET_VALIDITY_H

#include <stdint.h>
#include <stdio.h>

/* Buffer size for the subject of a CA certificate. A longer subject is truncated. */
#define VALIDITY_CA_SIZE 64

struct validity {
    int64_t from_s, until_s; /* Unix seconds. */
    /* The subject of the CA certificate that expires at `until_s`, in printable ASCII. It is empty if no CA of the
     * chain expires before the leaf. */
    char ca[VALIDITY_CA_SIZE];
};

struct validity_name {
    char text[VALIDITY_CA_SIZE + 48];
};

/* Names the certificate that expires first, for a message that continues with " of OWNER". `ca` is that of struct
 * validity. */
static inline struct validity_name validity_name_certificate(const char *ca)
{
    struct validity_name name = {"the certificate"};
    if (ca[0] != '\0')
        (void)snprintf(name.text, sizeof name.text, "the CA certificate \"%s\" in the chain", ca);
    return name;
}

#endif
