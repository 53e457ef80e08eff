/* The IP address of a browser that uses a shared console. Every request arrives through a reverse proxy, which reports
 * the address in X-Forwarded-For. The console accepts that header only from the proxies that the operator has listed.
 *
 * The address only restricts a grant. It never authorizes anything, because an enforcement point compares a grant's
 * binding with the address of its own client. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_BROWSER_ADDRESS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_BROWSER_ADDRESS_H

#include <jansson.h>

#include "base/limits.h"
#include "client/integrations/console/exchange.h"
#include "proto/grant/network.h"

struct browser_address {
    struct network network;
    char cidr[LIMIT_NETWORK + 1]; /* The network that contains only this address, such as "192.0.2.7/32". */
};

/* Validates a comma-separated list of addresses and networks, which may be NULL or empty. Returns INVALID_ARGUMENT. */
lapse_result browser_address_validate_proxies(const char *proxies, struct lapse_error *error) LAPSE_MUST_USE;

/* Determines the address of the request's browser. Returns FAILED_PRECONDITION if the request did not come from a
 * listed proxy, or if the proxy sent no valid address. `error` may be NULL. */
lapse_result browser_address_read(const struct console_exchange *exchange, struct browser_address *address,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Checks that a RequestRequest in JSON is bound either to no network or to the browser's address alone. Returns
 * PERMISSION_DENIED, or the error of browser_address_read. */
lapse_result browser_address_check_request(const struct console_exchange *exchange, const json_t *request,
                                           struct lapse_error *error) LAPSE_MUST_USE;

#endif
