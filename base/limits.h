/* Every limit of Lapse by name, with its reason (guarantee G8). Sizes are in bytes without a terminating NUL. */
#ifndef LAPSE_BASE_LIMITS_H
#define LAPSE_BASE_LIMITS_H

/* Identities and paths. SPIFFE allows 2048; nothing seen in practice passes 256, and every grant holds several. */
#define LIMIT_PRINCIPAL 256
#define LIMIT_SUBJECT 256
#define LIMIT_RESOURCE 256
/* Domains whose people are the cluster's own. A longer list is probably wrong: its domains don't name the same
 * people. */
#define LIMIT_OWN_DOMAINS 8
#define LIMIT_DOMAIN 253
/* The resource in a question, which may be a file below a subtree. A file's name has up to 255 bytes, and each byte
 * that isn't ASCII takes three characters. */
#define LIMIT_PATH 2048
#define LIMIT_ACTION 32
#define LIMIT_ACTIONS 16

/* Texts that people write. Long enough for a sentence and a link, short enough for a million of them. */
#define LIMIT_JUSTIFICATION 1024
#define LIMIT_REASON 512
#define LIMIT_TICKET 128
#define LIMIT_TASK 128
#define LIMIT_POLICY 64

#define LIMIT_LABELS 16
#define LIMIT_LABEL_KEY 63
#define LIMIT_LABEL_VALUE 255

/* An approval chain longer than this is a committee. */
#define LIMIT_APPROVALS 8

/* Binding: source networks in CIDR form (the longest IPv6 one has 43 characters). */
#define LIMIT_NETWORKS 8
#define LIMIT_NETWORK 43

/* Steps of approval, and the patterns of principals of one step (or of the reviewers) with a space between each. Every
 * grant keeps them. */
#define LIMIT_STEPS 4
#define LIMIT_STEP_PATTERNS 512

/* A caller's idempotency key. A UUID fits twice. */
#define LIMIT_REQUEST_ID 64

/* Log lines of calls that wait for the thread that writes them: a second's worth at 4,000 calls a second. More are left
 * out. */
#define LIMIT_LOG_QUEUE_BYTES (1024u * 1024)
/* How many refused calls of one principal are logged in a minute; the others are counted. So a hostile principal fills
 * at most 30 MB a day. */
#define LIMIT_REFUSALS_LOGGED 60u

/* Time. A grant is for a task, not for a season. */
#define LIMIT_DURATION_MS_MAX (30LL * 24 * 3600 * 1000)
#define LIMIT_NOT_BEFORE_AHEAD_MS_MAX (90LL * 24 * 3600 * 1000)
/* An undecided request lapses after this time, or earlier if it says so. */
#define LIMIT_PENDING_MS_DEFAULT (24LL * 3600 * 1000)
#define LIMIT_PENDING_MS_MAX (7LL * 24 * 3600 * 1000)
#define LIMIT_USES_MAX 1000000000u

/* The store. Live grants bound the memory (300 bytes each); ended ones stay readable for a while. */
#define LIMIT_LIVE_GRANTS 4000000u
#define LIMIT_ENDED_GRANTS 1000000u
/* What the live grants of one requester may weigh, and what all ended grants may. A grant with every field full takes
 * 20 KiB; a usual one weighs 500 bytes (store/state/requesters.h), so one requester can have a million of these, a
 * quarter of a full store. */
#define LIMIT_REQUESTER_BYTES (512ull * 1024 * 1024)
#define LIMIT_ENDED_BYTES (512ull * 1024 * 1024)
/* When memory gets short, a requester that holds more than this part of it (one in 8) is refused before the others are,
 * if it holds at least the minimum. */
#define LIMIT_MEMORY_SHARE 8u
#define LIMIT_MEMORY_SHARE_MIN (1024ull * 1024)
#define LIMIT_ENDED_RETENTION_MS (3600LL * 1000)
/* Undecided requests of one requester: more than anybody reads. */
#define LIMIT_PENDING_PER_REQUESTER 10000u
/* Idempotency: a repeated request_id gets the first outcome for this long and among this many commands. */
#define LIMIT_REQUEST_IDS 1000000u
#define LIMIT_REQUEST_ID_WINDOW_MS (600LL * 1000)
#define LIMIT_ROLE_BINDINGS 4096u
/* Live grants and open requests for the roles approver, operator and auditor: of all, and of one subject, who must
 * not use up the room of the others. */
#define LIMIT_ROLE_GRANTS 4096u
#define LIMIT_ROLE_GRANTS_PER_SUBJECT 8u
/* How long such a grant lasts at most, with its extensions: where its rule names no max_duration, and whatever that
 * names. */
#define LIMIT_ROLE_GRANT_MS_DEFAULT (2LL * 3600 * 1000)
#define LIMIT_ROLE_GRANT_MS_MAX (24LL * 3600 * 1000)
/* The term of a standing binding of these roles: where none is named, and at most, as of an eligibility. */
#define LIMIT_ROLE_TERM_MS_DEFAULT (365LL * 24 * 3600 * 1000)
#define LIMIT_ROLE_TERM_MS_MAX (366LL * 24 * 3600 * 1000)
/* A shorter term is for a stand-in, on whom the cluster doesn't count as its way in. */
#define LIMIT_ROLE_TERM_BRIEF_MS (30LL * 24 * 3600 * 1000)
/* The warning before a term's end: longer than most holidays. */
#define LIMIT_ROLE_TERM_WARN_MS (21LL * 24 * 3600 * 1000)
/* The last way in is kept past its end for so long at a time, each time with an event. */
#define LIMIT_ROLE_TERM_KEPT_MS (24LL * 3600 * 1000)
/* How many due timers one ADVANCE command handles, or grants of a bulk revocation it ends, so that a million of them
 * never hold the loop. It takes 2 ms in the store, and 10 ms with everything that the events cause (ring, audit) where
 * three nodes share two cores. Twice as many delay others' writes twice as long and finish no sooner.
 * raft/time/throttle.h chooses the actual number. */
