/* Runs a node's threads, and shuts them down in this order:
 *
 *   RUNNING  --stop, fatal-->  DRAINING: the edges drain, and leadership is transferred
 *            --all done----->  CLOSING: the core completes waiting calls and closes
 *                              --> the edges deliver these responses and close
 *                              --> the loops finish --> node_wait joins the threads
 *
 * The order matters, because both the edge and the core must exist until each call between them has completed. A
 * stalled disk would block the shutdown, so the process is forced to exit after at most EXIT_MS_MAX. */
#include "node/node.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/notify.h"
#include "base/thread.h"
#include "net/tls/kept_crls.h"
#include "node/api/services.h"
#include "node/certificates.h"
#include "node/edge/edge.h"
#include "node/http.h"
#include "node/limits.h"
#include "node/identity/login_port/login_port.h"
#include "node/identity/scim_port/scim_port.h"
#include "node/shared/forced_exit.h"
#include "proto/api/health.h"

/* Time that calls in progress get to complete after a stop is requested. */
#define GRACE_MS 2000
/* Time from a stop request after which the process exits even if a thread hangs. It is half of the time that service
 * managers wait before they kill a process. */
#define EXIT_MS_MAX 15000
#define SEED_TIMEOUT_MS 5000
#define SEED_RETRY_US 20000
/* A size that fits the names of all settings. */
#define NAMES_MAX 4096

struct node_edge {
    struct node *node;
    struct edge *edge;
    uv_loop_t *loop; /* Points to own_loop, or to the core's loop if there are no edge threads. */
    uv_loop_t own_loop;
    uv_thread_t thread;
    struct mail mail; /* Used to drain the edge, and then to close it. */
    struct mail drained;
};

struct node {
    struct config config;
    struct certificates certificates;
    struct admission *admission;
    struct core *core;
    uv_loop_t loop; /* The core's loop. */
    uv_thread_t thread;
    uv_async_t stop, reload;
    struct node_edge *edges;
    uint32_t n_edges;
    struct http_server *http;
    struct login_port *login;
    struct scim_port *scim;
    pthread_mutex_t lock; /* Protects the next two members. */
    bool over;            /* The handles `stop` and `reload` are closed. */
    struct config fresh;  /* The configuration for the next reload. */
    bool draining;
    uint32_t still_draining;
    struct lapse_error end; /* The fatal error, or LAPSE_OK for a requested stop. */
};

/* --- Shutdown ----------------------------------------------------------------------------------------------------- */

static void close_edge(struct mail *mail)
{
    struct node_edge *edge = CONTAINER_OF(mail, struct node_edge, mail);
    edge_close(edge->edge);
}

static void on_core_closed(void *arg)
{
    struct node *node = arg;
    for (uint32_t i = 0; i < node->n_edges; i++) {
        node->edges[i].mail.run = close_edge;
        mailbox_post_response(edge_mailbox(node->edges[i].edge), &node->edges[i].mail);
    }
    CHECK(pthread_mutex_lock(&node->lock) == 0);
    node->over = true;
    CHECK(pthread_mutex_unlock(&node->lock) == 0);
    uv_close((uv_handle_t *)&node->stop, NULL);
    uv_close((uv_handle_t *)&node->reload, NULL);
}

static void close_core(void *arg)
{
    struct node *node = arg;
    if (core_is_disk_stalled(node->core))
        forced_exit("the disk is stalled");
    core_close(node->core, on_core_closed, node);
}

/* Called on the core loop when an edge has drained or the leadership transfer has finished. */
static void on_drained(void *arg)
{
    struct node *node = arg;
    CHECK(node->still_draining > 0);
    if (--node->still_draining > 0)
        return;
    login_port_close(node->login);
    scim_port_close(node->scim);
    core_record_last_uses(node->core, close_core, node);
}

static void on_edge_drained_mail(struct mail *mail)
{
    on_drained(CONTAINER_OF(mail, struct node_edge, drained)->node);
}

static void on_edge_drained(void *arg)
{
    struct node_edge *edge = arg;
    edge->drained.run = on_edge_drained_mail;
    mailbox_post_response(core_mailbox(edge->node->core), &edge->drained);
}

static void drain_edge(struct mail *mail)
{
    struct node_edge *edge = CONTAINER_OF(mail, struct node_edge, mail);
    edge_drain(edge->edge, edge->node->end.code == LAPSE_OK ? GRACE_MS : 0, on_edge_drained, edge);
}

static void begin_shutdown(struct node *node)
{
    if (node->draining)
        return;
    node->draining = true;
    certificates_close(&node->certificates);
    node->still_draining = node->n_edges + 1;
    health_set(false);
    notify_stopping();
    for (uint32_t i = 0; i < node->n_edges; i++) {
        node->edges[i].mail.run = drain_edge;
        mailbox_post_response(edge_mailbox(node->edges[i].edge), &node->edges[i].mail);
    }
    core_step_down(node->core, on_drained, node);
}

