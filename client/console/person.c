#include "client/console/person.h"

#include <openssl/pem.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/console/calls.h"
#include "client/lib/api.h"
#include "client/lib/client.h"
#include "net/tls/certificate.h"
#include "net/tls/pem_file.h"

static char *copy_string(const char *text)
{
    return text == NULL ? NULL : mem_strdup(text);
}

static void free_string(const char *text)
{
    free((void *)(uintptr_t)text);
}

lapse_result person_new(const struct console_credentials *credentials, struct feeds *feeds, struct person **out,
                        struct lapse_error *error)
{
    const struct lapse_client_options options = {.endpoints = credentials->endpoints,
                                                 .certificate = credentials->certificate,
                                                 .key = credentials->key,
                                                 .ca_file = credentials->ca_file,
                                                 .fixed_endpoints = credentials->fixed_endpoints,
                                                 .membership_file = credentials->membership_file};
    struct person *person = mem_calloc(1, sizeof *person);
    CHECK(pthread_mutex_init(&person->ending, NULL) == 0);
    person->refs = 1;
    person->credentials = *credentials;
    person->credentials.endpoints = copy_string(credentials->endpoints);
    person->credentials.certificate = copy_string(credentials->certificate);
    person->credentials.key = copy_string(credentials->key);
    person->credentials.ca_file = copy_string(credentials->ca_file);
    person->credentials.profile = copy_string(credentials->profile);
    person->credentials.membership_file = NULL;
    lapse_result result = lapse_client_new(&options, &person->client, error);
    if (!lapse_is_ok(result)) {
        person_unref(person);
        return result;
    }
    lapse_client_set_call_observer(person->client, calls_on_end, NULL);
    person->nodes = nodes_new(&person->credentials);
    person->watches = watches_new(person, feeds);
    *out = person;
    return result;
}

struct person *person_ref(struct person *person)
{
    atomic_fetch_add(&person->refs, 1);
    return person;
}

void person_unref(struct person *person)
{
    if (person != NULL && atomic_fetch_sub(&person->refs, 1) == 1) {
        CHECK(pthread_mutex_destroy(&person->ending) == 0);
        watches_free(person->watches);
        free_string(person->credentials.endpoints);
        free_string(person->credentials.certificate);
        free_string(person->credentials.key);
        free_string(person->credentials.ca_file);
        free_string(person->credentials.profile);
        free(person);
    }
}

void person_end(struct person *person)
{
    if (person == NULL)
        return;
    CHECK(pthread_mutex_lock(&person->ending) == 0);
    lapse_client_free(person->client);
    CHECK(pthread_mutex_unlock(&person->ending) == 0);
    nodes_free(person->nodes);
}

void person_stop_watch(struct person *person, struct lapse_watch *watch)
{
    CHECK(pthread_mutex_lock(&person->ending) == 0);
    lapse_watch_stop(watch);
    CHECK(pthread_mutex_unlock(&person->ending) == 0);
}

void person_stop_call(struct person *person, struct lapse_call *call)
{
    if (call == NULL)
        return;
    CHECK(pthread_mutex_lock(&person->ending) == 0);
    lapse_call_cancel(call);
    CHECK(pthread_mutex_unlock(&person->ending) == 0);
    lapse_call_free(call);
}

void person_renew(struct person *person)
{
    client_renew(person->client);
    nodes_renew(person->nodes);
}

/* Returns the current certificate, which the caller frees, or NULL if its file cannot be read. */
static X509 *read_certificate(const struct person *person)
{
    struct buf pem;
    X509 *certificate = NULL;
    if (lapse_is_ok(pem_file_read(person->credentials.certificate, false, &pem, NULL))) {
        BIO *bio = pem_bio(&pem);
        certificate = PEM_read_bio_X509(bio, NULL, pem_no_passphrase, NULL);
        BIO_free(bio);
    }
    buf_free(&pem);
    return certificate;
}

struct validity person_validity(const struct person *person, int64_t *login_ends_s)
{
    struct validity validity = {0, 0};
    X509 *certificate = read_certificate(person);
    *login_ends_s = 0;
    if (certificate != NULL) {
        validity = certificate_validity(certificate);
        *login_ends_s = certificate_login_end(certificate);
    }
    X509_free(certificate);
    return validity;
}

bool person_key_sha256(const struct person *person, uint8_t digest[32])
{
    X509 *certificate = read_certificate(person);
    if (certificate == NULL)
        return false;
    certificate_key_sha256(X509_get0_pubkey(certificate), digest);
    X509_free(certificate);
    return true;
}

void person_explain_error(const struct person *person, struct lapse_error *error)
{
    const struct console_credentials *credentials = &person->credentials;
    bool named = credentials->profile != NULL;
    if (error->code != LAPSE_UNAUTHENTICATED)
        return;
    if (credentials->kind == CONSOLE_CERTIFICATE)
        (void)lapse_fail(error, LAPSE_UNAUTHENTICATED,
                         "the cluster rejected your certificate: replace the file %.200s, and this page will resume",
                         credentials->certificate);
    else if (credentials->kind == CONSOLE_LOGIN)
        (void)lapse_fail(error, LAPSE_UNAUTHENTICATED,
                         "your login has ended: run `lapse login%s%s` in a terminal, and this page will resume",
                         named ? " --profile " : "", named ? credentials->profile : "");
    else
        (void)lapse_fail(error, LAPSE_UNAUTHENTICATED, "your login has ended: log in again");
}
