#include "base/url.h"

#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"

const char *url_skip_origin(const char *url)
{
    if (strncmp(url, "https://", 8) != 0 && strncmp(url, "http://", 7) != 0)
        return NULL;
    const char *host = strchr(url, '/') + 2, *rest = host + strspn(host, ASCII_ALPHANUMERIC ".-:[]");
    if (rest == host || *host == ':' || strcspn(rest, "/?#") > 0)
        return NULL;
    return rest[strspn(rest, ASCII_ALPHANUMERIC "-._~:/?#[]@!$&'()*+,;=%")] == '\0' ? rest : NULL;
}

const char *url_encode(const char *text, char *out, size_t size)
{
    char *at = out;
    CHECK(URL_ENCODED_SIZE(strlen(text)) <= size);
    for (*at = '\0'; *text != '\0'; text++)
        at += snprintf(at, 4, strchr(ASCII_ALPHANUMERIC ".-_", *text) != NULL ? "%c" : "%%%02X", (unsigned char)*text);
    return out;
}
