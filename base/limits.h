/* Limits that several top-level directories or the generated codecs use (guarantee G8). Changing this file recompiles
 * most of the project, so any other limit belongs in the limits.h of the directory that uses it.
 * docs/reference/limits.md lists those that users can reach. Sizes are in bytes and exclude the terminating NUL. */
#ifndef LAPSE_BASE_LIMITS_H
#define LAPSE_BASE_LIMITS_H

/* Maximum length of a principal. SPIFFE allows 2048 bytes, but real identities stay below 256, and every grant stores
 * several principals. */
#define LIMIT_PRINCIPAL 256
/* Maximum length of a grant's subject. */
#define LIMIT_SUBJECT 256
/* Maximum length of a grant's resource. */
#define LIMIT_RESOURCE 256
/* Maximum number of local domains, which are the domains whose user@domain names are shortened to user:NAME. A longer
 * list is probably a mistake, because a user name must denote the same person in all of these domains. */
#define LIMIT_LOCAL_DOMAINS 8
/* Maximum length of a domain name. */
#define LIMIT_DOMAIN 253
/* Maximum length of the resource in an access check, which may be a file below a granted directory. A file name has up
 * to 255 bytes, and each non-ASCII byte is escaped as three characters. */
#define LIMIT_PATH 2048
/* Maximum length of an action's name. */
#define LIMIT_ACTION 32
/* Maximum number of actions in one grant. */
#define LIMIT_ACTIONS 16
/* Maximum length of a request's justification: enough for a sentence and a link, and small enough to keep a million
 * grants in memory. */
#define LIMIT_JUSTIFICATION 1024
/* Maximum length of the reason for a decision, revocation or other change. */
#define LIMIT_REASON 512
/* Maximum length of a ticket reference. */
#define LIMIT_TICKET 128
/* Maximum length of the name of a task, which groups the grants of one job. */
#define LIMIT_TASK 128
/* Maximum length of the name of a policy, rule, eligibility, issuer or similar object. */
#define LIMIT_POLICY 64
/* Maximum number of labels on one grant. */
#define LIMIT_LABELS 16
/* Maximum number of resources in one request. An approver must be able to review them at a glance. */
#define LIMIT_BUNDLE_MEMBERS 8
/* Maximum number of approvals of one request. */
#define LIMIT_APPROVALS 8
/* Maximum number of source networks to which a grant is bound. */
#define LIMIT_NETWORKS 8
/* Maximum length of a network in CIDR notation. The longest IPv6 network fits exactly. */
#define LIMIT_NETWORK 43
/* Maximum number of approval steps of one request. */
#define LIMIT_STEPS 4
/* Maximum length of the space-separated principal patterns that select the approvers of one approval step, or the
 * reviewers of a break-glass grant. Every grant stores a copy of its patterns. */
#define LIMIT_STEP_PATTERNS 512
/* Maximum length of the request_id (idempotency key) that a caller sends. */
#define LIMIT_REQUEST_ID 64
/* Size of the queue for log lines, which holds about one second of a node's lines at 4,000 calls per second. Lines that
 * do not fit are dropped. */
#define LIMIT_LOG_QUEUE_BYTES (1024u * 1024)
/* Maximum duration of a grant. */
#define LIMIT_DURATION_MS_MAX (30LL * 24 * 3600 * 1000)
/* Maximum time for which a request may stay undecided. */
#define LIMIT_PENDING_MS_MAX (7LL * 24 * 3600 * 1000)
/* Maximum use count that a grant may specify. */
#define LIMIT_USES_MAX 1000000000u
/* Maximum number of role assignments. Each assignment gives roles to one principal, prefix or group. */
#define LIMIT_ROLE_BINDINGS 4096u
/* Default lifetime of a direct assignment of the role approver, operator or auditor. */
#define LIMIT_ROLE_EXPIRY_MS_DEFAULT (365LL * 24 * 3600 * 1000)
/* Maximum number of expired timers, or grants of a bulk revocation, that one ADVANCE command (the leader's command for
 * background work) processes. The limit keeps a million expiries from blocking the event loop. A full batch takes 2 ms
 * in the store, and 10 ms including event delivery and auditing when three nodes share two cores. A batch of twice the
 * size delays other writes twice as long and finishes no sooner. raft/time/throttle.h chooses the actual size. */
