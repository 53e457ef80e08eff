#include "base/check.h"
#include "client/lib/postgres/pg_message.h"
#include "tests/unit/unit.h"

static struct pg_opening read_all(const struct buf *packet)
{
    struct pg_opening opening = {0};
    struct lapse_error error;
    size_t used = 0;
    expect(lapse_is_ok(pg_opening_read(buf_slice(packet), &opening, &used, &error)));
    expect_eq(used, packet->len);
    return opening;
}

Test(pg_message, a_startup_packet_is_read_as_it_was_written)
{
    const struct pg_parameter given[] = {{"user", "read"}, {"database", "db/prod/orders"}, {"options", ""}};
    struct pg_parameter found;
    struct buf packet;
    buf_init(&packet, PG_OPENING_MAX);
    expect(lapse_is_ok(pg_write_startup(&packet, given, ARRAY_LEN(given))));
    struct pg_opening opening = read_all(&packet);
    expect_eq(opening.kind, PG_STARTUP);
    for (size_t i = 0; i < ARRAY_LEN(given); i++) {
        expect(pg_parameter_next(&opening.parameters, &found));
        expect_str_eq(found.name, given[i].name);
        expect_str_eq(found.value, given[i].value);
    }
    expect_not(pg_parameter_next(&opening.parameters, &found));
    buf_free(&packet);
}

Test(pg_message, a_packet_that_is_not_complete_waits_for_the_rest)
{
    struct pg_opening opening;
    struct lapse_error error;
    struct buf packet;
    buf_init(&packet, 100);
    expect(lapse_is_ok(pg_write_cancel(&packet, 4711, 0xfeedbeef)));
    for (size_t len = 0; len < packet.len; len++) {
        size_t used = 1;
        expect(lapse_is_ok(pg_opening_read(slice_of(packet.data, len), &opening, &used, &error)));
        expect_eq(used, 0);
    }
    opening = read_all(&packet);
    expect_eq(opening.kind, PG_REQUEST_CANCEL);
    expect_eq(opening.pid, 4711);
    expect_eq(opening.secret, 0xfeedbeef);
    buf_free(&packet);
}

Test(pg_message, other_protocols_are_rejected)
{
    static const char *const wrong[] = {
        "GET / HTTP/1.1\r\n",             /* a length of a gigabyte */
        "\0\0\0\x07\0\3\0\0",             /* shorter than its own header */
        "\0\0\0\x09\0\2\0\0\0",           /* version 2 */
        "\0\0\0\x0c\0\3\0\0user",         /* no NUL */
        "\0\0\0\x0e\0\3\0\0user\0\0",     /* a name without its value */
        "\0\0\0\x0c\x04\xd2\x16\x2f....", /* a TLS request with trailing data */
    };
    static const size_t lengths[] = {16, 8, 9, 12, 14, 12};
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++) {
        struct pg_opening opening;
        struct lapse_error error;
        size_t used = 0;
        lapse_result result = pg_opening_read(slice_of(wrong[i], lengths[i]), &opening, &used, &error);
        expect(!lapse_is_ok(result) && error.code == LAPSE_INVALID_ARGUMENT, "%zu", i);
    }
}

Test(pg_message, an_error_response_has_its_fields)
{
    static const char expected[] = "E\0\0\0\x2bSFATAL\0VFATAL\0C57P01\0Mends\0Hask again\0";
    struct buf out;
    buf_init(&out, 1000);
    const struct pg_error_report complaint = {"FATAL", "57P01", "ends", "ask again"};
    expect(lapse_is_ok(pg_write_error_report(&out, &complaint)));
    expect(slice_equal(buf_slice(&out), slice_of(expected, sizeof expected)));
    buf_free(&out);
}

Test(pg_message, a_libpq_message_becomes_one_line)
{
    char line[24];
    pg_one_line("connection failed:\n\tno such file\n", line, sizeof line);
    expect_str_eq(line, "connection failed:  no ");
    pg_one_line("", line, sizeof line);
    expect_str_eq(line, "");
}
