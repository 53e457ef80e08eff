/* Runs each test of a program as one process of the simulator's runtime (tests/sim/system/runtime/scheduler.h). A
 * program opts in with virtual_time_dep in its meson.build, and the tests need no changes.
 *
 * Threads, timers, sleeps and the connections of net/tls/tls.h then use virtual time, which passes only while all
 * threads are blocked. The seed determines the order of threads, the latencies and all random numbers. It is 1 unless
 * LAPSE_SEED is set, and a test must pass with every seed.
 *
 * A test needs real time if it uses sockets, TLS, fork, or threads that race without blocking. */
#include <limits.h>
#include <unistd.h>

#include "net/pki/pki.h"
#include "net/tls/tls.h"
#include "tests/sim/system/runtime/network.h"
#include "tests/sim/system/runtime/platform.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/unit/unit.h"

#pragma GCC diagnostic ignored "-Wunused-parameter" /* Replacements and callbacks have given signatures. */

#define TIMEOUT_S 600
#define SEGMENT_BYTES 65536

/* --- Sleeps, ports and certificates ------------------------------------------------------------------------------- */

WRAP(int, usleep, (useconds_t duration_us))
{
    thread_sleep(duration_us);
    return 0;
}

WRAP(void, uv_sleep, (unsigned duration_ms))
{
    thread_sleep(duration_ms * MILLISECOND);
}

WRAP(uint16_t, reserve_port, (void))
{
    static uint16_t port = 7400;
    return port++;
}

/* The simulated network has no encryption. There is no CA, and a certificate file contains only its principal. */
WRAP(lapse_result, pki_init,
     (const char *dir, const char *domain, uint32_t days, const char *passphrase, struct lapse_error *error))
{
    return lapse_ok();
}

WRAP(lapse_result, pki_issue, (const char *dir, const struct pki_request *request, struct lapse_error *error))
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s.pem", dir, request->name);
    FILE *file = fopen(path, "we");
    expect(file != NULL && fprintf(file, "spiffe://" TRUST_DOMAIN "/%s", request->principal) > 0 && fclose(file) == 0);
    return lapse_ok();
}

WRAP(lapse_result, tls_identity_load,
     (const struct tls_files *files, struct tls_identity **identity, struct lapse_error *error))
{
    char principal[256];
    FILE *file = fopen(files->certificate, "re");
    expect(file != NULL && fgets(principal, sizeof principal, file) != NULL && fclose(file) == 0);
    return __real_tls_identity_load(&(struct tls_files){principal, "", ""}, identity, error);
}

WRAP(lapse_result, tls_identity_renew,
     (const struct tls_files *files, enum tls_use use, struct tls_identity **identity, struct lapse_error *error))
{
    return *identity != NULL ? lapse_ok() : __wrap_tls_identity_load(files, identity, error);
}

/* --- The run ------------------------------------------------------------------------------------------------------ */

uint64_t unit_seed(void)
{
    const char *seed = getenv("LAPSE_SEED");
    return seed != NULL ? strtoull(seed, NULL, 10) : 1;
}

static struct process *process;
static void (*phase)(void), (*test_body)(void);

static void fail_on_timeout(void *arg, uint64_t tag)
{
    unit_failed(__FILE__, __LINE__, "timeout", " the test has not completed after %d s of virtual time", TIMEOUT_S);
}

static void run_phase(void *arg)
{
    phase();
    sim_stop();
}

/* Runs the simulation until `run` has returned in a new thread of the test's process. */
static void simulate(void (*run)(void))
{
    struct process *previous = process_enter(process);
    phase = run;
    (void)thread_spawn(run_phase, NULL);
    process_leave(previous);
    sim_run();
}

/* Criterion's macro Test calls the following three functions, which run .init, the test's body and .fini. */
WRAP(void, criterion_internal_test_setup, (void))
{
    sim_init(unit_seed(), -1);
    platform_init();
    network_set_segment_size(SEGMENT_BYTES);
    sim_after(TIMEOUT_S * SECOND, fail_on_timeout, NULL, 0);
    phase = __real_criterion_internal_test_setup;
    process = process_start(host_new("127.0.0.1", 0), "test", run_phase, NULL);
    sim_run();
}

static void run_body(void);

WRAP(void, criterion_internal_test_main, (void (*body)(void)))
{
    test_body = body;
    simulate(run_body);
}

static void run_body(void)
{
    __real_criterion_internal_test_main(test_body);
}

WRAP(void, criterion_internal_test_teardown, (void))
{
    simulate(__real_criterion_internal_test_teardown);
}