#define LIMIT_ADVANCE_BATCH 1000u
/* Maximum length of a cluster's name, including its unique id. */
#define LIMIT_CLUSTER 128
/* Latest supported time (the year 4199). Later times are rejected or clamped, so that every time and revision of a
 * grant fits in six bytes. */
#define LIMIT_TIME_MS_MAX ((1LL << 46) - 1)
/* Maximum depth of a chain of derived (delegated) grants. Each check of a derived grant examines its ancestors. */
#define LIMIT_GRANT_DEPTH 8u
/* Maximum number of derived grants that end in the same command as the grant from which they derive. The leader's next
 * ADVANCE command ends the remaining derived grants. */
#define LIMIT_CASCADE 256u
/* Maximum size of one snapshot record. The largest record is a grant with every field at its maximum length, about 12
 * KiB. */
#define LIMIT_SNAPSHOT_RECORD (32u * 1024)
/* Maximum number of registered enforcement points. A disconnected point stays registered for a while, and counts
 * against this limit. */
#define LIMIT_POINTS 131072u
/* Maximum number of registered enforcement points of one principal. */
#define LIMIT_POINTS_PER_PRINCIPAL 4096u
/* Maximum length of an enforcement point's id. */
#define LIMIT_POINT_ID 64
/* Maximum number of resources in one catalog, which is the list of resources that a proxy serves. */
#define LIMIT_CATALOG_ENTRIES 8u
/* Maximum number of actions that a proxy can list for one resource in its catalog. */
#define LIMIT_CATALOG_ACTIONS 16u
/* Maximum length of the address at which clients reach the resource behind an enforcement point. */
#define LIMIT_POINT_ADDRESS 256
/* Maximum number of resource patterns in the scope of an enforcement point, or of a principal with the role
 * enforcer. */
#define LIMIT_SCOPE_PATTERNS 8
/* Maximum length of a scope's space-separated patterns. */
#define LIMIT_SCOPE 1024
/* Shortest lease of an enforcement point. */
#define LIMIT_LEASE_MS_MIN 1000u
/* Default lease of an enforcement point. */
#define LIMIT_LEASE_MS_DEFAULT 3000u
/* Longest lease of an enforcement point. */
#define LIMIT_LEASE_MS_MAX 60000u
/* Highest value of point.max-pause-ms. After an enforcement point's lease has expired, a revocation waits for this
 * additional time, in case the point's machine was paused together with its clocks. */
#define LIMIT_POINT_PAUSE_MS 10000u
/* Maximum time that a revocation waits, after an unresponsive enforcement point's lease has expired, for the point to
 * terminate its sessions. */
#define LIMIT_POINT_END_MS 10000u
/* Maximum total time that a revocation waits for an unresponsive enforcement point after the point's lease has
 * expired. */
#define LIMIT_GRACE_MS_MAX (LIMIT_POINT_PAUSE_MS + LIMIT_POINT_END_MS)
/* Maximum total number of receipts that open barriers may wait for: enough for 32 revocations that concern all
 * enforcement points. Once LIMIT_BARRIERS_OPEN_FEW barriers are open, LIMIT_RECEIPTS applies instead. */
#define LIMIT_RECEIPTS_OPEN (32 * LIMIT_POINTS)
/* Maximum length of the reason in a receipt. */
#define LIMIT_RECEIPT_REASON 256
/* Maximum number of receipts in one command or event. In a command, one receipt may cover as many enforcement points as
 * fit in the command. */
