/* Shared definitions for the files in commands/.
 *
 * A command is one struct, placed after the function that it runs. The struct holds its flags, its text for help, the
 * manual and completion, and its examples, which a test runs. A new command must also be declared below and listed in
 * commands.c. */
#ifndef LAPSE_CLIENT_CLI_COMMAND_H
#define LAPSE_CLIENT_CLI_COMMAND_H

#include "client/cli/cli.h"

#define END {.name = NULL}
#define NO_EXAMPLES {.what = NULL}
/* Used as the `run` function of a command that has its own executable (executable.h). */
#define OWN_EXECUTABLE NULL
/* The `install_hint` of a program of the core, and that of an integration. */
#define INSTALL_PACKAGE(package) "Install the Debian package " package
#define INSTALL_INTEGRATION(name) INSTALL_PACKAGE("lapse-" name) ", or build with the Meson option -D" name "=enabled"

#define GRANT_ID "GRANT-ID"
#define STATES "PENDING APPROVED ACTIVE EXPIRED REVOKED COMPLETED EXHAUSTED DENIED CANCELLED TIMED_OUT"
/* clang-format off */
/* The settings of a profile. */
#define CLUSTER_FLAGS \
    {.name = "endpoints", .value = "HOST:PORT,...", .kind = CLI_TEXT, .environment = "LAPSE_ENDPOINTS", \
     .setting = PROFILE_ENDPOINTS, .required = true, \
     .help = "addresses of the cluster's nodes; with addresses from the environment or a profile, the other " \
             "members are used, too"}, \
    {.name = "cert", .value = "FILE", .kind = CLI_FILE, .environment = "LAPSE_CERTIFICATE", \
     .setting = PROFILE_CERTIFICATE, .required = true, .help = "your client certificate (PEM)"}, \
    {.name = "key", .value = "FILE", .kind = CLI_FILE, .environment = "LAPSE_KEY", .setting = PROFILE_KEY, \
     .required = true, .help = "the private key of your certificate (PEM)"}, \
    {.name = "ca", .value = "FILE", .kind = CLI_FILE, .environment = "LAPSE_CA_FILE", .setting = PROFILE_CA_FILE, \
     .required = true, .help = "the CA certificates to trust (PEM)"}
/* Flags that select grants for list, watch and revoke. */
#define FILTER_FLAGS \
    {.name = "subject", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "only grants of this subject"}, \
    {.name = "resource", .value = "RESOURCE", .kind = CLI_TEXT, \
     .help = "only this resource; a path that ends in /* selects everything below it"}, \
    {.name = "requester", .value = "PRINCIPAL", .kind = CLI_TEXT, \
     .help = "only grants that this principal requested"}, \
    {.name = "approver", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "only grants that this principal approved"}, \
    {.name = "ticket", .value = "TICKET", .kind = CLI_TEXT, .help = "only grants with this ticket"}, \
    {.name = "policy", .value = "NAME", .kind = CLI_TEXT, .help = "only grants under this policy"}, \
    {.name = "policy-version", .value = "VERSION", .kind = CLI_NUMBER, \
     .help = "only grants under this version of --policy"}, \
    {.name = "binding", .value = "SPIFFE-ID", .kind = CLI_TEXT, .help = "only grants bound to this identity"}, \
    {.name = "label", .value = "KEY=VALUE", .kind = CLI_TEXT, .help = "only grants with this label"}, \
    {.name = "person", .value = "PRINCIPAL", .kind = CLI_TEXT, \
     .help = "only grants whose subject, requester or responsible person is this user, under any of the user's " \
             "names"}, \
    {.name = "responsible", .value = "PRINCIPAL", .kind = CLI_TEXT, \
     .help = "only grants for which this user is responsible"}, \
    {.name = "parent", .value = GRANT_ID, .kind = CLI_TEXT, .help = "only grants derived from this grant"}, \
    {.name = "task-id", .value = "TASK-ID", .kind = CLI_TEXT, .help = "only grants of this task"}, \
    {.name = "state", .value = "STATE,...", .kind = CLI_CHOICES, .choices = STATES, \
     .help = "only grants in one of these states"}
/* clang-format on */
#define REQUEST_ID_FLAG                                                                                                \
    {.name = "request-id",                                                                                             \
     .value = "ID",                                                                                                    \
     .kind = CLI_TEXT,                                                                                                 \
     .help = "an idempotency key: a retry with the same key returns the first result (default: random)"}
