/* The next release of lapsed, for the test of rolling upgrades: Cluster.Note sends the command NOTE. */
#include "node/api/service_parse.h"
#include "node/api/services.h"
#include "proto/api/schema_index.h"
#include "proto/lapse/v1/cluster.pb.h"
#include "tests/next/next.h"

const struct grpc_method *__real_service_cluster_methods(size_t *n);
const struct grpc_method *__wrap_service_cluster_methods(size_t *n);
const struct schema_method *__real_schema_find_method(struct slice path);
const struct schema_method *__wrap_schema_find_method(struct slice path);

static lapse_result prepare_note(const struct unary_request *request, struct core_call *call, struct lapse_error *error)
{
    (void)request;
    struct command command = {.type = (enum command_type)NEXT_NUMBER, .unlock.name = slice_str("noted")};
    return parse_command(call, &command, "", NULL, error);
}

static const struct grpc_method note = UNARY_METHOD("/lapse.v1.Cluster/Note", StatusRequest, CORE_COMMIT, prepare_note);

const struct grpc_method *__wrap_service_cluster_methods(size_t *n)
{
    static struct grpc_method methods[64];
    const struct grpc_method *released = __real_service_cluster_methods(n);
    CHECK(*n < ARRAY_LEN(methods));
    for (size_t i = 0; i < *n; i++)
        methods[i] = released[i];
    methods[(*n)++] = note;
    return methods;
}

/* The edge normalizes each write by its schema. Cluster.Note has the request type of Cluster.Status. */
const struct schema_method *__wrap_schema_find_method(struct slice path)
{
    const bool is_note = slice_equal(path, slice_str(note.path));
    return __real_schema_find_method(is_note ? slice_str("/lapse.v1.Cluster/Status") : path);
}
