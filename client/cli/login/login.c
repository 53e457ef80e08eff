/* Logs in and renews a login.
 *
 *   prepare_login: fetch the cluster's issuers, choose one, and generate a key
 *      --> finish_browser, log_in_with_token or log_in_with_device_code: the issuer authenticates the caller,
 *          and the cluster signs a certificate for the key
 *      --> store_login: write the files to the login's directory (login.h)
 *
 * login_keep renews the certificate after half of its lifetime. While a command runs, a separate thread does so,
 * because an issuer may be slow. */
#include "client/cli/login/login.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <curl/curl.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include "base/arena.h"
#include "base/base64.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/escaped_output.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "base/sha256.h"
#include "base/thread.h"
#include "client/lib/membership.h"
#include "client/cli/login/limits.h"
#include "client/cli/login/login_call.h"
#include "net/pki/pki_file.h"
#include "net/tls/certificate.h"

#define URL_MAX 8192
#define SLOWER_MS 5000 /* Increase of the polling interval after a "slow_down" response (RFC 8628, section 3.5). */
#define SECRET_SIZE BASE64_SIZE(SHA256_BYTES)
/* Interval at which the renewal thread checks whether the certificate is due. It backs off after each failure. */
#define CHECK_INTERVAL_MS 1000
#define PAUSE_MS_MAX 60000
#define TOKEN_LOST "the provider rejected the refresh token after a renewal was interrupted; log in again (lapse login)"

struct login_attempt {
    /* A copy of the options. Their strings are stored in `strings`, except those for the login port, which are in
     * `port`. */
    struct login_options options;
    struct login_endpoint port;
    struct arena strings;
    int lock; /* Locks the directory during a workload's login; not locked unless positive. */
    EVP_PKEY *key;
    /* The cluster selects the issuer by the token. `issuer` is then the choice for a token that matches several
     * issuers, or NULL. */
    bool is_issuer_implied;
    bool has_old_key;  /* The token has been presented with this key before, or may have been. */
    bool is_key_saved; /* The key is in key.pem, not in key.new.pem. */
    const char *usual; /* Issuer of the previous login in this directory, or NULL if unknown. */
    /* Parameters of the redirect in a browser login. */
    const char *redirect_uri;
    char state[SECRET_SIZE], verifier[SECRET_SIZE];
    struct buf url;
    json_t *described; /* The cluster's DescribeLoginResponse. */
    json_t *issuer;    /* The chosen issuer; points into `described`. */
    json_t *response;  /* The LogInResponse. */
};

const char *login_file(const char *directory, const char *name, char path[LOGIN_PATH_SIZE])
{
    (void)snprintf(path, LOGIN_PATH_SIZE, "%s/%s", directory, name);
    return path;
}

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text == NULL ? "" : text;
}

/* Returns an integer member. Protobuf's JSON mapping encodes 64-bit integers as strings. */
static int64_t number_of(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);
    return json_is_string(value) ? strtoll(json_string_value(value), NULL, 10) : json_integer_value(value);
}

/* --- Keys and secrets --------------------------------------------------------------------------------------------- */

static void hash_secret(const char *secret, char hash[SECRET_SIZE])
{
    uint8_t bytes[SHA256_BYTES];
    const struct slice text = slice_str(secret);
    sha256_of(&text, 1, bytes);
    base64url_encode(slice_of(bytes, SHA256_BYTES), hash);
}

static void hash_key(EVP_PKEY *key, uint8_t hash[SHA256_BYTES])
{
    uint8_t *der = NULL;
    int len = i2d_PUBKEY(key, &der);
    CHECK(len > 0);
    sha256_of(&(struct slice){der, (size_t)len}, 1, hash);
    OPENSSL_free(der);
}