/* clang-format off */
/* Flags of the commands that hold access while they run. */
#define ACCESS_FLAGS \
    {.name = "ticket", .value = "TICKET", .kind = CLI_TEXT, .help = "the ticket that the access is for"}, \
    {.name = "policy", .value = "NAME", .kind = CLI_TEXT, \
     .help = "use only this policy (default: the first policy that allows the request)"}, \
    {.name = "break-glass", .kind = CLI_SWITCH, \
     .help = "request emergency access under a break-glass rule; the grant is reviewed afterwards"}
/* clang-format on */
#define YES_FLAG {.name = "yes", .kind = CLI_SWITCH, .help = "accept a name that the cluster does not know yet"}
#define WAIT_FLAG                                                                                                      \
    {.name = "wait",                                                                                                   \
     .kind = CLI_SWITCH,                                                                                               \
     .help = "if access may still be open (an exposure), wait up to --timeout until that is resolved"}
#define UNTIL_FLAG                                                                                                     \
    {.name = "until",                                                                                                  \
     .value = "LEVEL",                                                                                                 \
     .kind = CLI_CHOICE,                                                                                               \
     .choices = "committed received enforced",                                                                         \
     .fallback = "enforced",                                                                                           \
     .help = "wait until the change is committed, until every enforcement point denies access (received), or until "   \
             "all sessions are also terminated (enforced). The first two levels ignore every exposure"}
#define CHANGE_UNTIL_FLAG                                                                                              \
    {.name = "until",                                                                                                  \
     .value = "LEVEL",                                                                                                 \
     .kind = CLI_CHOICE,                                                                                               \
     .choices = "committed enforced",                                                                                  \
     .fallback = "enforced",                                                                                           \
     .help =                                                                                                           \
         "wait until the change is committed, or until the sessions of the revoked grants are terminated (enforced)"}
#define REASON_FLAG                                                                                                    \
    {.name = "reason", .value = "TEXT", .kind = CLI_TEXT, .help = "the reason, which is recorded in the audit log"}
#define REQUIRED_REASON_FLAG                                                                                           \
    {.name = "reason",                                                                                                 \
     .value = "TEXT",                                                                                                  \
     .kind = CLI_TEXT,                                                                                                 \
     .required = true,                                                                                                 \
     .help = "the reason, which is recorded in the audit log"}
#define SOURCE_FLAG                                                                                                    \
    {.name = "source",                                                                                                 \
     .value = "TEXT",                                                                                                  \
     .kind = CLI_TEXT,                                                                                                 \
     .help = "the origin of the files, such as a repository and commit, which is recorded in the audit log"}
#define KEYS_FLAG                                                                                                      \
    {.name = "keys",                                                                                                   \
     .value = "FILE|DIR",                                                                                              \
     .kind = CLI_LIST,                                                                                                 \
     .help = "the nodes' public keys, as printed by `lapse audit keys`; may be repeated"}
#define EXPORT_FLAG                                                                                                    \
    {.name = "export",                                                                                                 \
     .value = "FILE|DIR",                                                                                              \
     .kind = CLI_LIST,                                                                                                 \
     .help = "read this export or archive directory instead of a cluster; may be repeated, oldest first"}
#define ARCHIVE_FLAG                                                                                                   \
    {.name = "archive",                                                                                                \
     .value = "DIR",                                                                                                   \
     .kind = CLI_LIST,                                                                                                 \
     .help =                                                                                                           \
         "a directory written by `lapse audit archive`; it is read first, followed by the cluster's later records"}
#define DOCUMENT_FLAG                                                                                                  \
    {.name = "format",                                                                                                 \
     .value = "FORMAT",                                                                                                \
     .kind = CLI_CHOICE,                                                                                               \
     .choices = "text json html",                                                                                      \
     .fallback = "text",                                                                                               \
     .help = "text for a terminal, json for programs, html for auditors (a single self-contained page)"}
#define EXAMPLES(name) static const struct cli_example name[]
#define DEV "dev1"
#define ONCALL "oncall"
#define OPERATOR "operator"
#define PROXY "proxy1"

