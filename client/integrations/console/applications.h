/* The web applications that the console lists and links to. They come from the file of --applications:
 *
 *   [application Prometheus]
 *   url = https://prometheus.example.org/
 *   resource = web/prometheus
 *   action = use
 *
 * This file is the only source of such links. The console never takes one from a request, a grant or an enforcement
 * point, so none of those can direct a user to another site. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_APPLICATIONS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_APPLICATIONS_H

#include <jansson.h>

#include "base/result.h"

/* Reads `file` into a JSON array of {name, url, resource, action}, which the caller releases. The array is empty if
 * `file` is NULL. On failure, returns FAILED_PRECONDITION with "FILE:LINE: ..." and leaves `*list` unchanged. */
lapse_result applications_load(const char *file, json_t **list, struct lapse_error *error) LAPSE_MUST_USE;

#endif
