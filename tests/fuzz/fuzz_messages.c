/* Fuzzes the decoders of lapse.v1 and the conversions of their messages. The first byte selects the message type. An
 * accepted message must survive a round trip. */
#include <stdlib.h>

#include "base/check.h"
#include "proto/api/codec.h"
#include "proto/api/convert.h"
#include "proto/api/reflection.h"
#include "proto/lapse/v1/enforcement.pb.h"
#include "tests/fuzz/fuzz_messages.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void use_request(const lapse_v1_RequestRequest *message)
{
    struct command command;
    if (!lapse_is_ok(proto_request_borrow(message, &command, NULL)))
        return;
    for (uint32_t i = 1; i < command.request.terms.n_actions; i++)
        CHECK(slice_compare(command.request.terms.actions[i - 1], command.request.terms.actions[i]) < 0);
}

static void use_list(const lapse_v1_ListRequest *message)
{
    struct store_filter filter;
    if (message->has_filter && lapse_is_ok(proto_filter_borrow(&message->filter, &filter, NULL)))
        CHECK(filter.states < 1u << (GRANT_TIMED_OUT + 1));
}

static void use_roles(const lapse_v1_SetRolesRequest *message)
{
    uint32_t roles = 0;
    if (message->has_binding && lapse_is_ok(proto_roles_borrow(&message->binding, &roles, NULL)))
        CHECK(roles <= ROLE_ALL);
}

struct decoder {
    const pb_msgdesc_t *type;
    size_t size;
};

static const struct decoder decoders[FUZZ_MESSAGE_KINDS] = {
#define DECODER(name) [FUZZ_##name] = {lapse_v1_##name##_fields, sizeof(lapse_v1_##name)},
    FUZZ_MESSAGES(DECODER)
#undef DECODER
};

static void use_message(enum fuzz_message which, const void *message)
{
    if (which == FUZZ_RequestRequest)
        use_request(message);
    else if (which == FUZZ_ListRequest)
        use_list(message);
    else if (which == FUZZ_SetRolesRequest)
        use_roles(message);
}

/* Checks that the encoding of a decoded message is stable when it is decoded and encoded again. */
static void round_trip(const struct decoder *decoder, const void *message)
{
    struct buf once, twice;
    void *again = mem_calloc(1, decoder->size);
    buf_init(&once, LIMIT_MESSAGE_OUT);
    buf_init(&twice, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(proto_encode(decoder->type, message, &once)));
    CHECK(lapse_is_ok(proto_decode(decoder->type, buf_slice(&once), again, NULL)));
    CHECK(lapse_is_ok(proto_encode(decoder->type, again, &twice)));
    CHECK(slice_equal(buf_slice(&once), buf_slice(&twice)));
    buf_free(&once);
    buf_free(&twice);
    free(again);
}

static void try_decoder(enum fuzz_message which, struct slice bytes)
{
    const struct decoder *decoder = &decoders[which];
    void *message = mem_calloc(1, decoder->size); /* Decoding does not initialize callback fields. */
    struct lapse_error error = {0};
    if (lapse_is_ok(proto_decode(decoder->type, bytes, message, &error))) {
        round_trip(decoder, message);
        use_message(which, message);
    } else {
        CHECK(error.code == LAPSE_INVALID_ARGUMENT && error.message[0] != '\0');
    }
    free(message);
}

/* Runs the handwritten decoders. */
static void try_others(struct slice bytes)
{
    struct buf answer;
    buf_init(&answer, LIMIT_MESSAGE_OUT);
    (void)reflection_respond(bytes, &answer, NULL).code;
    buf_free(&answer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    /* With a separate copy of the input, the sanitizer detects a read past its end. */
    uint8_t *exact = mem_alloc(size - 1);
    memcpy(exact, data + 1, size - 1);
    enum fuzz_message which = (enum fuzz_message)(data[0] % FUZZ_MESSAGE_KINDS);
    if (which == FUZZ_OTHERS)
        try_others(slice_of(exact, size - 1));
    else
        try_decoder(which, slice_of(exact, size - 1));
    free(exact);
    return 0;
}
