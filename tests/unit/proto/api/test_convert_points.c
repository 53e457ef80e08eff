/* Messages about enforcement points and barriers: the servers' handwritten bytes must fit the schema. */
#include <inttypes.h>
#include <pb_encode.h>
#include <stdio.h>

#include "proto/lapse/v1/enforcement.pb.h"
#include "tests/unit/proto/api/convert_fixture.h"

TestSuite(convert_points, .init = convert_begin, .fini = convert_end);

struct listed {
    const void *messages;
    size_t n, size;
    const pb_msgdesc_t *type;
};

static bool write_listed(pb_ostream_t *stream, const pb_field_t *field, void *const *arg)
{
    const struct listed *listed = *arg;
    for (size_t i = 0; i < listed->n; i++)
        if (!pb_encode_tag_for_field(stream, field) ||
            !pb_encode_submessage(stream, listed->type, (const uint8_t *)listed->messages + i * listed->size))
            return false;
    return true;
}

static struct receipt some_receipt(lapse_v1_Receipt *message)
{
    struct receipt receipt = {.point = some_text(LIMIT_POINT_ID),
                              .instance = random_id(),
                              .level = 1 + (uint32_t)any(6),
                              .time_ms = number(),
                              .reason = text(LIMIT_RECEIPT_REASON),
                              .left_ms = (uint32_t)any(3000)};
    memset(message, 0, sizeof *message);
    FILL_TEXT(receipt.point, message->point);
    fill_bytes(&receipt.instance, message->instance.bytes, &message->instance.size);
    message->level = (lapse_v1_ReceiptLevel)receipt.level;
    message->time_ms = receipt.time_ms;
    FILL_TEXT(receipt.reason, message->reason);
    message->left_ms = receipt.left_ms;
    return receipt;
}

Test(convert_points, barriers_are_encoded_according_to_the_schema)
{
    const struct response_position position = {7, 300, 1767225600000};
    lapse_v1_Receipt messages[3];
    struct listed listed = {messages, 3, sizeof messages[0], lapse_v1_Receipt_fields};
    for (int i = 0; i < 100; i++) {
        struct barrier barrier = some_barrier();
        lapse_v1_GetBarrierResponse got = {.epoch = 7, .revision = 300, .has_barrier = true};
        fill_barrier(&barrier, &got.barrier);
        got.receipts = (pb_callback_t){.funcs.encode = write_listed, .arg = &listed};
        got.omitted = any(3);
        struct receipt receipts[3];
        for (size_t k = 0; k < 3; k++)
            receipts[k] = some_receipt(&messages[k]);

        expect(
            lapse_is_ok(PROTO_ENCODE(&by_hand, get_barrier_response, PROTO_POSITION(position), .barrier = &barrier)));
        for (size_t k = 0; k < 3; k++)
            expect(lapse_is_ok(
                PROTO_ENCODE_ITEM(&by_hand, receipt, API_FIELD_GET_BARRIER_RESPONSE_RECEIPTS, &receipts[k])));
        encode(lapse_v1_GetBarrierResponse_fields, &got);
        expect_same_bytes(PROTO_ENCODE(&by_hand, get_barrier_response, .omitted = got.omitted));

        const lapse_v1_BulkRevokeResponse matching = {.epoch = 7,
                                                      .revision = 300,
                                                      .time_ms = position.time_ms,
                                                      .has_barrier = true,
                                                      .barrier = got.barrier,
                                                      .replayed = true};
        encode(lapse_v1_BulkRevokeResponse_fields, &matching);
        expect_same_bytes(
            PROTO_ENCODE(&by_hand, bulk_revoke_response, PROTO_POINT(position), .barrier = &barrier, .replayed = true));
    }
}

Test(convert_points, points_are_encoded_according_to_the_schema)
{
    const struct response_position position = {7, 300, 0};
    for (int i = 0; i < 100; i++) {
        struct point point = some_point();
        lapse_v1_Point message = lapse_v1_Point_init_zero;
        struct listed listed = {&message, 1, sizeof message, lapse_v1_Point_fields};
        lapse_v1_ListPointsResponse list = {
            .epoch = 7, .revision = 300, .points = {.funcs.encode = write_listed, .arg = &listed}};
        fill_point(&point, &message);
        if (any(2))
            (void)snprintf(list.next_page_token, sizeof list.next_page_token, "%016" PRIx64 "%s", any(1000),
                           message.id);
        expect(lapse_is_ok(PROTO_ENCODE(&by_hand, list_points_response, PROTO_POSITION(position))));
        expect(lapse_is_ok(PROTO_ENCODE_ITEM(&by_hand, point, API_FIELD_LIST_POINTS_RESPONSE_POINTS, &point)));
        encode(lapse_v1_ListPointsResponse_fields, &list);
        expect_same_bytes(
            PROTO_ENCODE(&by_hand, list_points_response, .next_page_token = slice_str(list.next_page_token)));
    }
}
