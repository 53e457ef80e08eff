/* Loads libcurl when `lapse` first calls it.
 *
 * libcurl depends on about 30 other libraries, and loading them takes longer than a revocation. `lapse` needs it only
 * to renew a login and in `lapse cluster check`. This file defines the libcurl functions that `lapse` calls, and
 * forwards each to the library, so the linker drops the dependency. If a function is missing here, the linker keeps the
 * dependency: the program still works, and tests/e2e/cli/test_executables.py fails. */
#define CURL_DISABLE_TYPECHECK
/* The first parameter of this function is const only in newer versions, so the header's declaration is renamed. */
#define curl_url_get curl_url_get_as_declared
#include <curl/curl.h>
#undef curl_url_get
CURLUcode curl_url_get(const CURLU *url, CURLUPart part, char **value, unsigned flags);

#include <dlfcn.h>
#include <pthread.h>
#include <stdarg.h>
#include <unistd.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "client/cli/cli.h"

#define LIBCURL_SONAME "libcurl.so.4"

static void *library;

static void exit_unloadable(void)
{
    output_escaped(stderr, "lapse: cannot load libcurl: %s. Install libcurl 7.87 or later\n", dlerror());
    _exit(CLI_ERROR);
}

static void load_library(void)
{
    library = dlopen(LIBCURL_SONAME, RTLD_NOW | RTLD_LOCAL);
    if (library == NULL)
        exit_unloadable();
}

static void *find_function(const char *name)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, load_library) == 0);
    void *function = dlsym(library, name);
    if (function == NULL)
        exit_unloadable();
    return function;
}

#define LOADED(name) ((__typeof__(&name))find_function(#name))

/* clang-format off */
#define FORWARD(type, name, parameters, ...) type name parameters { return LOADED(name)(__VA_ARGS__); }
#define FORWARD_VOID(name, parameters, ...) void name parameters { LOADED(name)(__VA_ARGS__); }

FORWARD_VOID(curl_easy_cleanup, (CURL *curl), curl)
FORWARD(char *, curl_easy_escape, (CURL *curl, const char *string, int len), curl, string, len)
FORWARD(CURL *, curl_easy_init, (void), )
FORWARD(CURLcode, curl_easy_perform, (CURL *curl), curl)
FORWARD(const char *, curl_easy_strerror, (CURLcode code), code)
FORWARD_VOID(curl_free, (void *memory), memory)
FORWARD(CURLMcode, curl_multi_add_handle, (CURLM *multi, CURL *curl), multi, curl)
FORWARD(CURLMcode, curl_multi_cleanup, (CURLM *multi), multi)
FORWARD(CURLMsg *, curl_multi_info_read, (CURLM *multi, int *n_queued), multi, n_queued)
FORWARD(CURLM *, curl_multi_init, (void), )
FORWARD(CURLMcode, curl_multi_perform, (CURLM *multi, int *n_running), multi, n_running)
FORWARD(CURLMcode, curl_multi_poll,
        (CURLM *multi, struct curl_waitfd fds[], unsigned n_fds, int timeout_ms, int *n_ready),
        multi, fds, n_fds, timeout_ms, n_ready)
FORWARD(CURLMcode, curl_multi_remove_handle, (CURLM *multi, CURL *curl), multi, curl)
FORWARD(struct curl_slist *, curl_slist_append, (struct curl_slist *list, const char *string), list, string)
FORWARD_VOID(curl_slist_free_all, (struct curl_slist *list), list)
FORWARD(CURLU *, curl_url, (void), )
FORWARD_VOID(curl_url_cleanup, (CURLU *url), url)
FORWARD(CURLUcode, curl_url_get, (const CURLU *url, CURLUPart part, char **value, unsigned flags),
        url, part, value, flags)
FORWARD(CURLUcode, curl_url_set, (CURLU *url, CURLUPart part, const char *value, unsigned flags),
        url, part, value, flags)
/* clang-format on */

/* curl.h may define these two names as macros that count the arguments. */
#undef curl_easy_getinfo
#undef curl_easy_setopt

CURLcode curl_easy_getinfo(CURL *curl, CURLINFO info, ...)
{
    va_list args;
    va_start(args, info);
    void *out = va_arg(args, void *);
    va_end(args);
    return LOADED(curl_easy_getinfo)(curl, info, out);
}

/* The number of an option encodes the type of its value. */
CURLcode curl_easy_setopt(CURL *curl, CURLoption option, ...)
{
    CURLcode code;
    va_list args;
    va_start(args, option);
    if (option < CURLOPTTYPE_OBJECTPOINT)
        code = LOADED(curl_easy_setopt)(curl, option, va_arg(args, long));
    else if (option >= CURLOPTTYPE_OFF_T && option < CURLOPTTYPE_BLOB)
        code = LOADED(curl_easy_setopt)(curl, option, va_arg(args, curl_off_t));
    else
        code = LOADED(curl_easy_setopt)(curl, option, va_arg(args, void *));
    va_end(args);
    return code;
}
