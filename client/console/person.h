/* A logged-in user: the credentials, and the clients that use them. A local console has one user, and a shared console
 * has one for each login.
 *
 * Use it on the HTTP server's thread with the console's mutex `gate` held. Remove it from the console before calling
 * person_end. */
#ifndef LAPSE_CLIENT_CONSOLE_PERSON_H
#define LAPSE_CLIENT_CONSOLE_PERSON_H

#include "client/console/nodes.h"
#include "client/console/watches.h"
#include "net/stream.h"

struct person {
    struct console_credentials credentials; /* The user's credentials. This struct owns copies of their strings. */
    struct lapse_client *client;
    struct nodes *nodes;
    struct watches *watches;
    pthread_mutex_t ending; /* Held while the client is freed, because liblapse allows no concurrent call. */
    _Atomic uint32_t refs;
};

/* Creates a user with one reference, and reads the certificate files. */
lapse_result person_new(const struct console_credentials *credentials, struct feeds *feeds, struct person **person,
                        struct lapse_error *error) LAPSE_MUST_USE;
struct person *person_ref(struct person *person);
/* Accepts NULL. */
void person_unref(struct person *person);
/* Cancels the user's calls and streams, and waits until they have finished. Do not call it on a thread of liblapse.
 * Accepts NULL. */
void person_end(struct person *person);

/* These cancel a stream and release its handle. They may be called after person_end. */
void person_stop_watch(struct person *person, struct lapse_watch *watch);
void person_stop_call(struct person *person, struct lapse_call *call);

/* Makes the user's clients reconnect. Call it when the certificate files have changed. */
void person_renew(struct person *person);
/* Returns the validity of the current certificate file, and sets `*login_ends_s` to the expiry of its login, or to 0 if
 * it has none. All values are 0 if the file cannot be read. */
struct validity person_validity(const struct person *person, int64_t *login_ends_s);
/* Computes the SHA-256 of the user's public key. Returns false if the certificate file cannot be read. */
bool person_key_sha256(const struct person *person, uint8_t digest[32]);
/* Replaces the message of an UNAUTHENTICATED error with instructions for this user. Other errors are unchanged. */
void person_explain_error(const struct person *person, struct lapse_error *error);

#endif
