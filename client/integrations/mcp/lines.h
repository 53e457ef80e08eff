/* MCP over two file descriptors, with one message per line. It serves both the AI agent's standard streams and a
 * server's. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_LINES_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_LINES_H

#include <jansson.h>
#include <uv.h>

#include "base/bytes.h"

struct lines;

/* The loop invokes these. Each may call lines_close, after which no more callbacks follow. */
struct lines_callbacks {
    /* `line` is borrowed, has no newline, and is never empty. */
    void (*on_line)(void *arg, struct slice line);
    /* Called once when reading stops, because the peer has closed its side or a line is too long. */
    void (*on_end)(void *arg, const char *reason);
    /* Called just before bytes of a message with a `tag` are written. If it returns false, the message stays queued
     * until lines_withdraw is called. */
    bool (*may_write)(void *arg, void *tag);
    /* Called before each read, unless it is NULL. If it returns false, reading pauses until lines_drain or
     * lines_resume is called. */
    bool (*may_read)(void *arg);
};

/* Takes ownership of both descriptors, even on failure. Returns NULL if one is a regular file, which cannot be
 * polled. */
struct lines *lines_open(uv_loop_t *loop, int in, int out, size_t line_max, const struct lines_callbacks *callbacks,
                         void *arg);
/* Queues a message and writes as much as the peer accepts. Drops it and returns false if more than
 * LIMIT_MCP_AGENT_BYTES would be queued. */
bool lines_send(struct lines *lines, const json_t *message, void *tag);
/* Drops the message with this tag. Returns false if it was already written completely. A partly written message is cut
 * off so that it is not valid JSON. */
bool lines_withdraw(struct lines *lines, void *tag);
/* Resumes reading, and immediately reads what has arrived, as far as `may_read` allows. */
void lines_drain(struct lines *lines);
/* Like lines_drain, but does nothing unless `may_read` has paused reading. */
void lines_resume(struct lines *lines);
/* Closes the descriptors and drops queued messages. Accepts NULL. */
void lines_close(struct lines *lines);

#endif
