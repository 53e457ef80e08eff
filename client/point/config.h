/* Settings that the agent, the proxy and the MCP gateway share: the cluster connection, the enforcement point's ID,
 * metrics and logging. Each program reads them from its own file, together with its own settings. */
#ifndef LAPSE_CLIENT_POINT_CONFIG_H
#define LAPSE_CLIENT_POINT_CONFIG_H

#include "base/limits.h"
#include "base/log.h"
#include "base/settings.h"
#include "client/point/limits.h"
#include "net/tls/tls.h"
#include "proto/grant/network_list.h"

#define AGENT_PATH_SIZE 512

enum end_when_stale { END_WHEN_STALE_DEFAULT, END_WHEN_STALE_YES, END_WHEN_STALE_NO };

struct point_config {
    /* [cluster] */
    char endpoints[AGENT_PATH_SIZE];
    bool discover_endpoints;
    char certificate[AGENT_PATH_SIZE], key[AGENT_PATH_SIZE], ca_file[AGENT_PATH_SIZE];
    /* [point] */
    char id[LIMIT_POINT_ID + 1];
    uint32_t lease_ms, pause_ms;
    uint32_t max_work_ms;               /* 0: the program's default */
    enum end_when_stale end_when_stale; /* YES or NO after point_config_resolve_stale */
    uint32_t max_stale_ms;
    uint32_t grants_max;
    char state_directory[AGENT_PATH_SIZE]; /* "": state is kept in memory only */
    /* The files in `state_directory` that store the cluster's membership, or "". The guard has a separate file, because
     * it stores only a confirmed membership. */
    char guard_membership_file[AGENT_PATH_SIZE + 32], client_membership_file[AGENT_PATH_SIZE + 32];
    /* [metrics] "127.0.0.1:7482", "[::1]:7482" or "unix:/run/lapse/metrics.sock"; "" disables the port. The address
     * must be local unless `readers` lists the allowed networks. */
    char metrics[AGENT_PATH_SIZE];
    struct network_list readers;
    /* [log] */
    enum log_level log_level;
    enum log_format log_format;
};

extern const struct setting point_settings[];

/* Reads `file`. `others` are up to three tables with the program's own settings. On failure, returns
 * FAILED_PRECONDITION with "FILE:LINE: ..." and leaves `config` unchanged. */
lapse_result point_config_load(const char *file, const struct settings_part *others, size_t n,
                               struct point_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Like point_config_load, for a program that is not an enforcement point. Its file has no [point] section. */
lapse_result point_config_load_client(const char *file, const struct settings_part *others, size_t n,
                                      struct point_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Derives the remaining members and checks that the settings are consistent, for a program that reads the file itself.
 * Fails with FAILED_PRECONDITION. */
lapse_result point_config_finish(const char *file, struct point_config *config,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Applies the program's default to point.terminate-when-stale. FAILED_PRECONDITION if point.max-stale-ms would have no
 * effect. */
lapse_result point_config_resolve_stale(const char *file, struct point_config *config, enum end_when_stale fallback,
                                        struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the paths of the certificate, its key and the CA certificates. They point into `config`. */
struct tls_files point_config_files(const struct point_config *config);
/* Checks that the certificate, its key and the CA certificates are usable. Returns UNAUTHENTICATED if the certificate
 * has expired, UNAVAILABLE if a file is missing or incomplete (net/tls/pem_file.h), or else FAILED_PRECONDITION. */
lapse_result point_config_check(const struct point_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if `text` is "unix:/PATH", "IPV4:PORT" or "[IPV6]:PORT". Sets `*local` if only this machine can
 * connect. */
bool point_address_parse(const char *text, bool *local);
/* Parses a setting whose value is the resource of a grant. */
lapse_result point_set_resource(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Parses a setting whose value is the action of a grant. */
lapse_result point_set_action(const struct setting *setting, const char *value, void *config,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if `item` is in a setting's value, whose items are separated by commas or spaces. */
bool point_list_has(const char *list, const char *item);

#endif
