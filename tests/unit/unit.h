/* Unit tests run on Criterion, which provides Test, TestSuite and the runner, and starts a new process for each test.
 *
 *   Test(store, a_grant_expires) { expect_eq(store_n_grants(store), 0, "after %d ms", ms); }
 *
 * A failed expectation terminates the test and reports its location and, for a comparison, both values. The optional
 * message is a printf format literal. Use these macros instead of cr_assert: they compile faster, and they also work in
 * other threads and in forked children. A test without .timeout has a timeout of 10 minutes, or of 30 minutes with
 * LAPSE_LONG. */
#ifndef LAPSE_TESTS_UNIT_UNIT_H
#define LAPSE_TESTS_UNIT_UNIT_H

#include <criterion/criterion.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/types.h>

/* Fails the test and terminates the calling process. The test's .fini function does not run. */
void unit_failed(const char *file, int line, const char *what, const char *format, ...)
    __attribute__((noreturn, format(printf, 4, 5)));

/* Returns the seed of a program that runs on virtual time (virtual_time.c). Other programs do not define it. */
uint64_t unit_seed(void) __attribute__((weak));

/* Skips the test, with a reason in printf format. The program then exits with 77 unless another test fails. */
#define unit_skip(...) cr_skip_test(__VA_ARGS__)

/* Returns whether two strings are equal and not NULL. Prints both strings otherwise. */
bool unit_same_text(const char *a, const char *b);

/* Returns whether `size` bytes are equal. Prints the first difference otherwise. */
bool unit_same_bytes(const void *a, const void *b, size_t size);

/* Returns `comparison` followed by two values, each formatted with the printf `conversion`. The string is valid until
 * the thread's next call. */
const char *unit_describe_comparison(const char *comparison, const char *conversion, ...);

#define UNIT_CONVERSION(value)                                                                                         \
    _Generic((value),                                                                                                  \
        int: "%d",                                                                                                     \
        unsigned: "%u",                                                                                                \
        long: "%ld",                                                                                                   \
        unsigned long: "%lu",                                                                                          \
        long long: "%lld",                                                                                             \
        unsigned long long: "%llu",                                                                                    \
        float: "%.9g",                                                                                                 \
        double: "%.17g",                                                                                               \
        default: "%p")

/* Evaluates each operand once, from left to right. The conditional expression has the type in which C compares them.
 * A compound literal in an operand exists only during the comparison. */
#define UNIT_COMPARE(a, op, b, what, ...)                                                                              \
    ({                                                                                                                 \
        __typeof__(true ? (a) : (b)) left_ = (a), right_ = (b);                                                        \
        UNIT_EXPECT(left_ op right_, unit_describe_comparison(what, UNIT_CONVERSION(left_), left_, right_),            \
                    __VA_ARGS__);                                                                                      \
    })

#define UNIT_EXPECT(met, what, ...) ((met) ? (void)0 : unit_failed(__FILE__, __LINE__, what, " " __VA_ARGS__))
#define expect(a, ...) UNIT_EXPECT(a, #a, __VA_ARGS__)
#define expect_not(a, ...) UNIT_EXPECT(!(a), "not " #a, __VA_ARGS__)
#define expect_null(a, ...) UNIT_EXPECT((a) == NULL, #a " == NULL", __VA_ARGS__)
#define expect_not_null(a, ...) UNIT_EXPECT((a) != NULL, #a " != NULL", __VA_ARGS__)
#define expect_eq(a, b, ...) UNIT_COMPARE(a, ==, b, #a " == " #b, __VA_ARGS__)
#define expect_neq(a, b, ...) UNIT_COMPARE(a, !=, b, #a " != " #b, __VA_ARGS__)
#define expect_lt(a, b, ...) UNIT_COMPARE(a, <, b, #a " < " #b, __VA_ARGS__)
#define expect_leq(a, b, ...) UNIT_COMPARE(a, <=, b, #a " <= " #b, __VA_ARGS__)
#define expect_gt(a, b, ...) UNIT_COMPARE(a, >, b, #a " > " #b, __VA_ARGS__)
#define expect_geq(a, b, ...) UNIT_COMPARE(a, >=, b, #a " >= " #b, __VA_ARGS__)
#define expect_arr_eq(a, b, bytes, ...)                                                                                \
    UNIT_EXPECT(unit_same_bytes(a, b, bytes), #a " has the bytes of " #b, __VA_ARGS__)
#define expect_arr_neq(a, b, bytes, ...)                                                                               \
    UNIT_EXPECT(memcmp(a, b, bytes) != 0, #a " has not the bytes of " #b, __VA_ARGS__)
#define expect_str_eq(a, b, ...) UNIT_EXPECT(unit_same_text(a, b), #a " is the text " #b, __VA_ARGS__)
#define expect_str_neq(a, b, ...) UNIT_EXPECT(strcmp(a, b) != 0, #a " is not the text " #b, __VA_ARGS__)

#endif