static lapse_result read_key(const char *path, EVP_PKEY **key, struct lapse_error *error)
{
    BIO *file = BIO_new_file(path, "r");
    EVP_PKEY *found = file == NULL ? NULL : PEM_read_bio_PrivateKey(file, NULL, NULL, NULL);
    BIO_free(file);
    ERR_clear_error();
    if (found == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s has no private key: log in again (lapse login)", path);
    *key = found;
    return lapse_ok();
}

/* Generates a key and writes it to key.new.pem. */
static lapse_result generate_key(struct login_attempt *attempt, struct lapse_error *error)
{
    char path[LOGIN_PATH_SIZE];
    EVP_PKEY_free(attempt->key);
    attempt->has_old_key = attempt->is_key_saved = false;
    attempt->key = EVP_EC_gen("P-256");
    if (attempt->key == NULL)
        return pki_failed(error, "cannot generate a key");
    (void)unlink(login_file(attempt->options.directory, "key.new.pem", path));
    return pki_key_write(path, attempt->key, NULL, error);
}

/* Returns a certificate request for the key (PKCS #10, DER, in base64). The caller frees it. */
static char *request_certificate(EVP_PKEY *key)
{
    uint8_t *der = NULL;
    X509_REQ *request = X509_REQ_new();
    CHECK(request != NULL && X509_REQ_set_version(request, X509_REQ_VERSION_1) == 1 &&
          X509_REQ_set_pubkey(request, key) == 1 && X509_REQ_sign(request, key, EVP_sha256()) > 0);
    int len = i2d_X509_REQ(request, &der);
    CHECK(len > 0);
    char *text = base64_encode_new(slice_of(der, (size_t)len));
    OPENSSL_free(der);
    X509_REQ_free(request);
    return text;
}

/* --- Preparation -------------------------------------------------------------------------------------------------- */

static const char *copy_string(struct login_attempt *attempt, const char *text)
{
    return text == NULL ? NULL : (const char *)arena_copy(&attempt->strings, slice_of(text, strlen(text) + 1)).data;
}

/* Creates an attempt. Unless the options override them, it reuses the CA file and the issuer of the previous login to
 * the same address in this directory. */
static struct login_attempt *attempt_new(const struct login_options *options, const char *redirect_uri)
{
    struct login_attempt *attempt = mem_calloc(1, sizeof *attempt);
    char path[LOGIN_PATH_SIZE];
    char *ca_file = options->ca_file == NULL ? NULL : realpath(options->ca_file, NULL);
    json_t *before = json_load_file(login_file(options->directory, "login.json", path), 0, NULL);
    attempt->options = *options;
    attempt->options.issuer = copy_string(attempt, options->issuer);
    attempt->options.token = copy_string(attempt, options->token);
    attempt->options.by = copy_string(attempt, options->by);
    attempt->options.directory = copy_string(attempt, options->directory);
    attempt->redirect_uri = copy_string(attempt, redirect_uri);
    attempt->port.waits_for_quorum = true;
    attempt->port.address = copy_string(attempt, options->address);
    attempt->port.ca_file = copy_string(attempt, ca_file == NULL ? options->ca_file : ca_file);
    if (strcmp(text_of(before, "address"), options->address) == 0) {
        attempt->port.directory = attempt->options.directory;
        attempt->usual = copy_string(attempt, json_string_value(json_object_get(before, "issuer")));
        if (options->ca_file == NULL)
            attempt->port.ca_file = copy_string(attempt, json_string_value(json_object_get(before, "ca_file")));
    }
    if (options->nodes != NULL)
        attempt->port.nodes = json_deep_copy(options->nodes);
    else if (strcmp(text_of(before, "address"), options->address) == 0)
        attempt->port.nodes = json_incref(json_object_get(before, "nodes"));
    buf_init(&attempt->url, URL_MAX);
    json_decref(before);
    free(ca_file);
    return attempt;
}

void login_close(struct login_attempt *attempt)
{
    if (attempt == NULL)
        return;
    buf_free(&attempt->url);
    EVP_PKEY_free(attempt->key);
    file_unlock(attempt->lock);
    json_decref(attempt->described);
    json_decref(attempt->response);
    json_decref(attempt->port.nodes);
    arena_free(&attempt->strings);
    free(attempt);
}

/* Chooses the requested issuer, or else the only issuer for people or for workloads. If there are several, chooses that
 * of the previous login. For a workload, the cluster then selects the issuer by the token, so none needs to be
 * chosen. */
static lapse_result choose_issuer(struct login_attempt *attempt, struct lapse_error *error)
{
    const char *wanted = attempt->options.issuer;
    char names[300] = "";
    size_t i, n = 0;
    json_t *issuer, *usual = NULL;
    json_array_foreach (json_object_get(attempt->described, "issuers"), i, issuer) {
        const char *name = text_of(issuer, "name");
        bool for_workloads = json_is_true(json_object_get(issuer, "workloads"));
        if (wanted != NULL ? strcmp(wanted, name) != 0 : for_workloads != (attempt->options.token != NULL))
            continue;
        attempt->issuer = issuer;
        if (attempt->usual != NULL && strcmp(attempt->usual, name) == 0)
            usual = issuer;
        cstr_append(names, sizeof names, "%s%s", n > 0 ? ", " : "", name);
        n++;
    }
    if (n > 1)
        attempt->issuer = usual;
    attempt->is_issuer_implied = n > 1 && attempt->options.token != NULL;
    if (n == 1 || usual != NULL || attempt->is_issuer_implied)
        return lapse_ok();
    if (n > 1)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the cluster has several issuers; specify --issuer NAME, one of %s", names);
    return lapse_fail(
        error, LAPSE_NOT_FOUND,
        "the cluster has no issuer for this kind of login; an operator can add one with `lapse issuer apply`");
}

/* Loads the key with which a workload's token may already have been used, because a token is valid for one key only. A
 * restarted container presents the same token, so it needs the same key. That key comes from the container's previous
 * login, or from an attempt that got no response, in which the cluster may have consumed the token. Containers that
 * share the directory log in sequentially. */
static void find_old_key(struct login_attempt *attempt)
{
    const char *directory = attempt->options.directory;
    char path[LOGIN_PATH_SIZE], token_hash[SECRET_SIZE];
    attempt->lock = file_lock(directory, false);
    attempt->has_old_key = lapse_is_ok(read_key(login_file(directory, "key.new.pem", path), &attempt->key, NULL));
    if (attempt->has_old_key)
        return;
    hash_secret(attempt->options.token, token_hash);
    json_t *before = json_load_file(login_file(directory, "login.json", path), 0, NULL);
    attempt->has_old_key = attempt->is_key_saved =
        strcmp(text_of(before, "shown"), token_hash) == 0 &&
        lapse_is_ok(read_key(login_file(directory, "key.pem", path), &attempt->key, NULL));
    json_decref(before);
}

static lapse_result prepare_login(struct login_attempt *attempt, struct lapse_error *error)
{
    const struct login_options *options = &attempt->options;
    uint8_t key[SHA256_BYTES];
    if (mkdir(options->directory, 0700) != 0 && errno != EEXIST)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot create %s: %s", options->directory,
                          strerror(errno));
    if (options->token != NULL)
        find_old_key(attempt);
    lapse_result result = login_describe(&attempt->port, &attempt->described, error);
    if (lapse_is_ok(result))
        result = choose_issuer(attempt, error);
    if (lapse_is_ok(result) && !attempt->has_old_key)
        result = generate_key(attempt, error);
    if (!lapse_is_ok(result) || options->announce == NULL)
        return result;
    hash_key(attempt->key, key);
    const struct login_announced announced = {text_of(attempt->described, "endpoints"),
                                              text_of(attempt->described, "ca_certificates"), key};
    return options->announce(options->arg, &announced, error);
}