static void on_stop(uv_async_t *stop)
{
    log_info("stopping");
    begin_shutdown(stop->data);
}

static void on_fatal(void *arg, const struct lapse_error *error)
{
    struct node *node = arg;
    node->end = *error;
    forced_exit_after(EXIT_MS_MAX);
    CHECK(uv_async_send(&node->stop) == 0);
}

/* --- Events and certificates -------------------------------------------------------------------------------------- */

static void on_events(void *arg)
{
    struct node *node = arg;
    for (uint32_t i = 0; i < node->n_edges; i++)
        edge_wake(node->edges[i].edge);
}

static const struct core_handler core_handler = {.on_events = on_events, .on_fatal = on_fatal};

/* A mail that passes a reloaded TLS identity to one edge. Several such mails may be in flight. */
struct reload {
    struct mail mail;
    struct edge *edge;
    struct tls_identity *identity;
};

static void set_edge_identity(struct mail *mail)
{
    struct reload *reload = CONTAINER_OF(mail, struct reload, mail);
    edge_set_identity(reload->edge, reload->identity);
    tls_identity_unref(reload->identity);
    free(reload);
}

static void on_renewed(void *arg, struct tls_identity *identity)
{
    struct node *node = arg;
    for (uint32_t i = 0; i < node->n_edges; i++) {
        struct reload *reload = mem_calloc(1, sizeof *reload);
        reload->mail.run = set_edge_identity;
        reload->edge = node->edges[i].edge;
        reload->identity = tls_identity_ref(identity);
        mailbox_post_response(edge_mailbox(node->edges[i].edge), &reload->mail);
    }
    core_set_identity(node->core, identity);
}

static void on_certificates_checked(void *arg, const char *error)
{
    const struct node *node = arg;
    certificate_monitor_set_error(core_certificates(node->core), CORE_NODE_CERTIFICATE, error);
}

static struct admission_limits limits_of(const struct config *config)
{
    return (struct admission_limits){.connections_max = config->connections_max,
                                     .connections_per_principal = config->connections_per_principal,
                                     .calls_per_principal = config->calls_per_principal,
                                     .requests_per_second = config->requests_per_second};
}

/* Applies a reloaded configuration. The edges also read `config`, but only settings that do not change. */
static void apply_config(struct node *node, const struct config *fresh)
{
    struct buf changed, held;
    buf_init(&changed, NAMES_MAX);
    buf_init(&held, NAMES_MAX);
    config_apply_live(&node->config, fresh, &changed, &held);
    const struct admission_limits limits = limits_of(&node->config);
    log_setup(node->config.log_level, node->config.log_format, STDERR_FILENO);
    admission_set_limits(node->admission, &limits);
    core_reload(node->core, fresh);
    login_port_reload(node->login);
    scim_port_reload(node->scim);
    log_info("configuration reloaded",
             LOG_SLICE("changed", changed.len > 0 ? slice_of(changed.data, changed.len) : slice_str("nothing")));
    if (held.len > 0)
        log_warn("these changed settings take effect only after this node is restarted",
                 LOG_SLICE("settings", slice_of(held.data, held.len)));
    buf_free(&changed);
    buf_free(&held);
}

static void on_reload(uv_async_t *reload)
{
    struct node *node = reload->data;
    struct config fresh;
    struct lapse_error error;
    if (node->draining)
        return;
    CHECK(pthread_mutex_lock(&node->lock) == 0);
    fresh = node->fresh;
    CHECK(pthread_mutex_unlock(&node->lock) == 0);
    if (lapse_is_ok(certificates_reload(&node->certificates, &fresh, &error)))
        apply_config(node, &fresh);
    else
        log_error("configuration not reloaded; nothing has changed", LOG_STR("error", error.message));
    notify_ready();
}

/* --- Startup ------------------------------------------------------------------------------------------------------ */

static lapse_result open_edge(struct node *node, uint32_t i, struct lapse_error *error)
{
    static const struct edge_service *const services[] = {&service_grants,  &service_watch,        &service_enforcement,
                                                          &service_cluster, &service_points,       &service_governance,
                                                          &service_audit,   &service_second_stream};
    struct node_edge *edge = &node->edges[i];
    const struct edge_options options = {.config = &node->config,
                                         .core = node->core,
                                         .identity = node->certificates.identity,
                                         .admission = node->admission,
                                         .services = services,
                                         .n_services = ARRAY_LEN(services),
                                         /* If the configured port is 0, the later edges use the port that the first
                                          * edge got. */
                                         .use = node->config.edge_threads <= 1 ? TLS_PORT_ALONE
                                                : i == 0                       ? TLS_PORT_FIRST
                                                                               : TLS_PORT_NEXT,
                                         .port = i == 0 ? node->config.client.port : edge_port(node->edges[0].edge)};
    edge->node = node;
    edge->loop = &node->loop;
    if (node->config.edge_threads > 0) {
        edge->loop = &edge->own_loop;
        CHECK(uv_loop_init(edge->loop) == 0);
    }
    return edge_open(edge->loop, &options, &edge->edge, error);
}