#define LIMIT_ADVANCE_BATCH 1000u
/* A cluster's name and unique id. */
#define LIMIT_CLUSTER 128
/* Times past this (the year 4199) are refused or clamped, so that six bytes hold every time and revision of a grant. */
#define LIMIT_TIME_MS_MAX ((1LL << 46) - 1)
/* Depth of grants under grants: each check of a child looks at its ancestors. */
#define LIMIT_GRANT_DEPTH 8u
/* How many grants of one access may be live at a time, because each extended the previous one before it ended. One
 * command ends them all. */
#define LIMIT_EXTENSIONS 8u
/* How many descendants end in the same command as their ancestor; the others follow with the next ADVANCE. */
#define LIMIT_CASCADE 256u
/* One record of a snapshot; the largest is a grant with every field full, about 12 KiB. */
#define LIMIT_SNAPSHOT_RECORD (32u * 1024)

/* Enforcement points. Instances that went away stay registered for a while, so this exceeds the number of connected
 * ones. A name that ends in _LEVEL_3 is the limit below feature level 4. */
#define LIMIT_POINTS 131072u
#define LIMIT_POINTS_LEVEL_3 16384u
#define LIMIT_POINTS_PER_PRINCIPAL 4096u
/* Points that went away while something was still open are remembered separately, the newest of each principal. */
#define LIMIT_POINTS_GONE LIMIT_POINTS
#define LIMIT_POINTS_GONE_LEVEL_3 16384u
#define LIMIT_POINTS_GONE_PER_PRINCIPAL 256u
/* Instances of one id that have not ended yet. A point that restarts faster than its leases run out must wait. */
#define LIMIT_POINT_INSTANCES 4u
#define LIMIT_POINT_ID 64
/* The newest changes of points that a store remembers for its readers: those of 16 full commands. */
#define LIMIT_POINT_CHANGES 4096u
/* Ids that remain reserved for a principal while no instance of them is registered: in all, for each principal, and for
 * how long. */
#define LIMIT_POINT_OWNERS (2 * LIMIT_POINTS)
#define LIMIT_POINT_OWNERS_LEVEL_3 65536u
#define LIMIT_POINT_OWNERS_PER_PRINCIPAL 1024u
#define LIMIT_POINT_OWNED_MS (30LL * 24 * 3600 * 1000)
/* Catalogs, in all and of one principal: a list of what somebody may ask for reads all of them, in a few milliseconds.
 * One holds what a proxy or a provisioner can serve. */
#define LIMIT_CATALOGS 1024u
#define LIMIT_CATALOGS_PER_PRINCIPAL 128u
#define LIMIT_CATALOG_ENTRIES 8u
#define LIMIT_CATALOG_ACTIONS 16u
/* Pairs of resource and action that one call judges, each as a request is judged. */
#define LIMIT_OFFERS_JUDGED 256u
/* With more enforcers' bindings over a resource nobody looks whether all of them have said what they serve. */
#define LIMIT_CATALOG_BINDINGS 16u
/* The address where programs reach what a point guards, and how many points one answer names: a program needs only
 * one. */
#define LIMIT_POINT_ADDRESS 256
#define LIMIT_POINTS_FOUND 64u
/* The patterns in the scope of a point or enforcer, and the length of all of them with a space between each. */
#define LIMIT_SCOPE_PATTERNS 8
#define LIMIT_SCOPE 1024
#define LIMIT_LEASE_MS_MIN 1000u
#define LIMIT_LEASE_MS_DEFAULT 3000u
#define LIMIT_LEASE_MS_MAX 60000u
/* How much longer than its lease a revocation waits for a point at most: for a machine that was stopped with all its
 * clocks, and for the time that the point needs to end its sessions. */
#define LIMIT_POINT_PAUSE_MS 10000u
#define LIMIT_POINT_END_MS 10000u
#define LIMIT_GRACE_MS_MAX (LIMIT_POINT_PAUSE_MS + LIMIT_POINT_END_MS)
/* A point is ended when it has had no stream for this long and its promises have run out. */
#define LIMIT_POINT_ABSENT_MS 60000u
/* Barriers whose points are followed at once. Of a revocation beyond this, only the commit is known. */
#define LIMIT_BARRIERS_OPEN 65536u
/* Receipts, 24 bytes each and their reasons: how many of finished barriers are kept, and how many open barriers may
 * wait for. Below feature level 4 both share this number. */
#define LIMIT_RECEIPTS 1000000u
/* From level 4 on open barriers may wait for more, 32 revocations that concern all points, while few are open: one
 * point's end may finish them all in one step. */
#define LIMIT_RECEIPTS_OPEN (32 * LIMIT_POINTS)
#define LIMIT_BARRIERS_OPEN_FEW 512u
#define LIMIT_RECEIPT_REASON 256
/* Receipts in one command or event. In a command, each may stand for as many points as the command's bytes allow. */
#define LIMIT_RECEIPTS_PER_COMMAND 256u
/* A signed head of the audit log: a cluster's name, a hash, a key, a signature and numbers, with some room. */
#define LIMIT_SIGNED_HEAD 512
/* Open sessions. When there are too many, a new one is refused, and with it the access. */
#define LIMIT_SESSIONS 262144u /* from feature level 3 on, one principal's points get at most half of them */
#define LIMIT_SESSIONS_PER_POINT 65536u
#define LIMIT_SESSION_DESCRIPTION 256
#define LIMIT_SESSION_RECORD 512
#define LIMIT_ADVISORY 128 /* why callers can get past a point */
/* Open sessions in one process, including those that the cluster isn't told of: about 500 bytes each. */
#define LIMIT_GUARD_SESSIONS 1048576u
/* Calls that may go on at a server, one for each grant and resource. A guard looks through them when a grant ends. Past
 * it, every revocation names the point until the grants of the others are over. */
#define LIMIT_GUARD_ASKED_CALLS 1024u
/* So long after its grant's end, revocations still name such a call. */
#define LIMIT_GUARD_ASKED_MS (60 * 60 * 1000)
/* The size of a guard's cache, unless its application sets another bound: about 400 bytes each. */
#define LIMIT_GUARD_GRANTS_DEFAULT 1000000u
/* Calls of lapse_guard_use that wait for the cluster at once in one process. */
#define LIMIT_GUARD_USES 1024u
/* The record of use (docs/decisions/0062-use.md). Grants in one batch: about 7 KiB. */
#define LIMIT_USE_BATCH 128u
/* Grants whose use one point or node holds for its next batches: about 100 bytes each. */
#define LIMIT_USE_LEDGER 1048576u
/* The first use of a grant is reported within the shortest pause. Each further record of it waits twice as long as the
 * one before, up to the longest pause: a grant in constant use has 85 records a day at each point. */