/* --- Authentication ----------------------------------------------------------------------------------------------- */

/* Returns a LogInRequest, to which each login method adds its credential. */
static json_t *build_login_request(const struct login_attempt *attempt)
{
    char *request = request_certificate(attempt->key);
    json_t *object = json_pack("{s:s, s:s}", "issuer", text_of(attempt->issuer, "name"), "request", request);
    free(request);
    CHECK(object != NULL);
    return object;
}

/* Builds the authorization URL (OpenID Connect Core, section 3.1.2.1, with RFC 7636). The nonce is the hash of the key,
 * which binds the identity token to that key. */
static void build_authorization_url(struct login_attempt *attempt)
{
    const struct login_options *options = &attempt->options;
    struct buf *url = &attempt->url;
    uint8_t key[SHA256_BYTES];
    char nonce[SECRET_SIZE], challenge[SECRET_SIZE];
    CURL *escaper = curl_easy_init();
    bool consent = json_is_true(json_object_get(attempt->issuer, "consent"));
    hash_key(attempt->key, key);
    base64url_encode(slice_of(key, SHA256_BYTES), nonce);
    hash_secret(attempt->verifier, challenge);
    const char *const parameters[][2] = {
        {"response_type", "code"},
        {"client_id", text_of(attempt->issuer, "client_id")},
        {"redirect_uri", attempt->redirect_uri},
        {"scope", text_of(attempt->issuer, "scopes")},
        {"state", attempt->state},
        {"nonce", nonce},
        {"code_challenge", challenge},
        {"code_challenge_method", "S256"},
        {"prompt", !consent         ? (options->again ? "login" : NULL)
                   : options->again ? "login consent"
                                    : "consent"},
        {"max_age", options->again ? "0" : NULL}, /* Some issuers report the authentication time only on request. */
        {"acr_values", options->by},
    };
    CHECK(escaper != NULL && lapse_is_ok(buf_printf(url, "%s", text_of(attempt->issuer, "authorization_endpoint"))));
    for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
        char *escaped = parameters[i][1] == NULL ? NULL : curl_easy_escape(escaper, parameters[i][1], 0);
        const char *before = memchr(url->data, '?', url->len) == NULL ? "?" : "&";
        CHECK(escaped != NULL || parameters[i][1] == NULL);
        if (escaped != NULL)
            CHECK(lapse_is_ok(buf_printf(url, "%s%s=%s", before, parameters[i][0], escaped)));
        curl_free(escaped);
    }
    CHECK(lapse_is_ok(buf_append(url, "", 1)));
    curl_easy_cleanup(escaper);
}

