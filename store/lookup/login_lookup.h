/* Finds logins. The logins of one subject are adjacent in the object table. */
#ifndef LAPSE_STORE_LOOKUP_LOGIN_LOOKUP_H
#define LAPSE_STORE_LOOKUP_LOGIN_LOOKUP_H

#include "store/state/apply.h"

/* Decodes a stored login. */
struct login logins_read(const struct object *object);
/* Returns true if the login has not expired, is not locked, and belongs to the current epoch. */
bool logins_is_live(const struct store *store, const struct login *login);
/* Returns the position of the subject's first login, for use with logins_at(). */
uint32_t logins_first(const struct store *store, struct slice subject);
/* Decodes the login at position `i`. Returns false if there is none, or if it belongs to another subject. */
bool logins_at(const struct store *store, uint32_t i, struct slice subject, struct login *login);
/* Returns true if any live login belongs to this issuer. */
bool logins_by(const struct store *store, struct slice issuer);
/* Returns UNAUTHENTICATED if the caller's login is no longer valid. */
lapse_result logins_permit(struct apply *apply) LAPSE_MUST_USE;
/* Returns true if the login was created with this account. */
bool login_is_by(const struct login *login, const struct account *account);
/* Returns the subject whose logins a logout command terminates. */
struct slice logins_subject_of(const struct command *command);

#endif
