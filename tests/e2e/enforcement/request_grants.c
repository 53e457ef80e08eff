/* request-grants requests many grants as one principal, at a small fraction of the CPU time that Python would need.
 *
 *   request-grants ENDPOINT CERTIFICATE KEY CA-FILE PREFIX COUNT DURATION-MS JUSTIFICATION
 *
 * Grant N has the resource PREFIX-N. The exit code is 0 if all requests have succeeded, and otherwise 1. */
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "client/lib/api.h"
#include "client/lib/call.h"

#define IN_FLIGHT 100
#define SUBJECTS 1000
#define TIMEOUT_MS 180000

static void exit_with_error(const struct lapse_error *error)
{
    fprintf(stderr, "request-grants: %s\n", error->message);
    _exit(EXIT_FAILURE);
}

static void on_response(void (*callback)(void), void *slots, const void *result, const struct lapse_error *error)
{
    (void)callback;
    if (result == NULL)
        exit_with_error(error);
    CHECK(sem_post(slots) == 0);
}

int main(int argc, char **argv)
{
    /* liblapse has no asynchronous form of lapse_request. */
    static const struct call_method method = {.path = "/lapse.v1.Grants/Request",
                                              .input = &schema_request_args,
                                              .output = &schema_mutation,
                                              .request_id_offset = offsetof(struct lapse_request_args, request_id)};
    static const char *const actions[] = {"read"};
    CHECK(argc == 9);
    const struct lapse_client_options options = {
        .endpoints = argv[1], .fixed_endpoints = true, .certificate = argv[2], .key = argv[3], .ca_file = argv[4]};
    char subject[32], resource[128];
    const struct lapse_request_args args = {.subject = subject,
                                            .resource = resource,
                                            .actions = actions,
                                            .n_actions = ARRAY_LEN(actions),
                                            .duration_ms = atoll(argv[7]),
                                            .justification = argv[8]};
    struct lapse_client *client;
    struct lapse_error error;
    sem_t slots;
    const struct call_callback callback = {.deliver = on_response, .arg = &slots};
    CHECK(sem_init(&slots, 0, IN_FLIGHT) == 0);
    if (!lapse_is_ok(lapse_client_new(&options, &client, &error)))
        exit_with_error(&error);
    for (int i = 0, count = atoi(argv[6]); i < count; i++) {
        (void)snprintf(subject, sizeof subject, "user:member%d", i % SUBJECTS);
        (void)snprintf(resource, sizeof resource, "%s-%d", argv[5], i);
        CHECK(sem_wait(&slots) == 0);
        if (!lapse_is_ok(call_start(client, &method, &args, TIMEOUT_MS, callback, NULL, &error)))
            exit_with_error(&error);
    }
    for (int i = 0; i < IN_FLIGHT; i++)
        CHECK(sem_wait(&slots) == 0);
    lapse_client_free(client);
    return EXIT_SUCCESS;
}