/* Starts a browser login. The cluster has to query an issuer for its address, so only the chosen issuer is described in
 * full. */
static lapse_result begin_browser(struct login_attempt *attempt, struct lapse_error *error)
{
    uint8_t secrets[2][SHA256_BYTES];
    json_t *described, *request = json_pack("{s:s}", "issuer", text_of(attempt->issuer, "name"));
    lapse_result result =
        login_call(&attempt->port, &(struct login_request){.method = "Describe", .body = request}, &described, error);
    if (!lapse_is_ok(result))
        return result;
    json_decref(attempt->described);
    attempt->described = described;
    result = choose_issuer(attempt, error);
    random_bytes(secrets, sizeof secrets);
    base64url_encode(slice_of(secrets[0], SHA256_BYTES), attempt->state);
    base64url_encode(slice_of(secrets[1], SHA256_BYTES), attempt->verifier);
    if (lapse_is_ok(result))
        build_authorization_url(attempt);
    return result;
}

/* Sends a LogInRequest with an authorization code or a device code. A provider that sees a code twice may revoke the
 * tokens that it issued for it (RFC 6749, section 4.1.2). */
static lapse_result send_code(struct login_attempt *attempt, json_t *body, struct lapse_error *error)
{
    const struct login_request request = {.method = "LogIn", .body = body, .is_single_use = true};
    return login_call(&attempt->port, &request, &attempt->response, error);
}

static lapse_result finish_browser(struct login_attempt *attempt, const char *code, struct lapse_error *error)
{
    json_t *request = build_login_request(attempt);
    CHECK(json_object_set_new(request, "code", json_string(code)) == 0 &&
          json_object_set_new(request, "code_verifier", json_string(attempt->verifier)) == 0 &&
          json_object_set_new(request, "redirect_uri", json_string(attempt->redirect_uri)) == 0);
    return send_code(attempt, request, error);
}

/* Logs in with a workload's token. A workload that was logged out needs a new key. The cluster decides whether the
 * token is valid for that key. */
static lapse_result log_in_with_token(struct login_attempt *attempt, struct lapse_error *error)
{
    char path[LOGIN_PATH_SIZE];
    for (;;) {
        json_t *request = build_login_request(attempt);
        CHECK(json_object_set_new(request, "token", json_string(attempt->options.token)) == 0);
        if (attempt->is_issuer_implied)
            CHECK(json_object_del(request, "issuer") == 0);
        lapse_result result = login_call(&attempt->port, &(struct login_request){.method = "LogIn", .body = request},
                                         &attempt->response, error);
        if (result.code == LAPSE_INVALID_ARGUMENT && attempt->is_issuer_implied && attempt->issuer != NULL) {
            attempt->is_issuer_implied = false; /* The token matches several issuers. */
            continue;
        }
        if (result.code != LAPSE_PERMISSION_DENIED && result.code != LAPSE_ALREADY_EXISTS)
            return result;
        if (attempt->has_old_key)
            result = generate_key(attempt, error);
        else
            (void)unlink(login_file(attempt->options.directory, "key.new.pem", path));
        if (!lapse_is_ok(result))
            return result;
    }
}

/* Logs in with a code that the user enters in a browser on any device. Polls the cluster until the user has done so. */
static lapse_result log_in_with_device_code(struct login_attempt *attempt, struct lapse_error *error)
{
    json_t *device;
    const struct login_request begin = {.method = "BeginDevice", .body = build_login_request(attempt)};
    lapse_result result = login_call(&attempt->port, &begin, &device, error);
    if (!lapse_is_ok(result))
        return result;
    output_escaped(stderr, "Open %s and enter the code %s\n", text_of(device, "verification_uri"),
                   text_of(device, "user_code"));
    int64_t until_ms = clock_boot_ms() + number_of(device, "expires_ms");
    int64_t pause_ms = number_of(device, "interval_ms") > 0 ? number_of(device, "interval_ms") : SLOWER_MS;
    result = lapse_failed(LAPSE_UNAVAILABLE);
    while ((result.code == LAPSE_UNAVAILABLE || result.code == LAPSE_RESOURCE_EXHAUSTED) &&
           clock_boot_ms() < until_ms) {
        (void)usleep((useconds_t)(pause_ms * 1000));
        json_t *request = build_login_request(attempt);
        CHECK(json_object_set_new(request, "device_code", json_string(text_of(device, "device_code"))) == 0);
        result = send_code(attempt, request, error);
        pause_ms += result.code == LAPSE_RESOURCE_EXHAUSTED ? SLOWER_MS : 0;
    }
    json_decref(device);
    return result;
}

