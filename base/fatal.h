/* Aborts the process after an unrecoverable error. Implemented in check.c. */
#ifndef LAPSE_BASE_FATAL_H
#define LAPSE_BASE_FATAL_H

/* Prints a line to standard error and aborts the process. */
_Noreturn void fatal_abort(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* If set, receives the message of fatal_abort, which then prints nothing itself. The message stays valid. */
extern void (*fatal_message_hook)(const char *message);

#endif
