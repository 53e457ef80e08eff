/* Authenticates a browser to a local console. A page in a private file redirects to the console with a one-time code,
 * which the console exchanges for a token.
 *
 *   ~/.config/lapse/console-7405.html --> http://127.0.0.1:7405/#login=CODE --> POST /console/session --> token
 *
 * The browser's command line contains only the file's name, because all users can read command lines. Browsers do not
 * send a URL's fragment to the server. The token is sent in a header, because all ports of a host share their cookies.
 * Once a code is used, the file gets a new one for the next browser.
 *
 * The console locks the file while it runs, so that a second console only opens the browser. Call these functions on
 * the HTTP server's thread, except for entry_open and entry_close. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_ENTRY_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_ENTRY_H

#include "base/bytes.h"

#define ENTRY_PATH_SIZE 576
#define ENTRY_LINK_SIZE 256
#define ENTRY_SECRET_SIZE 65 /* Size of a login code or token: 32 bytes in hex, and a NUL. */

struct entry;

struct entry_options {
    const char *directory; /* The directory for the login page. Only its owner may have access to it. */
    const char *title;     /* The page's title, which identifies the cluster and the user. */
    uint16_t port;
    const char *host; /* The console's address, for example "127.0.0.1:7405". */
};

/* Generates a random secret. */
void entry_generate_secret(char secret[ENTRY_SECRET_SIZE]);

/* Writes "DIRECTORY/console-PORT.html" to `path`, and returns it. */
const char *entry_path(const char *directory, uint16_t port, char path[ENTRY_PATH_SIZE]);
/* Creates, locks and writes the file. Returns UNAVAILABLE if that fails. */
lapse_result entry_open(const struct entry_options *options, struct entry **entry,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the file. Accepts NULL. */
void entry_close(struct entry *entry);
/* Returns whether a running console with this title owns the file. */
bool entry_is_alive(const char *path, const char *title);

/* Writes the login link with the current code. */
void entry_link(const struct entry *entry, char link[ENTRY_LINK_SIZE]);
/* Exchanges the current code for the token, and replaces the code. For any other code it returns UNAUTHENTICATED, with
 * instructions for getting a new one. */
lapse_result entry_redeem_code(struct entry *entry, const char *code, const char **token,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Returns whether `token` is this console's token. Accepts NULL. */
bool entry_has_token(const struct entry *entry, const char *token);

#endif
