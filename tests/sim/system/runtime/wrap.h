/* Defines a function that the linker calls in place of `name`; `__real_name` is the original.
 *
 *   WRAP(int, close, (int fd)) { return __real_close(fd); }
 *
 * list_wraps.py derives the --wrap options from these definitions. The linker redirects only calls between object
 * files. A replacement has the original's signature, so unused parameters are expected. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_RUNTIME_WRAP_H
#define LAPSE_TESTS_SIM_SYSTEM_RUNTIME_WRAP_H

#define WRAP(type, name, parameters)                                                                                   \
    type __real_##name parameters;                                                                                     \
    type __wrap_##name parameters;                                                                                     \
    type __wrap_##name parameters

#endif
