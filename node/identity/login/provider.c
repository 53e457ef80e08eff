#include "node/identity/login/provider.h"

#include <stdlib.h>

#include "base/bom.h"
#include "base/check.h"
#include "base/clock.h"
#include "node/identity/login/limits.h"

/* Lifetime of cached metadata and keys, which rarely change. They stay in use while the provider is unreachable. */
#define FRESH_MS (3600LL * 1000)
/* Minimum interval between two fetches of the keys that are caused by tokens with an unknown key. */
#define KEYS_AGAIN_MS (10LL * 1000)

static void lock_provider(struct provider *provider)
{
    CHECK(pthread_mutex_lock(&provider->lock) == 0);
}

static void unlock_provider(struct provider *provider)
{
    CHECK(pthread_mutex_unlock(&provider->lock) == 0);
}

/* Returns whether the cached data belongs to the issuer URL of this request. The URL changes when an operator updates
 * the issuer. The caller must hold the lock. */
static bool is_current(const struct turn *turn)
{
    return slice_equal(slice_str(turn->provider->url), turn->ask->issuer->url);
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static lapse_result fail_unreachable(struct turn *turn, const char *why)
{
    return TURN_FAIL(turn, OIDC_SILENT, LAPSE_UNAVAILABLE,
                     "cannot query issuer %.*s from this node: %s. Retry, or contact an operator", ISSUER_NAME(turn),
                     why);
}

lapse_result provider_fetch(struct turn *turn, const char *url, const struct buf *form, struct curl_slist *headers,
                            json_t **json, long *status)
{
    int64_t left_ms = turn->deadline_ms - clock_boot_ms();
    struct buf answer;
    buf_init(&answer, LIMIT_OIDC_ANSWER);
    struct http_request request = {.url = url, .headers = headers, .posts = form != NULL, .answer = &answer};
    if (form != NULL)
        request.body = buf_slice(form);
    request.timeout_ms = left_ms > 0 ? (uint32_t)left_ms : 0;
    CURLcode code = left_ms > 0 ? http_client_ask(turn->client, &request, status) : CURLE_OPERATION_TIMEDOUT;
    lapse_result result = lapse_ok();
    if (code == CURLE_OK)
        *json = json_loadb((const char *)answer.data, answer.len, JSON_REJECT_DUPLICATES, NULL);
    else if (code == CURLE_ABORTED_BY_CALLBACK)
        result = TURN_FAIL(turn, OIDC_SILENT, LAPSE_CANCELLED, "this node is stopping; log in at another node");
    else
        result = fail_unreachable(turn, code == CURLE_WRITE_ERROR ? "its response is too large"
                                                                  : http_client_fault(turn->client, code));
    buf_wipe(&answer);
    return result;
}

/* Fetches a public JSON document. */
static lapse_result fetch_document(struct turn *turn, const char *url, json_t **json)
{
    long status = 0;
    char why[64];
    json_t *read = NULL;
    lapse_result result = provider_fetch(turn, url, NULL, NULL, &read, &status);
    if (lapse_is_ok(result) && (status != 200 || !json_is_object(read))) {
        (void)snprintf(why, sizeof why, status == 200 ? "its response is not a JSON object" : "it returned HTTP %ld",
                       status);
        result = fail_unreachable(turn, why);
        json_decref(read);
    } else if (lapse_is_ok(result)) {
        *json = read;
    }
    return result;
}

/* --- Metadata ----------------------------------------------------------------------------------------------------- */

/* https://openid.net/specs/openid-connect-discovery-1_0.html#ProviderConfig */
static lapse_result fetch_metadata(struct turn *turn, json_t **metadata)
{
    static const char path[] = "/.well-known/openid-configuration";
    char url[LIMIT_ISSUER_URL + sizeof path];
    struct slice issuer = turn->ask->issuer->url;
    size_t len = issuer.len - (issuer.data[issuer.len - 1] == '/');
    (void)snprintf(url, sizeof url, "%.*s%s", (int)len, (const char *)issuer.data, path);
    json_t *read = NULL;
    lapse_result result = fetch_document(turn, url, &read);
    if (!lapse_is_ok(result))
        return result;
    const char *name = json_string_value(json_object_get(read, "issuer"));
    if (name != NULL && slice_equal(slice_str(name), issuer)) {
        *metadata = read;
        return result;
    }
    result = TURN_FAIL(turn, OIDC_SILENT, LAPSE_FAILED_PRECONDITION,
                       "issuer %.*s identifies itself as %.128s in its discovery document; an operator must set the "
                       "issuer's url to that value",
                       ISSUER_NAME(turn), name != NULL ? name : "nothing");
    json_decref(read);
    return result;
}

/* Takes the cached metadata, and returns whether it is fresh. Only the first thread that finds it stale fetches it,
 * while the others continue to use it. */
static bool take_metadata(struct turn *turn)
{
    struct provider *provider = turn->provider;
    lock_provider(provider);
    bool fresh = provider->metadata != NULL && clock_boot_ms() - provider->metadata_ms < FRESH_MS;
    provider->metadata_ms = fresh ? provider->metadata_ms : clock_boot_ms();
    json_decref(turn->metadata);
    turn->metadata = json_incref(provider->metadata);
    unlock_provider(provider);
    return fresh;
}

lapse_result provider_know(struct turn *turn)
{
    struct provider *provider = turn->provider;
    json_t *metadata = NULL;
    if (turn->metadata != NULL || take_metadata(turn))
        return lapse_ok();
    lapse_result result = fetch_metadata(turn, &metadata);
    if (!lapse_is_ok(result))
        return turn->metadata != NULL ? lapse_ok() : result;
    lock_provider(provider);
    json_decref(turn->metadata);
    turn->metadata = metadata;
    if (is_current(turn)) {
        json_decref(provider->metadata);
        provider->metadata = json_incref(metadata);
        provider->metadata_ms = clock_boot_ms();
    }
    unlock_provider(provider);
    return result;
}

void provider_leave(struct turn *turn)
{
    lock_provider(turn->provider);
    json_decref(turn->metadata);
    unlock_provider(turn->provider);
    turn->metadata = NULL;
}

/* A remote provider must not direct this node to services on the local machine. */
static bool may_lead_to(struct slice issuer, struct slice url)
{
    struct slice https = slice_str("https://");
    return issuer_url_is_safe(url) && (slice_starts_with(url, https) || !slice_starts_with(issuer, https));
}

const char *provider_endpoint(struct turn *turn, const char *member)
{
    const char *url = json_string_value(json_object_get(turn->metadata, member));
    if (url != NULL && may_lead_to(turn->ask->issuer->url, slice_str(url)))
        return url;
    lapse_result result =
        TURN_FAIL(turn, OIDC_SILENT, LAPSE_FAILED_PRECONDITION,
                  "issuer %.*s does not publish %s with an https URL, so it cannot be used for this operation",
                  ISSUER_NAME(turn), member);
    (void)result;
    return NULL;
}

/* --- Keys --------------------------------------------------------------------------------------------------------- */

static lapse_result load_keys(struct turn *turn, json_t **set)
{
    const char *file = turn->provider->options->keys_file;
    if (file[0] != '\0') {
        FILE *stream = bom_open(file);
        *set = stream != NULL ? json_loadf(stream, 0, NULL) : NULL;
        if (stream != NULL)
            (void)fclose(stream);
        return *set != NULL ? lapse_ok() : fail_unreachable(turn, "its keys-file cannot be read or is not valid JSON");
    }
    lapse_result result = provider_know(turn);
    const char *url = lapse_is_ok(result) ? provider_endpoint(turn, "jwks_uri") : NULL;
    return url != NULL ? fetch_document(turn, url, set) : lapse_failed(turn->ask->error.code);
}

/* Fetches the keys. Returns true on success. */
static bool renew_keys(struct turn *turn)
{
    struct provider *provider = turn->provider;
    struct token_keys *keys = NULL;
    struct lapse_error error;
    json_t *set = NULL;
    lock_provider(provider);
    provider->keys_ms = clock_boot_ms();
    unlock_provider(provider);
    lapse_result result = load_keys(turn, &set);
    if (lapse_is_ok(result)) {
        result = token_keys_read(set, &keys, &error);
        json_decref(set);
        if (!lapse_is_ok(result))
            result = fail_unreachable(turn, error.message);
    }
    if (!lapse_is_ok(result))
        return false;
    lock_provider(provider);
    struct token_keys *old = is_current(turn) ? provider->keys : keys;
    provider->keys = is_current(turn) ? keys : provider->keys;
    unlock_provider(provider);
    token_keys_free(old);
    return true;
}

/* Returns whether a token with an unknown key justifies fetching the keys. A person's token comes from the provider
 * itself. Workload tokens may be forged in any number, so their fetches are rate-limited. */
static bool may_refetch_keys(const struct turn *turn)
{
    lock_provider(turn->provider);
    int64_t requested_ms = turn->provider->keys_ms;
    unlock_provider(turn->provider);
    return turn->ask->op != OIDC_TOKEN || clock_boot_ms() - requested_ms >= KEYS_AGAIN_MS;
}

bool provider_know_keys(struct turn *turn)
{
    struct provider *provider = turn->provider;
    lock_provider(provider);
    bool any = provider->keys != NULL, fresh = any && clock_boot_ms() - provider->keys_ms < FRESH_MS;
    unlock_provider(provider);
    return fresh || renew_keys(turn) || any;
}

static lapse_result verify_locked(struct turn *turn, struct slice token, const struct token_terms *terms,
                                  json_t **claims, struct lapse_error *error)
{
    lock_provider(turn->provider);
    lapse_result result = token_verify(token, turn->provider->keys, terms, claims, error);
    unlock_provider(turn->provider);
    return result;
}

lapse_result provider_verify(struct turn *turn, struct slice token, enum token_nonce nonce, json_t **claims)
{
    struct oidc_request *ask = turn->ask;
    struct lapse_error error;
    struct token_terms terms = {.issuer = ask->issuer->url,
                                .client_id = ask->issuer->client_id,
                                .now_ms = ask->now_ms + clock_boot_ms() - ask->requested_ms,
                                .person = issuer_names_people(ask->issuer),
                                .nonce = nonce};
    memcpy(terms.key, ask->key, sizeof terms.key);
    if (!provider_know_keys(turn))
        return lapse_failed(ask->error.code);
    lapse_result result = verify_locked(turn, token, &terms, claims, &error);
    if (result.code == LAPSE_NOT_FOUND && may_refetch_keys(turn)) {
        if (!renew_keys(turn))
            return lapse_failed(ask->error.code);
        result = verify_locked(turn, token, &terms, claims, &error);
    }
    if (lapse_is_ok(result))
        return result;
    /* The token of a renewal has just come from the issuer itself, so a problem with the issuer's clock or keys must
     * not terminate the login. */
    if (ask->op == OIDC_REFRESH && result.code != LAPSE_UNAUTHENTICATED)
        return fail_unreachable(turn, error.message);
    return TURN_FAIL(turn, OIDC_BAD, LAPSE_UNAUTHENTICATED, "%s", error.message);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

/* The caller must hold the lock. */
static void clear_cache(struct provider *provider)
{
    json_decref(provider->metadata);
    token_keys_free(provider->keys);
    provider->metadata = NULL;
    provider->keys = NULL;
    provider->metadata_ms = provider->keys_ms = 0;
}

void provider_init(struct provider *provider, const struct oidc_options *options, const char *trust_domain)
{
    *provider = (struct provider){.options = options, .trust_domain = trust_domain};
    CHECK(pthread_mutex_init(&provider->lock, NULL) == 0);
}

void provider_enter(struct turn *turn)
{
    struct provider *provider = turn->provider;
    lock_provider(provider);
    if (!is_current(turn)) {
        clear_cache(provider);
        CHECK(slice_to_cstr(turn->ask->issuer->url, provider->url, sizeof provider->url));
    }
    unlock_provider(provider);
}

void provider_free(struct provider *provider)
{
    clear_cache(provider);
    CHECK(pthread_mutex_destroy(&provider->lock) == 0);
}
