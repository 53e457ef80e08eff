/* Finds the passwords in libpq's connection strings. https://www.postgresql.org/docs/current/libpq-connect.html
 *
 * PQconninfoParse does not return positions, and rejects a string that is truncated or has a mistyped keyword. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_CONNINFO_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_CONNINFO_H

#include "base/bytes.h"

/* Receives the non-empty range of a password, as byte offsets into the text. The ranges are in ascending order. */
typedef void (*pg_conninfo_cb)(void *arg, size_t begin, size_t end);

/* Returns true if libpq or postgres_fdw has a keyword of this name, in any case, whose value is a secret. */
bool pg_conninfo_is_secret(struct slice keyword);
/* Reports the passwords of `text`, if it starts with KEYWORD=, "postgresql://" or "postgres://". Returns false for all
 * other text. It accepts any bytes, and is thread-safe. */
bool pg_conninfo_find_passwords(struct slice text, pg_conninfo_cb each, void *arg);

#endif
