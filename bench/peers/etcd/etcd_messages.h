/* Encodes and decodes the few messages of etcd's v3 API that items need, as etcdserverpb documents them
 * (api_reference_v3: rpc.proto, kv.proto). Requests are appended to a buffer. Only the required fields of responses are
 * read. It performs no I/O. */
#ifndef LAPSE_BENCH_PEERS_ETCD_ETCD_MESSAGES_H
#define LAPSE_BENCH_PEERS_ETCD_ETCD_MESSAGES_H

#include "base/bytes.h"

#define ETCD_PUT "/etcdserverpb.KV/Put"
#define ETCD_DELETE_RANGE "/etcdserverpb.KV/DeleteRange"
#define ETCD_LEASE_GRANT "/etcdserverpb.Lease/LeaseGrant"
#define ETCD_WATCH "/etcdserverpb.Watch/Watch"
#define ETCD_STATUS "/etcdserverpb.Maintenance/Status"

/* `lease` is 0 for a key without a lease. */
void etcd_put_request(struct buf *out, struct slice key, struct slice value, uint64_t lease);
void etcd_delete_request(struct buf *out, struct slice key);
void etcd_lease_request(struct buf *out, uint64_t ttl_s);
/* Requests a watch for the deletions of all keys in [from, to), including those by expired leases. It starts at
 * `revision`, or at the current revision if that is 0. */
void etcd_watch_request(struct buf *out, struct slice from, struct slice to, uint64_t revision);

struct etcd_status {
    uint64_t member, revision, term; /* The responding member, and its position. */
    uint64_t leader;                 /* 0 if the member has no leader. */
    struct slice version;
};

/* The decoding functions return false for any other message. */
bool etcd_parse_lease_response(struct slice message, uint64_t *lease);
bool etcd_parse_status_response(struct slice message, struct etcd_status *status);

struct etcd_watch_handler {
    void (*on_created)(void *arg, uint64_t revision);
    void (*on_deleted)(void *arg, struct slice key, uint64_t revision);
    void (*on_canceled)(void *arg, struct slice reason);
};
bool etcd_parse_watch_response(struct slice message, const struct etcd_watch_handler *handler, void *arg);

#endif
