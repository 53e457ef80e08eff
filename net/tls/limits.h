/* Limits that only net/tls/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_NET_TLS_LIMITS_H
#define LAPSE_NET_TLS_LIMITS_H

/* Maximum number of bytes that one TLS connection reads or encrypts per event loop iteration, which takes about 0.3
 * ms. */
#define LIMIT_STREAM_ITERATION_BYTES (512u * 1024)
/* Maximum number of TLS handshake steps per event loop iteration. Each step costs 0.1 to 0.4 ms, or several
 * milliseconds with P-384, and unauthenticated peers can trigger steps. */
#define LIMIT_HANDSHAKE_STEPS 8u
/* Maximum number of TLS control messages (key updates, session tickets) that a peer may send per 10 s after the
 * handshake. */
#define LIMIT_TLS_CONTROL_MESSAGES 32u
/* Maximum verification depth of a peer's certificate chain. */
#define LIMIT_TLS_CHAIN_DEPTH 4
/* Maximum size of a certificate, key, CA or deny list file. */
#define LIMIT_TLS_FILE (4u * 1024 * 1024)
/* Maximum number of revoked certificates that a process remembers, at about 130 bytes each. It exceeds the number of
 * CRL entries that fit into one CA file. */
#define LIMIT_REVOCATIONS 200000u
/* Maximum number of CRLs that a node or an enforcement point keeps in its state. A CA usually needs one. */
#define LIMIT_KEPT_CRLS 256u

#endif
