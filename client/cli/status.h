/* A node's answer to Cluster.Status, with the fields that the public struct lacks: that struct must not grow. */
#ifndef LAPSE_CLIENT_CLI_STATUS_H
#define LAPSE_CLIENT_CLI_STATUS_H

#include "client/include/lapse.h"

/* Synchronised clocks differ by less. */
#define STATUS_CLOCK_DIFFERS_MS 2000
#define STATUS_WARNINGS_MAX 8

/* See StatusResponse in cluster.proto. Nodes of an older release leave the times at 0. */
struct status_more {
    bool disk_is_low;
    int64_t last_backup_ms, certificates_end_ms;
    char warnings[STATUS_WARNINGS_MAX][LAPSE_ERROR_MESSAGE_SIZE];
    size_t n_warnings;
};

/* As lapse_cluster_status. The caller frees `status`. */
lapse_result status_read(struct lapse_client *client, uint32_t timeout_ms, struct lapse_cluster_status *status,
                         struct status_more *more, struct lapse_error *error) LAPSE_MUST_USE;

#endif
