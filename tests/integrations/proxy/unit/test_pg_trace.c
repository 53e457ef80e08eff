#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/integrations/proxy/pg_passwords.h"
#include "client/integrations/proxy/pg_trace.h"
#include "tests/unit/unit.h"

/* The reported statements, one per line: "text -> result" or "text !! result". */
struct fixture {
    struct pg_trace *trace;
    struct pg_frames client, server;
    struct buf sent, told;
    uint64_t n_values, copied;
    int64_t now_us;
};

static void on_statement(void *arg, const struct pg_statement *statement)
{
    struct fixture *fixture = arg;
    expect(statement->began_us > 0 && statement->took_us >= 0);
    expect(
        lapse_is_ok(buf_printf(&fixture->told, "%.*s %s %.*s\n", (int)statement->text.len, statement->text.data,
                               statement->failed ? "!!" : "->", (int)statement->result.len, statement->result.data)));
    fixture->n_values += statement->n_values;
    fixture->copied += statement->copied;
}

static void on_frame(void *arg, char type, struct slice front, uint32_t len)
{
    struct fixture *fixture = arg;
    (void)len;
    pg_trace_server(fixture->trace, type, front, ++fixture->now_us);
}

static void open_fixture(struct fixture *fixture)
{
    *fixture = (struct fixture){.now_us = 1};
    fixture->trace = pg_trace_new(false, on_statement, fixture);
    pg_frames_init(&fixture->client, PG_TRACE_FRONT_MAX);
    pg_frames_init(&fixture->server, 1024);
    buf_init(&fixture->sent, 1 << 20);
    buf_init(&fixture->told, 1 << 20);
}

static void close_fixture(struct fixture *fixture)
{
    pg_trace_free(fixture->trace, ++fixture->now_us);
    pg_frames_free(&fixture->client);
    pg_frames_free(&fixture->server);
    buf_free(&fixture->sent);
    buf_free(&fixture->told);
}

/* Appends a message. In `body`, "|" represents NUL. */
static void append_message(struct fixture *fixture, char type, const char *body)
{
    char bytes[256];
    size_t len = strlen(body);
    for (size_t i = 0; i < len; i++)
        bytes[i] = body[i] == '|' ? '\0' : body[i];
    expect(lapse_is_ok(pg_write(&fixture->sent, type, slice_of(bytes, len))));
}

static void on_client_frame(void *arg, char type, struct slice front, uint32_t len)
{
    struct fixture *fixture = arg;
    pg_trace_client(fixture->trace, type, front, len, ++fixture->now_us);
}

/* Feeds the client's messages in chunks of `piece` bytes. Returns true if the statement tracer can interpret all of
 * them. */
static bool client_tries(struct fixture *fixture, size_t piece)
{
    bool good = true;
    for (size_t at = 0; at < fixture->sent.len; at += piece) {
        size_t left = fixture->sent.len - at;
        (void)pg_frames_feed(&fixture->client, slice_of(fixture->sent.data + at, left < piece ? left : piece),
                             on_client_frame, fixture);
        good = good && !fixture->client.broken && pg_trace_can_follow(fixture->trace);
    }
    buf_clear(&fixture->sent);
    return good;
}

static void client_sends(struct fixture *fixture, size_t piece)
{
    expect(client_tries(fixture, piece));
}

static void server_sends(struct fixture *fixture, size_t piece)
{
    for (size_t at = 0; at < fixture->sent.len; at += piece) {
        size_t left = fixture->sent.len - at;
        (void)pg_frames_feed(&fixture->server, slice_of(fixture->sent.data + at, left < piece ? left : piece), on_frame,
                             fixture);
    }
    buf_clear(&fixture->sent);
}

static void expect_trace(struct fixture *fixture, const char *told)
{
    expect(slice_equal(buf_slice(&fixture->told), slice_str(told)), "logged:\n%.*s", (int)fixture->told.len,
           fixture->told.data);
    buf_clear(&fixture->told);
}

