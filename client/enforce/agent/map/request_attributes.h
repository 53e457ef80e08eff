/* A request as a proxy told it --> a request in one spelling, checked (struct request_attributes). Pure. */
#ifndef LAPSE_CLIENT_ENFORCE_AGENT_MAP_REQUEST_ATTRIBUTES_H
#define LAPSE_CLIENT_ENFORCE_AGENT_MAP_REQUEST_ATTRIBUTES_H

#include "client/enforce/agent/map/template.h"

/* NULL, or why the request can't be judged (static; `attributes` is unspecified then). Borrows `request`. What the
 * proxy did not tell stays empty, but for the target. */
const char *request_attributes_take(const struct agent_request *request, struct request_attributes *attributes);

/* A certificate in percent-encoded PEM: SHA-256 of its DER (also in hex), and its SPIFFE ID if its only URI SAN is one
 * ("" otherwise). False when it isn't a certificate. Whether it is to be believed, the proxy has verified. */
bool agent_certificate_read(struct slice escaped, struct request_attributes *attributes);

#endif
