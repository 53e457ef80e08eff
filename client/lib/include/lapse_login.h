/* liblapse, continued: issuers, who say who somebody is, and logins. Everything that lapse.h and lapse_governance.h say of
 * their calls holds here. The rules: docs/login.md and docs/decisions/0040-logins.md.
 *
 * Logging in itself is no call of a client, since it takes none of its certificates: `lapse login` does it. */
#ifndef LAPSE_LOGIN_H
#define LAPSE_LOGIN_H

#include "lapse_governance.h"

#ifdef __cplusplus
extern "C" {
#endif

struct lapse_put_issuer_args {
    const char *request_id;
    struct lapse_issuer issuer; /* without what is the cluster's */
    /* Of what it replaces: FAILED_PRECONDITION when that is another one; 0: whatever is there. */
    uint64_t expected_version;
};

struct lapse_log_out_args {
    const char *request_id;
    const char *subject; /* all logins of theirs, */
    const char *login;   /* or the one of this name: never both */
    const char *reason;
    enum lapse_wait wait;
    uint32_t wait_ms;
};

/* Puts an issuer in the place of the one of its name. By an operator. */
lapse_result lapse_put_issuer(struct lapse_client *client, const struct lapse_put_issuer_args *args,
                              uint32_t timeout_ms, struct lapse_change *result,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_put_issuer_async(struct lapse_client *client, const struct lapse_put_issuer_args *args,
                                    uint32_t timeout_ms, lapse_change_cb callback, void *arg, struct lapse_call **call,
                                    struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_try_issuer_args {
    struct lapse_issuer issuer;
};
struct lapse_issuer_trial {
    uint64_t node_id;
    bool login;        /* people and workloads can log in at this node; otherwise it hasn't asked */
    const char *fault; /* why nobody could by this issuer; "": they could */
};
void lapse_issuer_trial_free(struct lapse_issuer_trial *trial);
typedef void (*lapse_try_issuer_cb)(void *arg, const struct lapse_issuer_trial *result,
                                    const struct lapse_error *error);
/* Has the node that is called ask the provider, before the issuer is put in place. By an operator. */
lapse_result lapse_try_issuer(struct lapse_client *client, const struct lapse_try_issuer_args *args,
                              uint32_t timeout_ms, struct lapse_issuer_trial *result,
                              struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_try_issuer_async(struct lapse_client *client, const struct lapse_try_issuer_args *args,
                                    uint32_t timeout_ms, lapse_try_issuer_cb callback, void *arg,
                                    struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* Refused while somebody is logged in by it. By an operator. NOT_FOUND. */
lapse_result lapse_remove_issuer(struct lapse_client *client, const struct lapse_remove_args *args, uint32_t timeout_ms,
                                 struct lapse_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_remove_issuer_async(struct lapse_client *client, const struct lapse_remove_args *args,
                                       uint32_t timeout_ms, lapse_change_cb callback, void *arg,
                                       struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;
/* The next who logs in with this person's name has it. By an operator. NOT_FOUND. */
lapse_result lapse_free_name(struct lapse_client *client, const struct lapse_remove_args *args, uint32_t timeout_ms,
                             struct lapse_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_free_name_async(struct lapse_client *client, const struct lapse_remove_args *args,
                                   uint32_t timeout_ms, lapse_change_cb callback, void *arg, struct lapse_call **call,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Ends logins, not the person, who may log in again. One's own, or by an operator. `wait` as for lapse_revoke. NOT_FOUND. */
lapse_result lapse_log_out(struct lapse_client *client, const struct lapse_log_out_args *args, uint32_t timeout_ms,
                           struct lapse_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_log_out_async(struct lapse_client *client, const struct lapse_log_out_args *args,
                                 uint32_t timeout_ms, lapse_change_cb callback, void *arg, struct lapse_call **call,
                                 struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_add_account_args {
    const char *request_id;
    /* Its person, with issuer and id; or with a key and `until_ms`, by who holds the person's certificate. */
    struct lapse_account account;
};
/* Says which person an account at an issuer is, from now on. By an operator. FAILED_PRECONDITION: it is another one. */
lapse_result lapse_add_account(struct lapse_client *client, const struct lapse_add_account_args *args,
                               uint32_t timeout_ms, struct lapse_change *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_add_account_async(struct lapse_client *client, const struct lapse_add_account_args *args,
                                     uint32_t timeout_ms, lapse_change_cb callback, void *arg, struct lapse_call **call,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* By its name ("ISSUER ID"): it is nobody's, and its logins end. By an operator. NOT_FOUND. */
lapse_result lapse_remove_account(struct lapse_client *client, const struct lapse_remove_args *args,
                                  uint32_t timeout_ms, struct lapse_change *result,
                                  struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_remove_account_async(struct lapse_client *client, const struct lapse_remove_args *args,
                                        uint32_t timeout_ms, lapse_change_cb callback, void *arg,
                                        struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_account_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_account *accounts;
    size_t n_accounts;
    const char *next_page_token; /* "" after the last page */
};
void lapse_account_list_free(struct lapse_account_list *list);
typedef void (*lapse_list_accounts_cb)(void *arg, const struct lapse_account_list *result,
                                       const struct lapse_error *error);
/* By operators and auditors. */
lapse_result lapse_list_accounts(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                 uint32_t timeout_ms, struct lapse_account_list *result,
                                 struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_accounts_async(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                       uint32_t timeout_ms, lapse_list_accounts_cb callback, void *arg,
                                       struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_login_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_login *logins;
    size_t n_logins;
    const char *next_page_token; /* "" after the last page */
};
void lapse_login_list_free(struct lapse_login_list *list);
typedef void (*lapse_list_logins_cb)(void *arg, const struct lapse_login_list *result, const struct lapse_error *error);
/* Everybody sees their own; operators and auditors all. */
lapse_result lapse_list_logins(struct lapse_client *client, const struct lapse_list_objects_args *args,
                               uint32_t timeout_ms, struct lapse_login_list *result,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_logins_async(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                     uint32_t timeout_ms, lapse_list_logins_cb callback, void *arg,
                                     struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_issuer_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_issuer *issuers;
    size_t n_issuers;
    const char *next_page_token; /* "" after the last page */
};
void lapse_issuer_list_free(struct lapse_issuer_list *list);
typedef void (*lapse_list_issuers_cb)(void *arg, const struct lapse_issuer_list *result,
                                      const struct lapse_error *error);
/* By operators and auditors. */
lapse_result lapse_list_issuers(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                uint32_t timeout_ms, struct lapse_issuer_list *result,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_issuers_async(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                      uint32_t timeout_ms, lapse_list_issuers_cb callback, void *arg,
                                      struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

/* ---- SCIM: docs/lifecycle.md */

struct lapse_put_scim_sender_args {
    const char *request_id;
    /* Name, issuer, and the SHA-256 of a token of at least 128 random bits; with `rotate` no issuer. */
    struct lapse_scim_sender sender;
    bool rotate;        /* the sender is there, and gets a new token */
    int64_t overlap_ms; /* for so long the old token is still good: 0 to 30 days */
};
/* By an operator. ALREADY_EXISTS; NOT_FOUND: no such issuer, or no sender to rotate. */
lapse_result lapse_put_scim_sender(struct lapse_client *client, const struct lapse_put_scim_sender_args *args,
                                   uint32_t timeout_ms, struct lapse_change *result,
                                   struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_put_scim_sender_async(struct lapse_client *client, const struct lapse_put_scim_sender_args *args,
                                         uint32_t timeout_ms, lapse_change_cb callback, void *arg,
                                         struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;
/* Whom it has disabled stays disabled. By an operator. NOT_FOUND; FAILED_PRECONDITION while it has a hold. */
lapse_result lapse_remove_scim_sender(struct lapse_client *client, const struct lapse_remove_args *args,
                                      uint32_t timeout_ms, struct lapse_change *result,
                                      struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_remove_scim_sender_async(struct lapse_client *client, const struct lapse_remove_args *args,
                                            uint32_t timeout_ms, lapse_change_cb callback, void *arg,
                                            struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;
/* Enables a leaver, by its name ("ISSUER ID"), whatever its sender has said. By an operator. NOT_FOUND. */
lapse_result lapse_enable(struct lapse_client *client, const struct lapse_remove_args *args, uint32_t timeout_ms,
                          struct lapse_change *result, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_enable_async(struct lapse_client *client, const struct lapse_remove_args *args, uint32_t timeout_ms,
                                lapse_change_cb callback, void *arg, struct lapse_call **call,
                                struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_scim_sender_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_scim_sender *senders;
    size_t n_senders;
    const char *next_page_token; /* "" after the last page */
};
void lapse_scim_sender_list_free(struct lapse_scim_sender_list *list);
typedef void (*lapse_list_scim_senders_cb)(void *arg, const struct lapse_scim_sender_list *result,
                                           const struct lapse_error *error);
/* In the order of their names. By operators and auditors. */
lapse_result lapse_list_scim_senders(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                     uint32_t timeout_ms, struct lapse_scim_sender_list *result,
                                     struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_scim_senders_async(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                           uint32_t timeout_ms, lapse_list_scim_senders_cb callback, void *arg,
                                           struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_scim_resource_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_scim_resource *resources;
    size_t n_resources;
    const char *next_page_token; /* "" after the last page */
};
void lapse_scim_resource_list_free(struct lapse_scim_resource_list *list);
typedef void (*lapse_list_scim_resources_cb)(void *arg, const struct lapse_scim_resource_list *result,
                                             const struct lapse_error *error);
/* In the order of their names. By operators and auditors. */
lapse_result lapse_list_scim_resources(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                       uint32_t timeout_ms, struct lapse_scim_resource_list *result,
                                       struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_scim_resources_async(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                             uint32_t timeout_ms, lapse_list_scim_resources_cb callback, void *arg,
                                             struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

struct lapse_leaver_list {
    uint64_t epoch;
    uint64_t revision;
    int64_t time_ms;
    const struct lapse_leaver *leavers;
    size_t n_leavers;
    const char *next_page_token; /* "" after the last page */
};
void lapse_leaver_list_free(struct lapse_leaver_list *list);
typedef void (*lapse_list_leavers_cb)(void *arg, const struct lapse_leaver_list *result,
                                      const struct lapse_error *error);
/* In the order of their names. By operators and auditors. */
lapse_result lapse_list_leavers(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                uint32_t timeout_ms, struct lapse_leaver_list *result,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lapse_list_leavers_async(struct lapse_client *client, const struct lapse_list_objects_args *args,
                                      uint32_t timeout_ms, lapse_list_leavers_cb callback, void *arg,
                                      struct lapse_call **call, struct lapse_error *error) LAPSE_MUST_USE;

#ifdef __cplusplus
}
#endif

#endif
