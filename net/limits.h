/* Limits that only net/ uses. docs/limits.md lists all limits. */
#ifndef LAPSE_NET_LIMITS_H
#define LAPSE_NET_LIMITS_H

/* Maximum size of a peer's certificate chain. */
#define LIMIT_TLS_CHAIN_BYTES (32u * 1024)

#endif
