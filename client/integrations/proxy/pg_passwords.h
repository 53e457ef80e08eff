/* Redacts the passwords that an SQL statement sets. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_PASSWORDS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_PG_PASSWORDS_H

#include "base/bytes.h"

/* Appends `text` to `out`, and replaces the quoted string after PASSWORD with '...' in CREATE or ALTER ROLE, USER,
 * GROUP and USER MAPPING. Nothing else is redacted, because a statement's author must not be able to hide parts of it
 * from the log. `out` needs capacity for the statement plus 5 bytes per quote. Returns false if the server may have
 * parsed the statement differently, so that something else may have been redacted. */
bool pg_hide_passwords(struct slice text, struct buf *out);

#endif
