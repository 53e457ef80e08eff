/* A statement's text for others to read: without the passwords that it sets. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_PASSWORDS_H
#define LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_PASSWORDS_H

#include "base/bytes.h"

/* Appends `text` to `out`, with '...' for what stands in quotes behind PASSWORD in CREATE or ALTER ROLE, USER, GROUP or USER
 * MAPPING, and nowhere else: who writes a statement must not choose what its readers don't see. `out` must have room for
 * 5 bytes more than the text for each quote. False: something else may be hidden, too, since the server can have read the text
 * in another way. */
bool pg_hide_passwords(struct slice text, struct buf *out);

#endif
