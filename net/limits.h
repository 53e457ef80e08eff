/* Limits that only net/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_NET_LIMITS_H
#define LAPSE_NET_LIMITS_H

/* Maximum size of a peer's certificate chain. */
#define LIMIT_TLS_CHAIN_BYTES (32u * 1024)
/* Maximum length of a host name. */
#define LIMIT_RESOLVER_NAME 254
/* Maximum number of host names in a process's DNS cache. When the cache is full, a new name evicts the least recently
 * used name. */
#define LIMIT_RESOLVER_NAMES 256
/* Maximum number of addresses of one host name that are tried. Further addresses are ignored. */
#define LIMIT_RESOLVER_ADDRESSES 8
/* Maximum age of a cached DNS result for a server that TLS does not authenticate. */
#define LIMIT_RESOLVER_UNVERIFIED_MS 60000
/* Maximum size of a PROXY protocol header of version 2, including its extensions. */
#define LIMIT_PROXY_PROTOCOL_BYTES 4096u
/* Timeout for a PROXY protocol header at the login port. At `lapse proxy`, the header and the TLS handshake share a
 * timeout of the same length. */
#define LIMIT_PROXY_PROTOCOL_MS 5000
/* Maximum number of connections to the login port whose PROXY protocol header is incomplete. Another one closes the
 * oldest. */
#define LIMIT_PROXY_PROTOCOL_PENDING 128u
/* Number of connections that are accepted in one loop iteration (40 us each). With fewer, a busy loop would drain its
 * listen backlog too slowly. With more, a connection flood could block the loop. */
#define LIMIT_ACCEPTS 16u

#endif
