/* Decides which users may add statements to the logs on one file system.
 *
 *   free space, less reservations
 *     above twice the floor   every user is admitted
 *     above the floor         a user is admitted whose usage is at most the space that remains above the floor
 *     below the floor         no user is admitted
 *
 * A user's usage is the sum of the recently written and the reserved bytes of all of the user's sessions, and outlives
 * these sessions. The user with the highest usage is therefore refused first. A user takes at most half of the space
 * between the two thresholds that the others have left, as with the dynamic queue thresholds of Choudhury and Hahne.
 *
 * Written bytes are halved at regular intervals, but not while space is low, because a refused user could otherwise
 * take the remaining space in portions.
 *
 * Regardless of the free space, each user also has a token bucket, which limits the rate of the user's lines. The
 * module performs no I/O, and is not thread-safe. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STATEMENT_SPACE_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STATEMENT_SPACE_H

#include <stdint.h>

struct statement_space;
struct statement_user;

struct space_level {
    int64_t free_bytes, floor_bytes;
};

enum space_verdict { SPACE_ADMITTED, SPACE_LOW_FOR_USER, SPACE_BELOW_FLOOR };

/* Return the default floor and the default size of a log file, for a file system of `total_bytes`. */
int64_t statement_space_default_floor(uint64_t total_bytes);
int64_t statement_space_default_file_size(uint64_t total_bytes);

/* `now_ms` may come from any monotonic clock. */
struct statement_space *statement_space_new(int64_t now_ms);
/* Also frees the users. Accepts NULL. */
void statement_space_free(struct statement_space *space);
/* Refills the users' credit, halves their written bytes when due, and frees unused users. Call it periodically. */
void statement_space_age(struct statement_space *space, struct space_level level, int64_t now_ms);
/* `user` is NULL for a user without usage. */
enum space_verdict statement_space_decide(const struct statement_space *space, const struct statement_user *user,
                                          struct space_level level);

/* Finds or creates the user with the principal `name`, which stays valid until it is released. */
struct statement_user *statement_user_acquire(struct statement_space *space, const char *name);
void statement_user_release(struct statement_user *user);
void statement_user_add_written(struct statement_user *user, int64_t bytes);
/* Reserves space for lines that are not written yet. Negative `bytes` return a reservation. */
void statement_user_add_reserved(struct statement_user *user, int64_t bytes);
/* Deducts `bytes` from the user's credit. Negative `bytes` are a refund. */
void statement_user_charge(struct statement_user *user, int64_t bytes);
/* Returns the credit in bytes, which is at most LIMIT_STATEMENTS_BURST_BYTES and may be negative. */
int64_t statement_user_credit(const struct statement_user *user);

#endif