#define LIMIT_USE_PAUSE_MS_MIN 1000
#define LIMIT_USE_PAUSE_MS_MAX (1024 * 1000)
/* A point with nothing to report says so this often: 33 commands a second from 10,000 points, and no records. */
#define LIMIT_USE_QUIET_MS (300 * 1000)
/* A point earns the right to one record in this time, or in as many milliseconds as there are points: 100 records a
 * second for one point, 1,000 for all together. It saves up for ten minutes at most, and begins with two seconds. */
#define LIMIT_USE_RECORD_MS 10u
#define LIMIT_USE_SAVED_MS (600 * 1000)
#define LIMIT_USE_ADVANCE_MS 2000
/* Grants that a guard counts in each thread's own memory (16 bytes for each grant and thread), and how many uses
 * between two collections make a grant one of them. */
#define LIMIT_GUARD_BUSY_GRANTS 4096u
#define LIMIT_GUARD_BUSY_USES 256u
/* How long a guard that closes, or a node that stops, waits for its last uses to be recorded. */
#define LIMIT_USE_CLOSE_MS 3000
/* How many messages a point sends in a second, well below what a node accepts from one stream, and at once as many as
 * gather in 100 ms. */
#define LIMIT_GUARD_MESSAGES_PER_SECOND 4000u
/* The longest time that one call may take. `--timeout` of the command, liblapse and nodes have this bound. Revocations
 * may wait for points that long. */
#define LIMIT_CALL_MS 3600000u
/* The part of it in which a node must reach a majority, for a command or a question. Then it reports that nobody
 * answered, and the caller asks another node. Commands are sent again meanwhile, so this is far less than
 * LIMIT_REQUEST_ID_WINDOW_MS. */
#define LIMIT_MAJORITY_MS 60000
/* Calls that wait for a barrier on one node, and the barriers that it follows for them (8 KiB each). A revocation
 * beyond this takes effect and is answered PENDING at once. */
#define LIMIT_BARRIER_WAITS 8192u
/* One stream of a point. Pings: five times what the shortest lease needs. Messages of any kind: a batch of events is
 * acknowledged at once. Sessions and uses: some on their way to the log, others waiting for their turn while the
 * cluster has no leader. */
#define LIMIT_POINT_PINGS_PER_SECOND 20u
#define LIMIT_POINT_MESSAGES_PER_SECOND 5000u
#define LIMIT_POINT_WRITES 16u
#define LIMIT_POINT_WRITES_WAITING 512u
/* Reports of all streams of an edge on their way to the log. Every other caller's write waits behind them. With 256,
 * half of others' calls took 51 ms beside a thousand points that report without end, and with 32 they took 7 ms (three
 * nodes on two cores, which handled 5,900 and 4,100 reports a second). */
#define LIMIT_EDGE_POINT_WRITES 32u
/* How long a stream waits, after its goodbye, for the end of its instance to be committed. */
#define LIMIT_POINT_LEAVE_MS 3000u
/* Bulk revocations that are at work at once. */
#define LIMIT_BULK_REVOCATIONS 64u
/* A bulk revocation whose index leads to no more grants than this ends them in the command itself, whatever else is at
 * work (2 ms). */
#define LIMIT_BULK_REVOCATION_AT_ONCE 1000u
/* How many grants one slice of the other bulk revocations looks at, beside ending LIMIT_ADVANCE_BATCH: members of an
 * index, which lie anywhere in memory, or live grants in the order of memory (1 ms each). */
#define LIMIT_BULK_REVOCATION_LOOKS 10000u
#define LIMIT_BULK_REVOCATION_SCAN 25000u
/* The same when a policy of up to LIMIT_RULES_PER_POLICY rules has to judge each grant (5 ms). Not above
 * LIMIT_BULK_REVOCATION_AT_ONCE. */
#define LIMIT_BULK_REVOCATION_JUDGED 1000u

/* Governance: docs/decisions/0012-governance.md. The bytes of one policy, lock, ... must fit into a command, an event
 * and a record of a snapshot. */
#define LIMIT_OBJECT_BYTES (18u * 1024)
#define LIMIT_OBJECT_NAME 321
#define LIMIT_POLICIES 256u
/* Rules of all policies. A request looks at each: 0.1 ms; 7 ms when each looks at the longest justification and refuses
 * it, and 74 ms with the worst possible pattern. */
#define LIMIT_POLICY_RULES 4096u
#define LIMIT_RULES_PER_POLICY 128u
#define LIMIT_RULE_PATTERNS 32u
/* The pattern of a justification or ticket. Matching takes time linear in the text. */
#define LIMIT_TEXT_PATTERN 128
/* The characters of a pattern with its repetitions written out: each character of a text may be compared with each. */
#define LIMIT_TEXT_STATES 256u
/* How far back a policy's limits look; ended grants stay in memory for this long. A subject with more than
 * LIMIT_POLICY_LOOKS grants in that time exceeds every limit. */
#define LIMIT_POLICY_WINDOW_MS (3600LL * 1000)
#define LIMIT_POLICY_LOOKS 10000u
/* Items of one Preview. Each is judged as a request is, so a call gets no further one once it has looked at
 * LIMIT_POLICY_LOOKS grants. */
#define LIMIT_PREVIEW_ITEMS 24u
/* The file of a policy or its tests as people write it: larger than the stored policy, with room for comments and for a
 * thousand tests. */
#define LIMIT_YAML_FILE (512u * 1024)
#define LIMIT_YAML_DEPTH 8u
#define LIMIT_YAML_NODES 32768u
#define LIMIT_YAML_KEYS 64u
#define LIMIT_LOCKS 4096u
/* How many of these, and of LIMIT_BULK_REVOCATIONS, are reserved for offboardings, which others must not be able to
 * block. */
