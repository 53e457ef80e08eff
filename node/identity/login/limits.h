/* Limits that only node/identity/login/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_LIMITS_H
#define LAPSE_NODE_IDENTITY_LOGIN_LIMITS_H

/* Maximum size of an OpenID provider's response, including headers. A hundred keys take 50 KiB. */
#define LIMIT_OIDC_RESPONSE (256u * 1024)
/* Maximum size of an identity token. */
#define LIMIT_IDENTITY_TOKEN (48u * 1024)
/* Maximum number of logins, and separately of renewals, that wait for one OpenID provider. The provider could not serve
 * a longer queue before the requests time out. */
#define LIMIT_OIDC_QUEUE 512u
/* Maximum number of refresh token exchanges whose result a node remembers, in case the client missed the response and
 * retries. It covers a few minutes of renewals in a large company (8 MB). */
#define LIMIT_OIDC_EXCHANGED 4096u
/* Maximum number of concurrent requests to one OpenID provider. A provider that responds in 250 ms then handles 64
 * requests a second. */
#define LIMIT_OIDC_THREADS 16u
/* The part of LIMIT_OIDC_THREADS that is reserved for login renewals. */
#define LIMIT_OIDC_THREADS_RESERVED 4u

#endif
