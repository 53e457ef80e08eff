/* Crash reports (docs/operations/troubleshooting.md).
 *
 * Only executables compile crash.c. It is in no library, because signal handlers belong to the application. */
#ifndef LAPSE_BASE_CRASH_H
#define LAPSE_BASE_CRASH_H

/* Makes a fatal signal or failed CHECK print a report to standard error, after which the process dies of that signal.
 * Call it first in main, with strings that stay valid. It covers all later threads and forked children. A signal that
 * already has a handler, such as a sanitizer's, keeps that handler. It also calls descriptors_occupy_standard. */
void crash_install_handler(const char *name, const char *version);

#endif
