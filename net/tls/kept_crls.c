#include "net/tls/kept_crls.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include <openssl/pem.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/replace_file.h"
#include "net/tls/certificate_file.h"
#include "net/tls/crl_set.h"
#include "net/tls/pem_file.h"

/* The first line of the file, which crl_summary.changed_s follows. */
#define HEADER "# The newest CRLs of each CA, since Unix time "
#define RETRY_S 10

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* Protects `kept`. */
static pthread_cond_t closing = PTHREAD_COND_INITIALIZER;
static struct kept_crls {
    STACK_OF(X509_CRL) * set; /* NULL unless the module is open. */
    char path[PATH_MAX + sizeof KEPT_CRLS_FILE];
    void (*on_error)(const char *message);
    struct crl_merge merge; /* The result of the latest merge. */
    int64_t changed_s;
    bool may_save, is_unsaved, is_closing;
    bool has_writer, is_writing; /* The thread has not been joined yet, and has not finished yet. */
    pthread_t writer;
} kept;

/* --- Writing ------------------------------------------------------------------------------------------------------ */

/* Releases the lock while it waits for the disk. */
static lapse_result write_file(struct lapse_error *error)
{
    char *text = NULL;
    BIO *bio = BIO_new(BIO_s_mem());
    CHECK(bio != NULL && BIO_printf(bio, HEADER "%lld\n", (long long)kept.changed_s) > 0);
    for (int i = 0; i < sk_X509_CRL_num(kept.set); i++)
        CHECK(PEM_write_bio_X509_CRL(bio, sk_X509_CRL_value(kept.set, i)) == 1);
    const long len = BIO_get_mem_data(bio, &text);
    kept.is_unsaved = false;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    const lapse_result result =
        replace_file(kept.path, slice_of(text, (size_t)len), (struct replace_options){.mode = 0644}, error);
    BIO_free(bio);
    CHECK(pthread_mutex_lock(&lock) == 0);
    return result;
}

static void *run_writer(void *arg)
{
    struct lapse_error error;
    bool has_failed = false;
    CHECK(pthread_mutex_lock(&lock) == 0);
    while (kept.is_unsaved) {
        if (lapse_is_ok(write_file(&error)))
            continue;
        if (!has_failed)
            kept.on_error(error.message);
        has_failed = true;
        if (kept.is_closing)
            break;
        kept.is_unsaved = true;
        (void)pthread_cond_timedwait(&closing, &lock, &(struct timespec){.tv_sec = time(NULL) + RETRY_S});
    }
    kept.is_writing = false;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return arg;
}

/* The caller holds the lock. */
static void start_writer(void)
{
    if (!kept.may_save || !kept.is_unsaved || kept.is_writing)
        return;
    if (kept.has_writer)
        CHECK(pthread_join(kept.writer, NULL) == 0);
    kept.has_writer = kept.is_writing = pthread_create(&kept.writer, NULL, run_writer, NULL) == 0;
    if (!kept.has_writer)
        kept.on_error("cannot create a thread; the next reload of the CA file retries");
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

/* Returns the time in the file's first line, or 0. */
static int64_t parse_header(struct slice text)
{
    uint64_t time_s = 0;
    const struct slice line = slice_cut(&text, '\n');
    return slice_starts_with(line, slice_str(HEADER)) &&
                   slice_to_number(slice_skip(line, strlen(HEADER)), LIMIT_TIME_MS_MAX / 1000, &time_s)
               ? (int64_t)time_s
               : 0;
}

static void read_file(void)
{
    struct buf bytes = {0};
    struct certificate_file file;
    struct lapse_error error;
    const bool is_missing = access(kept.path, F_OK) != 0 && errno == ENOENT;
    const bool is_read = is_missing || lapse_is_ok(pem_file_read(kept.path, false, &bytes, &error));
    const bool is_parsed = lapse_is_ok(
        certificate_file_parse(buf_slice(&bytes), kept.path, CERTIFICATE_FILE_CAS, &file, is_read ? &error : NULL));
    if (!is_read || !is_parsed)
        kept.on_error(error.message);
    kept.is_unsaved = !is_parsed;
    kept.changed_s = parse_header(buf_slice(&bytes));
    kept.set = file.crls;
    file.crls = NULL;
    certificate_file_free(&file);
    buf_free(&bytes);
}

void kept_crls_open(const char *directory, const char *ca_file, void (*on_error)(const char *message))
{
    struct certificate_file file;
    CHECK(pthread_mutex_lock(&lock) == 0);
    const bool opens = kept.set == NULL && directory[0] != '\0';
    if (opens) {
        (void)snprintf(kept.path, sizeof kept.path, "%s/" KEPT_CRLS_FILE, directory);
        kept.on_error = on_error;
        read_file();
    }
    CHECK(pthread_mutex_unlock(&lock) == 0);
    if (!opens)
        return;
    /* The process may have loaded the CA file already, and then does not parse it again. */
    if (lapse_is_ok(certificate_file_read(ca_file, CERTIFICATE_FILE_CAS, &file, NULL)))
        (void)kept_crls_merge(file.certificates, file.crls);
    certificate_file_free(&file);
}

void kept_crls_start_saving(void)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    kept.may_save = kept.set != NULL;
    start_writer();
    CHECK(pthread_mutex_unlock(&lock) == 0);
}

void kept_crls_close(void)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    kept.may_save = false;
    kept.is_closing = true;
    CHECK(pthread_cond_signal(&closing) == 0);
    if (kept.has_writer) {
        CHECK(pthread_mutex_unlock(&lock) == 0);
        CHECK(pthread_join(kept.writer, NULL) == 0);
        CHECK(pthread_mutex_lock(&lock) == 0);
    }
    sk_X509_CRL_pop_free(kept.set, X509_CRL_free);
    kept = (struct kept_crls){0};
    CHECK(pthread_mutex_unlock(&lock) == 0);
}

/* --- Use ---------------------------------------------------------------------------------------------------------- */

size_t kept_crls_merge(const STACK_OF(X509) * cas, const STACK_OF(X509_CRL) * crls)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    if (kept.set != NULL) {
        crl_set_merge(kept.set, cas, crls, &kept.merge);
        if (kept.merge.has_changed || (kept.changed_s == 0 && sk_X509_CRL_num(kept.set) > 0))
            kept.changed_s = clock_wall_ms() / 1000;
        kept.is_unsaved |= kept.merge.has_changed;
        start_writer();
    }
    const size_t n_missing = kept.merge.n_missing;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return n_missing;
}

bool kept_crls_contain(const X509 *certificate, const X509 *issuer)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    const bool is_listed = kept.set != NULL && crl_set_revokes(kept.set, certificate, issuer);
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return is_listed;
}

bool kept_crls_summarize(struct crl_summary *summary)
{
    CHECK(pthread_mutex_lock(&lock) == 0);
    *summary = kept.merge.summary;
    summary->changed_s = kept.changed_s;
    const bool is_file_outdated = kept.merge.n_missing > 0;
    CHECK(pthread_mutex_unlock(&lock) == 0);
    return is_file_outdated;
}
