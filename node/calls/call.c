/* Manages the memory that a call owns: its strings, its command and its response. Returns a completed call to its
 * owner. */
#include "node/calls/call.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/limits.h"

struct core_string {
    struct core_string *next;
    size_t len;
    uint8_t bytes[];
};

struct core_call *core_call_new(enum core_op op, const char *principal, int64_t timeout_ms)
{
    static const struct local_domain_set none;
    struct core_call *call = mem_calloc(1, sizeof *call);
    call->own = &none;
    call->op = op;
    call->timeout_ms = timeout_ms;
    call->deadline_us = INT64_MAX;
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
    memory_charge_set(&call->memory, 0);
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

static size_t measure_request(const struct core_call *call)
{
    size_t bytes = sizeof *call + call->write.command.capacity + call->guards.capacity;
    for (const struct core_string *text = call->strings; text != NULL; text = text->next)
        bytes += sizeof *text + text->len;
    return bytes;
}

void core_call_count_memory(struct core_call *call)
{
    memory_charge_set(&call->memory, measure_request(call) + call->response.capacity);
}

void core_call_limit_response(struct core_call *call)
{
    if (call->memory.account == NULL || call->response.len <= LIMIT_SMALL_RESPONSE_BYTES ||
        call->write.command.len > 0 || call->op == CORE_SCAN || call->op == CORE_SCAN_LOCKS)
        return;
    memory_charge_set(&call->memory, measure_request(call));
    if (!lapse_is_ok(memory_account_check(call->memory.account, &call->error)))
        buf_free(&call->response);
}

static void run_step(struct turn *turn)
{
    struct core_call *call = CONTAINER_OF(turn, struct core_call, turn);
    call->step(call);
}

void core_call_take_turn(struct core_call *call, struct turns *turns, core_step *step)
{
    CHECK(!turn_is_waiting(&call->turn));
    call->step = step;
    call->turn.run = run_step;
    turns_run(turns, call->turn_owner, &call->turn);
}

static void run_response(struct mail *mail)
{
    struct core_call *call = CONTAINER_OF(mail, struct core_call, mail);
    core_call_take_turn(call, call->reply_turns, call->on_response);
}

void core_call_return(struct core_call *call)
{
    core_call_limit_response(call);
    core_call_count_memory(call);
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
    text->len = len;
    call->strings = text;
    return text->bytes;
}

struct slice core_call_keep(struct core_call *call, struct slice string)
{
    if (string.len == 0)
        return slice_of(NULL, 0);
    return slice_of(memcpy(core_call_alloc(call, string.len), string.data, string.len), string.len);
}
