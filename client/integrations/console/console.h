/* `lapse console`, the web interface of a cluster.
 *
 *   browser --HTTP/1.1, loopback--> http.h --> routes.h --+-- pages.h        static pages
 *                                                         +-- entry.h        local console: login codes and token
 *                                                         +-- sso_login.h      shared console: logins and cookies
 *                                                         +-- connect.h      shared console: database passwords
 *                                                         +-- info.h         the current user and cluster
 *                                                         +-- documents.h    evidence and reports
 *                                                         '-- calls.h, watches.h --liblapse--> any node
 *
 * The console has no privileges of its own, because the cluster authorizes each call with the user's credentials
 * (user_client.h). One thread serves HTTP, liblapse delivers responses on its own threads, and the thread that calls
 * console_run renews logins. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CONSOLE_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_CONSOLE_H

#include <jansson.h>

#include "client/rpc.h"

enum console_kind {
    CONSOLE_CERTIFICATE, /* A certificate that the user has supplied and must renew. */
    CONSOLE_LOGIN,       /* A certificate from `lapse login`, which the command renews while the login is valid. */
    CONSOLE_SESSION      /* A certificate from a login in the console, which the console renews. */
};

struct console_credentials {
    const char *endpoints, *certificate, *key, *ca_file;
    const char *profile; /* Name of the profile; may be NULL. */
    enum console_kind kind;
    /* If true, the client connects only to the configured endpoints, as in lapse_client_options. */
    bool fixed_endpoints;
    /* The file that stores the cluster's membership, as in lapse_client_options. Only user_client_new reads this
     * member. */
    const char *membership_file;
};

/* The settings of a shared console, which runs behind an HTTPS proxy and has a login for each user. */
struct console_sso_config {
    const char *url;     /* The public URL, such as "https://console.example.org"; NULL for a local console. */
    const char *login;   /* The address of the cluster's login port. */
    const char *ca_file; /* CA certificates for the login port; NULL for those of the system. */
    const char *issuer;  /* Name of the issuer for logins; NULL if the cluster has only one issuer. */
    /* The addresses and networks of the reverse proxies whose X-Forwarded-For header is accepted, separated by commas;
     * NULL for none. */
    const char *proxies;
};

struct console_options {
    const char *address; /* The listening address, for example "127.0.0.1:7405". Port 0 selects any free port. */
    struct console_credentials credentials; /* The user's credentials, for a local console. */
    struct console_sso_config sso;
    const json_t *applications; /* The result of applications_load. */
    uint32_t timeout_ms;        /* The default timeout of calls. */
    const char *directory;      /* A directory for files that only this user may read. */
    const char *lapse_path;     /* The `lapse` executable, which generates reports and evidence. */
    bool no_browser;            /* Print the link without opening a browser. */
};

/* Runs the console until SIGINT, SIGTERM or SIGHUP. If the same console is already running, it only opens that console
 * in the browser. Returns INVALID_ARGUMENT if the address is invalid or not a loopback address. */
lapse_result console_run(const struct console_options *options, struct lapse_error *error) LAPSE_MUST_USE;

#endif