extern const struct cli_command command_request;
extern const struct cli_command command_run;
extern const struct cli_command command_connect;
extern const struct cli_command command_extend;
extern const struct cli_command command_approve;
extern const struct cli_command command_deny;
extern const struct cli_command command_drop;
extern const struct cli_command command_use;
extern const struct cli_command command_revoke;
extern const struct cli_command command_lock;
extern const struct cli_command command_unlock;
extern const struct cli_command command_locks;
extern const struct cli_command command_task_list;
extern const struct cli_command command_task_show;
extern const struct cli_command command_lifecycle_show;
extern const struct cli_command command_lifecycle_set;
extern const struct cli_command command_lifecycle_confirm;
extern const struct cli_command command_lifecycle_dismiss;
extern const struct cli_command command_offboard;
extern const struct cli_command command_barrier;
extern const struct cli_command command_exposures;
extern const struct cli_command command_exposures_resolve;
extern const struct cli_command command_points;
extern const struct cli_command command_sessions;
extern const struct cli_command command_sessions_terminate;
extern const struct cli_command command_get;
extern const struct cli_command command_list;
extern const struct cli_command command_token;
extern const struct cli_command command_check;
extern const struct cli_command command_why;
extern const struct cli_command command_denials;
extern const struct cli_command command_eligibility_put;
extern const struct cli_command command_eligibility_list;
extern const struct cli_command command_eligibility_certify;
extern const struct cli_command command_eligibility_remove;
extern const struct cli_command command_campaign_start;
extern const struct cli_command command_campaign_list;
extern const struct cli_command command_campaign_show;
extern const struct cli_command command_campaign_close;
extern const struct cli_command command_break_glass_list;
extern const struct cli_command command_break_glass_close;
extern const struct cli_command command_review;
extern const struct cli_command command_watch;
extern const struct cli_command command_audit_query;
extern const struct cli_command command_audit_head;
extern const struct cli_command command_audit_keys;
extern const struct cli_command command_audit_export;
extern const struct cli_command command_audit_archive;
extern const struct cli_command command_audit_backup;
extern const struct cli_command command_audit_verify;
extern const struct cli_command command_audit_undo;
extern const struct cli_command command_audit_who;
extern const struct cli_command command_evidence;
extern const struct cli_command command_report;
extern const struct cli_command command_export;
extern const struct cli_command command_diff;
extern const struct cli_command command_apply;
extern const struct cli_command command_policy_example;
extern const struct cli_command command_policy_test;
extern const struct cli_command command_policy_diff;
extern const struct cli_command command_policy_apply;
extern const struct cli_command command_policy_list;
extern const struct cli_command command_policy_show;
extern const struct cli_command command_policy_remove;
extern const struct cli_command command_issuer_apply;
extern const struct cli_command command_issuer_list;
extern const struct cli_command command_issuer_test;
extern const struct cli_command command_issuer_remove;
extern const struct cli_command command_issuer_release_name;
extern const struct cli_command command_account_list;
extern const struct cli_command command_account_add;
extern const struct cli_command command_account_remove;
extern const struct cli_command command_account_move;
extern const struct cli_command command_scim_add;
extern const struct cli_command command_scim_list;
extern const struct cli_command command_scim_rotate;
extern const struct cli_command command_scim_remove;
extern const struct cli_command command_scim_check;
extern const struct cli_command command_scim_leavers;
extern const struct cli_command command_scim_enable;
extern const struct cli_command command_login;
extern const struct cli_command command_logout;
extern const struct cli_command command_logins;
extern const struct cli_command command_profile_add;
extern const struct cli_command command_profile_use;
extern const struct cli_command command_profile_list;
extern const struct cli_command command_profile_remove;
extern const struct cli_command command_whoami;
extern const struct cli_command command_console;
extern const struct cli_command command_cluster_status;
extern const struct cli_command command_cluster_check;
extern const struct cli_command command_cluster_domains_list;
extern const struct cli_command command_cluster_domains_add;
extern const struct cli_command command_cluster_domains_remove;
extern const struct cli_command command_cluster_roles_list;
extern const struct cli_command command_cluster_roles_set;
extern const struct cli_command command_cluster_roles_certify;
extern const struct cli_command command_cluster_register_certificate;
extern const struct cli_command command_cluster_set_time;
extern const struct cli_command command_cluster_transfer;
extern const struct cli_command command_cluster_prefer;
extern const struct cli_command command_cluster_add_node;
extern const struct cli_command command_cluster_set_address;
extern const struct cli_command command_cluster_remove_node;
extern const struct cli_command command_cluster_plan;
extern const struct cli_command command_cluster_open;
extern const struct cli_command command_cluster_backup;
extern const struct cli_command command_cluster_upgrade;
extern const struct cli_command command_agent;
extern const struct cli_command command_probe;
extern const struct cli_command command_proxy;
extern const struct cli_command command_mcp;
extern const struct cli_command command_pki_init;
extern const struct cli_command command_pki_issue;
extern const struct cli_command command_pki_login_authority;
extern const struct cli_command command_pki_login_signer;
extern const struct cli_command command_pki_revoke;
extern const struct cli_command command_pki_recovery_key;
extern const struct cli_command command_completion;
extern const struct cli_command command_help;
extern const struct cli_command command_version;

/* Runs `lapse cluster roles list --standing`. Returns an exit code. */
int cmd_role_expiries(struct cli *cli);

#endif
