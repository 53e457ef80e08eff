/* The state of a console, which its source files share. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_INTERNAL_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_INTERNAL_H

#include "client/integrations/console/calls.h"
#include "client/integrations/console/sso_login.h"
#include "client/integrations/console/documents.h"
#include "client/integrations/console/entry.h"
#include "client/integrations/console/http.h"
#include "client/integrations/console/methods.h"
#include "client/integrations/console/user_client.h"

#define CONSOLE_HOST_SIZE 256

struct console {
    const struct console_options *options;
    /* The console's address as in the browser's Host header: "127.0.0.1:7405" or "console.example.org". */
    char host[CONSOLE_HOST_SIZE];
    struct feeds feeds;
    struct methods methods;
    struct documents *documents;
    struct console_http *http;
    /* The next members are for a local console. */
    struct entry *entry;
    char link[ENTRY_LINK_SIZE]; /* The first login link. */
    struct user_client *user;
    /* The logins of a shared console; otherwise NULL. */
    struct sso *sso;
    struct console_shares shares;

    pthread_mutex_t gate; /* Held while a request is routed, and while sessions change. */
    bool closed;          /* New requests are rejected. */
};

#endif
