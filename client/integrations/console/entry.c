#include "client/integrations/console/entry.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "client/audit/reports/html_page.h"

struct entry {
    char path[ENTRY_PATH_SIZE];
    char *title, *host;
    int fd;       /* Descriptor of the login page's file, which is locked with flock. */
    bool is_ours; /* This console has locked the file, and must remove it. */
    char code[ENTRY_SECRET_SIZE], token[ENTRY_SECRET_SIZE];
};

const char *entry_path(const char *directory, uint16_t port, char path[ENTRY_PATH_SIZE])
{
    (void)snprintf(path, ENTRY_PATH_SIZE, "%s/console-%u.html", directory, (unsigned)port);
    return path;
}

void entry_generate_secret(char secret[ENTRY_SECRET_SIZE])
{
    uint8_t bytes[ENTRY_SECRET_SIZE / 2];
    CHECK(RAND_bytes(bytes, sizeof bytes) == 1);
    slice_to_hex(slice_of(bytes, sizeof bytes), secret);
    OPENSSL_cleanse(bytes, sizeof bytes);
}

static bool is_secret(const char *given, const char secret[ENTRY_SECRET_SIZE])
{
    return given != NULL && strlen(given) == ENTRY_SECRET_SIZE - 1 &&
           CRYPTO_memcmp(given, secret, ENTRY_SECRET_SIZE - 1) == 0;
}

/* --- The file ----------------------------------------------------------------------------------------------------- */

void entry_link(const struct entry *entry, char link[ENTRY_LINK_SIZE])
{
    (void)snprintf(link, ENTRY_LINK_SIZE, "http://%s/#login=%s", entry->host, entry->code);
}

/* Returns the page, which the caller frees. If `link` is NULL, it returns only the page's constant prefix. */
static char *create_page(const char *title, const char *link)
{
    char *page = NULL;
    size_t len;
    FILE *out = open_memstream(&page, &len);
    CHECK(out != NULL);
    fputs("<!doctype html><meta charset=utf-8><title>Lapse: ", out);
    html_text(out, title);
    fputs("</title>", out);
    if (link != NULL)
        fprintf(out, "<meta http-equiv=refresh content=\"0; url=%s\"><p><a href=\"%s\">Go on to the console</a></p>\n",
                link, link);
    CHECK(fclose(out) == 0);
    return page;
}

/* Writes the page in place. All its versions have the same length, so a concurrent reader never gets a truncated
 * page. */
static lapse_result write_page(const struct entry *entry, struct lapse_error *error)
{
    char link[ENTRY_LINK_SIZE];
    entry_link(entry, link);
    char *page = create_page(entry->title, link);
    size_t len = strlen(page);
    bool written = pwrite(entry->fd, page, len, 0) == (ssize_t)len && ftruncate(entry->fd, (off_t)len) == 0;
    OPENSSL_cleanse(page, len);
    free(page);
    if (!written)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", entry->path, strerror(errno));
    return lapse_ok();
}

static lapse_result open_file(struct entry *entry, struct lapse_error *error)
{
    entry->fd = open(entry->path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (entry->fd < 0 || fchmod(entry->fd, 0600) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", entry->path, strerror(errno));
    if (flock(entry->fd, LOCK_EX | LOCK_NB) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "%s is locked by another console that is shutting down; retry in a moment", entry->path);
    entry->is_ours = true;
    return lapse_ok();
}

lapse_result entry_open(const struct entry_options *options, struct entry **out, struct lapse_error *error)
{
    struct entry *entry = mem_calloc(1, sizeof *entry);
    entry->fd = -1;
    entry->title = mem_strdup(options->title);
    entry->host = mem_strdup(options->host);
    (void)entry_path(options->directory, options->port, entry->path);
    entry_generate_secret(entry->code);
    entry_generate_secret(entry->token);
    lapse_result result = open_file(entry, error);
    if (lapse_is_ok(result))
        result = write_page(entry, error);
    if (lapse_is_ok(result))
        *out = entry;
    else
        entry_close(entry);
    return result;
}

/* The file is removed before its lock is released. */
void entry_close(struct entry *entry)
{
    if (entry == NULL)
        return;
    if (entry->is_ours)
        (void)unlink(entry->path);
    if (entry->fd >= 0)
        (void)close(entry->fd);
    free(entry->title);
    free(entry->host);
    OPENSSL_cleanse(entry, sizeof *entry);
    free(entry);
}

bool entry_is_alive(const char *path, const char *title)
{
    char *beginning = create_page(title, NULL), there[1024];
    size_t len = strlen(beginning);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    bool alive = fd >= 0 && flock(fd, LOCK_SH | LOCK_NB) != 0 && len <= sizeof there &&
                 pread(fd, there, len, 0) == (ssize_t)len && memcmp(there, beginning, len) == 0;
    if (fd >= 0)
        (void)close(fd);
    free(beginning);
    return alive;
}

/* --- Codes and the token ------------------------------------------------------------------------------------------ */

lapse_result entry_redeem_code(struct entry *entry, const char *code, const char **token, struct lapse_error *error)
{
    if (!is_secret(code, entry->code))
        return lapse_fail(
            error, LAPSE_UNAUTHENTICATED,
            "this login link was already used or belongs to another console; run `lapse console` again, or open %s",
            entry->path);
    entry_generate_secret(entry->code);
    lapse_result result = write_page(entry, error);
    if (lapse_is_ok(result))
        *token = entry->token;
    return result;
}

bool entry_has_token(const struct entry *entry, const char *token)
{
    return is_secret(token, entry->token);
}
