#include "client/point/history_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/replace_file.h"
#include "base/thread.h"
#include "client/lib/codec.h"
#include "client/point/private_directory.h"
#include "client/lib/text/audit_line.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"

#define PATH_SIZE 640
#define TEXT_SIZE 4096
/* The member "version" of the history file. */
#define HISTORY_VERSION 1

/* One of the two history files, and its newest content. */
struct saved_file {
    char path[PATH_SIZE];
    char text[TEXT_SIZE];
    bool changed; /* The content has changed since it was last written. */
};

struct history_file {
    uint8_t head[LAPSE_GUARD_HEAD_MAX];
    size_t head_len;
    /* The position in the cluster's history that was read at startup. Epoch 0 means that none was stored. */
    struct lapse_guard_history known;
    pthread_t writer;     /* Writes the files, so that no other thread waits for the disk. */
    pthread_mutex_t lock; /* Protects the members below. */
    pthread_cond_t changed;
    struct saved_file head_text, known_text;
    bool ends;
};

/* --- The files ---------------------------------------------------------------------------------------------------- */

/* Reads the file into `text`, which is empty if the file does not exist. With `should_back_up`, first renames the file
 * to a name with a timestamp. */
static lapse_result read_saved(struct saved_file *saved, const char *directory, const char *name, bool should_back_up,
                               char text[TEXT_SIZE], struct lapse_error *error)
{
    char backup_path[PATH_SIZE + 32];
    text[0] = '\0';
    CHECK(snprintf(saved->path, PATH_SIZE, "%s/%s", directory, name) < PATH_SIZE);
    (void)snprintf(backup_path, sizeof backup_path, "%s.before-%lld", saved->path, (long long)(clock_wall_ms() / 1000));
    if (should_back_up && rename(saved->path, backup_path) != 0 && errno != ENOENT)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot rename %s to a backup file: %s", saved->path,
                          strerror(errno));
    int fd = open(saved->path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0 && errno == ENOENT)
        return lapse_ok();
    ssize_t n = fd < 0 ? -1 : read(fd, text, TEXT_SIZE - 1);
    int cause = errno;
    if (fd >= 0)
        (void)close(fd);
    if (n < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s: %s", saved->path, strerror(cause));
    text[n] = '\0';
    return lapse_ok();
}

/* The writer thread. It writes the newest content, and exits on request once nothing is pending. */
static void *run_writer(void *arg)
{
    struct history_file *file = arg;
    char line[TEXT_SIZE + 1];
    struct lapse_error error;
    thread_set_name("history");
    CHECK(pthread_mutex_lock(&file->lock) == 0);
    for (;;) {
        /* The known history is written first, because it has the recovery key. A process that found only the head
         * would reject every restore. */
        struct saved_file *saved = file->known_text.changed ? &file->known_text : &file->head_text;
        if (!saved->changed && file->ends)
            break;
        if (!saved->changed) {
            CHECK(pthread_cond_wait(&file->changed, &file->lock) == 0);
            continue;
        }
        int len = snprintf(line, sizeof line, "%s\n", saved->text);
        saved->changed = false;
        CHECK(pthread_mutex_unlock(&file->lock) == 0);
        if (!lapse_is_ok(replace_file(saved->path, slice_of(line, (size_t)len), (struct replace_options){0}, &error)))
            log_error("cannot save the cluster's history to the state directory", LOG_STR("error", error.message));
        CHECK(pthread_mutex_lock(&file->lock) == 0);
    }
    CHECK(pthread_mutex_unlock(&file->lock) == 0);
    return NULL;
}

/* Schedules `json` for writing and takes ownership of it. NULL means that its allocation failed. */
static void schedule_write(struct history_file *file, struct saved_file *saved, json_t *json)
{
    char *text = json == NULL ? NULL : json_dumps(json, JSON_COMPACT);
    json_decref(json);
    if (text != NULL && strlen(text) < TEXT_SIZE) {
        CHECK(pthread_mutex_lock(&file->lock) == 0);
        strcpy(saved->text, text);
        saved->changed = true;
        CHECK(pthread_cond_signal(&file->changed) == 0);
        CHECK(pthread_mutex_unlock(&file->lock) == 0);
    }
    free(text);
}

/* --- The head ----------------------------------------------------------------------------------------------------- */

static lapse_result read_head(struct history_file *file, const char *text, struct lapse_error *error)
{
    struct audit_line line;
    struct buf bytes;
    struct lapse_error inner;
    const char *path = file->head_text.path;
    if (*text == '\0')
        return lapse_ok();
    lapse_result result = audit_line_parse(text, strlen(text), &line, &inner);
    if (!lapse_is_ok(result))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s does not contain a valid signed audit log head: %s",
                          path, inner.message);
    buf_init(&bytes, sizeof file->head);
    if (line.kind != AUDIT_LINE_HEAD || !lapse_is_ok(codec_encode(&schema_signed_head, &line.head, &bytes))) {
        result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                            "%s does not contain a valid signed audit log head; start with --accept-new-history to "
                            "rename the file and continue",
                            path);
    } else {
        memcpy(file->head, bytes.data, bytes.len);
        file->head_len = bytes.len;
    }
    buf_free(&bytes);
    audit_line_release(&line);
    return result;
}

