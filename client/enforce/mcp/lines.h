/* MCP over two file descriptors: one message on each line. For the agent's standard input, and for a server's. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_LINES_H
#define LAPSE_CLIENT_ENFORCE_MCP_LINES_H

#include <jansson.h>
#include <uv.h>

#include "base/bytes.h"

struct lines;

/* From the loop; each may call lines_close, after which none comes. */
struct lines_callbacks {
    /* Without its newline, and never empty; borrowed. */
    void (*on_line)(void *arg, struct slice line);
    /* Nothing more is read, since the other side has closed, or a line is too long. Once. */
    void (*on_end)(void *arg, const char *why);
    /* Asked right before bytes of a message with a `tag` are written. False: they wait for lines_withdraw. */
    bool (*may_write)(void *arg, void *tag);
};

/* Takes over both descriptors, also when it fails. NULL: one of them is a plain file, which can't be waited for. */
struct lines *lines_open(uv_loop_t *loop, int in, int out, size_t line_max, const struct lines_callbacks *callbacks,
                         void *arg);
/* Writes at once what the other side takes. False: more than LIMIT_MCP_AGENT_BYTES would wait, so it was dropped. */
bool lines_send(struct lines *lines, const json_t *message, void *tag);
/* Drops the message with this tag. False: it was written whole. One that was written in part is ended so that it isn't
 * JSON. */
bool lines_withdraw(struct lines *lines, void *tag);
/* Reads what has arrived, now. */
void lines_drain(struct lines *lines);
/* Drops what waits. Accepts NULL. */
void lines_close(struct lines *lines);

#endif
