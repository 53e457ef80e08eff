/* The console's pages: the files in pages/, embedded by the build. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_PAGES_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_PAGES_H

#include <stddef.h>

struct console_page {
    const char *path; /* The URL path, for example "/app.js". NULL terminates the table. */
    const char *type, *etag;
    const unsigned char *bytes;
    size_t len;
};

extern const struct console_page console_pages[];

#endif
