#include "base/openssl_check.h"

#include <openssl/err.h>
#include <openssl/evp.h>

lapse_result openssl_check_providers(struct lapse_error *error)
{
    EVP_MD *sha256 = EVP_MD_fetch(NULL, "SHA2-256", NULL);
    if (sha256 != NULL) {
        EVP_MD_free(sha256);
        return lapse_ok();
    }
    ERR_clear_error();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "cannot use OpenSSL: %s. Install or activate the provider, or set OPENSSL_CONF to another "
                      "configuration",
                      EVP_default_properties_is_fips_enabled(NULL) == 1
                          ? "its configuration requires a FIPS provider, but none is available"
                          : "no provider of its configuration offers SHA-256");
}
