/* The next release of lapsed, for the test of rolling upgrades: Cluster.Note sends the command NOTE. */
#include "node/api/service_parse.h"
#include "node/api/services.h"
#include "proto/api/schema_index.h"
#include "proto/lapse/v1/cluster.pb.h"
#include "tests/next/next.h"

lapse_result __real_edge_open(uv_loop_t *loop, const struct edge_options *options, struct edge **edge,
                              struct lapse_error *error);
lapse_result __wrap_edge_open(uv_loop_t *loop, const struct edge_options *options, struct edge **edge,
                              struct lapse_error *error);
const struct schema_method *__real_schema_find_method(struct slice path);
const struct schema_method *__wrap_schema_find_method(struct slice path);

static lapse_result prepare_note(const struct unary_request *request, struct core_call *call, struct lapse_error *error)
{
    (void)request;
    struct command command = {.type = (enum command_type)NEXT_NUMBER, .unlock.name = slice_str("noted")};
    return parse_command(call, &command, "", NULL, error);
}

static const struct grpc_method note = UNARY_METHOD("/lapse.v1.Cluster/Note", StatusRequest, CORE_COMMIT, prepare_note);

lapse_result __wrap_edge_open(uv_loop_t *loop, const struct edge_options *options, struct edge **edge,
                              struct lapse_error *error)
{
    const struct edge_service *services[16] = {&(struct edge_service){&note, 1}};
    struct edge_options extended = *options;
    CHECK(options->n_services < ARRAY_LEN(services));
    for (size_t i = 0; i < options->n_services; i++)
        services[i + 1] = options->services[i];
    extended.services = services;
    extended.n_services++;
    return __real_edge_open(loop, &extended, edge, error);
}

/* The edge normalizes each write by its schema. Cluster.Note has the request type of Cluster.Status. */
const struct schema_method *__wrap_schema_find_method(struct slice path)
{
    const bool is_note = slice_equal(path, slice_str(note.path));
    return __real_schema_find_method(is_note ? slice_str("/lapse.v1.Cluster/Status") : path);
}
