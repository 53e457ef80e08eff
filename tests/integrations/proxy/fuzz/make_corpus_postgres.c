/* Seeds of fuzz_postgres and fuzz_proxy_startup: first packets, logins, and short conversations. */
#include "base/check.h"
#include "client/lib/postgres/pg_message.h"
#include "tests/fuzz/seeds/seed_writer.h"
#include "tests/integrations/proxy/fuzz/fuzz_proxy_startup.h"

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
    seed_write("proxy_startup", "cancel", FLAG_STARTS_IN_CLEAR, buf_slice(&out));
    buf_free(&out);
}

/* Writes a login with one further startup parameter. */
static void seed_login(const char *name, int flags, struct pg_parameter parameter)
{
    static const char gss_and_tls_requests[] = "\0\0\0\10\4\322\26\60\0\0\0\10\4\322\26\57", token[] = "lps_token";
    const struct pg_parameter parameters[] = {{"user", "read"}, {"database", "orders"}, parameter};
    struct buf out;
    buf_init(&out, SEED_BYTES_MAX);
    if ((flags & FLAG_STARTS_IN_CLEAR) != 0)
        CHECK(lapse_is_ok(buf_append(&out, gss_and_tls_requests, sizeof gss_and_tls_requests - 1)));
    CHECK(lapse_is_ok(pg_write_startup(&out, parameters, ARRAY_LEN(parameters))));
    if ((flags & FLAG_HAS_CERTIFICATE) == 0)
        CHECK(lapse_is_ok(pg_write(&out, 'p', slice_of(token, sizeof token))));
    seed_write("proxy_startup", name, flags, buf_slice(&out));
    buf_free(&out);
}

static void seed_logins(void)
{
    char long_value[1010] = ""; /* With its name, it nearly fills a session's startup settings. */
    memset(long_value, 'a', sizeof long_value - 1);
    seed_login("token", 0, (struct pg_parameter){"application_name", "psql"});
    seed_login("cleartext", FLAG_STARTS_IN_CLEAR, (struct pg_parameter){"replication", ""});
    seed_login("options", FLAG_HAS_CERTIFICATE, (struct pg_parameter){"options", "-c a.b=c\\ d --work-mem=1 -cx=y"});
    seed_login("refused-setting", FLAG_HAS_CERTIFICATE, (struct pg_parameter){"options", "--post-auth-delay=9"});
    seed_login("long-setting", FLAG_HAS_CERTIFICATE, (struct pg_parameter){"search_path", long_value});
    seed_login("extension", 0, (struct pg_parameter){"_pq_.x", "y"});
    seed_login("other-resource", 0, (struct pg_parameter){PG_ONLY_RESOURCE, "db/prod/stock"});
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
    seed_logins();
    seed_lines("query", query);
    seed_lines("prepared", prepared);
    seed_lines("copy", copy);
}
