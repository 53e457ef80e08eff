#include "client/agent/handover/handover.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/notify.h"
#include "base/sha256.h"
#include "client/agent/handover/successor.h"
#include "client/agent/limits.h"
#include "client/agent/map/map.h"
#include "client/lib/guard/limits.h"
#include "proto/command/exposure.h"
#include "proto/grant/identifiers.h"

/* The variable has the process ID and then the descriptors, separated by spaces. */
#define DESCRIPTORS_VARIABLE "LAPSE_HANDOVER"
/* The file can only be truncated. A file on a disk has no seals. */
#define SEALS (F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SEAL)

static struct handover_file identify_file(int fd)
{
    struct stat file;
    return fstat(fd, &file) == 0 ? (struct handover_file){file.st_dev, file.st_ino} : (struct handover_file){0};
}

/* The checksum follows the table in the file `fd`. */
static void compute_checksum(int fd, struct slice table, uint8_t checksum[SHA256_BYTES])
{
    const struct handover_file file = identify_file(fd);
    const struct slice parts[] = {slice_of(&file, sizeof file), table};
    sha256_of(parts, ARRAY_LEN(parts), checksum);
}

struct handover *handover_new(void)
{
    struct handover *handover = mem_calloc(1, sizeof *handover);
    buf_init(&handover->bytes, INT32_MAX);
    handover->lists = wire_writer(&handover->bytes);
    return handover;
}

struct handover_file handover_add_descriptor(struct handover *handover, int fd)
{
    if (fd < 0)
        return (struct handover_file){0};
    ARRAY_GROW(handover->descriptors, handover->n_descriptors, handover->capacity);
    handover->descriptors[handover->n_descriptors] = (struct handover_descriptor){fd, identify_file(fd)};
    return handover->descriptors[handover->n_descriptors++].file;
}

int handover_take_descriptor(struct handover *handover, struct handover_file file)
{
    for (size_t i = 0; i < handover->n_descriptors; i++) {
        const struct handover_descriptor found = handover->descriptors[i];
        if (found.file.device == file.device && found.file.inode == file.inode) {
            handover->descriptors[i] = handover->descriptors[--handover->n_descriptors];
            return found.fd;
        }
    }
    return -1;
}

void handover_free(struct handover *handover)
{
    if (handover == NULL)
        return;
    for (size_t i = 0; i < handover->n_descriptors; i++)
        (void)close(handover->descriptors[i].fd);
    free(handover->descriptors);
    buf_free(&handover->bytes);
    free(handover);
}

/* --- The predecessor ---------------------------------------------------------------------------------------------- */

bool handover_has_store(void)
{
    const char *capacity = getenv("FDSTORE");
    return capacity != NULL && atoi(capacity) > 0 && getenv("NOTIFY_SOCKET") != NULL;
}

static bool write_table(const struct handover *handover, int fd)
{
    uint8_t checksum[SHA256_BYTES];
    struct buf out;
    buf_init(&out, INT32_MAX);
    struct wire_writer writer = wire_writer(&out);
    handover_table_write(&writer, &handover->table);
    bool is_written = !writer.failed && !handover->lists.failed &&
                      lapse_is_ok(buf_append(&out, handover->bytes.data, handover->bytes.len));
    compute_checksum(fd, buf_slice(&out), checksum);
    errno = EFBIG;
    is_written = is_written && lapse_is_ok(buf_append(&out, checksum, sizeof checksum)) &&
                 write(fd, out.data, out.len) == (ssize_t)out.len && fcntl(fd, F_ADD_SEALS, SEALS) == 0;
    buf_free(&out);
    return is_written;
}

static void store_and_exit(const struct handover *handover)
{
    int *fds = mem_calloc(handover->n_descriptors, sizeof *fds);
    for (size_t i = 0; i < handover->n_descriptors; i++)
        fds[i] = handover->descriptors[i].fd;
    if (notify_store_descriptors(fds, handover->n_descriptors))
        _exit(0);
    free(fds);
    errno = ECOMM;
}

static void execute_successor(const struct handover *handover, const char *program, const char *file)
{
    struct buf variable;
    buf_init(&variable, INT32_MAX);
    CHECK(lapse_is_ok(buf_printf(&variable, DESCRIPTORS_VARIABLE "=%d", (int)getpid())));
    for (size_t i = 0; i < handover->n_descriptors; i++) {
        CHECK(fcntl(handover->descriptors[i].fd, F_SETFD, 0) == 0);
        CHECK(lapse_is_ok(buf_printf(&variable, " %d", handover->descriptors[i].fd)));
    }
    CHECK(lapse_is_ok(buf_append(&variable, "", 1)));
    successor_execute(program, file, (char *)variable.data);
    buf_free(&variable);
}

