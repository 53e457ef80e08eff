/* Access to the system clocks. Modules that make decisions receive the time as an argument instead of reading it. */
#ifndef LAPSE_BASE_CLOCK_H
#define LAPSE_BASE_CLOCK_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

/* Returns CLOCK_BOOTTIME plus the time that it missed while a hypervisor had paused the machine, as far as the CPU
 * counter reveals it (base/pause.h), and without fast slews by a time service (base/slew.h). The result is monotonic,
 * includes suspend and is never stepped. Only differences are meaningful. */
int64_t clock_boot_ms(void);
int64_t clock_boot_us(void);
/* Returns the total time that the boot clock has missed, because the machine was paused, since this process started. */
int64_t clock_paused_us(void);
/* Returns the amount by which this process's latest result of clock_boot_us has exceeded CLOCK_BOOTTIME, within a
 * millisecond. It can be negative. Subtract it from a time that another process will read. Any thread. */
int64_t clock_correction_us(void);
/* Returns the duration to request from a timer of the kernel, so that a current slew does not make it expire later than
 * `duration_us` of clock_boot_us. Any thread. */
int64_t clock_timer_us(int64_t duration_us);
/* Returns the time that the boot clock has missed during pauses of the machine and that no earlier call has returned,
 * for logging. Short pauses accumulate, and the result is 0 until they total 10 ms. */
int64_t clock_unreported_pause_ms(void);
#define CLOCK_BOOT_ID_SIZE 40
/* Writes the kernel's identifier of the current boot, or "" if it is unavailable. A file that stores the identifier
 * shows whether the process that wrote it can still be running. */
void clock_boot_id(char id[CLOCK_BOOT_ID_SIZE]);
/* Gets the amount by which a time namespace shifts this process's boot clock, which is 0 outside such a namespace.
 * Returns false, and leaves `offset_us` unchanged, if the amount cannot be read. */
bool clock_read_boot_offset(int64_t *offset_us);
/* Returns CLOCK_REALTIME in milliseconds since the Unix epoch. */
int64_t clock_wall_ms(void);
#define CLOCK_TEXT_SIZE 32
/* Formats seconds since the Unix epoch as "2026-01-31T12:00:00Z" (RFC 3339), or as "" if the year is out of range.
 * Returns `text`. */
const char *clock_utc_text(int64_t time_s, char text[CLOCK_TEXT_SIZE]);

/* Initializes a condition variable that uses CLOCK_MONOTONIC, so that steps of the wall clock do not affect timed
 * waits. */
void clock_condition_init(pthread_cond_t *condition);
/* Returns the CLOCK_MONOTONIC time `ms` from now, for pthread_cond_timedwait on a condition variable from
 * clock_condition_init. */
struct timespec clock_moment_after(uint32_t ms);

#endif
