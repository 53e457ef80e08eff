#include <stdlib.h>

#include "base/check.h"
#include "client/integrations/mcp/http_text.h"
#include "client/integrations/mcp/message.h"
#include "tests/unit/unit.h"

/* Returns the error code with which the message is rejected, or 0. In `text`, single quotes replace double quotes. */
static int parse_message(const char *text, struct mcp_message *message)
{
    char *copy = mem_strdup(text);
    for (char *at = copy; (at = strchr(at, '\'')) != NULL;)
        *at = '"';
    json_t *refusal = mcp_message_parse(slice_str(copy), message);
    int code = (int)json_integer_value(json_object_get(json_object_get(refusal, "error"), "code"));
    json_decref(refusal);
    free(copy);
    return code;
}

#define REQUEST(method, params) "{'jsonrpc':'2.0','id':1,'method':'" method "','params':{" params "}}"

Test(mcp_message, reads_and_tool_calls_are_checked_by_their_decoded_name)
{
    static const char *const cases[][2] = {
        {REQUEST("tools\\/call", "'name':'dr\\u006fp_db'"), "drop_db"},
        {REQUEST("prompts/get", "'name':'greeting','arguments':{'Name':'x'}"), "greeting"},
        {REQUEST("resources/read", "'uri':'test://plans'"), "test://plans"},
        {REQUEST("completion/complete", "'ref':{'type':'ref/resource','uri':'test://{x}'}"), "test://{x}"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct mcp_message message;
        expect_eq(parse_message(cases[i][0], &message), 0);
        expect_eq(message.treatment, MCP_GUARDED);
        expect_str_eq(message.name, cases[i][1]);
        mcp_message_free(&message);
    }
}

Test(mcp_message, ambiguous_messages_are_rejected)
{
    static const struct {
        const char *text;
        int code;
    } cases[] = {
        {"", MCP_PARSE_ERROR},
        {REQUEST("ping", "'a':01.5"), MCP_PARSE_ERROR},
        {REQUEST("ping", "'a':1.5.5"), MCP_PARSE_ERROR},
        {REQUEST("ping", "'a':1.e5"), MCP_PARSE_ERROR},
        {REQUEST("ping", "'a':1.5,'a':2.5"), MCP_PARSE_ERROR},
        {REQUEST("ping", "'a':'\xff"
                         "1'"),
         MCP_PARSE_ERROR},
        {REQUEST("tools/call", "'name':1.5"), MCP_INVALID_PARAMS},
        {"{'jsonrpc':'2.0','id':1.5,'method':'ping'}", MCP_INVALID_REQUEST},
        {REQUEST("ping", "") REQUEST("tools/call", "'name':'x'"), MCP_PARSE_ERROR},
        {REQUEST("tools/call", "'name':'x','arguments':{'a':1,'a':2}"), MCP_PARSE_ERROR},
        {REQUEST("tools/call", "'name\\u0000':'y','name':'x'"), MCP_PARSE_ERROR},
        {"[" REQUEST("ping", "") "]", MCP_INVALID_REQUEST},
        {"{'jsonrpc':'2.0','id':1,'method':'ping','Method':'tools/call'}", MCP_INVALID_REQUEST},
        {"{'jsonrpc':'2.0','id':1,'method':'ping','result':{}}", MCP_INVALID_REQUEST},
        {"{'jsonrpc':'2.0','id':1,'METHOD':'tools/call','result':{}}", MCP_INVALID_REQUEST},
        {"{'jsonrpc':'2.0','id':1,'result':{},'error':{}}", MCP_INVALID_REQUEST},
        {"{'jsonrpc':'2.0','id':null,'method':'tools/call'}", MCP_INVALID_REQUEST},
        {"{'jsonrpc':'2.0','id':1,'method':'tools/call','params':['x']}", MCP_INVALID_REQUEST},
        {"{'id':1,'method':'ping'}", MCP_INVALID_REQUEST},
        {REQUEST("ping\\u0000", ""), MCP_INVALID_REQUEST},
        {REQUEST("tools/call", ""), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':['x']"), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':'x\\r\\nHost: y'"), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':'x','argument\\u017f':{}"), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':'x','name arguments':1"), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':'x','arguments':'{}'"), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':'x','inputResponses':{'a':{'roots':[{'uri':'file:///'}]}}"), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':'x','inputResponses':{'a':{'action':'accept','Roots':[]}}"), MCP_INVALID_PARAMS},
        {REQUEST("tools/call", "'name':'x','inputResponses':[{'roots':[]}]"), MCP_INVALID_PARAMS},
        {REQUEST("completion/complete", "'ref':{'type':'ref/prompt','name':'x','uri':'y'}"), MCP_INVALID_PARAMS},
        {REQUEST("ping", "'_meta':{'io.modelcontextprotocol/protocolVersion':'2031-01-01'}"), MCP_UNSUPPORTED_VERSION}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct mcp_message message = {0};
        expect_eq(parse_message(cases[i].text, &message), cases[i].code, "%s", cases[i].text);
        expect(message.json == NULL);
    }
}