#define LIMIT_LOCKS_KEPT 512u
#define LIMIT_BULK_REVOCATIONS_KEPT 16u
#define LIMIT_LOCK_MS_MAX (366LL * 24 * 3600 * 1000)
/* All remembered logins, including those that were ended early; the living ones; and all of them below feature level 3.
 * No issuer gets more than half, nor one of its groups more than a third (store/governance/login_shares.h). Then those
 * of one person, and of one workload, whose jobs may each have one. */
#define LIMIT_LOGINS 65536u
#define LIMIT_LOGINS_LIVING 32768u
#define LIMIT_LOGINS_ONCE 16384u
#define LIMIT_LOGINS_PER_PERSON 32u
#define LIMIT_LOGINS_PER_WORKLOAD 4096u
/* Including the ended logins that are remembered, somebody may have this many times as many. */
#define LIMIT_LOGINS_ENDED 4u
#define LIMIT_LOGIN_MS_MAX (7LL * 24 * 3600 * 1000)
/* The groups of one login, since every decision looks at them, and the length of a group's name with "group:". */
#define LIMIT_LOGIN_GROUPS 64
#define LIMIT_GROUP 128
/* How somebody authenticated, in their issuer's words. */
#define LIMIT_AUTHENTICATED_BY 128
#define LIMIT_ISSUERS 64u
/* Requests for one person who has never logged in, since their first login processes all of them; and how many of these
 * may come from one requester, so that nobody takes all places. */
#define LIMIT_WAITING_PER_PERSON 256u
#define LIMIT_WAITING_PER_REQUESTER 16u
/* Names of people, each owned by the first person who logged in with it. */
#define LIMIT_NAME_OWNERS 65536u
/* Accounts of people. Each keeps a name and the last groups. */
#define LIMIT_ACCOUNTS 65536u
/* Accounts of one person. Each of their requests looks at all of them. */
#define LIMIT_ACCOUNTS_PER_PERSON 32u
/* Within this time the holder of a certificate has to log in to add the account. */
#define LIMIT_ACCOUNT_EXPECTED_MS (15LL * 60 * 1000)
/* SCIM (docs/decisions/0060-scim.md). Senders, a name of one, and for how long one's old token may stay good beside the new one. */
#define LIMIT_SCIM_SENDERS 16u
#define LIMIT_SCIM_SENDER_NAME 48
#define LIMIT_SCIM_OVERLAP_MS_MAX (30LL * 24 * 3600 * 1000)
/* Users and groups of all senders, and their memberships. A sender gets no more than it leaves free: half, if it is
 * alone. Groups of one sender: a user who is deleted is looked for in each. */
#define LIMIT_SCIM_RESOURCES 262144u
#define LIMIT_SCIM_MEMBERS 524288u
#define LIMIT_SCIM_GROUPS 4096u
/* A userName or displayName; the other attributes of a user, in JSON; and users or groups of one sender with the same
 * externalId. */
#define LIMIT_SCIM_NAME 256
#define LIMIT_SCIM_ATTRIBUTES 4096u
#define LIMIT_SCIM_NAMESAKES 16u
/* Members that join or leave a group in one command. */
#define LIMIT_SCIM_MEMBERS_PER_COMMAND 128u
/* Disabled accounts. Those that have never logged in get half of the places at most. */
#define LIMIT_LEAVERS 262144u
/* The SCIM port: connections that have asked for nothing; requests of one sender at once, and the bytes of their bodies;
 * one body (80,000 members as Okta lists them), and a usual one about a user; the resources of one answer. */
#define LIMIT_SCIM_CONNECTIONS 256u
#define LIMIT_SCIM_REQUESTS 16u
#define LIMIT_SCIM_BODIES (16u * 1024 * 1024)
#define LIMIT_SCIM_GROUP_BODY (8u * 1024 * 1024)
#define LIMIT_SCIM_USER_BODY (64u * 1024)
#define LIMIT_SCIM_PAGE 200u
/* A filter or a path: its bytes, its comparisons and operators, and how deep it nests. The operations of one PATCH. */
#define LIMIT_SCIM_FILTER 1024u
#define LIMIT_SCIM_FILTER_NODES 64u
#define LIMIT_SCIM_FILTER_DEPTH 8u
#define LIMIT_SCIM_OPERATIONS 10000u
#define LIMIT_ELIGIBILITIES 65536u
#define LIMIT_ELIGIBILITY_MS_MAX (366LL * 24 * 3600 * 1000)
/* The members of a campaign, and the resources of a campaign or an eligibility. A campaign compares each with each. */
#define LIMIT_ELIGIBILITY_PATTERNS 8u
/* Eligibilities of one principal. A request looks at all of them, and an offboarding ends them in one command. */
#define LIMIT_ELIGIBILITIES_PER_MEMBER 256u
#define LIMIT_CAMPAIGNS 256u
/* Open break-glass reviews. When there are too many, break-glass requests are refused. */
#define LIMIT_REVIEWS 4096u
/* Open reviews of one requester, so that nobody takes break-glass away from all others. */
#define LIMIT_REVIEWS_PER_REQUESTER 64u
#define LIMIT_REVIEW_MS_DEFAULT (24LL * 3600 * 1000)
#define LIMIT_REVIEW_MS_MAX (7LL * 24 * 3600 * 1000)
/* One line of an export: an event's bytes in base64, and the event in JSON, where each byte may take six. */
#define LIMIT_AUDIT_LINE (1024u * 1024)
/* How many hashes a verifier remembers, for heads that come later than their records (40 bytes each). */
#define LIMIT_AUDIT_HASHES_KEPT 4096u
/* Heads from other sources that an export is compared with. */
#define LIMIT_AUDIT_HEADS 4096u
/* Refusals that a node keeps, one row for each kind (300 bytes usually, LIMIT_REFUSAL_BYTES at most, which is the sum
 * of its texts); the message that the caller saw; and the rows of one answer. */
#define LIMIT_REFUSALS 4096u
#define LIMIT_REFUSAL_BYTES 1536u
#define LIMIT_REFUSAL_MESSAGE 320
#define LIMIT_REFUSALS_FOUND 100u
/* Refusals of an enforcement point that it has not reported yet: sets of rows. The subject's name chooses the set. */
#define LIMIT_GUARD_REFUSAL_SETS 32u
#define LIMIT_GUARD_REFUSALS_PER_SET 8u
/* Doors that probes have reported within a day; of one prober, so that none takes the places of all others; and how soon the
 * same one reports the same door again. */
