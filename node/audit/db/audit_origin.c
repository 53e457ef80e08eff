#include "node/audit/db/audit_origin.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "base/replace_file.h"
#include "base/sha256.h"

/* The content of the file. The numbers are big-endian, and the checksum covers the bytes before it. */
struct image {
    uint64_t segment_records, oldest;
    struct chain_head before;
    uint8_t checksum[SHA256_BYTES];
};
_Static_assert(sizeof(struct image) == 80, "the file has no padding");

static struct image encode_origin(const struct audit_origin *origin)
{
    struct image image = {htobe64(origin->segment_records), htobe64(origin->oldest), origin->before, {0}};
    const struct slice content = slice_of(&image, offsetof(struct image, checksum));
    sha256_of(&content, 1, image.checksum);
    return image;
}

lapse_result audit_origin_read(const char *dir, struct audit_origin *origin, struct lapse_error *error)
{
    char path[PATH_MAX];
    struct image image = {0};
    (void)snprintf(path, sizeof path, "%s/" AUDIT_ORIGIN_NAME, dir);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    const int cause = fd < 0 || read(fd, &image, sizeof image) < 0 ? errno : 0;
    if (fd >= 0)
        (void)close(fd);
    if (cause == EMFILE || cause == ENFILE || cause == ENOMEM)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s: %s", path, strerror(cause));
    const struct audit_origin found = {be64toh(image.segment_records), be64toh(image.oldest), image.before};
    const struct image expected = encode_origin(&found);
    if (memcmp(&image, &expected, sizeof image) != 0 || found.segment_records == 0 || found.oldest == 0)
        return lapse_fail(error, LAPSE_NOT_FOUND, "%s is missing or damaged", path);
    *origin = found;
    return lapse_ok();
}

void audit_origin_save(const char *dir, const struct audit_catalog *catalog)
{
    char path[PATH_MAX];
    struct audit_origin saved;
    const struct audit_origin origin = {catalog->segment_records, catalog->oldest, catalog->before};
    if (lapse_is_ok(audit_origin_read(dir, &saved, NULL)) && memcmp(&saved, &origin, sizeof origin) == 0)
        return;
    const struct image image = encode_origin(&origin);
    (void)snprintf(path, sizeof path, "%s/" AUDIT_ORIGIN_NAME, dir);
    (void)replace_file(path, slice_of(&image, sizeof image), (struct replace_options){0}, NULL).code;
}