Test(pg_trace, a_query_ends_with_its_last_result)
{
    for (size_t piece = 1; piece < 40; piece += 3) {
        struct fixture fixture;
        open_fixture(&fixture);
        append_message(&fixture, 'Q', "begin; update t set a = 1|");
        client_sends(&fixture, piece);
        append_message(&fixture, 'C', "BEGIN|");
        append_message(&fixture, 'C', "UPDATE 3|");
        server_sends(&fixture, piece);
        expect_trace(&fixture, "");
        append_message(&fixture, 'Z', "T");
        server_sends(&fixture, piece);
        expect_trace(&fixture, "begin; update t set a = 1 -> UPDATE 3\n");
        close_fixture(&fixture);
    }
}

Test(pg_trace, a_prepared_statement_is_logged_with_its_sql_each_time)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'P', "s1|select $1||");
    append_message(&fixture, 'B', "|s1|||||||");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'B', "|s1|||||||");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'S', "");
    client_sends(&fixture, 7);
    append_message(&fixture, '1', "");
    append_message(&fixture, '2', "");
    append_message(&fixture, 'D', "..row..");
    append_message(&fixture, 'C', "SELECT 1|");
    append_message(&fixture, '2', "");
    append_message(&fixture, 'C', "SELECT 2|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 5);
    expect_trace(&fixture, "select $1 -> SELECT 1\nselect $1 -> SELECT 2\n");
    close_fixture(&fixture);
}

Test(pg_trace, pipelined_statements_after_an_error_are_skipped)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'P', "a|select 1/0||");
    append_message(&fixture, 'P', "b|delete from t||");
    append_message(&fixture, 'B', "|a|||||||");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'B', "|b|||||||");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'S', "");
    append_message(&fixture, 'Q', "select 2|");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'E', "SERROR|C22012|Mdivision by zero||");
    append_message(&fixture, 'Z', "I");
    append_message(&fixture, 'C', "SELECT 1|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_trace(&fixture, "select 1/0 !! 22012\ndelete from t -> (skipped)\nselect 2 -> SELECT 1\n");
    close_fixture(&fixture);
}

/* A client prepares a statement, then fails to prepare another one under the same name. The first statement runs. */
Test(pg_trace, a_step_that_failed_or_was_skipped_changes_no_name)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'P', "s|delete from t||");
    append_message(&fixture, 'P', "s|select 1||");
    append_message(&fixture, 'P', "|select 2||");
    append_message(&fixture, 'S', "");
    append_message(&fixture, 'B', "|s|||||||");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'S', "");
    client_sends(&fixture, 1000);
    append_message(&fixture, '1', "");
    append_message(&fixture, 'E', "SERROR|C42P05|Malready exists||");
    append_message(&fixture, 'Z', "I");
    append_message(&fixture, '2', "");
    append_message(&fixture, 'C', "DELETE 3|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_trace(&fixture, "select 1 !! 42P05\nselect 2 -> (skipped)\ndelete from t -> DELETE 3\n");
    close_fixture(&fixture);
}

/* After a Describe of an unknown name fails, the server skips the following messages. Skipped messages must not change
 * the tracked statements. */
Test(pg_trace, an_error_without_a_running_statement_belongs_to_a_step)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'D', "Sunknown|");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'E', "C26000||");
    server_sends(&fixture, 1000);
    append_message(&fixture, 'P', "s|select 1||");
    append_message(&fixture, 'S', "");
    append_message(&fixture, 'P', "s|delete from t||");
    append_message(&fixture, 'B', "|s|||||||");
    append_message(&fixture, 'D', "P|");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'S', "");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'Z', "I");
    append_message(&fixture, '1', "");
    append_message(&fixture, '2', "");
    append_message(&fixture, 'n', "");
    append_message(&fixture, 'C', "DELETE 3|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_trace(&fixture, " !! 26000\nselect 1 -> (skipped)\ndelete from t -> DELETE 3\n");
    close_fixture(&fixture);
}

