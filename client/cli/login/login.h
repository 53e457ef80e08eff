/* Logging in from a terminal or a job, and staying logged in.
 *
 * What a login consists of lies in a directory of its own (0700):
 *
 *   key.pem           never leaves it
 *   certificate.pem   for an hour or so
 *   authorities.pem   by which the nodes are known
 *   login.json        where to renew it, and with what
 *   members           the cluster's membership, which the login's clients store (client/lib/membership.h)
 *
 * Commands call login_keep() before they connect: it renews the certificate when half of its time is over, or when
 * the node that has signed it was removed. */
#ifndef LAPSE_CLIENT_CLI_LOGIN_LOGIN_H
#define LAPSE_CLIENT_CLI_LOGIN_LOGIN_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/result.h"

#define LOGIN_PATH_SIZE 640
#define LOGIN_MEMBERS_FILE "members"

/* By what the cluster will know the login; told before anybody is asked who they are. */
struct login_announced {
    const char *endpoints, *authorities; /* of the cluster; PEM */
    const uint8_t *key;                  /* SHA-256 of the new public key, 32 bytes */
};
typedef lapse_result (*login_announce)(void *arg, const struct login_announced *announced, struct lapse_error *error);

struct login_options {
    const char *address;     /* of the login port; several are separated by commas */
    const char *ca_file;     /* authorities to trust for it; NULL: the system's */
    const json_t *nodes;     /* From login_copy_nodes. NULL: use what the previous login in `directory` learned. */
    const char *issuer;      /* NULL: the only one there is for this */
    const char *token;       /* a workload's identity token; NULL: a person */
    uint16_t port;           /* that the browser comes back to, and no other; 0: the usual one, or any that is free */
    bool device;             /* type a code elsewhere, instead of a browser on this machine */
    bool again;              /* prove who you are, also when the issuer remembers you */
    const char *by;          /* in which way, as the issuer names it (acr); NULL: any */
    const char *directory;   /* is made; what is there is replaced */
    login_announce announce; /* NULL: nobody has to know */
    void *arg;
};

struct login_done {
    char endpoints[512];
    char subject[257];
    char groups[1024]; /* with commas between */
    int64_t until_ms;
    uint32_t groups_omitted;
};

/* DIRECTORY/NAME. */
const char *login_file(const char *directory, const char *name, char path[LOGIN_PATH_SIZE]);
/* Logs in with `options->token`, or else with a device code, for which it prints instructions on standard error. */
lapse_result login_without_browser(const struct login_options *options, struct login_done *done,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Logs in through the browser of this machine, and prints instructions on standard error. */
lapse_result login_with_browser(const struct login_options *options, struct login_done *done,
                                struct lapse_error *error) LAPSE_MUST_USE;

/* ---- The same in two steps, for a program with a page of its own: the issuer sends the browser back to
 * REDIRECT-URI?code=...&state=... */

struct login_attempt;

/* `redirect_uri` is registered with the issuer. All is copied. */
lapse_result login_open(const struct login_options *options, const char *redirect_uri, struct login_attempt **attempt,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Where the browser has to go. */
const char *login_url(const struct login_attempt *attempt);
/* Returns the `state` parameter of that URL. */
const char *login_state(const struct login_attempt *attempt);
/* Returns what the attempt has learned about the nodes, for login_options.nodes. The caller releases it. */
json_t *login_copy_nodes(const struct login_attempt *attempt);
/* Whether the issuer's answer belongs to this attempt, and not to one that somebody else began. */
bool login_has_state(const struct login_attempt *attempt, const char *state);
lapse_result login_finish(struct login_attempt *attempt, const char *code, struct login_done *done,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts NULL. */
void login_close(struct login_attempt *attempt);

/* ---- Staying logged in */

/* Returns whether the node that has signed the certificate is known to have left the cluster. */
bool login_is_signer_removed(const char *directory);
/* UNAUTHENTICATED: log in again. While the certificate is good for some time, failures don't count. */
lapse_result login_keep(const char *directory, struct lapse_error *error) LAPSE_MUST_USE;

/* A thread that calls login_keep while a command goes on, so that new calls and connections have a good certificate. */
struct login_keeper;
/* `directory` is copied. NULL when there can't be a thread: then the login lasts only as long as its certificate. */
struct login_keeper *login_keeper_start(const char *directory);
/* Waits for a renewal that is under way: an issuer takes each token once. Accepts NULL. */
void login_keeper_stop(struct login_keeper *keeper);

#endif
