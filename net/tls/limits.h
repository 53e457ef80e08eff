/* Limits that only net/tls/ uses. docs/limits.md lists all limits. */
#ifndef LAPSE_NET_TLS_LIMITS_H
#define LAPSE_NET_TLS_LIMITS_H

/* How much one stream may read or encrypt in one loop iteration before the others get their turn (about 0.3 ms). */
#define LIMIT_STREAM_TURN (512u * 1024)
/* Maximum number of TLS handshake steps per loop iteration. Each costs 0.1 to 0.4 ms, and unauthenticated peers can
 * trigger them. */
#define LIMIT_HANDSHAKE_STEPS 8u
/* Connections accepted per loop iteration (40 us each), so that a flood of them doesn't hold the loop. */
#define LIMIT_ACCEPTS 16u
/* Maximum number of TLS messages after the handshake (key updates, tickets) per 10 s. */
#define LIMIT_TLS_CONTROL_MESSAGES 32u
/* Maximum verification depth of a peer's certificate chain. */
#define LIMIT_TLS_CHAIN_DEPTH 4
/* A certificate, key, bundle or deny list read from disk. */
#define LIMIT_TLS_FILE (4u * 1024 * 1024)

#endif
