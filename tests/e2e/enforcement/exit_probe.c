/* exit-probe calls exit(3) while a guard and a client are open, as a server does after a fatal error.
 *
 *   exit-probe WHEN DELAY_US [openssl-first]
 *
 * WHEN is the origin of the call: "main" after the delay, a "signal" handler after the delay, or a "callback" of the
 * guard. With "openssl-first", the program uses OpenSSL before liblapse, and a further thread makes blocking calls.
 *
 * The program has an exit handler on each side of liblapse's handler, and one inside OpenSSL's cleanup. Each prints a
 * line. The exit code is EXIT_CODE, unless something fails. The LAPSE_* variables select the cluster. */
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "client/lib/include/lapse_guard.h"

#define EXIT_CODE 3
#define CALL_TIMEOUT_MS 600000
/* Time for which the process outlives OpenSSL's cleanup, so that a thread that still runs will notice it. */
#define LINGER_US 20000

static struct lapse_guard *guard;
static struct lapse_client *client;
static pthread_t caller;
static atomic_bool is_started;

/* Makes blocking calls until the library cancels one. */
static void *call_continuously(void *arg)
{
    const struct lapse_check_args args = {.subject = "user:dev1", .resource = "db/orders", .action = "read"};
    struct lapse_decision decision;
    struct lapse_error error;
    (void)arg;
    while (lapse_is_ok(lapse_check(client, &args, CALL_TIMEOUT_MS, &decision, &error)))
        lapse_decision_free(&decision);
    CHECK(error.code == LAPSE_CANCELLED);
    return NULL;
}

static void use_openssl(void)
{
    unsigned char byte;
    CHECK(RAND_bytes(&byte, 1) == 1);
}

/* Runs before liblapse's handler. */
static void run_first(void)
{
    use_openssl();
    puts("OpenSSL works");
}

static void report_cleanup(void)
{
    puts("OpenSSL is cleaned up");
}

/* Runs after OpenSSL's cleanup, like the destructor of a global object in C++. */
static void run_last(void)
{
    CHECK(usleep(LINGER_US) == 0);
    lapse_guard_close(guard);
    puts("the guard is closed");
}

/* Runs after liblapse's handler and before OpenSSL's, like a pool of threads that is shut down. */
static void join_caller(void)
{
    CHECK(pthread_join(caller, NULL) == 0);
    use_openssl();
    lapse_client_free(client);
    puts("the call is cancelled");
}

static void exit_from_signal(int number)
{
    (void)number;
    exit(EXIT_CODE);
}

static void exit_from_callback(void *arg, enum lapse_guard_state state, const char *message)
{
    (void)arg, (void)message;
    while (!is_started)
        (void)usleep(1000);
    if (state == LAPSE_GUARD_DECIDING)
        exit(EXIT_CODE);
}

int main(int argc, char **argv)
{
    CHECK(argc >= 3);
    const bool has_caller = argc > 3;
    const char *when = argv[1];
    char id[32];
    (void)snprintf(id, sizeof id, "exit-%d", (int)getpid());
    const struct lapse_guard_options options = {.client = {.endpoints = getenv("LAPSE_ENDPOINTS"),
                                                           .certificate = getenv("LAPSE_CERTIFICATE"),
                                                           .key = getenv("LAPSE_KEY"),
                                                           .ca_file = getenv("LAPSE_CA_FILE")},
                                                .id = id,
                                                .scope = (const char *const[]){"db/*"},
                                                .n_scope = 1,
                                                .check_only = true};
    const struct lapse_guard_callbacks callbacks = {.on_state =
                                                        strcmp(when, "callback") == 0 ? exit_from_callback : NULL};
    CHECK(atexit(run_last) == 0);
#if OPENSSL_VERSION_MAJOR >= 4 /* OpenSSL 4 has no exit handlers, so this one takes the place of its cleanup. */
    CHECK(atexit(report_cleanup) == 0);
#endif
    if (has_caller) {
        use_openssl();
        CHECK(atexit(join_caller) == 0);
        CHECK(lapse_is_ok(lapse_client_new(&options.client, &client, NULL)));
        CHECK(pthread_create(&caller, NULL, call_continuously, NULL) == 0);
    }
    CHECK(lapse_is_ok(lapse_guard_open(&options, &callbacks, NULL, &guard, NULL)));
#if OPENSSL_VERSION_MAJOR < 4
    CHECK(OPENSSL_atexit(report_cleanup) == 1);
#endif
    CHECK(atexit(run_first) == 0);
    is_started = true;

    CHECK(usleep((useconds_t)atoi(argv[2])) == 0);
    if (strcmp(when, "signal") == 0)
        CHECK(signal(SIGTERM, exit_from_signal) != SIG_ERR && raise(SIGTERM) == 0);
    while (callbacks.on_state != NULL)
        (void)pause();
    exit(EXIT_CODE);
}
