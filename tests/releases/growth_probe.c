/* An application of liblapse, for test_library_growth.py. With NEXT_RELEASE, it uses the members that the test adds.
 *
 *   growth-probe use       Lists the grants and checks two accesses, and prints the results.
 *   growth-probe unknown   Sets an unknown member in each argument struct, and asserts that the library rejects it. */
#include <assert.h>
#include <err.h>
#include <lapse_guard.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TIMEOUT_MS 120000

/* The word that a later release uses first. */
#define LAST_WORD(object) (object).reserved[sizeof(object).reserved / sizeof(uint64_t) - 1]
#define ASSERT_REJECTED(object, call)                                                                                  \
    do {                                                                                                               \
        LAST_WORD(object) = LAST_WORD(error) = 1;                                                                      \
        assert((call).code == LAPSE_INVALID_ARGUMENT && strstr(error.message, "upgrade liblapse") != NULL);            \
        assert(LAST_WORD(error) == 0);                                                                                 \
        LAST_WORD(object) = 0;                                                                                         \
    } while (0)

static void on_terminate_session(void *arg, struct lapse_guard_session *session,
                                 const struct lapse_guard_termination *termination)
{
    (void)arg, (void)termination;
    lapse_guard_session_close(session, NULL);
}

static const char *const scope[] = {"db/*"};
static struct lapse_guard_options options = {
    .id = "growth", .scope = scope, .n_scope = 1, .lease_ms = 60000, .termination = LAPSE_TERMINATION_WHILE_RUNNING};
static struct lapse_guard_callbacks callbacks = {.on_terminate_session = on_terminate_session};
static struct lapse_guard_query query = {.subject = "user:dev1", .resource = "db/orders", .action = "read"};
static struct lapse_client *client;
static struct lapse_guard *guard;
static struct lapse_error error;

static void require(lapse_result result)
{
    if (!lapse_is_ok(result))
        errx(1, "%s", error.message);
}

static void open_guard(void)
{
    require(lapse_guard_open(&options, &callbacks, NULL, &guard, &error));
    require(lapse_guard_wait_ready(guard, TIMEOUT_MS, &error));
}

/* Reads grants from an array and from an embedded struct, and a member that follows the embedded struct. */
static void print_grants(void)
{
    struct lapse_grant_list list;
    require(lapse_list(client, &(struct lapse_list_args){.filter.resource = "db/*"}, TIMEOUT_MS, &list, &error));
    for (size_t i = 0; i < list.n_grants; i++) {
        struct lapse_grant_view view;
        memset(&view, 0xFF, sizeof view);
        require(lapse_get(client, &(struct lapse_get_args){.grant_id = list.grants[i].id}, TIMEOUT_MS, &view, &error));
        assert(strcmp(view.extended_by, "") == 0);
        printf("%s %s\n", view.grant.id, view.grant.resource);
#ifdef NEXT_RELEASE
        printf("change: %s\n", view.grant.change == NULL ? "unknown" : view.grant.change);
#endif
        lapse_grant_view_free(&view);
    }
    lapse_grant_list_free(&list);
}

static const char *check_access(void)
{
    struct lapse_guard_decision decision;
    memset(&decision, 0xFF, sizeof decision);
    const bool is_permitted = lapse_guard_check(guard, &query, &decision);
    assert(is_permitted == (strcmp(decision.verdict, "ALLOWS") == 0) && LAST_WORD(decision) == 0);
    return decision.verdict;
}

static void print_verdicts(void)
{
#ifdef NEXT_RELEASE
    options.added = true;
#endif
    open_guard();
    printf("read: %s\n", check_access());
    query.action = "drop";
    printf("drop: %s\n", check_access());
}

