/* Manages the memory that a call owns: its strings, its command and its response. Returns a completed
 * call to its owner. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/core/core_internal.h"

struct core_string {
    struct core_string *next;
    uint8_t bytes[];
};

struct core_call *core_call_new(enum core_op op, const char *principal, int64_t timeout_ms)
{
    static const struct local_domain_set none;
    struct core_call *call = mem_calloc(1, sizeof *call);
    call->own = &none;
    call->op = op;
    call->timeout_ms = timeout_ms;
    (void)snprintf(call->principal, sizeof call->principal, "%s", principal);
    buf_init(&call->write.command, LIMIT_COMMAND_BYTES);
    buf_init(&call->response, LIMIT_MESSAGE_OUT);
    buf_init(&call->guards, CORE_GUARDS_BYTES_MAX);
    return call;
}

void core_call_free(struct core_call *call)
{
    if (call == NULL)
        return;
    buf_free(&call->write.command);
    buf_free(&call->response);
    buf_free(&call->guards);
    struct core_string *text = call->strings;
    while (text != NULL) {
        struct core_string *next = text->next;
        free(text);
        text = next;
    }
    free(call);
}

static void run_response(struct mail *mail)
{
    struct core_call *call = CONTAINER_OF(mail, struct core_call, mail);
    call->on_response(call);
}

void core_call_return(struct core_call *call)
{
    call->mail.run = run_response;
    if (call->reply_to == NULL)
        call->on_response(call);
    else
        mailbox_post_response(call->reply_to, &call->mail);
}

uint8_t *core_call_alloc(struct core_call *call, size_t len)
{
    struct core_string *text = mem_alloc(sizeof *text + len);
    text->next = call->strings;
    call->strings = text;
    return text->bytes;
}

struct slice core_call_keep(struct core_call *call, struct slice string)
{
    if (string.len == 0)
        return slice_of(NULL, 0);
    return slice_of(memcpy(core_call_alloc(call, string.len), string.data, string.len), string.len);
}
