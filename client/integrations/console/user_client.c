#include "client/integrations/console/user_client.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/shell.h"
#include "client/integrations/console/calls.h"
#include "client/lib/api.h"
#include "client/lib/client.h"
#include "net/tls/certificate.h"
#include "net/tls/certificate_file.h"

static char *copy_string(const char *text)
{
    return text == NULL ? NULL : mem_strdup(text);
}

static void free_string(const char *text)
{
    free((void *)(uintptr_t)text);
}

lapse_result user_client_new(const struct console_credentials *credentials, struct user_client **out,
                             struct lapse_error *error)
{
    const struct lapse_client_options options = {.endpoints = credentials->endpoints,
                                                 .certificate = credentials->certificate,
                                                 .key = credentials->key,
                                                 .ca_file = credentials->ca_file,
                                                 .fixed_endpoints = credentials->fixed_endpoints,
                                                 .membership_file = credentials->membership_file};
    struct user_client *user = mem_calloc(1, sizeof *user);
    CHECK(pthread_mutex_init(&user->ending, NULL) == 0);
    user->refs = 1;
    TAILQ_INIT(&user->watches);
    user->credentials = *credentials;
    user->credentials.endpoints = copy_string(credentials->endpoints);
    user->credentials.certificate = copy_string(credentials->certificate);
    user->credentials.key = copy_string(credentials->key);
    user->credentials.ca_file = copy_string(credentials->ca_file);
    user->credentials.profile = copy_string(credentials->profile);
    user->credentials.membership_file = NULL;
    lapse_result result = lapse_client_new(&options, &user->client, error);
    if (!lapse_is_ok(result)) {
        user_client_unref(user);
        return result;
    }
    lapse_client_set_call_observer(user->client, calls_on_end, NULL);
    user->nodes = nodes_new(&user->credentials);
    *out = user;
    return result;
}

struct user_client *user_client_ref(struct user_client *user)
{
    atomic_fetch_add(&user->refs, 1);
    return user;
}

void user_client_unref(struct user_client *user)
{
    if (user != NULL && atomic_fetch_sub(&user->refs, 1) == 1) {
        CHECK(pthread_mutex_destroy(&user->ending) == 0);
        CHECK(TAILQ_EMPTY(&user->watches));
        free_string(user->credentials.endpoints);
        free_string(user->credentials.certificate);
        free_string(user->credentials.key);
        free_string(user->credentials.ca_file);
        free_string(user->credentials.profile);
        free(user);
    }
}

void user_client_end(struct user_client *user)
{
    if (user == NULL)
        return;
    CHECK(pthread_mutex_lock(&user->ending) == 0);
    lapse_client_free(user->client);
    CHECK(pthread_mutex_unlock(&user->ending) == 0);
    nodes_free(user->nodes);
}

void user_client_stop_watch(struct user_client *user, struct lapse_watch *watch)
{
    CHECK(pthread_mutex_lock(&user->ending) == 0);
    lapse_watch_stop(watch);
    CHECK(pthread_mutex_unlock(&user->ending) == 0);
}

void user_client_stop_call(struct user_client *user, struct lapse_call *call)
{
    if (call == NULL)
        return;
    CHECK(pthread_mutex_lock(&user->ending) == 0);
    lapse_call_cancel(call);
    CHECK(pthread_mutex_unlock(&user->ending) == 0);
    lapse_call_free(call);
}

void user_client_renew(struct user_client *user)
{
    client_renew(user->client);
    nodes_renew(user->nodes);
}

/* Returns the current certificate, which the caller frees, or NULL if its file cannot be read. */
static X509 *read_certificate(const struct user_client *user)
{
    X509 *certificate = NULL;
    const char *path = user->credentials.certificate;
    return lapse_is_ok(certificate_file_read_first(path, CERTIFICATE_FILE_CHAIN, &certificate, NULL)) ? certificate
                                                                                                      : NULL;
}

struct validity user_client_validity(const struct user_client *user, int64_t *login_ends_s)
{
    struct validity validity = {0};
    X509 *certificate = read_certificate(user);
    *login_ends_s = 0;
    if (certificate != NULL) {
        validity = certificate_validity(certificate);
        *login_ends_s = certificate_login_end(certificate);
    }
    X509_free(certificate);
    return validity;
}

void user_client_explain_error(const struct user_client *user, struct lapse_error *error)
{
    const struct console_credentials *credentials = &user->credentials;
    bool named = credentials->profile != NULL;
    if (error->code != LAPSE_UNAUTHENTICATED)
        return;
    if (credentials->kind == CONSOLE_CERTIFICATE)
        (void)lapse_fail(error, LAPSE_UNAUTHENTICATED,
                         "the cluster rejected your certificate: replace the file %.200s, and this page will resume",
                         credentials->certificate);
    else if (credentials->kind == CONSOLE_LOGIN)
        (void)lapse_fail(error, LAPSE_UNAUTHENTICATED,
                         "your login has ended, or the identity provider cannot renew it: run `lapse login%s%s` in a "
                         "terminal, and this page will resume",
                         named ? " --profile " : "", named ? SHELL_WORD(credentials->profile, "NAME") : "");
    else
        (void)lapse_fail(error, LAPSE_UNAUTHENTICATED,
                         "your login has ended, or the identity provider cannot renew it: log in again");
}