static void test_client_arguments(void)
{
    struct lapse_label labels[2] = {{0}};
    struct lapse_request_args request = {.labels = labels, .n_labels = 2};
    struct lapse_list_args list_args = {0};
    struct lapse_watch_options watch_options = {0};
    struct lapse_watch_callbacks watch_callbacks = {0};
    struct lapse_mutation mutation;
    struct lapse_grant_list list;
    struct lapse_watch *watch;
    ASSERT_REJECTED(options.client, lapse_client_new(&options.client, &client, &error));
    ASSERT_REJECTED(request, lapse_request(client, &request, TIMEOUT_MS, &mutation, &error));
    ASSERT_REJECTED(request.binding, lapse_request(client, &request, TIMEOUT_MS, &mutation, &error));
    ASSERT_REJECTED(labels[1], lapse_request(client, &request, TIMEOUT_MS, &mutation, &error));
    ASSERT_REJECTED(list_args.filter, lapse_list(client, &list_args, TIMEOUT_MS, &list, &error));
    ASSERT_REJECTED(watch_options.scope,
                    lapse_watch_start(client, &watch_options, &watch_callbacks, NULL, &watch, &error));
    ASSERT_REJECTED(watch_callbacks, lapse_watch_start(client, &watch_options, &watch_callbacks, NULL, &watch, &error));
}

static void close_new_session(const char *resource, const struct lapse_guard_session_result *result)
{
    struct lapse_guard_session_options begin = {.query = query};
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    begin.query.resource = resource;
    ASSERT_REJECTED(begin, lapse_guard_session_begin(guard, &begin, &decision, &session, &error));
    ASSERT_REJECTED(begin.query, lapse_guard_session_begin(guard, &begin, &decision, &session, &error));
    require(lapse_guard_session_begin(guard, &begin, &decision, &session, &error));
    assert(decision.permit);
    lapse_guard_session_close(session, result);
}

static void test_guard_arguments(void)
{
    static struct lapse_guard_location location = {.pattern = "db/*", .name = "db1"};
    struct lapse_guard_decision decision;
    options.locations = &location;
    options.n_locations = 1;
    ASSERT_REJECTED(options, lapse_guard_open(&options, &callbacks, NULL, &guard, &error));
    ASSERT_REJECTED(options.client, lapse_guard_open(&options, &callbacks, NULL, &guard, &error));
    ASSERT_REJECTED(callbacks, lapse_guard_open(&options, &callbacks, NULL, &guard, &error));
    ASSERT_REJECTED(location, lapse_guard_open(&options, &callbacks, NULL, &guard, &error));
    open_guard();

    close_new_session("db/orders", &(struct lapse_guard_session_result){0});
    close_new_session("db/member", &(struct lapse_guard_session_result){.reserved = {1}});
    close_new_session("db/outcome", &(struct lapse_guard_session_result){.tool_call_outcome = 100});

    assert(strcmp(check_access(), "ALLOWS") == 0);
    LAST_WORD(query) = 1;
    assert(strcmp(check_access(), "BAD_VALUE") == 0);
    require(lapse_guard_use(guard, &query, TIMEOUT_MS, &decision, &error));
    assert(!decision.permit);
}

int main(int argc, char **argv)
{
    if (argc != 2)
        errx(64, "usage: growth-probe use|unknown");
    options.client = (struct lapse_client_options){.endpoints = getenv("LAPSE_ENDPOINTS"),
                                                   .certificate = getenv("LAPSE_CERTIFICATE"),
                                                   .key = getenv("LAPSE_KEY"),
                                                   .ca_file = getenv("LAPSE_CA_FILE")};
    require(lapse_client_new(&options.client, &client, &error));
    if (strcmp(argv[1], "use") == 0) {
        print_grants();
        print_verdicts();
    } else {
        test_client_arguments();
        test_guard_arguments();
        /* The guard stays registered until the test has revoked the grants. */
        puts("ready");
        fflush(stdout);
        (void)getchar();
    }
    lapse_guard_close(guard);
    lapse_client_free(client);
    return 0;
}
