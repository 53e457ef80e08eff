/* Redacts the passwords in PostgreSQL's own password clauses and connection strings. Other literals stay, because a
 * statement's author must not be able to hide parts of it from the log. The functions are thread-safe. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_PASSWORDS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_PASSWORDS_H

#include "base/bytes.h"

/* The capacity that `out` needs for `len` bytes of input. */
#define PG_REDACTED_SIZE(len) (5 * (len))

/* Appends the SQL `text` to `out`, with "..." in the place of each of these passwords:
 *
 *   - The string after PASSWORD in CREATE or ALTER ROLE, USER and GROUP.
 *   - The secret options (pg_conninfo.h) of a user mapping, a server or another foreign-data object.
 *   - The secrets in a string that is a connection string.
 *
 * This also applies to SQL within strings, as in DO or EXECUTE. Returns false if the server may have interpreted the
 * redacted text differently, so that something other than a password may be missing. */
bool pg_hide_passwords(struct slice text, struct buf *out);
/* Works like pg_hide_passwords for a bound value, which it treats like the content of a string. */
bool pg_hide_passwords_in_value(struct slice value, struct buf *out);

#endif
