#include "client/agent/connections/stop_proof.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/replace_file.h"
#include "client/point/location.h"

#define PROOF_SIZE 512

struct proof_paths {
    char proof[PATH_MAX], id[PATH_MAX], saved_id[PATH_MAX], state_directory[PATH_MAX];
};

static void build_paths(const char *directory, struct proof_paths *paths)
{
    (void)snprintf(paths->proof, PATH_MAX, "%s/stop-proof", directory);
    (void)snprintf(paths->id, PATH_MAX, "%s/" POINT_LOCATION_ID_FILE, directory);
    (void)snprintf(paths->saved_id, PATH_MAX, "%s/" POINT_LOCATION_ID_FILE ".saved", directory);
    (void)snprintf(paths->state_directory, PATH_MAX, "%s/..", directory);
}

/* Writes the content that a valid proof has now. Returns false if no proof can be valid. */
static bool format_proof(const struct proof_paths *paths, const char *detail, char proof[PROOF_SIZE])
{
    char boot[CLOCK_BOOT_ID_SIZE];
    struct stat id, state;
    clock_boot_id(boot);
    if (boot[0] == '\0' || point_namespace("net") == 0 || stat(paths->id, &id) != 0 || id.st_size != 0 ||
        stat(paths->state_directory, &state) != 0)
        return false;
    return snprintf(proof, PROOF_SIZE, "%s %s %" PRIu64 " %" PRId64 ".%09ld %" PRId64 ".%09ld\n", boot, detail,
                    (uint64_t)id.st_ino, (int64_t)id.st_ctim.tv_sec, id.st_ctim.tv_nsec, (int64_t)state.st_mtim.tv_sec,
                    state.st_mtim.tv_nsec) < PROOF_SIZE;
}

void stop_proof_write(const char *directory, const char *detail)
{
    /* A crash of the machine invalidates the proof, so nothing needs to be synced. */
    const struct replace_options options = {.skips_sync = true};
    struct proof_paths paths;
    struct lapse_error error;
    char proof[PROOF_SIZE];
    build_paths(directory, &paths);
    if (rename(paths.id, paths.saved_id) == 0 && lapse_is_ok(replace_file(paths.id, slice_str(""), options, &error)) &&
        format_proof(&paths, detail, proof))
        (void)lapse_is_ok(replace_file(paths.proof, slice_str(proof), options, &error));
}

static bool has_content(const char *path, const char *expected)
{
    char content[PROOF_SIZE];
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return false;
    const ssize_t len = read(fd, content, sizeof content);
    (void)close(fd);
    return len > 0 && slice_equal(slice_of(content, (size_t)len), slice_str(expected));
}

bool stop_proof_consume(const char *directory, const char *detail)
{
    struct proof_paths paths;
    struct stat id;
    char proof[PROOF_SIZE];
    build_paths(directory, &paths);
    const bool is_valid = format_proof(&paths, detail, proof) && has_content(paths.proof, proof);
    /* Keep an ID that has been created since the stop, because its exposure has that location. */
    if (stat(paths.id, &id) == 0 ? id.st_size == 0 : errno == ENOENT)
        (void)rename(paths.saved_id, paths.id);
    (void)unlink(paths.saved_id);
    return unlink(paths.proof) == 0 && is_valid;
}
