/* Seeds of fuzz_postgres: first packets, and short conversations. */
#include "base/check.h"
#include "client/lib/postgres/pg_message.h"
#include "tests/fuzz/seeds/seed_writer.h"

/* One message: its sender ('c' or 's'), its type, and its body with "|" for NUL. */
struct line {
    char who, type;
    const char *body;
};

static void put_line(struct buf *out, const struct line *line)
{
    struct buf message, body;
    buf_init(&message, 255);
    buf_init(&body, 255);
    CHECK(lapse_is_ok(buf_append(&body, line->body, strlen(line->body))));
    for (size_t i = 0; i < body.len; i++)
        body.data[i] = body.data[i] == '|' ? '\0' : body.data[i];
    CHECK(lapse_is_ok(pg_write(&message, line->type, buf_slice(&body))));
    const uint8_t head[2] = {(uint8_t)line->who, (uint8_t)message.len};
    CHECK(lapse_is_ok(buf_append(out, head, sizeof head)));
    CHECK(lapse_is_ok(buf_append(out, message.data, message.len)));
    buf_free(&message);
    buf_free(&body);
}

static void seed_lines(const char *name, const struct line *lines)
{
    struct buf out;
    buf_init(&out, SEED_BYTES_MAX);
    for (; lines->who != '\0'; lines++)
        put_line(&out, lines);
    seed_write("postgres", name, SEED_NO_PREFIX, buf_slice(&out));
    buf_free(&out);
}

static void seed_openings(void)
{
    static const struct pg_parameter parameters[] = {{"user", "read"}, {"database", "orders"}, {"options", ""}};
    struct buf out;
    buf_init(&out, PG_OPENING_MAX);
    CHECK(lapse_is_ok(pg_write_startup(&out, parameters, ARRAY_LEN(parameters))));
    seed_write("postgres", "opening-startup", SEED_NO_PREFIX, buf_slice(&out));
    buf_clear(&out);
    CHECK(lapse_is_ok(pg_write_cancel(&out, 4711, 42)));
    seed_write("postgres", "opening-cancel", SEED_NO_PREFIX, buf_slice(&out));
    buf_free(&out);
}

void seed_all(void)
{
    static const struct line query[] = {{'c', 'Q', "begin; update t set a = 1|"},
                                        {'s', 'C', "BEGIN|"},
                                        {'s', 'C', "UPDATE 3|"},
                                        {'s', 'Z', "T"},
                                        {'c', 'Q', "alter role a password 'secret'|"},
                                        {'s', 'E', "SERROR|C42501|Mdenied||"},
                                        {'s', 'Z', "E"},
                                        {'\0', '\0', NULL}};
    static const struct line prepared[] = {{'c', 'P', "s1|select $1||"},
                                           {'c', 'B', "p1|s1|||||||"},
                                           {'c', 'E', "p1|||||"},
                                           {'c', 'C', "Ss1|"},
                                           {'c', 'S', ""},
                                           {'s', '1', ""},
                                           {'s', '2', ""},
                                           {'s', 'C', "SELECT 1|"},
                                           {'s', '3', ""},
                                           {'s', 'Z', "I"},
                                           {'c', 'P', "|select 1/0||"},
                                           {'c', 'E', "|||||"},
                                           {'c', 'S', ""},
                                           {'s', 'E', "C22012||"},
                                           {'s', 'Z', "I"},
                                           {'\0', '\0', NULL}};
    static const struct line copy[] = {{'c', 'P', "|copy t from stdin||"},
                                       {'c', 'B', "|||||||||"},
                                       {'c', 'E', "|||||"},
                                       {'c', 'S', ""},
                                       {'s', '1', ""},
                                       {'s', '2', ""},
                                       {'s', 'G', "..."},
                                       {'c', 'd', "1"},
                                       {'c', 'c', ""},
                                       {'c', 'S', ""},
                                       {'s', 'C', "COPY 1|"},
                                       {'s', 'Z', "I"},
                                       {'c', 'F', "abcd"},
                                       {'\0', '\0', NULL}};
    seed_openings();
    seed_lines("query", query);
    seed_lines("prepared", prepared);
    seed_lines("copy", copy);
}
