#include "client/integrations/proxy/login_probe.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/proxy/shared_role.h"

/* Minimum pause between two probes, which limits the logins that a failing user can cause. */
#define PROBE_PAUSE_MS 5000
/* Time after which a role whose settings are being reset counts as unavailable. */
#define RESET_TIMEOUT_MS 10000

enum probe_state { PROBE_IDLE, PROBE_RUNNING, PROBE_FINISHED };

struct probe_result {
    enum point_service service;
    char problem[POINT_PROBLEM_SIZE];
};

struct login_probe {
    struct worker_job job;
    /* The worker owns `database` and `found` while the state is PROBE_RUNNING. */
    _Atomic(enum probe_state) state;
    struct proxy_database database;
    struct probe_result found, last;
    _Atomic(bool) is_requested;
    int64_t due_ms;
};

struct login_probe *login_probe_new(void)
{
    return mem_calloc(1, sizeof(struct login_probe));
}

void login_probe_free(struct login_probe *probe)
{
    free(probe);
}

void login_probe_request(struct login_probe *probe)
{
    probe->is_requested = true;
}

/* Runs on a worker. */
static void probe_roles(struct worker_job *job)
{
    struct login_probe *probe = CONTAINER_OF(job, struct login_probe, job);
    const struct proxy_database *database = &probe->database;
    uint32_t n_failed = 0;
    probe->found = (struct probe_result){.service = POINT_SERVES};
    for (uint32_t i = 0; i < database->n_roles; i++) {
        const struct server_login login = {
            .role = database->roles[i].name, .application = "lapse proxy: readiness", .for_people = true};
        struct shared_role_session session;
        struct lapse_error error;
        PGconn *connection = NULL;
        if (!lapse_is_ok(shared_role_log_in(database, &login, RESET_TIMEOUT_MS, &connection, &session, &error)) &&
            n_failed++ == 0)
            cstr_append(probe->found.problem, sizeof probe->found.problem, "cannot log in as %s: %s", login.role,
                        error.message);
        PQfinish(connection);
        if (database->has_session_roles)
            shared_role_request_cleanup(database, login.role);
    }
    if (n_failed > 0)
        probe->found.service = n_failed == database->n_roles ? POINT_SERVES_NOTHING : POINT_SERVES_PARTLY;
    probe->state = PROBE_FINISHED;
}

void login_probe_tick(struct login_probe *probe, const struct proxy_database *database, struct worker_pool *pool)
{
    if (probe->state == PROBE_FINISHED) {
        probe->last = probe->found;
        probe->due_ms = clock_boot_ms() + PROBE_PAUSE_MS;
        probe->state = PROBE_IDLE;
    }
    const bool is_needed = probe->is_requested || probe->last.service != POINT_SERVES;
    if (probe->state != PROBE_IDLE || !is_needed || clock_boot_ms() < probe->due_ms)
        return;
    probe->database = *database;
    probe->job.run = probe_roles;
    probe->state = PROBE_RUNNING;
    if (worker_pool_submit(pool, &probe->job))
        probe->is_requested = false;
    else
        probe->state = PROBE_IDLE;
}

enum point_service login_probe_get_result(const struct login_probe *probe, const char **problem)
{
    *problem = probe->last.problem;
    return probe->last.service;
}
