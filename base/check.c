#include "base/check.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/fatal.h"

#define MESSAGE_SIZE 1024

void (*fatal_message_hook)(const char *message);

void fatal_abort(const char *format, ...)
{
    char message[MESSAGE_SIZE];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    if (fatal_message_hook != NULL)
        fatal_message_hook(message);
    else
        fprintf(stderr, "lapse: %s\n", message);
    abort();
}

void check_failed(const char *condition, const char *file, int line)
{
    fatal_abort("can't happen: %.800s (%s:%d)", condition, file, line);
}
