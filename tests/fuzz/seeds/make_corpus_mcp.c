/* Seeds of fuzz_mcp: a message of each kind, and a stream. */
#include "base/check.h"
#include "tests/fuzz/seeds/make_corpus.h"

#define REQUEST(method, params) "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"" method "\",\"params\":{" params "}}"

void seed_mcp(void)
{
    static const char *const seeds[][2] = {
        {"call", REQUEST("tools/call", "\"name\":\"drop_db\",\"arguments\":{\"a\":[1,0.1,null,\"\\u0000\"]}")},
        {"mapped", REQUEST("tools/call", "\"name\":\"query\",\"arguments\":{\"table\":7,\"path\":\"/a/b c\"},"
                                         "\"uriTemplate\":\"db://h/%41/{id}\"")},
        {"read", REQUEST("resources/read", "\"uri\":\"test://plans\",\"_meta\":{"
                                           "\"io.modelcontextprotocol/protocolVersion\":\"2026-07-28\"}")},
        {"complete", REQUEST("completion/complete", "\"ref\":{\"type\":\"ref/prompt\",\"name\":\"x\"}")},
        {"cancel", "{\"jsonrpc\":\"2.0\",\"method\":\"notifications/cancelled\",\"params\":{\"requestId\":\"a\"}}"},
        {"result", "{\"jsonrpc\":\"2.0\",\"id\":\"a\",\"result\":{\"text\":\"\\ud83d\\ude00\\ud83d\",\"n\":1e3}}"},
        {"stream", "id: 1\ndata: \n\n: comment\r\nevent: message\rdata:{\"a\":\r\ndata: 1}\r\n\r\n"},
    };
    for (size_t i = 0; i < ARRAY_LEN(seeds); i++)
        seed_write("mcp", seeds[i][0], SEED_NO_PREFIX, slice_str(seeds[i][1]));
}