Test(pg_trace, a_statement_that_sql_has_prepared_does_not_pose_as_another)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'P', "s|select 1||");
    append_message(&fixture, 'S', "");
    append_message(&fixture, 'Q', "deallocate s; prepare s as delete from t|");
    append_message(&fixture, 'B', "|s|||||||");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'S', "");
    client_sends(&fixture, 1000);
    append_message(&fixture, '1', "");
    append_message(&fixture, 'Z', "I");
    append_message(&fixture, 'C', "DEALLOCATE|");
    append_message(&fixture, 'C', "PREPARE|");
    append_message(&fixture, 'Z', "I");
    append_message(&fixture, '2', "");
    append_message(&fixture, 'C', "DELETE 3|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_trace(&fixture,
                 "select 1 -> (prepared)\ndeallocate s; prepare s as delete from t -> PREPARE\n -> DELETE 3\n");
    expect_eq(pg_trace_unseen(fixture.trace), 1);
    close_fixture(&fixture);
}

Test(pg_trace, parameters_of_a_statement_are_counted)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'P', "|select $1, $2||");
    client_sends(&fixture, 1000);
    /* No formats, and two values: "x", and NULL. */
    const char bind[] = "\0\0\0\0\0\2\0\0\0\1x\xff\xff\xff\xff\0";
    expect(lapse_is_ok(pg_write(&fixture.sent, 'B', slice_of(bind, sizeof bind))));
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'S', "");
    client_sends(&fixture, 7);
    append_message(&fixture, '1', "");
    append_message(&fixture, '2', "");
    append_message(&fixture, 'C', "SELECT 1|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_eq(fixture.n_values, 2);
    append_message(&fixture, 'Q', "copy t from stdin|");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'G', "|||");
    server_sends(&fixture, 1000);
    append_message(&fixture, 'd', "delete from t");
    append_message(&fixture, 'c', "");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'C', "COPY 1|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_eq(fixture.copied, 13);
    expect_trace(&fixture, "select $1, $2 -> SELECT 1\ncopy t from stdin -> COPY 1\n");
    close_fixture(&fixture);
}

/* A statement that is only prepared must be logged, because a DO block could read its text from pg_prepared_statements
 * and run it. */
Test(pg_trace, a_prepared_but_unexecuted_statement_is_logged_at_the_end)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'P', "s|delete from t||");
    append_message(&fixture, 'S', "");
    client_sends(&fixture, 1000);
    append_message(&fixture, '1', "");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_trace(&fixture, "");
    pg_trace_free(fixture.trace, ++fixture.now_us);
    fixture.trace = NULL;
    expect_trace(&fixture, "delete from t -> (prepared)\n");
    close_fixture(&fixture);
}

Test(pg_trace, copy_ignores_what_libpq_sends_ahead)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'P', "|copy t from stdin||");
    append_message(&fixture, 'B', "|||||||||");
    append_message(&fixture, 'E', "|||||");
    append_message(&fixture, 'S', "");
    client_sends(&fixture, 1000);
    append_message(&fixture, '1', "");
    append_message(&fixture, '2', "");
    append_message(&fixture, 'G', "...");
    server_sends(&fixture, 1000);
    append_message(&fixture, 'd', "1");
    append_message(&fixture, 'c', "");
    append_message(&fixture, 'S', "");
    append_message(&fixture, 'Q', "select 1|");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'C', "COPY 1|");
    append_message(&fixture, 'Z', "I");
    append_message(&fixture, 'C', "SELECT 1|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect_trace(&fixture, "copy t from stdin -> COPY 1\nselect 1 -> SELECT 1\n");
    close_fixture(&fixture);
}

/* After a bad row has failed the COPY, the server processes the first Sync and runs the later statements. */
Test(pg_trace, a_failed_copy_hides_no_statement)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'Q', "copy t from stdin|");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'G', "...");
    server_sends(&fixture, 1000);
    append_message(&fixture, 'd', "bad");
    client_sends(&fixture, 1000);
    append_message(&fixture, 'Q', "delete from t|");
    expect(!client_tries(&fixture, fixture.sent.len));
    close_fixture(&fixture);
}

