#include "bench/lapse/sidecar.h"

#include <unistd.h>

#include "bench/lapse/cluster_internal.h"

#define TIMEOUT_S 60
#define STOP_TIMEOUT_MS 5000
#define POLL_MS 10
#define CONFIG_SIZE 4096

/* Reads the version from the output of `lapse --version`. */
static bool read_version(const char *log, char version[CLUSTER_TEXT_SIZE])
{
    FILE *file = fopen(log, "re");
    if (file == NULL)
        return false;
    const bool has_version = fscanf(file, "lapse %63s", version) == 1;
    fclose(file);
    return has_version;
}

lapse_result sidecar_find_program(const char *path, struct sidecar_program *program, struct lapse_error *error)
{
    char *const version[] = {program->path, (char *)"--version", NULL};
    char *const example[] = {program->path, (char *)"agent", (char *)"--example", NULL};
    char directory[PROCESS_PATH_SIZE];
    struct process process = {.name = "lapse"};
    const lapse_result result = directory_make(directory, error);
    if (!lapse_is_ok(result))
        return result;
    cstr_append(process.log, sizeof process.log, "%s/output", directory);
    const bool has_path = path != NULL ? slice_to_cstr(slice_str(path), program->path, sizeof program->path)
                                       : process_find_own("client", "lapse", program->path);
    const bool has_agent = has_path && lapse_is_ok(process_run(&process, version, NULL)) &&
                           read_version(process.log, program->version) &&
                           lapse_is_ok(process_run(&process, example, NULL));
    directory_remove(directory);
    if (has_agent)
        return result;
    return lapse_fail(
        error, LAPSE_NOT_FOUND,
        "cannot run \"%s agent\": install the package lapse-agent, or specify another command with --client",
        has_path ? program->path : "lapse");
}

/* Pauses between two polls of the agent. Fails if the wait that began at `start_ns` can no longer succeed. */
static lapse_result pause_polling(struct sidecar *sidecar, int64_t start_ns, struct lapse_error *error)
{
    if (bench_now_ns() - start_ns > TIMEOUT_S * BENCH_NS_PER_S)
        return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED,
                          "the agent %s is not ready after %d s: use --keep, and read its log", sidecar->process.name,
                          TIMEOUT_S);
    bench_pause_ms(POLL_MS);
    const lapse_result result = bench_check_interrupted(error);
    return lapse_is_ok(result) ? process_check(&sidecar->process, error) : result;
}

static lapse_result write_config(const char *directory, const char *name, const struct lapse_guard_options *options,
                                 uint16_t port, struct lapse_error *error)
{
    const struct lapse_client_options *client = &options->client;
    char text[CONFIG_SIZE] = "";
    cstr_append(text, sizeof text,
                "[cluster]\nendpoints = %s\ncertificate = %s\nkey = %s\nca-file = %s\n"
                "[http]\nlisten = 127.0.0.1:%u\nuids = %u\n"
                "[point]\nid = %s\nscope = %s\ntermination = sessions\nstate-directory = %s/%s\n",
                client->endpoints, client->certificate, client->key, client->ca_file, port, geteuid(), options->id,
                options->scope[0], directory, options->id);
    if (options->lease_ms != 0)
        cstr_append(text, sizeof text, "lease-ms = %u\n", options->lease_ms);
    return file_write(directory, name, slice_str(text), error);
}

lapse_result sidecar_start(struct sidecar *sidecar, const struct system *system, const struct sidecar_program *program,
                           const struct lapse_guard_options *options, void (*on_terminate)(void *connection),
                           struct lapse_error *error)
{
    struct process *process = &sidecar->process;
    char config[PROCESS_PATH_SIZE] = "";
    char *const args[] = {(char *)program->path, (char *)"agent", (char *)"--config", config, NULL};
    const int64_t start_ns = bench_now_ns();
    uint16_t port;
    cstr_append(process->name, sizeof process->name, "%s", options->id);
    cstr_append(process->log, sizeof process->log, "%s/%s.log", system->dir, options->id);
    cstr_append(config, sizeof config, "%s/%s.conf", system->dir, options->id);
    lapse_result result = ports_find(&port, 1, error);
    if (lapse_is_ok(result))
        result = write_config(system->dir, strrchr(config, '/') + 1, options, port, error);
    if (lapse_is_ok(result))
        result = process_start(process, args, NULL, NULL, error);
    while (lapse_is_ok(result) && (sidecar->subscriber = subscriber_open(port, on_terminate)) == NULL)
        result = pause_polling(sidecar, start_ns, error);
    if (!lapse_is_ok(result))
        process_kill(process);
    return result;
}

void sidecar_stop(struct sidecar *sidecar)
{
    process_end(&sidecar->process, STOP_TIMEOUT_MS);
    subscriber_free(sidecar->subscriber);
}

lapse_result sidecar_wait_revision(struct sidecar *sidecar, uint64_t revision, struct lapse_error *error)
{
    const int64_t start_ns = bench_now_ns();
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && !subscriber_has_revision(sidecar->subscriber, revision))
        result = pause_polling(sidecar, start_ns, error);
    return result;
}

uint32_t sidecar_count_at_node(struct system *system, uint32_t node)
{
    char token[1024] = "";
    const struct lapse_list_points_args args = {.page_token = token};
    struct lapse_point_list list;
    uint32_t n = 0;
    do {
        if (!lapse_is_ok(lapse_list_points(cluster_of(system)->admin, &args, CLUSTER_CALL_MS, &list, NULL)))
            return 0;
        for (size_t i = 0; i < list.n_points; i++)
            n += list.points[i].node_id == node;
        (void)snprintf(token, sizeof token, "%s", list.next_page_token);
        lapse_point_list_free(&list);
    } while (*token != '\0');
    return n;
}
