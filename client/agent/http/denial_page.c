#include "client/agent/http/denial_page.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/html.h"
#include "base/limits.h"
#include "base/url.h"
#include "net/http1/http1_server.h"
#include "proto/grant/reasons.h"

/* The colours are those of the console. */
static const char page_head[] =
    "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n"
    "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
    "<title>Access denied</title>\n<style>\n"
    ":root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif; color: #16181d; background: #fbfbfc; "
    "--soft: #5c6370 }\n"
    "@media (prefers-color-scheme: dark) { :root { color: #ebecef; background: #0f1013; --soft: #9ba1ad } }\n"
    "main { max-width: 480px; margin: 16vh auto; padding: 0 16px; overflow-wrap: anywhere }\n"
    "h1 { font-size: 22px; font-weight: 600 }\n"
    "dl { display: grid; grid-template-columns: max-content 1fr; gap: 8px 24px; margin: 24px 0 }\n"
    "dt, p { color: var(--soft) }\n"
    "dd { margin: 0 }\n"
    "dd:last-child::first-letter { text-transform: uppercase }\n"
    "a { display: inline-block; padding: 8px 16px; border-radius: 8px; background: #3f51c8; color: #fff; "
    "font-weight: 500; text-decoration: none }\n"
    "</style>\n</head>\n<body>\n<main>\n<h1>Access denied</h1>\n";

/* The reasons that a new grant can resolve. It cannot resolve a lock or an outage, for example. */
static const char *const requestable_reasons[] = {"NO_GRANT",      "OTHER_RESOURCE", "OTHER_SUBJECT",
                                                  "OTHER_ACTION",  "NOT_ACTIVE",     "NOT_YET",
                                                  "PAST_DEADLINE", "USED_UP",        "BINDING_MISSING"};

static bool is_requestable(const struct denial *denial)
{
    bool is_listed = false;
    for (size_t i = 0; i < ARRAY_LEN(requestable_reasons); i++)
        is_listed = is_listed || strcmp(denial->reason, requestable_reasons[i]) == 0;
    return is_listed && strlen(denial->resource) <= LIMIT_RESOURCE && strlen(denial->action) <= LIMIT_ACTION;
}

static void write_fact(FILE *out, const char *name, const char *value)
{
    if (*value == '\0')
        return;
    fprintf(out, "<dt>%s</dt><dd>", name);
    html_text(out, value);
    fputs("</dd>\n", out);
}

static void write_request_link(FILE *out, const struct denial *denial, const char *console_url)
{
    char resource[URL_ENCODED_SIZE(LIMIT_RESOURCE)], action[URL_ENCODED_SIZE(LIMIT_ACTION)];
    fputs("<a href=\"", out);
    html_text(out, console_url);
    fprintf(out, "%s#/request?resource=%s&amp;actions=%s\">Request access</a>\n",
            *url_skip_origin(console_url) == '\0' ? "/" : "", url_encode(denial->resource, resource, sizeof resource),
            url_encode(denial->action, action, sizeof action));
}

static void write_advice(FILE *out, const struct denial *denial)
{
    char advice[REASON_MESSAGE_SIZE];
    (void)reason_advice(denial->reason, &(struct reason_case){denial->resource, denial->action, denial->grant}, advice);
    fputs("<p>", out);
    html_text(out, advice);
    fputs("</p>\n", out);
}

char *denial_page_render(const struct denial *denial, const char *console_url)
{
    char *page = NULL, reason[REASON_MESSAGE_SIZE];
    size_t len = 0;
    FILE *out = open_memstream(&page, &len);
    CHECK(out != NULL);
    (void)snprintf(reason, sizeof reason, "%.200s (%.40s)", reason_text(denial->reason), denial->reason);
    fputs(page_head, out);
    fputs("<dl>\n", out);
    write_fact(out, "User", denial->subject + (strncmp(denial->subject, "user:", 5) == 0 ? 5 : 0));
    write_fact(out, "Resource", denial->resource);
    write_fact(out, "Action", denial->action);
    write_fact(out, "Reason", reason);
    fputs("</dl>\n", out);
    if (*console_url != '\0' && is_requestable(denial))
        write_request_link(out, denial, console_url);
    else
        write_advice(out, denial);
    fputs("</main>\n</body>\n</html>\n", out);
    CHECK(fclose(out) == 0);
    return page;
}

/* --- HTTP --------------------------------------------------------------------------------------------------------- */

bool denial_page_is_accepted(struct MHD_Connection *connection)
{
    const char *accept = http1_header(connection, MHD_HTTP_HEADER_ACCEPT);
    return accept != NULL && strstr(accept, "text/html") != NULL;
}

bool denial_page_url(const struct denial *denial, char url[DENIAL_PAGE_URL_SIZE])
{
    const char *const parameters[][2] = {{DENIAL_PAGE_PATH "?reason=", denial->reason},
                                         {"&subject=", denial->subject},
                                         {"&resource=", denial->resource},
                                         {"&action=", denial->action},
                                         {"&grant=", denial->grant}};
    char encoded[URL_ENCODED_SIZE(LIMIT_PATH)];
    url[0] = '\0';
    for (size_t i = 0; i < ARRAY_LEN(parameters); i++)
        if (!cstr_append(url, DENIAL_PAGE_URL_SIZE, "%s%s", parameters[i][0],
                         url_encode(parameters[i][1], encoded, sizeof encoded)))
            return false;
    return true;
}

static const char *get_parameter(struct MHD_Connection *connection, const char *name)
{
    const char *value = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, name);
    return value == NULL ? "" : value;
}

enum MHD_Result denial_page_serve(struct MHD_Connection *connection, const char *console_url)
{
    const char *reason = http1_header(connection, "X-Lapse-Reason");
    const char *message = http1_header(connection, "X-Lapse-Message");
    const bool is_text = *get_parameter(connection, "reason") == '\0';
    const char *const headers[][2] = {{reason != NULL && *reason != '\0' ? "X-Lapse-Reason" : NULL, reason},
                                      {is_text ? NULL : "Content-Security-Policy", DENIAL_PAGE_POLICY}};
    if (is_text) {
        char line[REASON_MESSAGE_SIZE + 1];
        (void)snprintf(line, sizeof line, "%.*s\n", REASON_MESSAGE_SIZE - 1, message == NULL ? "" : message);
        return http1_respond(connection, MHD_HTTP_FORBIDDEN, HTTP1_TEXT, headers, ARRAY_LEN(headers), slice_str(line));
    }
    const struct denial denial = {.reason = get_parameter(connection, "reason"),
                                  .subject = get_parameter(connection, "subject"),
                                  .resource = get_parameter(connection, "resource"),
                                  .action = get_parameter(connection, "action"),
                                  .grant = get_parameter(connection, "grant")};
    char *page = denial_page_render(&denial, console_url);
    enum MHD_Result sent =
        http1_respond(connection, MHD_HTTP_FORBIDDEN, DENIAL_PAGE_TYPE, headers, ARRAY_LEN(headers), slice_str(page));
    free(page);
    return sent;
}
