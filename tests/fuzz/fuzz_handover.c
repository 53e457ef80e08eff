/* Fuzzes the decoder of the table that a restarting agent passes on. An accepted table must survive a round trip. */
#include "base/check.h"
#include "client/agent/handover/handover.h"
#include "client/agent/sessions/local_sessions.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct handover_table table, again;
    struct handover_login login;
    struct local_record record;
    struct buf encoded;
    if (!handover_decode(slice_of(data, size), &table))
        return 0;
    for (struct slice rest = table.logins; handover_login_next(&rest, &login);)
        CHECK(!local_record_decode(login.id, login.record, &record) || record.client.pid > 1);
    buf_init(&encoded, INT32_MAX);
    struct wire_writer writer = wire_writer(&encoded);
    handover_table_write(&writer, &table);
    CHECK(!writer.failed && handover_decode(buf_slice(&encoded), &again));
    CHECK(again.n_bindings == table.n_bindings && again.n_programs == table.n_programs &&
          again.n_logins == table.n_logins);
    buf_free(&encoded);
    return 0;
}
