/* Validates a proxy's description of a request and converts it to canonical form (struct request_attributes). The
 * results depend only on the arguments, and any thread may call these functions. */
#ifndef LAPSE_CLIENT_AGENT_MAP_REQUEST_ATTRIBUTES_H
#define LAPSE_CLIENT_AGENT_MAP_REQUEST_ATTRIBUTES_H

#include "client/agent/map/template.h"

/* Returns NULL, or a static reason why the request is invalid, in which case `attributes` is unspecified. Borrows
 * `request`. The target is required. Other attributes stay empty if the proxy did not supply them. */
const char *request_attributes_parse(const struct agent_request *request, struct request_attributes *attributes);

/* Converts "GET" to "get" in `out`. Accepts only upper-case methods. Methods are case-sensitive, but not every
 * application treats them so. */
bool agent_method_parse(struct slice method, char *out, size_t size);

/* Parses a percent-encoded PEM certificate. Stores the SHA-256 of its DER form (also in hex), and its SPIFFE ID if that
 * is its only URI SAN ("" otherwise). Returns false if it is not a certificate. The proxy is responsible for verifying
 * it. */
bool agent_certificate_read(struct slice escaped, struct request_attributes *attributes);

#endif
