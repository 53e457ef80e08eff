/* Generates the seed of fuzz_handover.c, a table with one item in each list. */
#include "base/check.h"
#include "proto/handover.h"
#include "proto/model.h"
#include "tests/fuzz/seeds/make_corpus.h"

#define TABLE_MAX 4096

static void write_guard(struct wire_writer *out, const struct handover_session *session)
{
    const size_t guard = wire_begin(out, HANDOVER_TABLE_GUARD);
    handover_guard_write(out, &(struct handover_guard){.process_id = {{1}}, .scope = slice_str("web/*"), .epoch = 1});
    handover_report_put(out, HANDOVER_GUARD_REPORTS,
                        &(struct handover_report){session->id, session->grant, session->query.subject});
    handover_last_use_put(out, HANDOVER_GUARD_LAST_USES, &(struct handover_last_use){session->grant, 1});
    const size_t abandoned = wire_begin(out, HANDOVER_GUARD_ABANDONED);
    unverified_session_put(out, FIELD_EXPOSURE_REPORT_SESSIONS,
                           &(struct unverified_session){.id = session->id, .abandoned = true});
    wire_end(out, abandoned);
    wire_end(out, guard);
}

void seed_handover(void)
{
    const struct slice id = slice_str("0123456789abcdef0123456789abcdef"), address = slice_of(id.data, 16);
    const struct handover_file file = {8, 4711};
    const struct handover_session session = {.id = {{2}},
                                             .grant = {{3}},
                                             .deadline_ms = 1000,
                                             .query = {slice_str("user:dev1"), slice_str("web/a"), slice_str("read")},
                                             .description = slice_str("proxy: 1"),
                                             .links = address,
                                             .reason = slice_str("REVOKED")};
    struct buf bytes;
    buf_init(&bytes, TABLE_MAX);
    struct wire_writer out = wire_writer(&bytes);
    wire_put_bytes(&out, HANDOVER_TABLE_KEY, slice_str("point.id=web1\n"));
    write_guard(&out, &session);
    handover_file_put(&out, HANDOVER_TABLE_HTTP_CALLERS, &file);
    handover_stream_put(&out, HANDOVER_TABLE_STREAMS, &(struct handover_stream){file, id, true, slice_str("\r\n")});
    handover_file_put(&out, HANDOVER_TABLE_LOCAL_CALLERS, &file);
    handover_login_put(&out, HANDOVER_TABLE_LOGINS, &(struct handover_login){session, id, slice_str("{\"pid\":7}")});
    handover_binding_put(
        &out, HANDOVER_TABLE_BINDINGS,
        &(struct handover_binding){
            .session = session, .client = address, .server = address, .grant = session.grant, .key = id});
    const size_t program = wire_begin(&out, HANDOVER_TABLE_PROGRAMS);
    handover_program_write(&out, &(struct handover_program){.name = slice_str("proxy"), .id = id});
    handover_connection_put(&out, HANDOVER_PROGRAM_CONNECTIONS, &(struct handover_connection){session, slice_str("1")});
    wire_end(&out, program);
    CHECK(!out.failed && handover_table_read(buf_slice(&bytes), &(struct handover_table){0}));
    seed_write("handover", "table", SEED_NO_PREFIX, buf_slice(&bytes));
    buf_free(&bytes);
}