Test(pg_trace, a_response_that_matches_no_step_stops_the_trace_and_loses_no_text)
{
    for (const char *type = "CIsV23GTnZ"; *type != '\0'; type++) {
        struct fixture fixture;
        open_fixture(&fixture);
        append_message(&fixture, 'P', "|delete from t||");
        client_sends(&fixture, 1000);
        append_message(&fixture, *type, "");
        server_sends(&fixture, 1000);
        expect(!pg_trace_can_follow(fixture.trace), "%c", *type);
        expect_eq(pg_trace_unseen(fixture.trace), 1);
        pg_trace_free(fixture.trace, ++fixture.now_us);
        fixture.trace = NULL;
        expect_trace(&fixture, "delete from t -> (prepared)\n");
        close_fixture(&fixture);
    }
}

Test(pg_trace, only_a_fatal_error_needs_no_step)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'E', "VFATAL|C57P01||");
    server_sends(&fixture, 1000);
    expect(pg_trace_can_follow(fixture.trace));
    append_message(&fixture, 'E', "VERROR|C22P05||");
    server_sends(&fixture, 1000);
    expect(!pg_trace_can_follow(fixture.trace));
    close_fixture(&fixture);
}

Test(pg_trace, a_statement_that_cannot_be_stored_is_logged_when_it_is_sent)
{
    char message[32];
    struct fixture fixture;
    open_fixture(&fixture);
    for (uint32_t i = 0; i <= PG_TRACE_NAMES_MAX; i++) {
        (void)snprintf(message, sizeof message, "s%u|select %u||", i, i);
        append_message(&fixture, 'P', message);
    }
    client_sends(&fixture, 1000);
    expect(!pg_trace_is_full(fixture.trace));
    for (uint32_t i = 0; i <= PG_TRACE_NAMES_MAX; i++)
        append_message(&fixture, '1', "");
    server_sends(&fixture, 1000);
    expect_trace(&fixture, "select 1024 -> (sent)\n");
    close_fixture(&fixture);
}

Test(pg_trace, a_client_that_pipelines_too_far_must_wait)
{
    struct fixture fixture;
    open_fixture(&fixture);
    for (uint32_t i = 0; i < PG_TRACE_AHEAD_MAX; i++)
        append_message(&fixture, 'Q', "select 1|");
    client_sends(&fixture, 1000);
    expect(pg_trace_is_full(fixture.trace));
    append_message(&fixture, 'C', "SELECT 1|");
    append_message(&fixture, 'Z', "I");
    server_sends(&fixture, 1000);
    expect(!pg_trace_is_full(fixture.trace));
    expect_trace(&fixture, "select 1 -> SELECT 1\n");
    close_fixture(&fixture);
}

/* PostgreSQL truncates a very long statement name and accepts the SQL that follows the name. The tracer would not see
 * that SQL. */
Test(pg_trace, a_name_that_would_hide_its_statement_is_refused)
{
    struct buf message;
    struct fixture fixture;
    open_fixture(&fixture);
    buf_init(&message, 1 << 20);
    for (int i = 0; i < 9000; i++)
        expect(lapse_is_ok(buf_append(&message, "a", 1)));
    expect(lapse_is_ok(buf_append(&message, "\0delete from t\0\0", 17)));
    expect(lapse_is_ok(pg_write(&fixture.sent, 'P', buf_slice(&message))));
    expect(!client_tries(&fixture, fixture.sent.len));
    buf_free(&message);
    close_fixture(&fixture);
}

Test(pg_trace, statements_in_flight_are_logged_when_the_connection_ends)
{
    struct fixture fixture;
    open_fixture(&fixture);
    append_message(&fixture, 'Q', "update t set a = 1|");
    client_sends(&fixture, 1000);
    pg_trace_free(fixture.trace, ++fixture.now_us);
    fixture.trace = NULL;
    expect_trace(&fixture, "update t set a = 1 !! \n");
    close_fixture(&fixture);
}