#define LIMIT_RECEIPTS_PER_COMMAND 256u
/* Maximum size of a signed head of the audit log, which contains the cluster's name, a hash, a key, a signature and a
 * few numbers. */
#define LIMIT_SIGNED_HEAD 512
/* Maximum number of open sessions of one enforcement point. */
#define LIMIT_SESSIONS_PER_POINT 65536u
/* Maximum length of a session's description. */
#define LIMIT_SESSION_DESCRIPTION 256
/* Maximum length of an enforcement point's record of what a session did. */
#define LIMIT_SESSION_RECORD 512
/* Maximum length of an advisory, which is an enforcement point's note that explains why clients can bypass the
 * point. */
#define LIMIT_ADVISORY 128
/* Maximum length of the reason that an enforcement point reports when it cannot serve. */
#define LIMIT_POINT_PROBLEM 256
/* Maximum number of grants in one report of grant usage, which then takes about 7 KiB
 * (docs/design/audit.md#use-records). */
#define LIMIT_USE_BATCH 128u
/* Maximum number of grants whose unreported usage an enforcement point or node buffers. Each grant takes about 150
 * bytes. */
#define LIMIT_USE_LEDGER 1048576u
/* Time from the first use of a grant until an enforcement point reports that use. The interval doubles with each
 * further report about the grant. */
#define LIMIT_USE_PAUSE_MS_MIN 1000
/* Maximum time that a guard or node waits during shutdown for its last reports of grant usage to be stored. */
#define LIMIT_USE_CLOSE_MS 3000
/* Maximum duration of one API call, in `--timeout`, in liblapse and on nodes. It also bounds how long a revocation
 * waits for enforcement points. */
#define LIMIT_CALL_MS 3600000u
/* Maximum number of bulk revocations in progress. */
#define LIMIT_BULK_REVOCATIONS 64u
/* Maximum encoded size of one policy, lock or other object. It must fit into a command, an event and a snapshot
 * record. */
#define LIMIT_OBJECT_BYTES (18u * 1024)
/* Maximum length of the name under which the store keeps a policy, lock, login or other object. */
#define LIMIT_OBJECT_NAME 321
/* Maximum number of policies. */
#define LIMIT_POLICIES 256u
/* Maximum number of rules in one policy. */
#define LIMIT_RULES_PER_POLICY 128u
/* Maximum number of one subject's grants that the store examines to enforce a policy's limits. A subject with more
 * grants in the policy's time window is treated as exceeding all of those limits. */
#define LIMIT_POLICY_GRANT_SCAN 10000u
/* Maximum number of pairs of resource and action in one Grants.Preview call. Each pair is evaluated like a request. The
 * call skips the remaining pairs once it has examined LIMIT_POLICY_GRANT_SCAN grants. */
#define LIMIT_PREVIEW_ITEMS 24u
/* Maximum number of locks on subjects, resources and enforcement points. Locks on logins count against LIMIT_LOGINS. */
#define LIMIT_LOCKS 4096u
/* Maximum number of stored logins, including logins that were terminated early. One OpenID issuer gets at most half of
 * the limit. The workloads under one name prefix, such as a Kubernetes namespace, get at most a third
 * (store/lookup/login_quotas.h). */
