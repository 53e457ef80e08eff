/* The first byte of an input of fuzz_proxy_startup.c. */
#ifndef LAPSE_TESTS_INTEGRATIONS_PROXY_FUZZ_FUZZ_PROXY_STARTUP_H
#define LAPSE_TESTS_INTEGRATIONS_PROXY_FUZZ_FUZZ_PROXY_STARTUP_H

enum {
    FLAG_STARTS_IN_CLEAR = 1, /* The input begins with the packets that precede TLS. */
    FLAG_HAS_CERTIFICATE = 2  /* The client has a certificate, so it needs no token. */
};

#endif