/* --- Storing the login -------------------------------------------------------------------------------------------- */

static lapse_result write_login_file(const char *directory, const char *name, const char *text,
                                     struct lapse_error *error)
{
    char path[LOGIN_PATH_SIZE];
    return replace_file(login_file(directory, name, path), slice_str(text), (struct replace_options){0}, error);
}

static lapse_result write_state(const char *directory, const json_t *state, struct lapse_error *error)
{
    char *text = json_dumps(state, JSON_INDENT(2));
    CHECK(text != NULL);
    lapse_result result = write_login_file(directory, "login.json", text, error);
    explicit_bzero(text, strlen(text));
    free(text);
    return result;
}

/* Writes login.json. `token_hash` is the hash of a workload's token, or NULL for a person's login. */
static lapse_result store_state(const struct login_attempt *attempt, const char *token_hash, struct lapse_error *error)
{
    const struct login_endpoint *port = &attempt->port;
    const json_t *login = json_object_get(attempt->response, "login");
    json_t *state = json_pack("{s:s, s:s*, s:O*, s:s, s:s, s:s, s:I, s:s*}", "address", port->address, "ca_file",
                              port->ca_file, "nodes", port->nodes, "issuer", text_of(login, "issuer"), "login",
                              text_of(login, "name"), "refresh_token", text_of(attempt->response, "refresh_token"),
                              "until_ms", (json_int_t)number_of(login, "until_ms"), "shown", token_hash);
    lapse_result result = write_state(attempt->options.directory, state, error);
    json_decref(state);
    return result;
}

/* Writes key.pem from memory, because a concurrent login may have replaced key.new.pem. */
static lapse_result store_key(const struct login_attempt *attempt, struct lapse_error *error)
{
    char path[LOGIN_PATH_SIZE], *pem = NULL;
    BIO *bio = BIO_new(BIO_s_secmem()); /* This kind of BIO erases the key when it is freed. */
    CHECK(bio != NULL && PEM_write_bio_PKCS8PrivateKey(bio, attempt->key, NULL, NULL, 0, NULL, NULL) == 1);
    const long len = BIO_get_mem_data(bio, &pem);
    lapse_result result = replace_file(login_file(attempt->options.directory, "key.pem", path),
                                       slice_of(pem, (size_t)len), (struct replace_options){0}, error);
    BIO_free(bio);
    if (lapse_is_ok(result))
        (void)unlink(login_file(attempt->options.directory, "key.new.pem", path));
    return result;
}

/* Stores the login. The certificate is written last; until then, either the old login is complete or there is none. */
static lapse_result store_login(const struct login_attempt *attempt, struct login_done *done, struct lapse_error *error)
{
    const char *directory = attempt->options.directory, *token = attempt->options.token;
    const json_t *login = json_object_get(attempt->response, "login");
    json_t *group;
    size_t i;
    char path[LOGIN_PATH_SIZE], token_hash[SECRET_SIZE];
    if (token != NULL)
        hash_secret(token, token_hash);
    /* Wait for a running renewal, which would otherwise overwrite the new files with those of the old login. */
    const int lock = attempt->lock > 0 ? 0 : file_lock(directory, false);
    /* Remove the stored membership, because the new login may be for another cluster. */
    (void)unlink(login_file(directory, LOGIN_MEMBERS_FILE, path));
    lapse_result result =
        write_login_file(directory, "authorities.pem", text_of(attempt->described, "ca_certificates"), error);
    if (lapse_is_ok(result))
        result = store_state(attempt, token != NULL ? token_hash : NULL, error);
    if (lapse_is_ok(result) && !attempt->is_key_saved)
        result = store_key(attempt, error);
    if (lapse_is_ok(result))
        result = write_login_file(directory, "certificate.pem", text_of(attempt->response, "certificate"), error);
    file_unlock(lock);
    if (!lapse_is_ok(result))
        return result;
    *done = (struct login_done){.until_ms = number_of(login, "until_ms"),
                                .groups_omitted = (uint32_t)number_of(attempt->response, "groups_omitted")};
    hash_key(attempt->key, done->key);
    (void)snprintf(done->endpoints, sizeof done->endpoints, "%s", text_of(attempt->described, "endpoints"));
    (void)snprintf(done->subject, sizeof done->subject, "%s", text_of(login, "subject"));
    json_array_foreach (json_object_get(login, "groups"), i, group)
        cstr_append(done->groups, sizeof done->groups, "%s%s", i > 0 ? " " : "", json_string_value(group));
    return lapse_ok();
}