#define LIMIT_LOGINS 65536u
/* Maximum lifetime of a login. */
#define LIMIT_LOGIN_MS_MAX (7LL * 24 * 3600 * 1000)
/* Maximum number of groups that one login stores for its user. Every decision about the user examines these groups. */
#define LIMIT_LOGIN_GROUPS 64
/* Maximum length of a group's name, including "group:". */
#define LIMIT_GROUP 128
/* Maximum length of the authentication method that an issuer reports. */
#define LIMIT_AUTHENTICATED_BY 128
/* Maximum number of issuers (OpenID providers). */
#define LIMIT_ISSUERS 64u
/* Maximum number of SCIM clients (docs/design/identity.md#leavers-and-scim). */
#define LIMIT_SCIM_CLIENTS 16u
/* Maximum length of a SCIM client's name. */
#define LIMIT_SCIM_CLIENT_NAME 48
/* Maximum time for which a SCIM client's old token stays valid after a rotation. */
#define LIMIT_SCIM_OVERLAP_MS_MAX (30LL * 24 * 3600 * 1000)
/* Maximum length of a SCIM userName or displayName. */
#define LIMIT_SCIM_NAME 256
/* Maximum size of the JSON attributes that are stored for a SCIM user in addition to its names. */
#define LIMIT_SCIM_ATTRIBUTES 4096u
/* Maximum number of members that one command adds to or removes from a SCIM group. */
#define LIMIT_SCIM_MEMBERS_PER_COMMAND 128u
/* Maximum number of resource patterns of an eligibility. It also limits the member patterns and the resource patterns
 * of a recertification campaign. */
#define LIMIT_ELIGIBILITY_PATTERNS 8u
/* Maximum time that a policy may allow between the activation of a break-glass grant and its review. */
#define LIMIT_REVIEW_MS_MAX (7LL * 24 * 3600 * 1000)
/* Maximum length of the error message that a node stores with a denial, for `lapse why`. */
#define LIMIT_REFUSAL_MESSAGE 320
/* Maximum number of distinct denials in one report of a guard. It sends about one report per second. */
#define LIMIT_REFUSALS_PER_REPORT 256u
/* Minimum interval between two reports of one `lapse probe` about the same target. */
#define LIMIT_PROBE_REPORT_MS 10000
/* Maximum number of databases for which one principal reports standing access, so that it cannot exhaust
 * LIMIT_STANDING_SCANS. */
#define LIMIT_STANDING_SCANS_PER_PRINCIPAL 128u
/* Maximum number of standing access findings of one database. */
#define LIMIT_STANDING_FINDINGS_PER_SCAN 2048u
/* Maximum number of findings in one standing access report. */
#define LIMIT_STANDING_BATCH 64u
/* Maximum size of one standing access report. */
#define LIMIT_STANDING_REPORT_BYTES (12u * 1024)
/* Maximum length of the displayed account name in a standing access finding. LIMIT_REASON bounds the finding's other
 * strings. */
#define LIMIT_STANDING_ACCOUNT 256
/* Longest interval between two standing access reports of a database. */
#define LIMIT_STANDING_EVERY_MS (24u * 3600 * 1000)
/* How long the cluster keeps a database's standing access findings after the last report about that database. */
#define LIMIT_STANDING_RETENTION_MS (30LL * 24 * 3600 * 1000)
/* Maximum number of webhooks. The cluster stores the delivery position of each. */
#define LIMIT_HOOKS 64u
/* Maximum length of the name of a hold, which is a mass revocation that awaits an operator's confirmation. This name
 * and a principal together must fit into LIMIT_OBJECT_NAME. */
#define LIMIT_HOLD_NAME 56
/* Maximum length of an issuer's URL (docs/design/identity.md#identity-tokens). */
#define LIMIT_ISSUER_URL 256
/* Maximum length of the cluster's OAuth client id at an OpenID issuer. */
#define LIMIT_CLIENT_ID 256
/* Maximum length of the name of a claim in an identity token. */
#define LIMIT_CLAIM 128
/* Maximum number of an identity token's claims that are stored with the login and its grants. */
#define LIMIT_STORED_CLAIMS 8
/* Number of revisions in one file of the audit database. A full file takes about 30 MB, and building its indexes takes
 * 200 ms. */
#define LIMIT_AUDIT_SEGMENT 65536u
/* Maximum size of the change set that `lapse apply` sends. The change set must fit into one command, together with the
 * caller's name and login. */
#define LIMIT_CHANGE_BYTES (LIMIT_COMMAND_BYTES - 1024u)
/* Maximum number of items in a change set of `lapse apply`. The store applies each item as a trial, rolls it back and
 * applies it again. An item that changes roles examines all role assignments. */
