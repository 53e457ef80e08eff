/* Demonstrates the life cycle of three grants: one is denied, one is cancelled, and one is approved, used, extended and
 * completed. It acts as a requester, an approver and an enforcer, with the certificates that `lapsed --dev` creates.
 *
 *   cc grants.c $(pkg-config --cflags --libs lapse) -o grants
 *   LAPSE_ENDPOINTS=... LAPSE_CA_FILE=... ./grants PKI-DIRECTORY */
#include <err.h>
#include <inttypes.h>
#include <lapse.h>
#include <stdio.h>
#include <stdlib.h>

#define TIMEOUT_MS 30000
#define GRANT_ID_SIZE 27

static struct lapse_error error;

static void require_ok(lapse_result result)
{
    if (!lapse_is_ok(result))
        errx(1, "%s (%s)", error.message, lapse_code_name(error.code));
}

static struct lapse_client *connect_as(const char *directory, const char *user)
{
    char certificate[4096], key[4096];
    snprintf(certificate, sizeof certificate, "%s/%s.pem", directory, user);
    snprintf(key, sizeof key, "%s/%s.key", directory, user);
    const struct lapse_client_options options = {.endpoints = getenv("LAPSE_ENDPOINTS"),
                                                 .certificate = certificate,
                                                 .key = key,
                                                 .ca_file = getenv("LAPSE_CA_FILE")};
    struct lapse_client *client;
    require_ok(lapse_client_new(&options, &client, &error));
    return client;
}

/* Prints the grant's state after a call, and frees the result. */
static void print_change(const char *call, lapse_result result, struct lapse_mutation *change)
{
    require_ok(result);
    printf("%s: %s%s\n", call, lapse_grant_state_name(change->grant.state),
           lapse_grant_state_is_terminal(change->grant.state) ? ", terminal" : "");
    lapse_mutation_free(change);
}

static void request_grant(struct lapse_client *client, const struct lapse_request_args *args, char id[GRANT_ID_SIZE])
{
    struct lapse_mutation change;
    require_ok(lapse_request(client, args, TIMEOUT_MS, &change, &error));
    snprintf(id, GRANT_ID_SIZE, "%s", change.grant.id);
    lapse_mutation_free(&change);
}

int main(int argc, char **argv)
{
    if (argc != 2)
        errx(64, "usage: grants PKI-DIRECTORY (liblapse %s)", lapse_version());
    struct lapse_client *requester = connect_as(argv[1], "dev1"), *approver = connect_as(argv[1], "oncall"),
                        *enforcer = connect_as(argv[1], "proxy1");
    const struct lapse_request_args request = {.subject = "user:dev1",
                                               .resource = "db/prod/invoices",
                                               .actions = (const char *const[]){"read"},
                                               .n_actions = 1,
                                               .justification = "invoice 17 is wrong",
                                               .duration_ms = 600000};
    char id[GRANT_ID_SIZE], extension_id[GRANT_ID_SIZE];
    const struct lapse_decision_args decision = {.grant_id = id};
    const struct lapse_end_args end = {.grant_id = id};
    struct lapse_mutation change;

    request_grant(requester, &request, id);
    print_change("deny", lapse_deny(approver, &decision, TIMEOUT_MS, &change, &error), &change);

    request_grant(requester, &request, id);
    print_change("cancel", lapse_cancel(requester, &end, TIMEOUT_MS, &change, &error), &change);

    request_grant(requester, &request, id);
    print_change("approve", lapse_approve(approver, &decision, TIMEOUT_MS, &change, &error), &change);

    const struct lapse_check_args access = {.subject = request.subject, .resource = request.resource, .action = "read"};
    struct lapse_decision checked;
    require_ok(lapse_check(enforcer, &access, TIMEOUT_MS, &checked, &error));
    printf("check: %s\n", checked.verdict);
    lapse_decision_free(&checked);
    print_change("use", lapse_use(enforcer, &(struct lapse_use_args){.grant_id = id}, TIMEOUT_MS, &change, &error),
                 &change);

    request_grant(requester, &(struct lapse_request_args){.extends = id, .justification = "the fix takes longer"},
                  extension_id);
    struct lapse_grant_view view;
    require_ok(lapse_get(requester, &(struct lapse_get_args){.grant_id = id}, TIMEOUT_MS, &view, &error));
    printf("get: %" PRIu32 " use, %s\n", view.grant.uses, view.extended_by[0] != '\0' ? "extended" : "not extended");
    lapse_grant_view_free(&view);

    print_change("complete", lapse_complete(requester, &end, TIMEOUT_MS, &change, &error), &change);

    struct lapse_grant_list list;
    require_ok(lapse_list(requester, &(struct lapse_list_args){.filter = {.resource = request.resource}}, TIMEOUT_MS,
                          &list, &error));
    printf("list: %zu grants\n", list.n_grants);
    lapse_grant_list_free(&list);

    lapse_client_free(enforcer);
    lapse_client_free(approver);
    lapse_client_free(requester);
    return 0;
}