/* --- Logging in, in one or two steps ------------------------------------------------------------------------------ */

lapse_result login_without_browser(const struct login_options *options, struct login_done *done,
                                   struct lapse_error *error)
{
    struct login_attempt *attempt = attempt_new(options, NULL);
    lapse_result result = prepare_login(attempt, error);
    if (lapse_is_ok(result))
        result = options->token != NULL ? log_in_with_token(attempt, error) : log_in_with_device_code(attempt, error);
    if (lapse_is_ok(result))
        result = store_login(attempt, done, error);
    login_close(attempt);
    return result;
}

lapse_result login_open(const struct login_options *options, const char *redirect_uri, struct login_attempt **out,
                        struct lapse_error *error)
{
    struct login_attempt *attempt = attempt_new(options, redirect_uri);
    lapse_result result = prepare_login(attempt, error);
    if (lapse_is_ok(result))
        result = begin_browser(attempt, error);
    if (lapse_is_ok(result))
        *out = attempt;
    else
        login_close(attempt);
    return result;
}

const char *login_url(const struct login_attempt *attempt)
{
    return (const char *)attempt->url.data;
}

json_t *login_copy_nodes(const struct login_attempt *attempt)
{
    return json_deep_copy(attempt->port.nodes);
}

const char *login_state(const struct login_attempt *attempt)
{
    return attempt->state;
}

bool login_has_state(const struct login_attempt *attempt, const char *state)
{
    return strcmp(attempt->state, state) == 0;
}

lapse_result login_finish(struct login_attempt *attempt, const char *code, struct login_done *done,
                          struct lapse_error *error)
{
    lapse_result result = finish_browser(attempt, code, error);
    return lapse_is_ok(result) ? store_login(attempt, done, error) : result;
}

/* --- Renewal ------------------------------------------------------------------------------------------------------ */

/* Returns NULL if there is no certificate. The caller frees it. */
static X509 *read_certificate(const char *directory)
{
    char path[LOGIN_PATH_SIZE];
    BIO *file = BIO_new_file(login_file(directory, "certificate.pem", path), "r");
    X509 *certificate = file == NULL ? NULL : PEM_read_bio_X509(file, NULL, NULL, NULL);
    BIO_free(file);
    return certificate;
}

/* Returns the certificate's validity period, or zeros if there is no certificate. */
static struct validity read_validity(const char *directory)
{
    X509 *certificate = read_certificate(directory);
    const struct validity times = certificate != NULL ? certificate_validity(certificate) : (struct validity){0};
    X509_free(certificate);
    return times;
}

/* Returns the file's modification time in nanoseconds, or 0 if it is missing. */
static int64_t modified_ns(const char *directory, const char *name)
{
    char path[LOGIN_PATH_SIZE];
    struct stat status;
    if (stat(login_file(directory, name, path), &status) != 0)
        return 0;
    return status.st_mtim.tv_sec * 1000000000LL + status.st_mtim.tv_nsec;
}

bool login_is_signer_removed(const char *directory)
{
    char path[LOGIN_PATH_SIZE];
    struct membership membership;
    /* A membership file that is older than the certificate may lack the node that signed it, if that node has just
     * joined. */
    if (modified_ns(directory, LOGIN_MEMBERS_FILE) < modified_ns(directory, "certificate.pem"))
        return false;
    membership_load(login_file(directory, LOGIN_MEMBERS_FILE, path), &membership);
    X509 *certificate = read_certificate(directory);
    const bool is_removed =
        certificate != NULL && membership.n_nodes > 0 &&
        membership_find(&membership, certificate_signer_node(X509_get_issuer_name(certificate))) == NULL;
    X509_free(certificate);
    return is_removed;
}

static bool is_fresh(const char *directory)
{
    struct validity times = read_validity(directory);
    return clock_wall_ms() / 1000 < times.from_s + (times.until_s - times.from_s) / 2 &&
           !login_is_signer_removed(directory);
}

static bool is_valid(const char *directory)
{
    return clock_wall_ms() / 1000 < read_validity(directory).until_s;
}