Test(mcp_message, a_server_may_send_unpaired_surrogates_and_numbers_beyond_64_bits)
{
    json_t *message = mcp_message_read(slice_str("{\"a\":\"\\ud83d\\ude00 \\\\ud83d \\ude00\\ud83d\"}"));
    expect_str_eq(json_string_value(json_object_get(message, "a")), "\U0001f600 \\ud83d \ufffd\ufffd");
    json_decref(message);
    message = mcp_message_read(slice_str("{\"a\":18446744073709551615}"));
    expect_not_null(json_object_get(message, "a"));
    json_decref(message);
    expect(mcp_message_read(slice_str("[{}]")) == NULL);
}

/* If the gateway rewrote 19.99 as a double, a server that reads numbers as decimals would receive
 * 19.989999999999998. */
Test(mcp_message, a_number_keeps_its_digits)
{
    static const char *const inputs[] = {
        "{\"a\":[19.99,{\"b\":0.1}],\"c\":7}", "{\"a\":[0.5,{\"b\":0.30000000000000004}]}",
        "{\"a\":1875924584784080993,\"b\":3,\"c\":18446744073709551557,\"d\":-9223372036854775809}",
        "{\"a\":[1.10,1e400,-0,-0.0,1E+2,0.1234567890123456789012345],\"1.50\\\"\":\"\\\\\",\"b\":\" 1.50\"}"};
    for (size_t i = 0; i < ARRAY_LEN(inputs); i++) {
        struct buf out;
        json_t *message = mcp_message_read(slice_str(inputs[i]));
        buf_init(&out, 200);
        expect(json_exact_write(message, &out) && slice_equal(buf_slice(&out), slice_str(inputs[i])), "%s", inputs[i]);
        buf_free(&out);
        json_decref(message);
    }
}

Test(mcp_message, events_keep_their_data_and_have_a_limit)
{
    struct event_reader reader;
    struct slice data,
        bytes = slice_str("id: 1\ndata: \n\n: hello\r\ndata:a\r\ndata:  b\r\rdata: c\n\ndata: 0123456789");
    event_reader_init(&reader, 15);
    expect(lapse_is_ok(event_reader_next(&reader, &bytes, &data)) && slice_equal(data, slice_str("a\n b")));
    expect(lapse_is_ok(event_reader_next(&reader, &bytes, &data)) && slice_equal(data, slice_str("c")));
    expect_eq(event_reader_next(&reader, &bytes, &data).code, LAPSE_RESOURCE_EXHAUSTED);
    buf_free(&reader.data);
}

Test(mcp_message, a_header_value_is_plain_or_uses_one_encoding)
{
    expect(header_value_is("=?base64?ZHJvcF9kYg==?=", "drop_db"));
    expect_not(header_value_is("=?base64?ZHJvcF9kYh==?=", "drop_db"));
    expect_not(header_value_is("=?base64?ZHJvcF9kYg==?=", "=?base64?ZHJvcF9kYg==?="));
    static const char *const values[][2] = {{"echo", "echo"}, {"\u00fc", "=?base64?w7w=?="}, {" a", "=?base64?IGE=?="}};
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        char *header = header_value_encode(values[i][0]);
        expect_str_eq(header, values[i][1]);
        free(header);
    }
}