#define LIMIT_DOORS 1024u
#define LIMIT_DOORS_PER_PROBER 128u
#define LIMIT_DOOR_KEPT_MS (24LL * 3600 * 1000)
#define LIMIT_DOOR_REPORT_MS 10000
/* Standing access at databases (docs/decisions/0063-standing-access.md). Databases and findings in the cluster, and of one
 * enforcement point's principal, so that none takes the places of all others; findings of one database. */
#define LIMIT_STANDING_SCANS 1024u
#define LIMIT_STANDING_SCANS_PER_PRINCIPAL 128u
#define LIMIT_STANDING_FINDINGS 131072u
#define LIMIT_STANDING_FINDINGS_PER_PRINCIPAL 32768u
#define LIMIT_STANDING_FINDINGS_PER_SCAN 2048u
/* One report: its findings, and its bytes. An account's name as it is shown; other texts have LIMIT_REASON. */
#define LIMIT_STANDING_BATCH 64u
#define LIMIT_STANDING_REPORT_BYTES (12u * 1024)
#define LIMIT_STANDING_ACCOUNT 256
/* What is written to the log about one database is paid for with time: so much for a report, and for each finding in it.
 * The debt may reach the third number: enough to replace a full list at once. Reports without findings have an hour more, so
 * that a point can always say why it is behind. */
#define LIMIT_STANDING_REPORT_COST_MS 60000
#define LIMIT_STANDING_FINDING_COST_MS 10000
#define LIMIT_STANDING_DEBT_MS (14LL * 3600 * 1000)
#define LIMIT_STANDING_DEBT_RESERVE_MS (3600LL * 1000)
/* The longest time between two reports, and how long a database is kept without any. */
#define LIMIT_STANDING_EVERY_MS (24u * 3600 * 1000)
#define LIMIT_STANDING_KEPT_MS (30LL * 24 * 3600 * 1000)
/* One statement of a scan; names in a database's setting `expected`. */
#define LIMIT_STANDING_STATEMENT_MS 10000u
#define LIMIT_STANDING_EXPECTED 64u
/* A probe's grants last no longer: longer ones are access like anybody's to whoever counts them. */
#define LIMIT_PROBE_GRANT_MS (10LL * 60 * 1000)
/* Webhooks. The cluster remembers how far each one's deliveries have come. */
#define LIMIT_HOOKS 64u
/* Holds, and the people in all of them (0059). A hold's name and a principal together are the name of an object. */
#define LIMIT_HOLDS 256u
#define LIMIT_HELD 131072u
#define LIMIT_HOLD_NAME 56
/* Lifecycle settings: default and greatest value. */
#define LIMIT_MOVERS_DEFAULT 5u
#define LIMIT_MOVERS_MAX 1000u
#define LIMIT_LEAVERS_DEFAULT 10u
#define LIMIT_LEAVERS_MAX LIMIT_ACCOUNTS
#define LIMIT_LEAVERS_KEPT_MS_DEFAULT (30LL * 24 * 3600 * 1000)
#define LIMIT_LEAVERS_KEPT_MS_MAX (366LL * 24 * 3600 * 1000)
/* Movers count against their limit for this long. All causes together may end this many times the limit. */
#define LIMIT_MOVERS_WINDOW_MS (3600LL * 1000)
#define LIMIT_MOVERS_CAUSES 10u
/* People whom one hold of movers lists. More are held, too, and a confirmation ends their access. */
#define LIMIT_MOVERS_LISTED 8192u
/* People whose grants stay because their hold was dismissed. */
#define LIMIT_MOVERS_SPARED 32768u
/* People who wait to be looked at one by one; with more, all grants are looked at. */
#define LIMIT_MOVERS_QUEUED 64u
/* Confirmed holds that are being carried out at once. */
#define LIMIT_MOVERS_CONFIRMED 8u
/* Grants that one slice ends with a barrier each: opening one looks at all enforcement points. */
#define LIMIT_MOVERS_BARRIERS 100u
/* Issuers (docs/decisions/0041-identity-tokens.md): their address and the cluster's name at them; the name of a claim,
 * and the tests of one rule; and the rules of one issuer, since each token of a workload is compared with all. */
#define LIMIT_ISSUER_URL 256
#define LIMIT_CLIENT_ID 256
#define LIMIT_CLAIM 128
#define LIMIT_CLAIM_TESTS 16u
#define LIMIT_WORKLOAD_RULES 128u
/* Claims that stay with a login and its grants, and the bytes of one as "NAME=VALUE": an image with its digest fits. */
#define LIMIT_KEPT_CLAIMS 8
#define LIMIT_KEPT_CLAIM 256
/* One answer of a provider, headers included (a hundred keys have 50 KiB), and an identity token. */
#define LIMIT_OIDC_ANSWER (256u * 1024)
#define LIMIT_IDENTITY_TOKEN (48u * 1024)
/* Logins that wait for one provider, and as many renewals: all that it can answer within their time limits. Then the
 * refresh tokens that their client may not have received: those of some minutes of a large company (8 MB). */
#define LIMIT_OIDC_QUEUE 512u
#define LIMIT_OIDC_EXCHANGED 4096u
/* Simultaneous questions to one provider. A provider that takes a quarter of a second for an answer handles 64 a
 * second. Some of them are reserved for renewals. */
#define LIMIT_OIDC_THREADS 16u
#define LIMIT_OIDC_THREADS_KEPT 4u

/* Audit: docs/decisions/0013-audit.md. Events that the database has not taken yet: a minute of a busy cluster. Events
 * beyond this become a gap, which is filled from another node. */
#define LIMIT_AUDIT_QUEUE_BYTES (64u * 1024 * 1024)
/* Records of one transaction (50 ms). */
#define LIMIT_AUDIT_BATCH 4096u
/* Revisions of one file: some 30 MB, whose indexes are made in a fifth of a second. Then the gaps at one time: when
 * there are too many, new events are missing, too, until one gap is filled. */
#define LIMIT_AUDIT_SEGMENT 65536u
#define LIMIT_AUDIT_GAPS 64u
/* Questions that wait for the database, and frames of peers. */
#define LIMIT_AUDIT_JOBS 1024u
#define LIMIT_AUDIT_FRAMES 64u
/* How many revisions one call looks at before it answers with what it has and where to continue; and records of one
 * grant. */
