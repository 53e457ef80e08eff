/* Validation that commands, snapshots and guards share, in addition to the functions in grant.h. On failure, each
 * function returns INVALID_ARGUMENT with a message that names the field. */
#ifndef LAPSE_PROTO_GRANT_IDENTIFIERS_H
#define LAPSE_PROTO_GRANT_IDENTIFIERS_H

#include "base/bytes.h"

lapse_result length_validate(struct slice text, size_t max, const char *field,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Validates prose, which is UTF-8 that may be empty and may contain tabs and newlines.
 *
 * Each kind of user-written string rejects different characters, and all kinds reject a string of only whitespace:
 * - Names reject hidden characters and every kind of space, because names are compared.
 * - Single lines, such as tickets and labels, reject hidden characters, because people search for them.
 * - Prose, such as reasons and comments, rejects only control characters. Other hidden characters are displayed as
 *   their code point (base/text.h). */
lapse_result text_validate(struct slice text, size_t max, const char *field, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates a single line, which is UTF-8 without control, bidirectional or invisible characters. It may be empty. */
lapse_result printable_validate(struct slice text, size_t max, const char *field,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Validates a principal, or a prefix of principals followed by an asterisk. */
lapse_result member_validate(struct slice member, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates a list of resource patterns that are sorted, unique and separated by spaces. It may be empty. */
lapse_result scope_validate(struct slice scope, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates the name of an object such as a policy, rule or eligibility. It has at most LIMIT_POLICY letters, digits,
 * "-", "_" and ".". `field` names the field in the error message. */
lapse_result object_name_validate(struct slice name, const char *field, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates the ID of an enforcement point. */
lapse_result point_id_validate(struct slice id, struct lapse_error *error) LAPSE_MUST_USE;
/* Validates the address at which clients reach a point's resources. It is printable ASCII without spaces, or empty. */
lapse_result point_address_validate(struct slice address, struct lapse_error *error) LAPSE_MUST_USE;

#endif