#define LIMIT_CHANGE_ITEMS 500u
/* Maximum length of the text that describes where a change set of `lapse apply` comes from. */
#define LIMIT_CHANGE_SOURCE 256u
/* Maximum size of a command in the Raft log. The largest command is a grant request with every field at its maximum
 * length, about 16 KiB. */
#define LIMIT_COMMAND_BYTES (24u * 1024)
/* Maximum number of commands in one Raft log entry. */
#define LIMIT_ENTRY_COMMANDS 512u
/* Size of one chunk of a snapshot. */
#define LIMIT_SNAPSHOT_CHUNK (256u * 1024)
/* Maximum number of nodes in a cluster. */
#define LIMIT_PEERS 9u
/* Maximum number of connections on each listener that are unauthenticated or whose principal has no role (40 KiB
 * each). */
#define LIMIT_PENDING_CONNECTIONS 256u
/* Timeout of a connection that is unauthenticated or whose principal has no role. Known callers authenticate within
 * milliseconds. */
#define LIMIT_PENDING_CONNECTION_MS 10000u
/* Default maximum number of bytes that one network connection queues for sending. */
#define LIMIT_STREAM_SEND (8u * 1024 * 1024)
/* Size to which a blocked connection's send queue must shrink before the writer is notified (on_drain). */
#define LIMIT_STREAM_LOW_WATER (64u * 1024)
/* Time budget of one event loop iteration for unbounded work, such as a client's messages or messages between loops.
 * The remaining work is deferred to later iterations. The budget is a small fraction of the shortest election timeout,
 * because the same loop may send the leader's heartbeats. */
#define LIMIT_ITERATION_NS (1000ull * 1000)
/* Maximum size of a gRPC request message. */
#define LIMIT_MESSAGE_IN (64u * 1024)
/* Maximum size of a gRPC response message. The largest is a page of grants. */
#define LIMIT_MESSAGE_OUT (4u * 1024 * 1024)
/* Maximum size of a request in JSON. It exceeds the gRPC limit because an escaped byte may take six bytes and each
 * field carries its name. */
#define LIMIT_JSON_IN (8u * LIMIT_MESSAGE_IN)
/* Maximum size of a response in JSON. It exceeds the gRPC limit because an escaped byte may take six bytes and each
 * field carries its name. */
#define LIMIT_JSON_OUT (8u * LIMIT_MESSAGE_OUT)
/* Maximum size of the headers of a gRPC message or webhook delivery. */
#define LIMIT_HEADER_BYTES (16u * 1024)
/* Maximum number of items in one page of a list. */
#define LIMIT_PAGE 1000u
/* Maximum size of a configuration file, including its comments. */
#define LIMIT_CONFIG_FILE (64u * 1024)
/* Maximum length of a line in a configuration file: a path of full length with its key and blanks. */
#define LIMIT_CONFIG_LINE 640
/* Maximum size of a metrics page. */
#define LIMIT_METRICS_BYTES (512u * 1024)
/* Maximum size of an HTTP/1.1 request body. A check request in JSON with every field at its maximum length takes 2
 * KiB. */
#define LIMIT_HTTP_BODY (16u * 1024)
/* Maximum number of denials that the cluster stores for one AI agent's task. After more denials, every request in the
 * task needs manual approval. */
#define LIMIT_TASK_REFUSALS 8u
/* Maximum length of a task's description, and of the reason for its end. */
#define LIMIT_TASK_TEXT 256
/* Maximum length of the reason why a task's request needs manual approval. */
#define LIMIT_TASK_MANUAL_APPROVAL_REASON 320
/* Highest value of a task budget's `pause`, which is the time after the end of a task during which the same AI agent
 * needs manual approval for a new task. */
#define LIMIT_TASK_PAUSE_MS_MAX (24 * 3600 * 1000LL)

#endif