#define LIMIT_AUDIT_LOOKS 200000u
#define LIMIT_AUDIT_EVIDENCE 100000u
/* No client's question may hold the reader longer. */
#define LIMIT_AUDIT_STATEMENT_MS 2000u
/* Public keys of nodes, including nodes that have left. */
#define LIMIT_AUDIT_KEYS 64u
/* Keys of one node: each lost disk makes a new one. More are not believed, so that no node crowds out the others. */
#define LIMIT_AUDIT_KEYS_PER_NODE 8u

/* A change set is one command, so it leaves room for the caller's name and login. Each item is carried out twice and
 * taken back once, and one of roles looks at all bindings. */
#define LIMIT_CHANGE_BYTES (LIMIT_COMMAND_BYTES - 1024u)
#define LIMIT_CHANGE_ITEMS 500u
#define LIMIT_CHANGE_SOURCE 256u
/* A folder of `lapse apply`: its YAML files, and how deep they may lie. */
#define LIMIT_FOLDER_FILES 4096u
#define LIMIT_FOLDER_DEPTH 8u

/* Commands and entries. The largest command is a request with every field full, about 16 KiB. */
#define LIMIT_COMMAND_BYTES (24u * 1024)
#define LIMIT_ENTRY_COMMANDS 512u
#define LIMIT_ENTRY_BYTES (1024u * 1024)

/* A leader that can't commit stops accepting commands at this size of its uncommitted log, and of the commands from
 * other nodes that are not in the log yet. */
#define LIMIT_UNCOMMITTED_BYTES (64u * 1024 * 1024)
/* For each of two lanes: raft/replica/replica_batch.c. */
#define LIMIT_FORWARDED_BYTES (64u * 1024 * 1024)
/* The part of the leader's log that it has not applied yet. Beyond this size only commands that end access are added.
 * It holds about 500 commands, 10 ms of work, and allows 10,000 a second where a commit takes 50 ms. */
#define LIMIT_OTHERS_AHEAD_BYTES (128u * 1024)

/* The log. */
#define LIMIT_SEGMENT_BYTES (64u * 1024 * 1024)
#define LIMIT_SNAPSHOT_CHUNK (256u * 1024)

/* A snapshot that waits for the audit database keeps the log from being cut. It waits until the log has grown by this
 * many times raft.snapshot-bytes; then it proceeds, and the audit has a gap. */
#define LIMIT_LOG_HELD_SNAPSHOTS 3u

/* Peers: a frame holds one AppendEntries with several entries, or a snapshot chunk. */
#define LIMIT_PEER_FRAME (8u * 1024 * 1024)
#define LIMIT_PEERS 9u

/* The sender is unknown before its Hello, so nothing longer than a full Hello with its refusal is buffered. */
#define LIMIT_PEER_HELLO 1024u
/* Reports of refused connections on the peer port, per 10 s. */
#define LIMIT_PEER_REFUSALS 20u
/* Connections of unknown owners, or of principals without a role: their number on each listener (40 KiB each), and how
 * long one may take. Known callers get through within milliseconds. */
#define LIMIT_STRANGERS 256u
#define LIMIT_STRANGER_MS 10000u

/* Streams. How many bytes one may queue by default, and the mark below which a blocked owner hears on_drain. */
#define LIMIT_STREAM_SEND (8u * 1024 * 1024)
#define LIMIT_STREAM_LOW_WATER (64u * 1024)
/* How much one stream may read or encrypt in one loop iteration before the others get their turn (about 0.3 ms). */
#define LIMIT_STREAM_TURN (512u * 1024)
/* How long one loop iteration spends on work that may come in any amount (a client's messages, mail between loops); the
 * rest waits for the next ones. It is a small part of the shortest election timeout, since the leader's heartbeats may
 * come from the same loop. */
#define LIMIT_TURN_NS (1000ull * 1000)
/* Handshake steps per loop iteration. Each costs 0.1 to 0.4 ms for signatures, and strangers can ask for them. */
#define LIMIT_HANDSHAKE_STEPS 8u
/* Connections accepted per loop iteration (40 us each), so that a flood of them doesn't hold the loop. */
#define LIMIT_ACCEPTS 16u
/* TLS: messages after the handshake (key updates, tickets) per 10 s, and bytes of a peer's certificate chain. */
#define LIMIT_TLS_CONTROL_MESSAGES 32u
#define LIMIT_TLS_CHAIN_BYTES (32u * 1024)
#define LIMIT_TLS_CHAIN_DEPTH 4
/* A certificate, key, bundle or deny list read from disk. */
#define LIMIT_TLS_FILE (4u * 1024 * 1024)

/* gRPC: the largest message is a page of grants. */
#define LIMIT_MESSAGE_IN (64u * 1024)
#define LIMIT_MESSAGE_OUT (4u * 1024 * 1024)
/* The same in JSON, where a byte of text may take six, and each field brings its name. */
#define LIMIT_JSON_IN (8u * LIMIT_MESSAGE_IN)
#define LIMIT_JSON_OUT (8u * LIMIT_MESSAGE_OUT)
#define LIMIT_HEADER_BYTES (16u * 1024)
#define LIMIT_STREAMS_PER_CONNECTION 128u
#define LIMIT_PAGE 1000u
/* PING, SETTINGS, PRIORITY, WINDOW_UPDATE and empty DATA frames from one connection, and stream resets by either
 * side. */
#define LIMIT_CONTROL_FRAMES_PER_SECOND 1000u
#define LIMIT_RESETS_PER_SECOND 100u
/* How much a call queues before its producer must wait, and how much a connection queues before it takes no new calls.
 * Otherwise a client that asks for pages and reads none would bind 512 MiB. */
#define LIMIT_CALL_QUEUE (64u * 1024)
#define LIMIT_CONNECTION_QUEUE (16u * 1024 * 1024)
/* Memory for pages of grants that are being made or wait to be read, and for points' reports that wait for the log: for
 * one principal (sixty full pages), and for all. */
