/* `lapse console`: the cluster in a browser.
 *
 *   browser --HTTP/1.1, loopback--> http.h --> routes.h --+-- pages.h        the pages, as they are
 *                                                         +-- entry.h        on a laptop: a code for a token
 *                                                         +-- company.h      behind nginx: logins, and cookies
 *                                                         +-- info.h         who this is, to which cluster
 *                                                         +-- documents.h    evidence, reports
 *                                                         '-- calls.h, watches.h --liblapse--> any node
 *
 * The console has no rights of its own: the cluster checks each call by the person's credentials (person.h). One
 * thread serves HTTP, liblapse answers on its own threads, and the caller of console_run renews logins. */
#ifndef LAPSE_CLIENT_CONSOLE_CONSOLE_H
#define LAPSE_CLIENT_CONSOLE_CONSOLE_H

#include "client/rpc.h"

enum console_kind {
    CONSOLE_CERTIFICATE, /* the owner renews the certificate */
    CONSOLE_LOGIN,       /* from `lapse login`: the command renews the certificate for as long as the login lasts */
    CONSOLE_SESSION      /* from a login in the console, which renews the certificate */
};

struct console_credentials {
    const char *endpoints, *certificate, *key, *authorities;
    const char *profile; /* NULL: none */
    enum console_kind kind;
    bool fixed_endpoints;        /* As in lapse_client_options. */
    const char *membership_file; /* As in lapse_client_options; only person_new reads it. */
};

/* For a company: behind an HTTPS server, with a login for each person. */
struct console_company {
    const char *url;     /* the address for browsers, "https://console.example.org"; NULL: a laptop */
    const char *login;   /* the address of the cluster's login port */
    const char *ca_file; /* authorities to trust for the login port; NULL: the system's */
    const char *issuer;  /* NULL: the only issuer */
};

struct console_options {
    const char *address;                    /* "127.0.0.1:7405"; port 0: any */
    struct console_credentials credentials; /* on a laptop */
    struct console_company company;
    uint32_t timeout_ms;    /* default for calls */
    const char *directory;  /* for files that only this user may read */
    const char *lapse_path; /* The `lapse` executable, which generates reports and evidence. */
    bool no_browser;        /* the link is printed only */
};

/* Runs until SIGINT, SIGTERM or SIGHUP. If the same console is running already, opens the browser with it.
 * INVALID_ARGUMENT: other machines could reach the address. */
lapse_result console_run(const struct console_options *options, struct lapse_error *error) LAPSE_MUST_USE;

#endif