static lapse_result open_edges(struct node *node, struct lapse_error *error)
{
    const struct admission_limits limits = limits_of(&node->config);
    uint32_t n = node->config.edge_threads == 0 ? 1 : node->config.edge_threads;
    lapse_result result = lapse_ok();
    node->admission = admission_new(&limits);
    node->edges = mem_calloc(n, sizeof *node->edges);
    for (uint32_t i = 0; i < n && lapse_is_ok(result); i++)
        result = open_edge(node, i, error);
    node->n_edges = n;
    return result;
}

static void run_loop(uv_loop_t *loop)
{
    thread_set_short_time_slice();
    while (uv_run(loop, UV_RUN_DEFAULT) != 0)
        ;
    CHECK(uv_loop_close(loop) == 0);
}

static void run_core(void *arg)
{
    struct node *node = arg;
    thread_set_name("core");
    run_loop(&node->loop);
}

static void run_edge(void *arg)
{
    struct node_edge *edge = arg;
    char name[16];
    (void)snprintf(name, sizeof name, "edge-%u", (unsigned)(edge - edge->node->edges) + 1);
    thread_set_name(name);
    run_loop(edge->loop);
}

/* A failed start is not cleaned up, because the process exits with the error. */
lapse_result node_start(const struct config *config, struct node **out, struct lapse_error *error)
{
    struct node *node = mem_calloc(1, sizeof *node);
    node->config = *config;
    CHECK(uv_loop_init(&node->loop) == 0);
    CHECK(pthread_mutex_init(&node->lock, NULL) == 0);
    const struct certificates_handler handler = {.on_renewed = on_renewed, .on_checked = on_certificates_checked};
    lapse_result result = certificates_open(&node->certificates, &node->loop, &node->config, handler, node, error);
    if (lapse_is_ok(result))
        result =
            core_open(&node->loop, &node->config, node->certificates.identity, &core_handler, node, &node->core, error);
    if (lapse_is_ok(result)) {
        kept_crls_start_saving(); /* The core has locked the data directory. */
        result = open_edges(node, error);
    }
    if (lapse_is_ok(result) && config->http.host[0] != '\0')
        result = http_start(config->http.host, config->http.port, config_port_limit(config, LIMIT_HTTP_CONNECTIONS),
                            core_readiness(node->core), &node->http, error);
    if (lapse_is_ok(result) && config->login.host[0] != '\0')
        result = login_port_start(&node->loop, &node->config, node->core,
                                  tls_identity_domain(node->certificates.identity), &node->login, error);
    if (lapse_is_ok(result) && config->scim.host[0] != '\0')
        result = scim_port_start(&node->loop, &node->config, node->core, &node->scim, error);
    if (!lapse_is_ok(result))
        return result;
    CHECK(uv_async_init(&node->loop, &node->stop, on_stop) == 0);
    CHECK(uv_async_init(&node->loop, &node->reload, on_reload) == 0);
    node->stop.data = node->reload.data = node;
    *out = node;
    CHECK(uv_thread_create(&node->thread, run_core, node) == 0);
    for (uint32_t i = 0; i < node->n_edges && node->config.edge_threads > 0; i++)
        CHECK(uv_thread_create(&node->edges[i].thread, run_edge, &node->edges[i]) == 0);
    return lapse_ok();
}

void node_ports(const struct node *node, struct node_ports *ports)
{
    ports->client = edge_port(node->edges[0].edge);
    ports->peer = core_peer_port(node->core);
    ports->http = node->http != NULL ? http_port(node->http) : 0;
    ports->login = node->login != NULL ? login_port_number(node->login) : 0;
    ports->scim = node->scim != NULL ? scim_port_number(node->scim) : 0;
}

bool node_is_ready(const struct node *node)
{
    return core_readiness(node->core)->is_ready;
}

static void wake_unless_over(struct node *node, uv_async_t *handle)
{
    CHECK(pthread_mutex_lock(&node->lock) == 0);
    if (!node->over)
        CHECK(uv_async_send(handle) == 0);
    CHECK(pthread_mutex_unlock(&node->lock) == 0);
}