#define LIMIT_PAGES_HELD_PER_PRINCIPAL (128ull * 1024 * 1024)
#define LIMIT_PAGES_HELD (512ull * 1024 * 1024)
/* A page that reaches this size ends early, with a token for the rest, so that one more grant always fits in a
 * message. */
#define LIMIT_PAGE_BYTES (LIMIT_MESSAGE_OUT / 2)
/* When the client accepts nothing of a finished answer for this long, the connection ends. */
#define LIMIT_ANSWER_STALL_MS 30000u
/* Proxies take a plain HTTP stream for dead when it is silent for a minute. */
#define LIMIT_STREAM_SILENCE_MS 15000u
/* How long a connection may be without calls and frames, and how long a request (or the connection's first frame) may
 * take to arrive completely. */
#define LIMIT_CONNECTION_IDLE_MS 300000u
#define LIMIT_REQUEST_MS 10000u

/* The daemon's configuration: twenty settings and their comments. */
#define LIMIT_CONFIG_FILE (64u * 1024)
/* A path of full length with its key and blanks. */
#define LIMIT_CONFIG_LINE 640

/* The HTTP port serves a scraper, a load balancer or two, and a curious operator. It must also survive 500 strangers a
 * second, who are gone within half a second. A silent connection is closed after the timeout. */
#define LIMIT_HTTP_CONNECTIONS 256u
#define LIMIT_HTTP_TIMEOUT_S 10u
#define LIMIT_HTTP_CONNECTION_BYTES (16u * 1024)
#define LIMIT_METRICS_BYTES (512u * 1024)
/* A question in JSON with every field full has 2 KiB. */
#define LIMIT_HTTP_BODY (16u * 1024)
/* The login port. Connections without a request yet: enough for slow handshakes from far away while 500 others a second
 * come. (With four times as many, the server's look at each would take longer than the handshakes.) Then those that
 * wait for their answer (40 KiB each). */
#define LIMIT_LOGIN_CONNECTIONS 256u
#define LIMIT_LOGIN_VISITS 1024u
/* What a person or workload sends to log in: a token with many groups, and a certificate request. */
#define LIMIT_LOGIN_REQUEST (48u * 1024)
/* Certificates and keys as the login port reads and makes them. */
#define LIMIT_LOGIN_PEM (64u * 1024)

/* The agent. A proxy's workers keep their connections open. One connection may hold this much (a certificate in a
 * header has 2 to 6 KiB), and may be silent for longer than nginx keeps an idle connection (60 s), so that the proxy
 * closes it. */
#define LIMIT_AGENT_CONNECTIONS 4096u
#define LIMIT_AGENT_CONNECTION_BYTES (32u * 1024)
#define LIMIT_AGENT_IDLE_S 75u
#define LIMIT_AGENT_HEADERS 128u
/* Networks from which an enforcement point's metrics may be read. */
#define LIMIT_METRICS_READERS 16u
#define LIMIT_AGENT_BODY (16u * 1024)
/* Mappings, and the pieces of one template. A template's text fits on its line. */
#define LIMIT_AGENT_MAPS 256u
#define LIMIT_AGENT_PIECES 16u
#define LIMIT_AGENT_ACTIONS 16u
#define LIMIT_AGENT_TEMPLATE 512u
/* A request's path, decoded. A longer one can't become a resource, but still has to be matched. */
#define LIMIT_AGENT_PATH 4096u
/* Checks that wait for the cluster (to count a use, or to see a revision), and how long one may wait. */
#define LIMIT_AGENT_WAITING 1024u
#define LIMIT_AGENT_WAIT_MS 5000u
/* The MCP gateway's questions to the cluster (client/mcp/access.h): threads for requests and as many for uses, and how
 * long one question may take. With the longest wait for an approver, a call stays below the minute after which official
 * clients give up. */
#define LIMIT_MCP_ACCESS_WORKERS 8u
#define LIMIT_MCP_ACCESS_CALL_MS 5000u
#define LIMIT_MCP_ACCESS_WAIT_MS 45000u
/* Agents that it remembers while they have no call, and grants of each. Beyond that the cluster is asked again. */
#define LIMIT_MCP_ACCESS_IDLE_AGENTS 1024u
#define LIMIT_MCP_ACCESS_GRANTS 32u
/* Entries of one page of a list about which the cluster is asked; of the others only those with a grant are shown. */
#define LIMIT_MCP_ACCESS_LISTED 1024u
#define LIMIT_AGENT_WORKERS 8u
/* The agent's local socket. PAM asks and leaves, so few clients are connected at once. A datagram holds a question with
 * every field full; searches go through all sessions. */
#define LIMIT_LOCAL_CLIENTS 256u
#define LIMIT_LOCAL_MESSAGE 4096u
#define LIMIT_LOCAL_IDLE_MS 10000u
#define LIMIT_LOCAL_SESSIONS 4096u
/* Sessions of one subject. Programs left running count long after their grant, and must not keep others out. */
#define LIMIT_LOCAL_SESSIONS_PER_SUBJECT 512u
#define LIMIT_LOCAL_UIDS 8u
/* Ports on which the agent may close connections: those of one proxy. */
#define LIMIT_AGENT_PORTS 16u
/* Grants in use on one connection at the same time (HTTP/2). A browser has a few; further requests count as requests
 * without a known connection. */
#define LIMIT_AGENT_TIES 256u
/* Programs on one machine that hold connections. These are sessions of one enforcement point, so this is a quarter of
 * what a point may have. Receipts and records show a connection's name after the program's. */
#define LIMIT_AGENT_PROGRAMS 64u
#define LIMIT_PROGRAM_CONNECTIONS 16384u
#define LIMIT_PROGRAM_CONNECTION_NAME 128
/* How many denials are logged for one reason in 10 s; the others are counted. */
#define LIMIT_AGENT_DENIALS_LOGGED 10u

/* The console: a stream and some requests for each browser; idle connections beside them; and the people of a company
 * who have logged in to one console, each with two threads. */
