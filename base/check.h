/* Assertions that are enabled in every build. They state invariants and must never be used to validate external
 * input. */
#ifndef LAPSE_BASE_CHECK_H
#define LAPSE_BASE_CHECK_H

/* If `condition` is false, prints it with the file and line to standard error and aborts the process. The condition is
 * evaluated exactly once in every build. */
#define CHECK(condition) ((condition) ? (void)0 : check_failed(#condition, __FILE__, __LINE__))

/* Returns the struct of type `type` whose `member` is at `pointer`. */
#define CONTAINER_OF(pointer, type, member) ((type *)((char *)(pointer) - offsetof(type, member)))

#define ARRAY_LEN(array) (sizeof(array) / sizeof((array)[0]))
/* Returns the address after the last of `n` elements. An empty array may be NULL, on which C23 allows no arithmetic. */
#define ARRAY_END(array, n) ((n) == 0 ? (array) : (array) + (n))

_Noreturn void check_failed(const char *condition, const char *file, int line);

#endif
