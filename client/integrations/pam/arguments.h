/* Parses pam_lapse's arguments in /etc/pam.d, and expands their templates to a subject, a resource and an action.
 *
 *   %u  PAM_USER   %i  PAM_RUSER, the invoker   %r  PAM_RHOST   %h  this machine   %s  the service   %t  the terminal
 *
 * A crafted user or host name cannot select another resource. Expansion fails for a value that is missing, contains a
 * slash, or is "." or "..". In a resource, other values are encoded as in a URL. These functions are pure. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PAM_ARGUMENTS_H
#define LAPSE_CLIENT_INTEGRATIONS_PAM_ARGUMENTS_H

#include <stdint.h>

#include "base/result.h"

struct pam_arguments {
    const char *socket;
    const char *subject, *resource, *action; /* templates */
    bool terminate_sessions;
    bool debug;
    bool silent;
    uint32_t timeout_ms; /* Timeout for the agent's response. */
};

/* Parses the arguments, and borrows their strings. Returns INVALID_ARGUMENT with the accepted values. */
lapse_result pam_arguments_parse(int argc, const char **argv, struct pam_arguments *out,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* A member is NULL or empty if it is unknown. */
struct pam_attributes {
    const char *user, *invoker, *remote_host, *host, *service, *terminal;
};

enum pam_text { PAM_TEXT_SUBJECT, PAM_TEXT_RESOURCE, PAM_TEXT_ACTION };

/* Expands a template. Returns INVALID_ARGUMENT with the missing or unusable value and the next step. */
lapse_result pam_template_expand(enum pam_text kind, const char *text, const struct pam_attributes *attributes,
                                 char *out, size_t size, struct lapse_error *error) LAPSE_MUST_USE;

#endif