/* Returns the login ports in `state`, the contents of login.json. The caller releases `nodes`. */
static struct login_endpoint read_endpoint(const char *directory, const json_t *state)
{
    return (struct login_endpoint){.address = text_of(state, "address"),
                                   .directory = directory,
                                   .ca_file = json_string_value(json_object_get(state, "ca_file")),
                                   .nodes = json_incref(json_object_get(state, "nodes"))};
}

struct renewal {
    const char *directory;
    json_t *state; /* The contents of login.json. */
    struct login_endpoint port;
    bool is_sent;
};

/* Writes login.json. `is_unanswered` means that a node may have exchanged the stored refresh token for one that this
 * client has not received. */
static lapse_result write_renewal(const struct renewal *renewal, bool is_unanswered, struct lapse_error *error)
{
    (void)json_object_set(renewal->state, "nodes", renewal->port.nodes);
    CHECK(json_object_set_new(renewal->state, "is_unanswered", json_boolean(is_unanswered)) == 0);
    return write_state(renewal->directory, renewal->state, error);
}

/* Records the node that receives the refresh token, so that a retry goes there first even if this process is killed. */
static lapse_result before_renewal(void *arg, json_t *body, struct lapse_error *error)
{
    struct renewal *renewal = arg;
    renewal->is_sent = true;
    CHECK(json_object_set_new(body, "is_retry", json_boolean(renewal->port.is_unanswered)) == 0);
    CHECK(json_object_set_new(body, "refresh_token", json_string(text_of(renewal->state, "refresh_token"))) == 0);
    return write_renewal(renewal, true, error);
}

/* Stores the refresh token of a failed renewal. If the write fails, renew_certificate repeats it. */
static void on_rotated(void *arg, const char *refresh_token)
{
    struct renewal *renewal = arg;
    renewal->port.is_unanswered = false;
    CHECK(json_object_set_new(renewal->state, "refresh_token", json_string(refresh_token)) == 0);
    (void)lapse_is_ok(write_renewal(renewal, false, NULL));
}

/* Stores a renewal. The refresh token is written before the certificate, because an issuer may accept each token only
 * once. */
static lapse_result store_renewal(struct renewal *renewal, const json_t *response, struct lapse_error *error)
{
    const char *token = text_of(response, "refresh_token");
    bool is_token_valid = *token != '\0' || !json_is_true(json_object_get(response, "unconfirmed"));
    if (*token != '\0')
        CHECK(json_object_set_new(renewal->state, "refresh_token", json_string(token)) == 0);
    lapse_result result = write_renewal(renewal, renewal->port.is_unanswered && !is_token_valid, error);
    return lapse_is_ok(result)
               ? write_login_file(renewal->directory, "certificate.pem", text_of(response, "certificate"), error)
               : result;
}

/* Returns ABORTED if the refresh token was lost. The current certificate then stays valid until it expires. */
static lapse_result renew_certificate(const char *directory, json_t *state, struct lapse_error *error)
{
    char path[LOGIN_PATH_SIZE];
    EVP_PKEY *key;
    json_t *response = NULL;
    if (json_is_true(json_object_get(state, "is_token_lost")))
        return lapse_fail(error, LAPSE_ABORTED, TOKEN_LOST);
    lapse_result result = read_key(login_file(directory, "key.pem", path), &key, error);
    if (!lapse_is_ok(result))
        return result;
    struct renewal renewal = {.directory = directory, .state = state, .port = read_endpoint(directory, state)};
    renewal.port.waits_for_quorum = !is_valid(directory);
    renewal.port.is_unanswered = json_is_true(json_object_get(state, "is_unanswered"));
    char *csr = request_certificate(key);
    const struct login_request request = {.method = "Renew",
                                          .body =
                                              json_pack("{s:s, s:s}", "login", text_of(state, "login"), "request", csr),
                                          .before_send = before_renewal,
                                          .on_rotated = on_rotated,
                                          .arg = &renewal};
    result = login_call(&renewal.port, &request, &response, error);
    if (result.code == LAPSE_ABORTED)
        CHECK(json_object_set_new(state, "is_token_lost", json_true()) == 0);
    if (lapse_is_ok(result))
        result = store_renewal(&renewal, response, error);
    else if (renewal.is_sent) /* If this write fails, the next renewal counts as a retry, which is safe. */
        (void)lapse_is_ok(write_renewal(&renewal, renewal.port.is_unanswered, NULL));
    free(csr);
    json_decref(response);
    json_decref(renewal.port.nodes);
    EVP_PKEY_free(key);
    return result;
}

