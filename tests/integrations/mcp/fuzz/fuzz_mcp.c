/* Fuzzes the messages that AI agents and servers send to the MCP gateway. An AI agent's message must be rejected with
 * an error, or be forwarded as one line that parses as the same call. A stream must yield the same events, however it
 * is split into chunks. */
#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "client/integrations/mcp/http_text.h"
#include "client/integrations/mcp/limits.h"
#include "client/integrations/mcp/mapping.h"
#include "client/integrations/mcp/message.h"
#include "proto/grant/grant.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_target(const struct mcp_target *target, bool is_entry)
{
    const struct slice resource = slice_str(target->resource);
    CHECK(lapse_is_ok(resource_validate(resource, is_entry && resource.len <= LIMIT_RESOURCE, NULL)));
    CHECK(resource_covers(slice_str("mcp/s/*"), resource));
}

/* Checks that the resource of any call or list entry is valid and is within this server's subtree. */
static void try_mapping(const json_t *params)
{
    static const struct mcp_mappings mappings = {
        2, {{"query", "${table}/rows/${path:path}", "read"}, {"move", "${from[]:path}\n${to:path}", "call"}}};
    struct mcp_target target;
    struct mcp_targets targets;
    for (enum mcp_kind kind = MCP_TOOL; kind <= MCP_RESOURCE; kind++) {
        if (mcp_target_of_entry(&mappings, "mcp/s", kind, params, &target))
            check_target(&target, true);
        const bool is_valid = lapse_is_ok(mcp_targets_of_call(&mappings, "mcp/s", kind, params, &targets, NULL));
        CHECK(!is_valid || targets.n > 0);
        for (uint32_t i = 0; is_valid && i < targets.n; i++)
            check_target(&targets.items[i], false);
        free(targets.items);
    }
}

static void try_agent(struct slice text)
{
    struct mcp_message first = {0}, second = {0};
    struct buf line;
    json_t *refusal = mcp_message_parse(text, &first);
    buf_init(&line, refusal != NULL ? LIMIT_MCP_HEAD_BYTES : first.weight);
    CHECK(json_exact_write(refusal != NULL ? refusal : first.json, &line));
    CHECK(memchr(line.data, '\n', line.len) == NULL);
    if (refusal == NULL) {
        try_mapping(first.params);
        CHECK(mcp_message_parse(buf_slice(&line), &second) == NULL);
        CHECK(json_equal(first.json, second.json) && first.form == second.form && first.treatment == second.treatment);
        CHECK((first.name != NULL) == (first.treatment == MCP_GUARDED));
        CHECK(first.name == NULL || (first.form == MCP_REQUEST && strcmp(first.name, second.name) == 0));
    } else {
        CHECK(json_is_string(json_object_get(json_object_get(refusal, "error"), "message")));
    }
    json_decref(refusal);
    mcp_message_free(&first);
    mcp_message_free(&second);
    buf_free(&line);
}

static void read_events(struct slice stream, size_t piece, struct buf *all)
{
    struct event_reader reader;
    struct slice data;
    event_reader_init(&reader, stream.len + 1);
    buf_init(all, 2 * stream.len + 1);
    for (size_t at = 0; at < stream.len; at += piece) {
        struct slice bytes = slice_of(stream.data + at, stream.len - at < piece ? stream.len - at : piece);
        while (bytes.len > 0) {
            CHECK(lapse_is_ok(event_reader_next(&reader, &bytes, &data)));
            if (data.len > 0)
                CHECK(lapse_is_ok(buf_append(all, data.data, data.len)) && lapse_is_ok(buf_append(all, "", 1)));
        }
    }
    buf_free(&reader.data);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf whole, pieces;
    const struct slice input = slice_of(data, size);
    try_agent(input);
    json_decref(mcp_message_read(input));
    read_events(input, size + 1, &whole);
    read_events(input, 1, &pieces);
    CHECK(slice_equal(buf_slice(&whole), buf_slice(&pieces)));
    buf_free(&whole);
    buf_free(&pieces);
    return 0;
}