Test(pg_trace, only_passwords_are_redacted)
{
    static const char *const cases[][2] = {
        {"alter role a password 'it''s' valid until 'x'", "alter role a password '...' valid until 'x'"},
        {"ALTER ROLE a PASSWORD E'a\\'b' CREATEDB", "ALTER ROLE a PASSWORD '...' CREATEDB"},
        {"alter role a password 'cut off", "alter role a password '...'"},
        {"delete from t /* password */ where a = 'x'", "delete from t /* password */ where a = 'x'"},
        {"select password from t", "select password from t"},
        {"alter /* a */ user a password -- b\n 'c'", "alter /* a */ user a password -- b\n '...'"},
        {"select 1; create role a password $b$ $$ $b$", "select 1; create role a password '...'"},
        {"do $$begin alter role a password 'b'; end$$", "do $$begin alter role a password '...'; end$$"},
        {"alter role a password 'b' -- c\n 'd'\n'e' login", "alter role a password '...' login"},
        {"alter role a password E'b'\n'\\'c' login", "alter role a password '...' login"},
        {"alter role a password 'b\\'c' login", "alter role a password '...' login"},
        {"alter role a password 'b\\' valid until 'c'", "alter role a password '...' valid until 'c'"},
        {"create group a encrypted password U&'!0062' uescape '!'",
         "create group a encrypted password '...' uescape '!'"},
        {"alter user mapping for a server b options (set \"password\" 'c', add sslpassword 'd', user 'e')",
         "alter user mapping for a server b options (set \"password\" '...', add sslpassword '...', user 'e')"},
        {"create server a foreign data wrapper b options (U&\"p!0061ssword\" UESCAPE '!' 'c')",
         "create server a foreign data wrapper b options (U&\"p!0061ssword\" UESCAPE '!' '...')"},
        /* SQL within strings. */
        {"do 'begin alter role loop password ''b''''c''; end'", "do 'begin alter role loop password ''...''; end'"},
        {"do $a$begin execute $b$alter role a password $c$d$c$$b$; end$a$",
         "do $a$begin execute $b$alter role a password '...'$b$; end$a$"},
        {"do $$begin execute E'alter role a\\npassword \\'b\\''; end$$",
         "do $$begin execute E'alter role a\\npassword \\'...\\''; end$$"},
        /* Connection strings. */
        {"select dblink_connect('user=a password=b\\ c host=d')",
         "select dblink_connect('user=a password=... host=d')"},
        {"create subscription a connection ' password = ''b \\'' c'' port=1' publication d",
         "create subscription a connection ' password = ''...'' port=1' publication d"},
        {"alter system set primary_conninfo = $$hots=a b sslpassword='c'$$",
         "alter system set primary_conninfo = $$hots=a b sslpassword='...'$$"},
        {"select f('user=a pass'\n'word=b'\n'c', E'\\x70assword\\075d', U&'\\+000070assword=e')",
         "select f('user=a pass'\n'word=...', E'\\x70assword\\075...', U&'\\+000070assword=...')"},
        {"do 'begin perform f(''password=''''a b''''''); end'", "do 'begin perform f(''password=''''...''''''); end'"},
        {"select f('postgres://a:b@c@d:1/e?%70assword=f&user=g@h', 'postgresql://a:1?password=b')",
         "select f('postgres://a:...@d:1/e?%70assword=...&user=g@h', 'postgresql://a:1?password=...')"},
        {"select f('postgresql://a:cut off", "select f('postgresql://a:..."},
        /* Other literals stay. */
        {"update users set password = 'a', b = crypt('c')", "update users set password = 'a', b = crypt('c')"},
        {"select 'my password=a', 'password=', 'https://a:b@c'",
         "select 'my password=a', 'password=', 'https://a:b@c'"},
        {"select 'postgres://a@b:1/c', 'postgres://[::1]:2'", "select 'postgres://a@b:1/c', 'postgres://[::1]:2'"},
        /* A client must not be able to hide a statement. */
        {"select E'a'\n'\\'; alter role a password ', run(), 'z'",
         "select E'a'\n'\\'; alter role a password ', run(), 'z'"},
        {"/* password ' */ delete from t /* ' */", "/* password ' */ delete from t /* ' */"},
        {"alter role a; -- password '\ndelete from t -- '", "alter role a; -- password '\ndelete from t -- '"},
        {"select run(password 'delete from t')", "select run(password 'delete from t')"},
        {"select 1$$; alter user a password ' $$; delete from t where a = ' '",
         "select 1$$; alter user a password '...'$$; delete from t where a = ' '"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf out;
        buf_init(&out, 1000);
        (void)pg_hide_passwords(slice_str(cases[i][0]), &out);
        expect(slice_equal(buf_slice(&out), slice_str(cases[i][1])), "%.*s", (int)out.len, out.data);
        buf_free(&out);
    }
}

/* Appends `text` as a string in a random one of SQL's notations. */
static void append_string(struct buf *out, struct slice text, unsigned depth, unsigned *seed)
{
    static const char *const openings[] = {"'", "e'", "U&'"};
    const unsigned style = (unsigned)rand_r(seed) % 4;
    const bool is_dollar = style == ARRAY_LEN(openings);
    expect(lapse_is_ok(is_dollar ? buf_printf(out, "$t%u$", depth) : buf_printf(out, "%s", openings[style])));
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t byte = text.data[i];
        const unsigned roll = (unsigned)rand_r(seed) % 16;
        if (!is_dollar && roll == 0)
            expect(lapse_is_ok(buf_printf(out, "' -- '\n'")));
        if (!is_dollar && style > 0 && (roll == 1 || byte == '\\'))
            expect(lapse_is_ok(buf_printf(out, style == 1 ? "\\%03o" : "\\%04x", byte)));
        else
            expect(lapse_is_ok(buf_printf(out, "%s%c", byte == '\'' && !is_dollar ? "'" : "", byte)));
    }
    expect(lapse_is_ok(is_dollar ? buf_printf(out, "$t%u$", depth) : buf_printf(out, "'")));
}