static lapse_result renew_if_due(const char *directory, struct lapse_error *error)
{
    char path[LOGIN_PATH_SIZE];
    lapse_result result = lapse_ok();
    if (is_fresh(directory))
        return result;
    const int lock = file_lock(directory, false);
    if (lock < 0)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "you are not logged in (%s: %s); run: lapse login", directory,
                          strerror(errno));
    /* Check again, because another command may have renewed the certificate in the meantime. */
    if (!is_fresh(directory)) {
        json_t *state = json_load_file(login_file(directory, "login.json", path), 0, NULL);
        result = state == NULL ? lapse_fail(error, LAPSE_UNAUTHENTICATED, "you are not logged in; run: lapse login")
                               : renew_certificate(directory, state, error);
        json_decref(state);
    }
    file_unlock(lock);
    return result;
}

lapse_result login_keep(const char *directory, struct lapse_error *error)
{
    const lapse_result result = renew_if_due(directory, error);
    if (lapse_is_ok(result))
        return result;
    bool is_still_valid = is_valid(directory);
    if (result.code == LAPSE_ABORTED && !is_still_valid)
        return lapse_fail(error, LAPSE_UNAUTHENTICATED, "your certificate has expired and cannot be renewed: %s",
                          TOKEN_LOST);
    return result.code != LAPSE_UNAUTHENTICATED && is_still_valid ? lapse_ok() : result;
}

lapse_result login_revoke_token(const char *directory, const char *subject, struct lapse_error *error)
{
    char path[LOGIN_PATH_SIZE];
    lapse_result result = lapse_ok();
    json_t *response = NULL, *state = json_load_file(login_file(directory, "login.json", path), 0, NULL);
    const char *name = text_of(state, "login"), *token = text_of(state, "refresh_token");
    if (*token != '\0' && slice_equal(slice_of(name, strcspn(name, " ")), slice_str(subject))) {
        struct login_endpoint port = read_endpoint(directory, state);
        const struct login_request request = {
            .method = "RevokeToken",
            .body = json_pack("{s:s, s:s}", "issuer", text_of(state, "issuer"), "refresh_token", token),
            .is_single_use = true};
        port.deadline_ms = clock_boot_ms() + LIMIT_LOGIN_REVOKE_MS;
        result = login_call(&port, &request, &response, error);
        json_decref(port.nodes);
    }
    json_decref(response);
    json_decref(state);
    return result;
}

struct login_renewer {
    pthread_t thread;
    pthread_mutex_t lock; /* Protects `stop`. */
    pthread_cond_t stopped;
    bool stop;
    char *directory;
};

/* Runs the renewal thread. It does not report failures; the next call that needs a new certificate does. */
static void *run_renewer(void *arg)
{
    struct login_renewer *renewer = arg;
    uint32_t pause_ms = CHECK_INTERVAL_MS;
    thread_set_name("lapse-login");
    for (;;) {
        const struct timespec until = clock_moment_after(pause_ms);
        pthread_mutex_lock(&renewer->lock);
        while (!renewer->stop && pthread_cond_timedwait(&renewer->stopped, &renewer->lock, &until) == 0)
            ;
        bool stops = renewer->stop;
        pthread_mutex_unlock(&renewer->lock);
        if (stops)
            return NULL;
        bool saved = lapse_is_ok(renew_if_due(renewer->directory, NULL));
        pause_ms = saved ? CHECK_INTERVAL_MS : pause_ms < PAUSE_MS_MAX / 2 ? pause_ms * 2 : PAUSE_MS_MAX;
    }
}

static void free_renewer(struct login_renewer *renewer)
{
    pthread_cond_destroy(&renewer->stopped);
    pthread_mutex_destroy(&renewer->lock);
    free(renewer->directory);
    free(renewer);
}

struct login_renewer *login_renewer_start(const char *directory)
{
    struct login_renewer *renewer = mem_calloc(1, sizeof *renewer);
    renewer->directory = mem_strdup(directory);
    CHECK(pthread_mutex_init(&renewer->lock, NULL) == 0);
    clock_condition_init(&renewer->stopped);
    if (thread_start(&renewer->thread, run_renewer, renewer) == 0)
        return renewer;
    free_renewer(renewer);
    return NULL;
}

void login_renewer_stop(struct login_renewer *renewer)
{
    if (renewer == NULL)
        return;
    pthread_mutex_lock(&renewer->lock);
    renewer->stop = true;
    pthread_cond_signal(&renewer->stopped);
    pthread_mutex_unlock(&renewer->lock);
    CHECK(pthread_join(renewer->thread, NULL) == 0);
    free_renewer(renewer);
}
