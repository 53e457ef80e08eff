#include "client/integrations/mcp/lines.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/queue.h>
#include <unistd.h>

#include "base/check.h"
#include "client/integrations/mcp/limits.h"
#include "client/integrations/mcp/message.h"

#define READ_BYTES (64u * 1024)
/* Number of reads that empty a full pipe, unless root has enlarged the pipe. */
#define DRAIN_READS 16

struct outgoing {
    TAILQ_ENTRY(outgoing) entry;
    struct buf text;
    size_t written;
    void *tag;
};

struct lines {
    uv_poll_t polls[2]; /* This member and the next two are indexed by STDIN_FILENO and STDOUT_FILENO. */
    int fds[2], flags[2];
    int n_polls;
    const struct lines_callbacks *callbacks;
    void *arg;
    struct buf in;
    size_t line_max;
    TAILQ_HEAD(, outgoing) out;
    size_t out_bytes;
    bool ended, closed, is_paused;
};

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static void finish_reading(struct lines *lines, const char *reason)
{
    lines->ended = true;
    (void)uv_poll_stop(&lines->polls[STDIN_FILENO]);
    lines->callbacks->on_end(lines->arg, reason);
}

/* Returns false if there is no more to read for now. */
static bool read_some(struct lines *lines)
{
    struct buf *in = &lines->in;
    if (lines->callbacks->may_read != NULL && !lines->callbacks->may_read(lines->arg)) {
        lines->is_paused = true;
        (void)uv_poll_stop(&lines->polls[STDIN_FILENO]);
        return false;
    }
    CHECK(lapse_is_ok(buf_reserve(in, READ_BYTES)));
    ssize_t n = read(lines->fds[STDIN_FILENO], in->data + in->len, READ_BYTES);
    if (n <= 0) {
        if (n == 0 || (errno != EAGAIN && errno != EINTR))
            finish_reading(lines, "the peer closed its output");
        return false;
    }
    size_t begin = 0, from = in->len;
    in->len += (size_t)n;
    for (uint8_t *newline; !lines->closed && (newline = memchr(in->data + from, '\n', in->len - from)) != NULL;
         begin = from) {
        from = (size_t)(newline - in->data) + 1;
        const size_t len = from - 1 - begin;
        if (len > lines->line_max)
            break;
        if (len > 1 || (len == 1 && in->data[begin] != '\r'))
            lines->callbacks->on_line(lines->arg, slice_of(in->data + begin, len));
    }
    buf_consume(in, begin);
    if (in->len > lines->line_max && !lines->closed)
        finish_reading(lines, "the peer sent a message that is too long");
    else if (in->len == 0 && begin > READ_BYTES)
        buf_free(in), buf_init(in, lines->line_max + READ_BYTES);
    return !lines->closed && !lines->ended;
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct lines *lines = poll->data;
    (void)events;
    (void)read_some(lines);
    if (status < 0 && !lines->closed && !lines->ended)
        finish_reading(lines, uv_strerror(status));
}

void lines_drain(struct lines *lines)
{
    lines->is_paused = false;
    if (!lines->ended)
        (void)uv_poll_start(&lines->polls[STDIN_FILENO], UV_READABLE, on_readable);
    for (int i = 0; i < DRAIN_READS && !lines->ended && read_some(lines); i++)
        continue;
}

