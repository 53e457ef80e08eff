/* Makes libraft return copies of the entries to persist, as its later revisions do. Link with --wrap=raft_step. */
#include <raft.h>

int __real_raft_step(struct raft *core, struct raft_event *event, struct raft_update *update);
int __wrap_raft_step(struct raft *core, struct raft_event *event, struct raft_update *update);

int __wrap_raft_step(struct raft *core, struct raft_event *event, struct raft_update *update)
{
    static struct raft_entry copy;
    int rv = __real_raft_step(core, event, update);
    if (update->flags & RAFT_UPDATE_ENTRIES) {
        copy = update->entries.batch[0];
        update->entries.batch = &copy;
    }
    return rv;
}
