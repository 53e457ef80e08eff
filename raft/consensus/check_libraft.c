/* A program that the build runs before it links lapsed. It fails unless libraft has the ownership rules that Lapse
 * relies on. The version number is insufficient, because later upstream revisions still identify as 0.22.1 but return
 * copies of the entries to persist. */
#include <raft.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

static bool returns_received_entries(void)
{
    struct raft raft = {0};
    struct raft_entry entry = {.term = 1, .type = RAFT_COMMAND, .batch = raft_malloc(1)};
    struct raft_message message = {.type = RAFT_APPEND_ENTRIES,
                                   .server_id = 2,
                                   .server_address = "peer",
                                   .append_entries = {.term = 1, .entries = &entry, .n_entries = 1}};
    struct raft_event event = {.type = RAFT_RECEIVE, .receive.message = &message};
    struct raft_update update = {0};
    if (entry.batch == NULL || raft_init(&raft, NULL, NULL, 1, "self") != 0)
        abort();
    raft.tracer = NULL;
    bool is_same_array = raft_step(&raft, &event, &update) == 0 && update.entries.batch == &entry;
    raft_free(entry.batch);
    raft_close(&raft, NULL);
    return is_same_array;
}

int main(void)
{
    if (returns_received_entries())
        return EXIT_SUCCESS;
    (void)fprintf(stderr,
                  "cannot build lapsed: the installed libraft behaves differently from release %d.%d.%d; "
                  "install that release, or see docs/internals/libraft.md\n",
                  RAFT_VERSION_MAJOR, RAFT_VERSION_MINOR, RAFT_VERSION_RELEASE);
    return EXIT_FAILURE;
}
