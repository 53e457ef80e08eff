/* Each request on the stream receives one response. Both versions of the protocol have the same messages, so they share
 * these functions.
 *
 * Messages are encoded and decoded with base/wire.h, because descriptors are too large for a bounded struct. The field
 * numbers are those of reflection.proto. */
#include "proto/api/reflection.h"

#include "base/arrays.h"
#include "base/check.h"
#include "base/wire.h"
#include "proto/api/descriptors_index.h"

enum {
    REQUEST_FILE_BY_FILENAME = 3,
    REQUEST_FILE_CONTAINING_SYMBOL = 4,
    REQUEST_FILE_CONTAINING_EXTENSION = 5,
    REQUEST_ALL_EXTENSION_NUMBERS = 6,
    REQUEST_LIST_SERVICES = 7,

    RESPONSE_VALID_HOST = 1,
    RESPONSE_ORIGINAL_REQUEST = 2,
    RESPONSE_FILE_DESCRIPTOR = 4,
    RESPONSE_LIST_SERVICES = 6,
    RESPONSE_ERROR = 7,

    REQUEST_HOST = 1,
    FILE_DESCRIPTOR_PROTO = 1,
    LIST_SERVICE = 1,
    SERVICE_NAME = 1,
    ERROR_CODE = 1,
    ERROR_MESSAGE = 2,
};

/* Upper bound on the number of files that this build serves. A test checks it. */
#define FILES_MAX 32

struct query {
    struct slice host;
    uint32_t kind; /* A REQUEST_ constant; 0 if none was set. */
    struct slice argument;
};

static lapse_result parse_request(struct slice request, struct query *query, struct lapse_error *error)
{
    struct wire_reader reader = wire_reader(request);
    struct wire_field field;
    *query = (struct query){0};
    while (wire_next(&reader, &field)) {
        if (field.type != WIRE_BYTES)
            continue;
        if (field.number == REQUEST_HOST)
            query->host = field.bytes;
        /* If several members of the oneof are present, the last one wins. */
        if (field.number >= REQUEST_FILE_BY_FILENAME && field.number <= REQUEST_LIST_SERVICES) {
            query->kind = field.number;
            query->argument = field.bytes;
        }
    }
    if (reader.failed)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the message is not a valid ServerReflectionRequest");
    return lapse_ok();
}

static void put_error(struct wire_writer *writer, enum lapse_code code, const char *message)
{
    size_t mark = wire_begin(writer, RESPONSE_ERROR);
    wire_put_uint(writer, ERROR_CODE, code);
    wire_put_bytes(writer, ERROR_MESSAGE, slice_str(message));
    wire_end(writer, mark);
}

static bool is_among(const struct descriptor_file *files, size_t n, struct slice name)
{
    for (size_t i = 0; i < n; i++)
        if (slice_equal(files[i].name, name))
            return true;
    return false;
}

/* Stores the file, followed by each of its transitive imports once, in `files`. Returns their number. */
static size_t collect_imports(struct descriptor_file file, struct descriptor_file files[FILES_MAX])
{
    size_t n = 0;
    files[n++] = file;
    for (size_t i = 0; i < n; i++) {
        struct slice name;
        for (size_t import = 0; descriptor_import(&files[i], import, &name); import++) {
            if (is_among(files, n, name))
                continue;
            CHECK(n < FILES_MAX);
            bool found = descriptor_file_by_name(name, &files[n]);
            CHECK(found); /* The build runs protoc with --include_imports. */
            n++;
        }
    }
    return n;
}

static void put_files(struct wire_writer *writer, const struct descriptor_file *file)
{
    struct descriptor_file files[FILES_MAX];
    size_t n = collect_imports(*file, files);
    size_t mark = wire_begin(writer, RESPONSE_FILE_DESCRIPTOR);
    for (size_t i = 0; i < n; i++)
        wire_put_bytes(writer, FILE_DESCRIPTOR_PROTO, files[i].bytes);
    wire_end(writer, mark);
}

