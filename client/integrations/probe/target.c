#include "client/integrations/probe/target.h"

#include <stdarg.h>
#include <stdio.h>

const struct probe_driver *probe_driver_of(enum probe_kind kind)
{
    static const struct probe_driver *const kinds[] = {
        [PROBE_HTTP] = &probe_driver_http,
#ifdef LAPSE_POSTGRESQL
        [PROBE_POSTGRESQL] = &probe_driver_postgresql,
#endif
        [PROBE_EXEC] = &probe_driver_exec,
        [PROBE_SSH] = &probe_driver_exec,
        [PROBE_SUDO] = &probe_driver_exec,
    };
    return kinds[kind];
}

/* Reduces a server's arbitrary output to one line of valid characters, for logs and the cluster's record. */
static void copy_line(const char *text, char *out, size_t size)
{
    const uint8_t *at = (const uint8_t *)text, *end = at + strlen(text);
    size_t len = 0;
    while (end > at && (end[-1] == '\n' || end[-1] == ' '))
        end--;
    while (at < end) {
        uint32_t code = 0;
        const size_t n = utf8_decode(at, end, &code);
        const bool is_text = n > 0 && slice_is_text(slice_of(at, n), false);
        if (len + n + 1 >= size)
            break;
        memcpy(out + len, is_text ? (const char *)at : " ", is_text ? n : 1);
        len += is_text ? n : 1;
        at += n > 0 ? n : 1;
    }
    out[len] = '\0';
}

void probe_response(struct probe_response *response, enum probe_outcome outcome, const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    response->outcome = outcome;
    response->is_rejected = false;
    copy_line(text, response->message, sizeof response->message);
}

bool probe_contains_any(struct slice message, const char *const *strings)
{
    for (; *strings != NULL; strings++)
        if (memmem(message.data, message.len, *strings, strlen(*strings)) != NULL)
            return true;
    return false;
}

enum probe_outcome probe_classify_error(const struct probe_target *target, const char *message,
                                        const char *const *usual)
{
    const char *const own[] = {target->refused, NULL};
    return probe_contains_any(slice_str(message), *target->refused == '\0' ? usual : own) ? PROBE_DENIED
                                                                                          : PROBE_UNKNOWN;
}
