/* Limits that only node/ uses. docs/reference/limits.md lists all limits. */
#ifndef LAPSE_NODE_LIMITS_H
#define LAPSE_NODE_LIMITS_H

#include "base/limits.h"

/* Maximum number of one principal's refused calls that are logged per minute. The others are counted. A hostile
 * principal therefore logs at most 30 MB a day. */
#define LIMIT_REFUSALS_LOGGED 60u
/* Maximum number of enforcement points in one lookup response. A client needs only one. */
#define LIMIT_POINTS_FOUND 64u
/* Time without a stream after which a point is deregistered, once its lease has expired. */
#define LIMIT_POINT_ABSENT_MS 60000u
/* Maximum time by which a node's events may lag behind the cluster's commits before the node closes its watches. */
#define LIMIT_WATCH_LAG_MS 2000
/* Maximum number of watches and audit tails on one connection. It is below LIMIT_STREAMS_PER_CONNECTION, at which an
 * HTTP/2 client queues further calls without an error. */
#define LIMIT_WATCHES_PER_CONNECTION 112u
/* Maximum number of calls that wait for a barrier on one node, and of barriers that it follows for them (8 KiB each). A
 * further revocation takes effect, and returns PENDING at once. */
#define LIMIT_BARRIER_WAITS 8192u
/* Maximum number of connections to the SCIM port that have not sent a request. */
#define LIMIT_SCIM_CONNECTIONS 256u
/* Maximum number of concurrent requests of one SCIM client. */
#define LIMIT_SCIM_REQUESTS 16u
/* Maximum total size of the bodies of one SCIM client's concurrent requests. */
#define LIMIT_SCIM_BODIES (16u * 1024 * 1024)
/* Maximum size of a SCIM request about a group: 80,000 members in Okta's format. */
#define LIMIT_SCIM_GROUP_BODY (8u * 1024 * 1024)
/* Maximum size of a SCIM request about a user. */
#define LIMIT_SCIM_USER_BODY (64u * 1024)
/* Maximum number of resources in one SCIM response. */
#define LIMIT_SCIM_PAGE 200u
/* Maximum number of refusal rows that a node keeps, one for each kind of refusal (typically 300 bytes). */
#define LIMIT_REFUSALS 4096u
/* Maximum total length of the strings of one refusal row. */
#define LIMIT_REFUSAL_BYTES 1536u
/* Maximum number of refusal rows in one response. */
#define LIMIT_REFUSALS_FOUND 100u
/* One principal's share of LIMIT_PAGES_HELD: sixty full pages. */
#define LIMIT_PAGES_HELD_PER_PRINCIPAL (128ull * 1024 * 1024)
/* Maximum memory for pages of grants that are being built or are unread, and for enforcement points' reports that wait
 * for the log. */
#define LIMIT_PAGES_HELD (512ull * 1024 * 1024)
/* A page that reaches this size ends early, with a token for the rest, so that one more grant always fits in a
 * message. */
#define LIMIT_PAGE_BYTES (LIMIT_MESSAGE_OUT / 2)
/* Maximum number of connections to a node's HTTP port. The port serves a scraper, load balancers and an operator, and
 * must withstand 500 unauthenticated connections a second that last half a second each. */
#define LIMIT_HTTP_CONNECTIONS 256u
/* Time after which a node closes a silent HTTP/1.1 connection. */
#define LIMIT_HTTP_TIMEOUT_S 10u
/* Maximum memory of one HTTP/1.1 connection to a node. */
#define LIMIT_HTTP_CONNECTION_BYTES (16u * 1024)
/* Maximum number of connections to the login port that have not sent a request. It allows for slow handshakes while 500
 * other connections a second arrive. With four times as many, polling them would take longer than the handshakes. */
#define LIMIT_LOGIN_CONNECTIONS 256u
/* Maximum number of connections to the login port that wait for their response (40 KiB each). */
#define LIMIT_LOGIN_VISITS 1024u
/* Maximum size of a login request, which holds an identity token and a certificate request. */
#define LIMIT_LOGIN_REQUEST (48u * 1024)
/* Maximum size of the certificate chain that the login port returns. */
#define LIMIT_LOGIN_PEM (64u * 1024)
/* Maximum number of exposures in the response to GetBarrier. */
#define LIMIT_BARRIER_EXPOSURES 100u

#endif
