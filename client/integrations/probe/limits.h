/* Limits that only client/integrations/probe/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROBE_LIMITS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROBE_LIMITS_H

/* Maximum number of targets of one `lapse probe`. Each has its own thread. */
#define LIMIT_PROBE_TARGETS 64u
/* Maximum number of additional access paths of one probe target that must always be denied. */
#define LIMIT_PROBE_BYPASSES 8u
/* Maximum number of headers in a probe's HTTP request. */
#define LIMIT_PROBE_HEADERS 8u

#endif
