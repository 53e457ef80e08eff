/* The settings that agent, proxy and provisioner have in common: how the cluster is reached, what the enforcement point
 * is called, its metrics and its log. Each program reads them from its own file, beside its own settings. */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_CONFIG_H
#define LAPSE_CLIENT_ENFORCE_COMMON_CONFIG_H

#include "base/limits.h"
#include "base/log.h"
#include "base/settings.h"
#include "client/enforce/common/readers.h"

#define AGENT_PATH_SIZE 512

enum end_when_stale { END_WHEN_STALE_DEFAULT, END_WHEN_STALE_YES, END_WHEN_STALE_NO };

struct point_config {
    /* [cluster] */
    char endpoints[AGENT_PATH_SIZE];
    bool discover_endpoints;
    char certificate[AGENT_PATH_SIZE], key[AGENT_PATH_SIZE], authorities[AGENT_PATH_SIZE];
    /* [point] */
    char id[LIMIT_POINT_ID + 1];
    uint32_t lease_ms, pause_ms;
    uint32_t max_work_ms;               /* 0: the program's default */
    enum end_when_stale end_when_stale; /* YES or NO after point_config_resolve_stale */
    uint32_t max_stale_ms;
    uint32_t grants_max;
    char state_directory[AGENT_PATH_SIZE]; /* "": what must be remembered is, as long as this process lives */
    /* Files in that directory, or "". The guard has its own, because it stores only a confirmed membership. */
    char guard_membership_file[AGENT_PATH_SIZE + 32], client_membership_file[AGENT_PATH_SIZE + 32];
    /* [metrics] "127.0.0.1:7482", "[::1]:7482", "unix:/run/lapse/metrics.sock"; "": nobody reads them. Loopback only,
     * unless `readers` says who may come. */
    char metrics[AGENT_PATH_SIZE];
    struct agent_readers readers;
    /* [log] */
    enum log_level log_level;
    enum log_format log_format;
};

extern const struct setting point_settings[];

/* Reads `file`, of which `others` are the program's own parts, three at most. FAILED_PRECONDITION with "FILE:LINE:
 * ..."; `config` is untouched then. */
lapse_result point_config_load(const char *file, const struct settings_part *others, size_t n,
                               struct point_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* The same for a program that is no enforcement point: the file has no section [point]. */
lapse_result point_config_load_client(const char *file, const struct settings_part *others, size_t n,
                                      struct point_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* For a program that reads the file by itself: what these settings must be to one another. FAILED_PRECONDITION. */
lapse_result point_config_finish(const char *file, struct point_config *config,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the program's default to point.terminate-when-stale. FAILED_PRECONDITION if point.max-stale-ms would have no effect. */
lapse_result point_config_resolve_stale(const char *file, struct point_config *config, enum end_when_stale fallback,
                                        struct lapse_error *error) LAPSE_MUST_USE;
/* Whether the certificate, its key and the authorities can be used. FAILED_PRECONDITION with the file and what is
 * wrong; UNAUTHENTICATED: the certificate has expired. */
lapse_result point_config_check(const struct point_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* "unix:/PATH", "IPV4:PORT" or "[IPV6]:PORT"; `local`: only this machine can connect. False: none of these. */
bool point_address_parse(const char *text, bool *local);

#endif
