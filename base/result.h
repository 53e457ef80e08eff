/* The result type of all modules.
 *
 * A function that can fail returns `lapse_result` and is marked LAPSE_MUST_USE. The code classifies the failure with
 * gRPC's status codes (https://grpc.io/docs/guides/status-codes/), so an error keeps its meaning from the disk to the
 * client without further translation. `struct lapse_error` adds a human-readable message.
 *
 * The result is a struct, so that an int, an errno value or another library's code cannot be mistaken for it. Such
 * codes are translated where they enter the program. */
#ifndef LAPSE_BASE_RESULT_H
#define LAPSE_BASE_RESULT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#if defined(__GNUC__)
#define LAPSE_MUST_USE __attribute__((warn_unused_result))
#define LAPSE_PRINTF(fmt, args) __attribute__((format(printf, fmt, args)))
#else
#define LAPSE_MUST_USE
#define LAPSE_PRINTF(fmt, args)
#endif

#ifdef __cplusplus
extern "C" {
#endif

/* The numbers are gRPC's status codes. */
enum lapse_code {
    LAPSE_OK = 0,
    LAPSE_CANCELLED = 1,
    LAPSE_UNKNOWN = 2, /* The outcome is unknown. Retry with the same request_id. */
    LAPSE_INVALID_ARGUMENT = 3,
    LAPSE_DEADLINE_EXCEEDED = 4,
    LAPSE_NOT_FOUND = 5,
    LAPSE_ALREADY_EXISTS = 6,
    LAPSE_PERMISSION_DENIED = 7,
    LAPSE_RESOURCE_EXHAUSTED = 8,
    LAPSE_FAILED_PRECONDITION = 9,
    LAPSE_ABORTED = 10,
    LAPSE_OUT_OF_RANGE = 11,
    LAPSE_UNIMPLEMENTED = 12,
    LAPSE_INTERNAL = 13,
    LAPSE_UNAVAILABLE = 14,
    LAPSE_DATA_LOSS = 15,
    LAPSE_UNAUTHENTICATED = 16
};

typedef struct lapse_result {
    enum lapse_code code;
} lapse_result;

/* Size of an error message, including its NUL. Longer messages are truncated at a character boundary. */
#define LAPSE_ERROR_MESSAGE_SIZE 320

struct lapse_error {
    enum lapse_code code;
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    /* Details of a failed wait, which lapse_fail clears. Programs read them with lapse_error_get_outcome. */
    bool has_outcome;
    uint32_t outcome;
    uint64_t barrier_id;
    uint64_t reserved[4]; /* Space for the members of later releases (lapse.h). */
};

static inline lapse_result lapse_ok(void)
{
    return (lapse_result){LAPSE_OK};
}

static inline lapse_result lapse_failed(enum lapse_code code)
{
    return (lapse_result){code};
}

static inline bool lapse_is_ok(lapse_result result)
{
    return result.code == LAPSE_OK;
}

/* Returns the code's name, such as "INVALID_ARGUMENT", or "UNKNOWN" for an invalid code. The string is static. */
const char *lapse_code_name(enum lapse_code code);

/* Stores the code and the formatted message in `error`, which may be NULL, and returns the code as a result: `return
 * lapse_fail(error, LAPSE_NOT_FOUND, "no grant %s", id);`. The message should state what failed, why, and the next
 * step. */
lapse_result lapse_fail(struct lapse_error *error, enum lapse_code code, const char *format, ...) LAPSE_PRINTF(3, 4);

#ifdef __cplusplus
}
#endif

#endif
