#include "client/integrations/common/pg_receive.h"

#include <errno.h>
#include <poll.h>

#include "base/clock.h"

bool pg_wait(PGconn *connection, short events, int64_t until_ms)
{
    struct pollfd poller = {.fd = PQsocket(connection), .events = events};
    int64_t left_ms = until_ms - clock_boot_ms();
    int n = left_ms <= 0 ? 0 : poll(&poller, 1, (int)left_ms);
    return n > 0 || (n < 0 && errno == EINTR);
}

PGresult *pg_receive(PGconn *connection, int64_t until_ms)
{
    PGresult *last = NULL, *next;
    for (;;) {
        while (PQisBusy(connection))
            if (!pg_wait(connection, POLLIN, until_ms) || !PQconsumeInput(connection)) {
                PQclear(last);
                return NULL;
            }
        next = PQgetResult(connection);
        if (next == NULL)
            return last;
        PQclear(last);
        last = next;
    }
}
