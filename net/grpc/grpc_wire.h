/* Pure functions that parse and format gRPC header values: timeouts, status messages, content types and status
 * codes. */
#ifndef LAPSE_NET_GRPC_GRPC_WIRE_H
#define LAPSE_NET_GRPC_GRPC_WIRE_H

#include "base/bytes.h"

/* Size of a message's prefix, which consists of a compression flag and a big-endian length. */
#define GRPC_PREFIX_SIZE 5

/* Parses a grpc-timeout (1 to 8 digits and one of HMSmun) into milliseconds, rounded up. Returns false if it is
 * malformed. */
bool grpc_timeout_parse(struct slice text, int64_t *ms);
/* Size of a grpc-timeout. grpc_timeout_format writes `ms` (>= 0) in the finest unit that fits in 8 digits. It rounds
 * down, so that the server never waits longer than the client. */
#define GRPC_TIMEOUT_TEXT_SIZE 10
void grpc_timeout_format(int64_t ms, char text[GRPC_TIMEOUT_TEXT_SIZE]);

/* Percent-encodes the percent sign and all bytes that are not printable ASCII. The result is truncated at a character
 * boundary to fit in `size` bytes, including the NUL. Returns its length. */
size_t grpc_message_encode(const char *message, char *out, size_t size);
/* Decodes a received status message, truncated to fit in `size` bytes. Malformed escapes are copied unchanged. Control
 * characters and invalid UTF-8 become '?'. */
void grpc_message_decode(struct slice encoded, char *out, size_t size);

/* Parses a grpc-status. Returns false unless it is exactly one of "0" to "16". */
bool grpc_status_parse(struct slice text, enum lapse_code *code);

/* Returns true for application/grpc and application/grpc+proto, with or without parameters. */
bool grpc_content_type_is_ours(struct slice value);

/* Returns the status that a client reports for a response that is not gRPC (gRPC's doc/http-grpc-status-mapping.md). */
enum lapse_code grpc_code_of_http(unsigned status);
/* Returns the status that a client reports for a stream reset (gRPC's doc/PROTOCOL-HTTP2.md). */
enum lapse_code grpc_code_of_reset(uint32_t h2_error);

#endif
