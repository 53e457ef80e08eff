/* A logged-in user: the credentials, and the clients that use them. A local console has one user, and a shared console
 * has one for each login.
 *
 * Use it on the HTTP server's thread with the console's mutex `gate` held. Remove it from the console before calling
 * user_client_end. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_USER_CLIENT_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_USER_CLIENT_H

#include "client/integrations/console/nodes.h"
#include "client/integrations/console/watches.h"
#include "net/stream.h"

struct user_client {
    struct console_credentials credentials; /* The user's credentials. This struct owns copies of their strings. */
    struct lapse_client *client;
    struct nodes *nodes;
    TAILQ_HEAD(, watch) watches; /* All watches of this user. Only the HTTP server's thread uses the list. */
    pthread_mutex_t ending;      /* Held while the client is freed, because liblapse allows no concurrent call. */
    _Atomic uint32_t refs;
};

/* Creates a user with one reference, and reads the certificate files. */
lapse_result user_client_new(const struct console_credentials *credentials, struct user_client **user,
                             struct lapse_error *error) LAPSE_MUST_USE;
struct user_client *user_client_ref(struct user_client *user);
/* Accepts NULL. */
void user_client_unref(struct user_client *user);
/* Cancels the user's calls and streams, and waits until they have finished. Do not call it on a thread of liblapse.
 * Accepts NULL. */
void user_client_end(struct user_client *user);

/* These cancel a stream and release its handle. They may be called after user_client_end. */
void user_client_stop_watch(struct user_client *user, struct lapse_watch *watch);
void user_client_stop_call(struct user_client *user, struct lapse_call *call);

/* Makes the user's clients reconnect. Call it when the certificate files have changed. */
void user_client_renew(struct user_client *user);
/* Returns the validity of the current certificate file, and sets `*login_ends_s` to the expiry of its login, or to 0 if
 * it has none. All values are 0 if the file cannot be read. */
struct validity user_client_validity(const struct user_client *user, int64_t *login_ends_s);
/* Replaces the message of an UNAUTHENTICATED error with instructions for this user. Other errors are unchanged. */
void user_client_explain_error(const struct user_client *user, struct lapse_error *error);

#endif
