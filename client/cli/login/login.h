/* Logs in from a terminal or a job, and renews the login.
 *
 * Each login is stored in its own directory (mode 0700):
 *
 *   key.pem           the private key, which never leaves the directory
 *   certificate.pem   valid for about an hour
 *   authorities.pem   the CA certificates that verify the nodes
 *   login.json        the address and the credentials for renewal
 *   members           the cluster's membership, which the login's clients store (client/lib/membership.h)
 *
 * Commands call login_keep() before they connect. It renews the certificate after half of its lifetime, or when the
 * node that signed it has been removed. */
#ifndef LAPSE_CLIENT_CLI_LOGIN_LOGIN_H
#define LAPSE_CLIENT_CLI_LOGIN_LOGIN_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/result.h"

#define LOGIN_PATH_SIZE 640
#define LOGIN_MEMBERS_FILE "members"

/* Identifies the new login. It is passed to the `announce` callback before the user authenticates. */
struct login_announced {
    const char *endpoints, *ca_certificates; /* The cluster's endpoints, and its CA certificates in PEM. */
    const uint8_t *key;                      /* SHA-256 of the new public key, 32 bytes. */
};
typedef lapse_result (*login_announce)(void *arg, const struct login_announced *announced, struct lapse_error *error);

struct login_options {
    const char *address; /* Address of the login port, or several separated by commas. */
    const char *ca_file; /* CA certificates to trust for `address`; NULL: the system's. */
    /* The known login addresses of the nodes, from login_copy_nodes. With NULL, those of the previous login in
     * `directory` are used. */
    const json_t *nodes;
    /* Name of the issuer. NULL selects the only suitable issuer, or the issuer of the previous login. */
    const char *issuer;
    const char *token; /* A workload's identity token; NULL for a person. */
    uint16_t port;     /* Port for the browser's redirect; 0: the registered port, or any free port. */
    bool device;       /* Use a device code instead of a browser on this machine. */
    bool again;        /* Authenticate again, even if the issuer has a session. */
    const char *by;    /* Authentication method, as the issuer names it (acr); NULL: any. */
    /* The login's directory, which is created if it is missing. An existing login in it is replaced. */
    const char *directory;
    login_announce announce; /* Called with the new login's key before the user authenticates; may be NULL. */
    void *arg;
};

struct login_done {
    char endpoints[512];
    char subject[257];
    char groups[1024]; /* The user's groups, separated by spaces. */
    uint8_t key[32];   /* SHA-256 of the login's public key. */
    int64_t until_ms;
    uint32_t groups_omitted;
};

/* Writes DIRECTORY/NAME to `path`, and returns it. */
const char *login_file(const char *directory, const char *name, char path[LOGIN_PATH_SIZE]);
/* Logs in with `options->token`, or else with a device code, for which it prints instructions on standard error. */
lapse_result login_without_browser(const struct login_options *options, struct login_done *done,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Logs in through the browser of this machine, and prints instructions on standard error. */
lapse_result login_with_browser(const struct login_options *options, struct login_done *done,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* Browser login in two steps, for a program that serves its own page. The issuer redirects the browser to
 * REDIRECT-URI?code=...&state=... */

struct login_attempt;

/* Starts a login attempt. `redirect_uri` must be registered with the issuer. The strings are copied. */
lapse_result login_open(const struct login_options *options, const char *redirect_uri, struct login_attempt **attempt,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the issuer's URL, which the browser must open. */
const char *login_url(const struct login_attempt *attempt);
/* Returns the `state` parameter of that URL. */
const char *login_state(const struct login_attempt *attempt);
/* Returns the information about the nodes that the attempt has received, for login_options.nodes. The caller releases
 * it. */
json_t *login_copy_nodes(const struct login_attempt *attempt);
/* Returns whether the issuer's response with `state` belongs to this attempt. */
bool login_has_state(const struct login_attempt *attempt, const char *state);
lapse_result login_finish(struct login_attempt *attempt, const char *code, struct login_done *done,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Frees the attempt. Accepts NULL. */
void login_close(struct login_attempt *attempt);

/* --- Renewal ------------------------------------------------------------------------------------------------------ */

/* Returns whether the node that has signed the certificate is known to have left the cluster. */
bool login_is_signer_removed(const char *directory);
/* Renews the certificate if it is due. Returns UNAUTHENTICATED if the user must log in again. Other renewal failures
 * are ignored while the certificate is valid. */
lapse_result login_keep(const char *directory, struct lapse_error *error) LAPSE_MUST_USE;

/* Revokes the refresh token at the issuer, after a logout of `subject`. Does nothing if the directory has no refresh
 * token of that subject. Returns the node's error, or UNAVAILABLE after LIMIT_LOGIN_REVOKE_MS. */
lapse_result login_revoke_token(const char *directory, const char *subject, struct lapse_error *error) LAPSE_MUST_USE;

/* A thread that renews the login while a command runs, so that new calls and connections have a valid certificate. */
struct login_renewer;
/* Starts the thread, and copies `directory`. Returns NULL if no thread can be created; the login then expires with its
 * certificate. */
struct login_renewer *login_renewer_start(const char *directory);
/* Stops the thread. Waits for a renewal in progress, because an issuer accepts each refresh token only once. Accepts
 * NULL. */
void login_renewer_stop(struct login_renewer *renewer);

#endif