void lines_resume(struct lines *lines)
{
    if (lines->is_paused)
        lines_drain(lines);
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static void drop_message(struct lines *lines, struct outgoing *message)
{
    TAILQ_REMOVE(&lines->out, message, entry);
    lines->out_bytes -= message->text.len;
    buf_free(&message->text);
    free(message);
}

static void on_writable(uv_poll_t *poll, int status, int events);

/* If the peer has closed its input, messages stay queued, because they were not written. */
static void write_some(struct lines *lines)
{
    struct outgoing *message;
    bool is_full = false;
    while ((message = TAILQ_FIRST(&lines->out)) != NULL &&
           (message->tag == NULL || lines->callbacks->may_write(lines->arg, message->tag))) {
        ssize_t n = write(lines->fds[STDOUT_FILENO], message->text.data + message->written,
                          message->text.len - message->written);
        if (n < 0) {
            is_full = errno == EAGAIN || errno == EINTR;
            break;
        }
        message->written += (size_t)n;
        if (message->written == message->text.len)
            drop_message(lines, message);
    }
    if (is_full)
        (void)uv_poll_start(&lines->polls[STDOUT_FILENO], UV_WRITABLE, on_writable);
    else
        (void)uv_poll_stop(&lines->polls[STDOUT_FILENO]);
}

static void on_writable(uv_poll_t *poll, int status, int events)
{
    (void)status, (void)events;
    write_some(poll->data);
}

bool lines_send(struct lines *lines, const json_t *message, void *tag)
{
    struct outgoing *queued = mem_calloc(1, sizeof *queued);
    queued->tag = tag;
    buf_init(&queued->text, LIMIT_MCP_AGENT_BYTES);
    bool fits = json_exact_write(message, &queued->text) && lapse_is_ok(buf_append(&queued->text, "\n", 1)) &&
                lines->out_bytes + queued->text.len <= LIMIT_MCP_AGENT_BYTES;
    TAILQ_INSERT_TAIL(&lines->out, queued, entry);
    lines->out_bytes += queued->text.len;
    if (!fits)
        drop_message(lines, queued);
    write_some(lines);
    return fits;
}

bool lines_withdraw(struct lines *lines, void *tag)
{
    struct outgoing *message;
    TAILQ_FOREACH (message, &lines->out, entry) {
        if (message->tag == tag)
            break;
    }
    if (message == NULL)
        return false;
    /* A message that lacks only its newline counts as written, because some servers accept a last line without one. */
    const bool is_whole = message->written + 1 == message->text.len;
    if (message->written == 0) {
        drop_message(lines, message);
    } else {
        lines->out_bytes -= message->text.len - (message->written + 1);
        message->text.len = message->written + 1;
        message->text.data[message->written] = '\n';
        message->tag = NULL;
    }
    write_some(lines);
    return !is_whole;
}

/* --- Opening and closing ------------------------------------------------------------------------------------------ */

static void on_closed(uv_handle_t *poll)
{
    struct lines *lines = poll->data;
    if (--lines->n_polls > 0)
        return;
    buf_free(&lines->in);
    free(lines);
}

struct lines *lines_open(uv_loop_t *loop, int in, int out, size_t line_max, const struct lines_callbacks *callbacks,
                         void *arg)
{
    struct lines *lines = mem_alloc(sizeof *lines);
    *lines = (struct lines){.fds = {in, out},
                            .flags = {fcntl(in, F_GETFL), fcntl(out, F_GETFL)},
                            .callbacks = callbacks,
                            .arg = arg,
                            .line_max = line_max};
    buf_init(&lines->in, line_max + READ_BYTES);
    TAILQ_INIT(&lines->out);
    while (lines->n_polls < 2 && uv_poll_init(loop, &lines->polls[lines->n_polls], lines->fds[lines->n_polls]) == 0)
        lines->polls[lines->n_polls++].data = lines;
    if (lines->n_polls == 2 && uv_poll_start(&lines->polls[STDIN_FILENO], UV_READABLE, on_readable) == 0)
        return lines;
    lines_close(lines);
    return NULL;
}

void lines_close(struct lines *lines)
{
    if (lines == NULL)
        return;
    lines->closed = true;
    while (!TAILQ_EMPTY(&lines->out))
        drop_message(lines, TAILQ_FIRST(&lines->out));
    for (int i = 0; i < 2; i++) {
        if (i < lines->n_polls)
            uv_close((uv_handle_t *)&lines->polls[i], on_closed);
        /* Restore the descriptor's flags, because a shell may share the terminal with this process. */
        (void)fcntl(lines->fds[i], F_SETFL, lines->flags[i]);
        (void)close(lines->fds[i]);
    }
    if (lines->n_polls == 0)
        free(lines);
}
