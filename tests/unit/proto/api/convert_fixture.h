/* Shared by the conversion tests. Generates test values and compares the output of hand-written encoders with that of
 * the generated codec. The values are the same in every run. */
#ifndef LAPSE_TESTS_UNIT_PROTO_API_CONVERT_FIXTURE_H
#define LAPSE_TESTS_UNIT_PROTO_API_CONVERT_FIXTURE_H

#include "proto/api/codec.h"
#include "proto/api/convert.h"
#include "proto/api/encode.h"
#include "proto/command/event.h"
#include "tests/unit/unit.h"

/* Use these as a test's `init` and `fini` functions. */
void convert_begin(void);
void convert_end(void);
extern struct buf by_codec, by_hand;

void encode(const pb_msgdesc_t *type, const void *message);
/* Expects by_hand to equal by_codec. `written` is the result of the encoder that filled by_hand, which is cleared
 * afterwards. */
void expect_same_bytes(lapse_result written);

/* Generators of random values. A string is empty, short, of maximum length, or in between. A number is zero, small or
 * large. */
uint64_t any(uint64_t below);
struct slice text(size_t max);
struct slice some_text(size_t max);
int64_t number(void);
struct grant_id id(void);
struct grant some_grant(void);
struct grant full_grant(void);
struct random_id random_id(void);
struct slice scope(void);
struct point some_point(void);
struct barrier some_barrier(void);
struct session some_session(void);
struct bulk_revocation some_bulk_revocation(void);

/* Fills the generated struct, which must be zeroed. */
void fill(const struct grant *grant, lapse_v1_Grant *message);
void fill_point(const struct point *point, lapse_v1_Point *message);
void fill_barrier(const struct barrier *barrier, lapse_v1_Barrier *message);
/* Returns INVALID_ARGUMENT if a string exceeds its limit. */
lapse_result filter_fill(const struct store_filter *filter, lapse_v1_Filter *out,
                         struct lapse_error *error) LAPSE_MUST_USE;
void fill_event(const struct event_message *event, lapse_v1_Event *message);
void fill_bytes(const struct random_id *id, void *bytes, pb_size_t *size);
void fill_text(struct slice value, char *out, size_t size);
#define FILL_TEXT(value, member) fill_text((value), (member), sizeof(member))

#endif
