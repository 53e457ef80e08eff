/* The HTML page that a browser receives when its request is denied.
 *
 *   Caddy, Traefik   /auth --> 403 with the page, which the proxy relays
 *   nginx            /auth --> 403 with X-Lapse-Page: /denial?reason=... --> GET /denial?reason=... --> the page
 *
 * nginx discards the body of an authorization response, so it fetches the page separately. That second request decides
 * nothing, and thus cannot admit a request or consume a use of a grant. All values on the page are untrusted. Its only
 * link leads to the configured console.
 *
 * nginx also fetches a denial in plain text, from /denial without parameters, which returns the request's
 * X-Lapse-Reason and X-Lapse-Message. If nginx added a header itself, it would omit all of the site's own headers. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_DENIAL_PAGE_H
#define LAPSE_CLIENT_AGENT_HTTP_DENIAL_PAGE_H

#include <microhttpd.h>

#include "base/bytes.h"

#define DENIAL_PAGE_PATH "/denial"
#define DENIAL_PAGE_TYPE "text/html; charset=utf-8"
#define DENIAL_PAGE_POLICY                                                                                             \
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
/* Size of a buffer for the page's URL. With this limit, the response's headers fit in nginx's default buffer. */
#define DENIAL_PAGE_URL_SIZE 2048

/* The content of a page. The strings are borrowed, and are "" if the value is unknown. */
struct denial {
    const char *reason; /* A code of proto/grant/reasons.h. */
    const char *subject, *resource, *action, *grant;
};

/* Returns true if the client of the request is a browser that can display the page. */
bool denial_page_is_accepted(struct MHD_Connection *connection);

/* Writes the URL at which the agent serves the page. Returns false if the URL is too long. */
bool denial_page_url(const struct denial *denial, char url[DENIAL_PAGE_URL_SIZE]);

/* Returns the page, which the caller frees. `console_url` is the setting http.console-url, and may be "". */
char *denial_page_render(const struct denial *denial, const char *console_url);

/* Responds with status 403 to a request for a URL from denial_page_url, or for DENIAL_PAGE_PATH alone. */
enum MHD_Result denial_page_serve(struct MHD_Connection *connection, const char *console_url);

#endif