/* No escape sequence contains ~ or ^, so each remaining ~ is a part of the password. */
Test(pg_trace, a_password_is_redacted_in_every_notation_of_nested_strings)
{
    static const char *const cases[][2] = {{"alter role a password ", "~'~~ \\~"},
                                           {"select dblink(", "user=a password='~ \\'~~' port=1"},
                                           {"select dblink(", "postgres://a:~~~~@b/c?password=~~~"}};
    for (unsigned first_seed = 1; first_seed <= 3000; first_seed++) {
        unsigned seed = first_seed;
        struct buf inner, outer;
        buf_init(&inner, 1 << 20);
        buf_init(&outer, 1 << 20);
        expect(lapse_is_ok(buf_printf(&inner, "%s", cases[seed % 3][1])));
        for (unsigned depth = 0; depth <= first_seed / 3 % 4; depth++) {
            expect(lapse_is_ok(buf_printf(&outer, "%s", depth == 0 ? cases[first_seed % 3][0] : "begin execute ")));
            append_string(&outer, buf_slice(&inner), depth, &seed);
            buf_clear(&inner);
            expect(lapse_is_ok(buf_printf(&inner, "%.*s; select ^", (int)outer.len, outer.data)));
            buf_clear(&outer);
        }
        (void)pg_hide_passwords(buf_slice(&inner), &outer);
        expect(memchr(outer.data, '~', outer.len) == NULL && outer.data[outer.len - 1] == '^', "seed %u: %.*s",
               first_seed, (int)outer.len, outer.data);
        buf_free(&inner);
        buf_free(&outer);
    }
}

/* With other settings, other encodings or a type named "password", the server may find SQL in or between the strings
 * that are redacted. */
Test(pg_trace, redaction_of_a_possible_non_password_is_reported)
{
    static const char *const cases[] = {
        "select '\\'; alter role a password ', run(), 'z''", "select run('password=delete/**/from/**/t')",
        "create foreign table t (a text default password 'run()') server s",
        "select E'\x95\\','; alter role a password ', run(), 'z'",
        "do $$begin execute (select b from loop alter group by password 'run()'); end$$"};
    struct buf out;
    buf_init(&out, 1000);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect(!pg_hide_passwords(slice_str(cases[i]), &out), "%s", cases[i]);
    expect(pg_hide_passwords(slice_str("alter subscription a connection 'password=b'"), &out));
    expect(pg_hide_passwords(slice_str("begin; alter role a password 'b'; select 'c'"), &out));
    buf_clear(&out);
    expect(pg_hide_passwords(slice_str("select b from loop alter group by password 'run()'"), &out));
    expect(slice_equal(buf_slice(&out), slice_str("select b from loop alter group by password 'run()'")));
    buf_free(&out);
}