void history_file_save_head(struct history_file *file, struct lapse_bytes bytes)
{
    struct lapse_signed_head head;
    if (file == NULL)
        return;
    if (!lapse_is_ok(codec_decode(&schema_signed_head, slice_of(bytes.data, bytes.len), &head, NULL))) {
        log_error("received a malformed signed audit log head; it was not saved");
        return;
    }
    schedule_write(file, &file->head_text, audit_head_line(&head));
    codec_release(&schema_signed_head, &head);
}

/* --- The known history -------------------------------------------------------------------------------------------- */

static bool read_number(const json_t *json, const char *name, uint64_t *value)
{
    const char *text = json_string_value(json_object_get(json, name));
    char end;
    return text != NULL && sscanf(text, "%" SCNu64 "%c", value, &end) == 1;
}

static bool read_bytes(const json_t *json, const char *name, uint8_t bytes[32])
{
    const char *text = json_string_value(json_object_get(json, name));
    return text != NULL && value_parse_hex(text, bytes, 32);
}

static lapse_result read_known(struct history_file *file, const char *text, struct lapse_error *error)
{
    struct lapse_guard_history known = {0};
    if (*text == '\0')
        return lapse_ok();
    json_t *json = json_loads(text, 0, NULL);
    bool is_read = read_number(json, "epoch", &known.epoch) && read_number(json, "revision", &known.revision) &&
                   read_bytes(json, "hash", known.hash) && read_bytes(json, "recoveryKey", known.recovery_key);
    const json_int_t version = json_integer_value(json_object_get(json, "version"));
    json_decref(json);
    if (!is_read || version != HISTORY_VERSION || known.epoch == 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s is corrupt or has an unsupported format; start with --accept-new-history to rename the "
                          "file and continue",
                          file->known_text.path);
    file->known = known;
    return lapse_ok();
}

void history_file_save_known(struct history_file *file, const struct lapse_guard_history *known)
{
    char epoch[24], revision[24], hash[65], key[65];
    if (file == NULL)
        return;
    (void)snprintf(epoch, sizeof epoch, "%" PRIu64, known->epoch);
    (void)snprintf(revision, sizeof revision, "%" PRIu64, known->revision);
    slice_to_hex(slice_of(known->hash, sizeof known->hash), hash);
    slice_to_hex(slice_of(known->recovery_key, sizeof known->recovery_key), key);
    schedule_write(file, &file->known_text,
                   json_pack("{s:i, s:s, s:s, s:s, s:s}", "version", HISTORY_VERSION, "epoch", epoch, "revision",
                             revision, "hash", hash, "recoveryKey", key));
}

/* --- Opening and closing ------------------------------------------------------------------------------------------ */

lapse_result history_file_open(const char *directory, bool accept_new, struct history_file **out,
                               struct lapse_error *error)
{
    char text[TEXT_SIZE];
    if (*directory == '\0' && accept_new)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "--accept-new-history has no effect: point.state-directory is not set, so no history is stored");
    if (*directory == '\0')
        return lapse_ok();
    if (!private_directory_create(directory))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "point.state-directory: cannot create %s: %s", directory,
                          strerror(errno));
    struct history_file *file = mem_calloc(1, sizeof *file);
    lapse_result result = read_saved(&file->head_text, directory, HEAD_FILE_NAME, accept_new, text, error);
    if (lapse_is_ok(result))
        result = read_head(file, text, error);
    if (lapse_is_ok(result))
        result = read_saved(&file->known_text, directory, HISTORY_FILE_NAME, accept_new, text, error);
    if (lapse_is_ok(result))
        result = read_known(file, text, error);
    if (!lapse_is_ok(result)) {
        free(file);
        return result;
    }
    CHECK(pthread_mutex_init(&file->lock, NULL) == 0);
    CHECK(pthread_cond_init(&file->changed, NULL) == 0);
    CHECK(thread_start(&file->writer, run_writer, file) == 0);
    *out = file;
    return result;
}

struct lapse_bytes history_file_head(const struct history_file *file)
{
    return file == NULL ? (struct lapse_bytes){NULL, 0} : (struct lapse_bytes){file->head, file->head_len};
}

const struct lapse_guard_history *history_file_known(const struct history_file *file)
{
    return file == NULL || file->known.epoch == 0 ? NULL : &file->known;
}

void history_file_free(struct history_file *file)
{
    if (file == NULL)
        return;
    CHECK(pthread_mutex_lock(&file->lock) == 0);
    file->ends = true;
    CHECK(pthread_cond_signal(&file->changed) == 0);
    CHECK(pthread_mutex_unlock(&file->lock) == 0);
    CHECK(pthread_join(file->writer, NULL) == 0);
    CHECK(pthread_cond_destroy(&file->changed) == 0);
    CHECK(pthread_mutex_destroy(&file->lock) == 0);
    free(file);
}
