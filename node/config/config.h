/* What a node is told: file, then environment, then flags, each overriding the one before.
 *
 * One table in config.c holds every setting once: its section and key in the file, its type and range, its default and
 * its help; the names of its environment variable and its flag follow from these. --help and --print-config are printed
 * from it, and a test holds the manual page against it, so they can't be wrong. */
#ifndef LAPSE_NODE_CONFIG_CONFIG_H
#define LAPSE_NODE_CONFIG_CONFIG_H

#include "base/cli_flags.h"
#include "base/log.h"
#include "base/result.h"
#include "node/config/host_port.h"

#define CONFIG_PATH_SIZE 512

struct config {
    /* [node] */
    uint64_t node_id;                /* id: 1.. ; 0: not set; must be the one of the data directory */
    char data_dir[CONFIG_PATH_SIZE]; /* data-dir */
    char join[CONFIG_PATH_SIZE];     /* join: members that a newcomer answers; unused once it has data */
    /* [listen] port 0: chosen by the system */
    struct host_port client;           /* gRPC, default 127.0.0.1:7400 */
    struct host_port advertise_client; /* Without a host: derived from `client`. */
    struct host_port peer;             /* default 127.0.0.1:7401 */
    struct host_port http;             /* metrics and health, default 127.0.0.1:7402; without a host: off */
    struct host_port login;            /* default off, as http */
    struct host_port scim;             /* likewise */
    /* [tls] PEM files; deny_list may be empty */
    char certificate[CONFIG_PATH_SIZE];
    char key[CONFIG_PATH_SIZE];
    char authorities[CONFIG_PATH_SIZE];
    char deny_list[CONFIG_PATH_SIZE];
    /* [raft] */
    uint32_t election_timeout_ms; /* 150 */
    uint32_t heartbeat_ms;        /* 10 */
    uint64_t snapshot_bytes;      /* "64MiB": log bytes after which a snapshot is taken */
    uint64_t segment_bytes;       /* "64MiB": size of one file of the log */
    uint64_t disk_reserve_bytes;  /* "64MiB": space that only revocations and expiry may use */
    /* [limits] */
    uint32_t edge_threads;              /* 0..64; default 1; 0 puts the edges on the core loop */
    uint32_t connections_max;           /* 16000 */
    uint32_t connections_per_principal; /* 4096 */
    uint32_t calls_per_principal;       /* in flight: 4096 */
    uint32_t requests_per_second;       /* per principal: 20000 */
    uint32_t writes_per_second;         /* per principal: 1000 */
    uint32_t standby_connections;
    uint32_t lease_ms_max; /* of enforcement points: 15000 */
    uint32_t ring_events;  /* 65536 */
    uint64_t ring_bytes;   /* "64MiB" */
    uint64_t memory_bytes; /* 0: what the machine and its cgroups allow */
    /* [webhooks] */
    char webhooks[CONFIG_PATH_SIZE]; /* file: node/webhooks/hook_config.h; may be empty */
    /* [login] PEM files; certificate and key may be empty: tls.certificate and tls.key */
    char login_certificate[CONFIG_PATH_SIZE];
    char login_key[CONFIG_PATH_SIZE];
    char login_signer[CONFIG_PATH_SIZE];
    char login_signer_key[CONFIG_PATH_SIZE];
    char login_issuers[CONFIG_PATH_SIZE];   /* file: node/identity/login/oidc_config.h; may be empty */
    char login_endpoints[CONFIG_PATH_SIZE]; /* "host:port,..." of the nodes, as clients reach them */
    /* [scim] as in [login] */
    char scim_certificate[CONFIG_PATH_SIZE];
    char scim_key[CONFIG_PATH_SIZE];
    /* [audit] */
    uint64_t audit_reserve_bytes; /* "16MiB": given up when the disk is full; 0: none */
    uint32_t audit_keep_days;     /* "0": all records are kept */
    uint64_t audit_keep_bytes;    /* "0": however many they are */
    /* [refusals] */
    uint32_t refusals_keep_days; /* 30 */
    /* [log] */
    enum log_level log_level;
    enum log_format log_format;
};

/* Fills in the defaults, then reads `file` (NULL: none), then the variables LAPSED_* of `environment` (NAME=VALUE,
 * ended by NULL; itself NULL: none), then the values of config_flags() in `flags` (NULL: none). Unknown sections,
 * keys and variables are errors, and so is a setting that stands twice in one place. Nothing is applied on failure;
 * the code says whose mistake it is:
 *   INVALID_ARGUMENT      a flag: "--raft-heartbeat-ms: ..."
 *   FAILED_PRECONDITION   the file or the environment: "FILE:LINE: raft.heartbeat-ms: what is wrong; accepted: ..." */
lapse_result config_load(struct config *config, const char *file, char *const *environment,
                         const struct cli_flags *flags, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns a table with one flag for each setting. Call it only from the main thread. */
const struct cli_flag *config_flags(void);
/* What must hold between settings and on this machine (files readable, ports distinct, heartbeats often enough, ...).
 * FAILED_PRECONDITION naming the setting. */
lapse_result config_check(const struct config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* A running node's settings become those of `fresh` where it can change them (struct setting: live); the others stay. The
 * names of what differed are appended, with commas between: to `changed` what has changed, to `held` what takes a
 * restart. Both may be NULL. */
void config_take_live(struct config *config, const struct config *fresh, struct buf *changed, struct buf *held);
/* Appends the effective settings as a configuration file, or the reference of all settings. */
lapse_result config_print(const struct config *config, struct buf *out) LAPSE_MUST_USE;
lapse_result config_reference(struct buf *out) LAPSE_MUST_USE;

#endif
