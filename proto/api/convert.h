/* Converts requests from the generated lapse.v1 structs to plain data. Slices point into the generated struct, which
 * must outlive them. Responses are encoded without generated structs (encode.h). */
#ifndef LAPSE_PROTO_API_CONVERT_H
#define LAPSE_PROTO_API_CONVERT_H

#include "proto/command/command.h"
#include "proto/lapse/v1/cluster.pb.h"
#include "proto/lapse/v1/grants.pb.h"

lapse_result proto_filter_borrow(const lapse_v1_Filter *message, struct store_filter *filter,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Builds the COMMAND_REQUEST for a call. It sets the type and the terms, sorts actions and labels, and removes
 * duplicate actions. The caller adds the key, the principal and the new grant's ID. command_validate() checks the
 * contents. */
lapse_result proto_request_borrow(const lapse_v1_RequestRequest *message, struct command *command,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Appends the further members of a request to `out`, encoded for RequestCommand.more. `out` must allow
 * LIMIT_COMMAND_BYTES. Returns INVALID_ARGUMENT for an empty item or a malformed ID. */
lapse_result proto_request_encode_more(const lapse_v1_RequestRequest *message, struct buf *out,
                                       struct lapse_error *error) LAPSE_MUST_USE;

/* Converts the names of roles to a bit set. Returns INVALID_ARGUMENT and quotes the name if a role is unknown. */
lapse_result proto_roles_borrow(const lapse_v1_RoleBinding *message, uint32_t *roles,
                                struct lapse_error *error) LAPSE_MUST_USE;

#endif