void node_stop(struct node *node)
{
    forced_exit_after(EXIT_MS_MAX);
    wake_unless_over(node, &node->stop);
}

void node_reload(struct node *node, const struct config *fresh)
{
    CHECK(pthread_mutex_lock(&node->lock) == 0);
    node->fresh = *fresh;
    CHECK(pthread_mutex_unlock(&node->lock) == 0);
    wake_unless_over(node, &node->reload);
}

lapse_result node_wait(struct node *node, struct lapse_error *error)
{
    CHECK(uv_thread_join(&node->thread) == 0);
    for (uint32_t i = 0; i < node->n_edges && node->config.edge_threads > 0; i++)
        CHECK(uv_thread_join(&node->edges[i].thread) == 0);
    http_stop(node->http);
    node->http = NULL;
    login_port_free(node->login);
    node->login = NULL;
    scim_port_free(node->scim);
    node->scim = NULL;
    if (node->end.code == LAPSE_OK)
        return lapse_ok();
    *error = node->end;
    return lapse_failed(node->end.code);
}

void node_free(struct node *node)
{
    if (node == NULL)
        return;
    for (uint32_t i = 0; i < node->n_edges; i++)
        edge_free(node->edges[i].edge);
    free(node->edges);
    core_free(node->core);
    admission_free(node->admission);
    certificates_free(&node->certificates);
    CHECK(pthread_mutex_destroy(&node->lock) == 0);
    free(node);
}

/* --- Seeding ------------------------------------------------------------------------------------------------------ */

struct seed {
    struct core_call *call;
    uv_sem_t done;
};

static void on_seeded(struct core_call *call)
{
    struct seed *seed = call->owner;
    uv_sem_post(&seed->done);
}

/* Encodes the command that assigns the roles in `binding` or, if `binding` is NULL, sets cluster time from this
 * machine's clock. The member is a SPIFFE ID, whose canonical form depends on the cluster's local domains. The command
 * is therefore refused, and built again, until the cluster has those domains. */
static void encode_seed(struct node *node, const struct role_binding *binding, struct core_call *call)
{
    struct local_domain_set own = {0};
    char canonical[LIMIT_PRINCIPAL];
    struct command command = {.type = COMMAND_SET_TIME,
                              .set_time = {.time_ms = clock_wall_ms(), .grants = TIME_GRANTS_KEEP}};
    core_copy_local_domains(node->core, &own);
    command.domains_revision = own.revision;
    if (binding != NULL) {
        command = (struct command){
            .type = COMMAND_SET_ROLES, .domains_revision = own.revision, .set_roles.roles = binding->roles};
        CHECK(lapse_is_ok(principal_canonical(binding->member, local_domains_list(&own), "member", canonical,
                                              &command.set_roles.member, NULL)));
    }
    CHECK(lapse_is_ok(command_encode(&command, &call->write.command)));
}

/* Submits the command once, as the cluster's first operator. That operator is known once the command INIT is
 * applied. */
static lapse_result seed_once(struct node *node, const struct role_binding *binding, struct lapse_error *error)
{
    struct seed seed = {.call = core_call_new(CORE_SEED_ROLES, "", SEED_TIMEOUT_MS)};
    CHECK(uv_sem_init(&seed.done, 0) == 0);
    encode_seed(node, binding, seed.call);
    seed.call->owner = &seed;
    seed.call->on_response = on_seeded;
    lapse_result result = lapse_failed(LAPSE_UNAVAILABLE);
    if (core_submit(node->core, seed.call)) {
        uv_sem_wait(&seed.done);
        *error = seed.call->error;
        result = lapse_failed(error->code);
    }
    core_call_free(seed.call);
    uv_sem_destroy(&seed.done);
    return result;
}

static lapse_result seed_role_binding(struct node *node, const struct role_binding *binding, struct lapse_error *error)
{
    int64_t until_ms = clock_boot_ms() + SEED_TIMEOUT_MS;
    lapse_result result = seed_once(node, binding, error);
    while (result.code == LAPSE_UNAVAILABLE && clock_boot_ms() < until_ms) {
        (void)usleep(SEED_RETRY_US);
        result = seed_once(node, binding, error);
    }
    return result;
}

lapse_result node_seed_roles(struct node *node, const char *member, uint32_t roles, struct lapse_error *error)
{
    const struct role_binding binding = {.member = slice_str(member), .roles = roles};
    return seed_role_binding(node, &binding, error);
}

lapse_result node_seed_time(struct node *node, struct lapse_error *error)
{
    lapse_result result = seed_role_binding(node, NULL, error);
    return result.code == LAPSE_FAILED_PRECONDITION ? lapse_ok() : result; /* The time is already correct. */
}
