/* Seeds of fuzz_mcp: a message of each kind, and a stream. Seeds of fuzz_mcp_http: valid and invalid HTTP.
 * Seeds of fuzz_mcp_gateway: conversations, for each kind of server. */
#include <stdio.h>

#include "base/check.h"
#include "tests/fuzz/seeds/seed_writer.h"

#define REQUEST(method, params) "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"" method "\",\"params\":{" params "}}"
#define GET(path) "GET " path " HTTP/1.1\r\nHost: a\r\n\r\n"
#define POST "POST /mcp HTTP/1.1\r\n"
#define CHUNKED "Transfer-Encoding: chunked\r\n\r\n"
#define CHUNKS "2\r\n{}\r\n0\r\n\r\n"
#define X64 "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
/* The first 16,380 bytes of a head. The target expands each byte 0xFF to 4000 letters. */
#define LONG_HEAD POST "A: \xFF\xFF\r\nB\xFF: \xFF" X64 X64 X64 X64 X64 "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"

static void seed_mcp_http(void)
{
    static const char *const seeds[][2] = {
        {"pipeline", POST "A: 1\r\na:\r\nContent-Length: 2 \r\n\r\n{}" GET("/events") "HEAD /mcp?a HTTP/1.1\r\n\r\n"},
        {"chunked", POST "Expect: 100-continue\r\n" CHUNKED "A;x=y\r\n\r\n0\r\n\r\n{}\n\r\n" CHUNKS GET("/mcp")},
        {"upgrade", POST "Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 2\r\n\r\n{}" GET("/mcp")},
        {"close", POST "Connection: close\r\n\r\n" GET("/mcp")},
        {"rejected", "POST /rejected HTTP/1.1\r\n" CHUNKED CHUNKS GET("/mcp")},
        {"waiting", GET("/waiting") GET("/mcp")},
        {"streaming", GET("/streaming") GET("/mcp")},
        {"unread", GET("/unread") GET("/mcp")},
        {"long-body", POST CHUNKED "fa0\r\n\xFF\r\n" CHUNKS GET("/mcp")},
        {"longest-head", LONG_HEAD "\r\n\r\n" GET("/mcp")},
        {"bad-long-head", LONG_HEAD "x\r\n\r\n" GET("/mcp")},
        {"bad-early-close", POST "Content-Length: 3\r\n\r\n{}"},
        {"bad-connect", "CONNECT a:1 HTTP/1.1\r\n\r\n" GET("/mcp")},
        {"bad-length-and-chunks", POST "Content-Length: 2\r\n" CHUNKED CHUNKS GET("/mcp")},
        {"bad-two-lengths", POST "Content-Length: 0\r\nContent-Length: 2\r\n\r\n{}" GET("/mcp")},
        {"bad-two-encodings", POST "Transfer-Encoding: gzip\r\n" CHUNKED CHUNKS GET("/mcp")},
        {"bad-space-in-name", POST "Content-Length : 2\r\n\r\n{}" GET("/mcp")},
        {"bad-folded-header", POST "A: 1\r\n Content-Length: 2\r\n\r\n" GET("/mcp")},
        {"bad-cr-in-header", POST "A:\rxContent-Length: 2\r\n\r\n{}" GET("/mcp")},
        {"bad-cr-after-head", POST "\rx" GET("/mcp")},
        {"bad-lf-in-extension", POST CHUNKED "2;\nxx\r\n{}\r\n0\r\n\r\n" GET("/mcp")},
        {"bad-chunk-size", POST CHUNKED "0\xE0\r\n\r\n" GET("/mcp")},
        {"bad-chunk-end", POST CHUNKED "2\r\n{}xx0\r\n\r\n" GET("/mcp")},
        {"bad-space-in-size", POST CHUNKED "0 1c\r\n\r\n" GET("/mcp")},
        {"bad-version", "GET /mcp H\r\nP/1.1\r\n\r\n" GET("/mcp")},
        {"bad-trailer", POST CHUNKED "0\r\nOrigin: a\r\n\r\n" GET("/mcp")},
    };
    for (size_t i = 0; i < ARRAY_LEN(seeds); i++)
        seed_write("mcp_http", seeds[i][0], 0, slice_str(seeds[i][1]));
}

/* Events of fuzz_mcp_gateway. */
#define EVENT(event, members) event "{\"jsonrpc\":\"2.0\"," members "}\n"
#define RESULT(id, members) EVENT("S00", "\"id\":" id ",\"result\":{" members "}")
#define VERSION "\"protocolVersion\":\"2025-11-25\""
#define HANDSHAKE "P00" REQUEST("initialize", VERSION) "\n" RESULT("1", VERSION ",\"capabilities\":{}")
#define META "\"_meta\":{\"io.modelcontextprotocol/protocolVersion\":\"2026-07-28\",\"progressToken\":1}"
#define CALL "P10" REQUEST("tools/call", "\"name\":\"a\",\"_meta\":{\"progressToken\":\"t\"}") "\n"
#define NEW_CALL "P18" REQUEST("tools/call", "\"name\":\"a\",\"arguments\":{\"b\":1.5}," META) "\n"
#define CANCEL(event, id) EVENT(event, "\"method\":\"notifications/cancelled\",\"params\":{\"requestId\":" id "}")

static void seed_mcp_gateway(void)
{
    static const char *const servers[] = {"url", "command", "relay"};
    /* clang-format off */
    static const char *const seeds[][2] = {
        {"call", HANDSHAKE EVENT("P00", "\"method\":\"notifications/initialized\"") "G20\n" CALL "A00\n"
                 EVENT("S00", "\"method\":\"notifications/progress\",\"params\":{\"progressToken\":2}")
                 EVENT("S00", "\"id\":\"q\",\"method\":\"elicitation/create\"") EVENT("P00", "\"id\":3,\"result\":{}")
                 RESULT("2", "\"content\":[]") "A00\nT07\nE01\nD00\n"},
        {"revoked", HANDSHAKE CALL "A00\nA00\n" EVENT("S00", "\"id\":2,\"error\":{\"code\":-32800}") "W00\nE00\n"
                    CALL "A00\nX10\nT07\nU01\n"},
        {"lookup", HANDSHAKE CALL "A02\n" RESULT("2", "\"tools\":[{\"name\":\"b\"}],\"nextCursor\":\"c\"")
                   RESULT("3", "\"tools\":[]") "A01\n" CALL "A02\nT05\nU00\n"},
        {"rounds", NEW_CALL "A00\n" RESULT("1", "\"resultType\":\"input_required\"") NEW_CALL
                   RESULT("2", "\"task\":{},\"ttlMs\":1")
                   "P28" REQUEST("subscriptions/listen", META ",\"notifications\":{}") "\nL01\nT01\n"},
        {"cancelled", HANDSHAKE "P10" REQUEST("tools/list", "") "\n" RESULT("2", "\"tools\":[]") "A00\n" CALL "A00\n"
                      EVENT("S00", "\"id\":7,\"method\":\"ping\"") CANCEL("S00", "7") CANCEL("P00", "1") "A00\nD00\n"},
    };
    /* clang-format on */
    for (size_t i = 0; i < ARRAY_LEN(seeds); i++)
        for (size_t server = 0; server < ARRAY_LEN(servers); server++) {
            char name[32];
            (void)snprintf(name, sizeof name, "%s-%s", seeds[i][0], servers[server]);
            seed_write("mcp_gateway", name, (int)server, slice_str(seeds[i][1]));
        }
}

void seed_all(void)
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
    seed_mcp_http();
    seed_mcp_gateway();
}