#define LIMIT_CONSOLE_CONNECTIONS 4096u
#define LIMIT_CONSOLE_STRANGERS 1024u
#define LIMIT_CONSOLE_CONNECTION_BYTES (64u * 1024)
#define LIMIT_CONSOLE_IDLE_S 75u
#define LIMIT_CONSOLE_SESSIONS 1000u
/* Unfinished logins of one browser: tabs that were left at the issuer's page. */
#define LIMIT_CONSOLE_ATTEMPTS 8u
/* Events of a stream: how many bytes a browser may be behind (a snapshot of some 50,000 grants), and how many are kept
 * for tabs that join later (minutes of a busy cluster). */
#define LIMIT_CONSOLE_UNREAD_BYTES (64u * 1024 * 1024)
#define LIMIT_CONSOLE_KEPT_BYTES (1024u * 1024)

/* The provisioner: databases, each with a thread and a connection of its own (as many as a point's scope has
 * resources), and the accounts of each. A name at a server: PostgreSQL's have 63 bytes, MariaDB's 128. */
#define LIMIT_PROVISIONER_DATABASES 8u
#define LIMIT_PROVISIONER_ACCOUNTS 64u
#define LIMIT_PROVISIONER_SERVERS 15u /* beside the first */
#define LIMIT_PROVISIONER_NAME 128u
/* How long one statement, or one run of a command, may take. Revocations wait for it. */
#define LIMIT_PROVISIONER_STATEMENT_MS 2000u
/* Databases: a name at the server (PostgreSQL's have 63 bytes), a setting's value; actions that stand for a role there. */
#define LIMIT_DATABASE_NAME 63
#define LIMIT_DATABASE_SETTING 255
#define LIMIT_DATABASE_ROLES 16u
/* lapse proxy: databases (as many as a point's scope has resources), their settings, connections in all and of one
 * person at one database, and simultaneous logins at one server. */
#define LIMIT_PROXY_DATABASES 8u
#define LIMIT_PROXY_SETTINGS 32u
#define LIMIT_PROXY_CONNECTIONS 20000u
#define LIMIT_PROXY_CONNECTIONS_DEFAULT 2000u
#define LIMIT_PROXY_PERSON_CONNECTIONS_DEFAULT 20u
#define LIMIT_PROXY_LOGINS 8u
/* How much one person may write into a database's file of statements: some 100,000 short ones at once, and 22 GB in a
 * day. */
#define LIMIT_STATEMENTS_BYTES (32 * 1024 * 1024)
#define LIMIT_STATEMENTS_BYTES_PER_SECOND (256 * 1000)

/* lapse mcp. A message of an agent (what the official servers take), and one of a server (files, pictures); an id or a
 * name in them. */
#define LIMIT_MCP_REQUEST_BYTES (4u * 1024 * 1024)
#define LIMIT_MCP_RESULT_BYTES (16u * 1024 * 1024)
#define LIMIT_MCP_ID 256u
#define LIMIT_MCP_NAME 4096u
/* Calls and sessions of all agents together. */
#define LIMIT_MCP_CALLS 16384u
#define LIMIT_MCP_SESSIONS 16384u
/* Bytes that the gateway holds for one agent: so many of requests that aren't complete, of those that are under way,
 * of answers that aren't complete, and of those that it hasn't read. */
#define LIMIT_MCP_AGENT_BYTES (64u * 1024 * 1024)
/* Questions of the server in one session that the agent has not answered. */
#define LIMIT_MCP_QUESTIONS 64u
/* How long the server's side may take to stop a call whose access has ended. Revocations wait for it. */
#define LIMIT_MCP_STOP_MS 1500u
/* Of that, for a server that the gateway has started: from the cancellation to SIGTERM, and from there to SIGKILL. */
#define LIMIT_MCP_CANCEL_MS 100u
#define LIMIT_MCP_TERM_MS 400u
/* Such servers of one gateway, and gateways on standard input with one point.id. Each is several processes. */
#define LIMIT_MCP_SERVERS 256u
/* The same while a server over HTTP has not shown that it has read the call: a busy one could still begin it. */
#define LIMIT_MCP_STOP_UNREAD_MS 5000u
/* Rounds of questions of one call that count as one use. */
#define LIMIT_MCP_ROUNDS 10u
/* How long the gateway waits for the result of a call that its agent has cancelled, or for a call's next round. */
#define LIMIT_MCP_CANCELLED_MS 60000u
/* Its HTTP port: connections of known agents and of strangers; the head of a request; the time for a whole request, and
 * between two; the time after which a session without calls and streams is closed. */
#define LIMIT_MCP_CONNECTIONS 16384u
#define LIMIT_MCP_STRANGERS 1024u
#define LIMIT_MCP_HEAD_BYTES (16u * 1024)
#define LIMIT_MCP_IDLE_MS 75000u
#define LIMIT_MCP_SESSION_IDLE_MS (60u * 60 * 1000)

/* Tasks (0067) that are kept, and their agents and helpers. Past half of the tasks, only a requester who has few begins
 * another one, so that nobody takes the room of all others. */
#define LIMIT_TASKS 32768u
#define LIMIT_TASK_MEMBERS 131072u
#define LIMIT_TASKS_FEW 8u
/* The tasks that one name carries: each request of theirs looks at all of them. */
#define LIMIT_TASKS_CARRIED 256u
#define LIMIT_TASK_HELPERS 256u
/* Live grants and open requests of one task: one command ends them all. */
#define LIMIT_TASK_GRANTS LIMIT_BULK_REVOCATION_AT_ONCE
/* The refusals that a task keeps; past that it holds every request. And those that it writes into the log. */
#define LIMIT_TASK_REFUSALS 8u
#define LIMIT_TASK_REFUSALS_RECORDED 100u
#define LIMIT_TASK_TEXT 256
#define LIMIT_TASK_HELD_REASON 320
#define LIMIT_TASK_PAUSE_MS_DEFAULT (3600 * 1000LL)
#define LIMIT_TASK_PAUSE_MS_MAX (24 * 3600 * 1000LL)
/* An ended task can be looked at for so long, or for its pause. */
#define LIMIT_TASK_KEPT_MS (3600 * 1000LL)
/* The purposes that one resource may have; with more it may serve any. */
#define LIMIT_PURPOSES 8u

/* lapse probe: doors, each with a thread; further ways of each that must never open; headers of a request. */
#define LIMIT_PROBE_DOORS 64u
#define LIMIT_PROBE_WAYS 8u
#define LIMIT_PROBE_HEADERS 8u

#endif