static void put_service(struct wire_writer *writer, struct slice package, struct slice service)
{
    char name[256];
    CHECK(package.len + 1 + service.len < sizeof name);
    size_t mark = wire_begin(writer, LIST_SERVICE);
    wire_put_bytes(writer, SERVICE_NAME, slice_join(package, '.', service, name));
    wire_end(writer, mark);
}

static void put_services(struct wire_writer *writer)
{
    struct descriptor_file file;
    struct slice service;
    size_t mark = wire_begin(writer, RESPONSE_LIST_SERVICES);
    for (size_t position = 0; descriptor_file_next(&position, &file);)
        for (size_t i = 0; descriptor_service(&file, i, &service); i++)
            put_service(writer, file.package, service);
    wire_end(writer, mark);
}

static void put_response(struct wire_writer *writer, const struct query *query)
{
    struct descriptor_file file;
    switch (query->kind) {
    case REQUEST_FILE_BY_FILENAME:
        if (descriptor_file_by_name(query->argument, &file))
            put_files(writer, &file);
        else
            put_error(writer, LAPSE_NOT_FOUND, "file not found: this server has no .proto file with that name");
        break;
    case REQUEST_FILE_CONTAINING_SYMBOL:
        if (descriptor_file_by_symbol(query->argument, &file))
            put_files(writer, &file);
        else
            put_error(writer, LAPSE_NOT_FOUND,
                      "symbol not found: this server has no service, method, message or enum with that name");
        break;
    case REQUEST_LIST_SERVICES:
        put_services(writer);
        break;
    case REQUEST_FILE_CONTAINING_EXTENSION:
    case REQUEST_ALL_EXTENSION_NUMBERS:
        put_error(writer, LAPSE_NOT_FOUND, "proto3 messages have no extensions");
        break;
    default:
        put_error(writer, LAPSE_UNIMPLEMENTED, "this server does not support this type of reflection request");
        break;
    }
}

lapse_result reflection_respond(struct slice request, struct buf *out, struct lapse_error *error)
{
    struct query query;
    lapse_result result = parse_request(request, &query, error);
    if (!lapse_is_ok(result))
        return result;
    struct wire_writer writer = wire_writer(out);
    wire_put_bytes(&writer, RESPONSE_VALID_HOST, query.host);
    wire_put_bytes(&writer, RESPONSE_ORIGINAL_REQUEST, request);
    put_response(&writer, &query);
    if (writer.failed)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "the response exceeds the maximum message size");
    return lapse_ok();
}

static void on_message(struct grpc_call *call, struct slice request)
{
    struct lapse_error error = {0};
    struct buf response;
    buf_init(&response, LIMIT_MESSAGE_OUT);
    lapse_result result = reflection_respond(request, &response, &error);
    if (!lapse_is_ok(result)) {
        grpc_call_finish(call, result.code, error.message);
    } else {
        struct blob *blob = blob_new(buf_slice(&response));
        /* The send queue fills up only if the client sends requests faster than it reads responses, as an attacker
         * would. */
        if (!grpc_call_send(call, blob))
            grpc_call_finish(call, LAPSE_RESOURCE_EXHAUSTED,
                             "too many unread responses; read them before you send more requests");
        blob_unref(blob);
    }
    buf_free(&response);
}

static void on_half_close(struct grpc_call *call)
{
    grpc_call_finish(call, LAPSE_OK, NULL);
}

#define REFLECTION_METHOD(version)                                                                                     \
    {.path = "/grpc.reflection." version ".ServerReflection/ServerReflectionInfo",                                     \
     .client_streams = true,                                                                                           \
     .on_message = on_message,                                                                                         \
     .on_half_close = on_half_close}

const struct grpc_method reflection_methods[REFLECTION_METHODS] = {REFLECTION_METHOD("v1"),
                                                                   REFLECTION_METHOD("v1alpha")};