void handover_send(struct handover *handover, const char *program, const char *file)
{
    const int fd = memfd_create("lapse-handover", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (fd < 0 || !write_table(handover, fd))
        return;
    /* The table is last, so a store that is too small loses the table rather than a lock or a listener. */
    (void)handover_add_descriptor(handover, fd);
    if (handover_has_store())
        store_and_exit(handover);
    else
        execute_successor(handover, program, file);
}

/* --- The successor ------------------------------------------------------------------------------------------------ */

static bool is_valid_program(struct handover_program program)
{
    for (struct handover_connection connection; handover_connection_next(&program.connections, &connection);)
        if (connection.name.len > LIMIT_PROGRAM_CONNECTION_NAME)
            return false;
    /* The name is also that of a file. */
    return lapse_is_ok(object_name_validate(program.name, "program", NULL)) && program.name.data[0] != '.' &&
           program.id.len < AGENT_PROGRAM_ID_SIZE;
}

bool handover_decode(struct slice bytes, struct handover_table *table)
{
    struct handover_table decoded = {0};
    struct handover_program program;
    if (!handover_table_read(bytes, &decoded) || !guard_can_inherit(&decoded.guard))
        return false;
    uint64_t n_sessions = (uint64_t)decoded.n_bindings + decoded.n_logins;
    for (struct slice rest = decoded.programs; handover_program_next(&rest, &program);
         n_sessions += program.n_connections)
        if (!is_valid_program(program))
            return false;
    if (n_sessions > LIMIT_GUARD_SESSIONS)
        return false;
    *table = decoded;
    return true;
}

/* Returns true for a closing session outside the predecessor's own scope, which it has adopted or inherited from a
 * process with another scope. The session's exposure has the wrong scope, and would keep it under a successor. */
static bool is_outside_scope(const struct handover_table *table, const struct handover_session *session)
{
    return session->reason.len > 0 && !scope_overlaps(table->guard.scope, session->query.resource);
}

bool handover_is_within_scope(const struct handover_table *table, struct slice scope)
{
    struct handover_table rest = *table;
    for (struct handover_binding binding; handover_binding_next(&rest.bindings, &binding);)
        if (is_outside_scope(table, &binding.session))
            return false;
    for (struct handover_login login; handover_login_next(&rest.logins, &login);)
        if (is_outside_scope(table, &login.session))
            return false;
    for (struct handover_program program; handover_program_next(&rest.programs, &program);)
        for (struct handover_connection connection; handover_connection_next(&program.connections, &connection);)
            if (is_outside_scope(table, &connection.session))
                return false;
    return scope_covers(scope, table->guard.scope);
}

/* Reads and empties the file. Leaves `out` empty unless the file has a table that was written to it. */
static void consume_table(int fd, struct buf *out)
{
    uint8_t checksum[SHA256_BYTES];
    const off_t size = lseek(fd, 0, SEEK_END);
    buf_clear(out);
    const bool is_read = size > SHA256_BYTES && lapse_is_ok(buf_reserve(out, (size_t)size)) &&
                         pread(fd, out->data, (size_t)size, 0) == size;
    if (ftruncate(fd, 0) != 0 || !is_read)
        return;
    const size_t len = (size_t)size - SHA256_BYTES;
    compute_checksum(fd, slice_of(out->data, len), checksum);
    if (memcmp(checksum, out->data + len, sizeof checksum) == 0)
        out->len = len;
}

static void receive_descriptor(struct handover *handover, int fd)
{
    if (fd <= STDERR_FILENO || fcntl(fd, F_SETFD, FD_CLOEXEC) != 0)
        return;
    const int seals = fcntl(fd, F_GET_SEALS);
    if (seals > 0 && (seals & SEALS) == SEALS)
        consume_table(fd, &handover->bytes);
    (void)handover_add_descriptor(handover, fd);
}

lapse_result handover_receive(struct handover **out, struct lapse_error *error)
{
    struct handover *handover = handover_new();
    const int n_stored = notify_take_descriptors();
    for (int i = 0; i < n_stored; i++)
        receive_descriptor(handover, NOTIFY_FIRST_DESCRIPTOR + i);
    const char *list = getenv(DESCRIPTORS_VARIABLE);
    if (list != NULL && atoi(list) == getpid())
        while ((list = strchr(list, ' ')) != NULL) {
            const int fd = atoi(++list);
            if (fcntl(fd, F_GETFD) == 0) /* A descriptor with FD_CLOEXEC was opened by this process. */
                receive_descriptor(handover, fd);
        }
    (void)unsetenv(DESCRIPTORS_VARIABLE);
    *out = handover_decode(buf_slice(&handover->bytes), &handover->table) ? handover : NULL;
    if (*out != NULL)
        return lapse_ok();
    const bool has_predecessor = handover->n_descriptors > 0;
    handover_free(handover);
    return has_predecessor ? lapse_fail(error, LAPSE_DATA_LOSS,
                                        "the session table is missing, damaged, already used or in an unknown format")
                           : lapse_ok();
}
