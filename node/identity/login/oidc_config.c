#include "node/identity/login/oidc_config.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/config/auxiliary_config.h"
#include "proto/grant/identifiers.h"

#define TIMEOUT_MS_DEFAULT 10000
#define TIMEOUT_MS_MAX 60000

static const struct setting settings[] = {
#define MEMBER(name) SETTING_MEMBER(struct oidc_options, name)
    {NULL, "client-secret-file", setting_secret_file, MEMBER(client_secret)},
    {NULL, "ca-file", setting_ca_file, MEMBER(ca_file)},
    {NULL, "keys-file", setting_text, MEMBER(keys_file), .fallback = ""},
    {NULL, "timeout", setting_duration, MEMBER(timeout_ms), .max = TIMEOUT_MS_MAX},
    {.key = NULL},
#undef MEMBER
};

static struct oidc_options *find_options(const struct oidc_config *config, struct slice name)
{
    for (uint32_t i = 0; i < config->n; i++)
        if (slice_equal(slice_str(config->issuers[i].name), name))
            return &config->issuers[i];
    return NULL;
}

static lapse_result get_issuer(void *arg, const char *name, uint32_t line, void **item, struct lapse_error *error)
{
    struct oidc_config *config = arg;
    struct oidc_options *options = find_options(config, slice_str(name));
    (void)line;
    *item = options;
    if (options != NULL)
        return lapse_ok();
    if (config->n == LIMIT_ISSUERS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "more than %u issuers", LIMIT_ISSUERS);
    lapse_result result = object_name_validate(slice_str(name), "issuer", error);
    if (!lapse_is_ok(result))
        return result;
    /* The array is never reallocated, because that would leave copies of the secrets behind. */
    if (config->issuers == NULL)
        config->issuers = mem_calloc(LIMIT_ISSUERS, sizeof config->issuers[0]);
    *item = options = &config->issuers[config->n++];
    options->timeout_ms = TIMEOUT_MS_DEFAULT;
    (void)snprintf(options->name, sizeof options->name, "%s", name);
    return lapse_ok();
}

lapse_result oidc_config_read(const char *file, struct oidc_config *config, struct lapse_error *error)
{
    struct oidc_config read = {0};
    const struct settings_part issuers = {settings, &read, .prefix = "", .get = get_issuer};
    lapse_result result = settings_read(file, &issuers, 1, error);
    if (lapse_is_ok(result))
        *config = read;
    else
        oidc_config_free(&read);
    return result;
}

void oidc_config_free(struct oidc_config *config)
{
    if (config->issuers != NULL)
        OPENSSL_cleanse(config->issuers, LIMIT_ISSUERS * sizeof config->issuers[0]);
    free(config->issuers);
    *config = (struct oidc_config){0};
}

const struct oidc_options *oidc_options_of(const struct oidc_config *config, struct slice name)
{
    static const struct oidc_options defaults = {.timeout_ms = TIMEOUT_MS_DEFAULT};
    const struct oidc_options *options = find_options(config, name);
    return options != NULL ? options : &defaults;
}
