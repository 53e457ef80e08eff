/* `lapsed inspect` restores a backup into memory and prints a summary of its contents. */
#include <inttypes.h>
#include <stdio.h>
#include <sysexits.h>

#include "base/clock.h"
#include "base/escaped_output.h"
#include "node/program/lapsed.h"
#include "raft/consensus/members.h"
#include "raft/log/backup_file.h"
#include "store/store.h"

const char lapsed_inspect_help[] =
    "Usage: lapsed inspect FILE\n"
    "\n"
    "Verifies a backup from `lapse cluster backup FILE`, loads it into memory, and prints a summary of its contents.\n"
    "It needs no cluster and changes nothing. It uses as much memory as a node with the same data.\n"
    "\n"
    "Exit codes: 0 the backup can be restored, 65 the file is damaged or not a backup, 74 or 78 it cannot be read\n"
    "or is too old.\n"
    "\n"
    "Example:\n"
    "  lapsed inspect /var/backups/lapse/lapse.backup\n";

static void print_hex(const char *title, const uint8_t *bytes, size_t n)
{
    output_escaped(stdout, "%-9s", title);
    for (size_t i = 0; i < n; i++)
        printf("%02x", bytes[i]);
    printf("\n");
}

static void print_members(const struct snapshot_meta *meta)
{
    struct members members;
    if (!lapse_is_ok(members_decode(blob_slice(meta->configuration), &members, NULL)))
        return; /* The backup passed verification, so data that cannot be decoded was written by another version. */
    for (uint32_t i = 0; i < members.n; i++)
        output_escaped(stdout, "%-9s%" PRIu64 "=%s%s\n", i == 0 ? "members" : "", members.list[i].id,
                       members.list[i].address, members.list[i].role == REPLICA_VOTER ? "" : " (non-voting)");
}

static void print_backup(const struct snapshot_meta *meta, const struct store *store)
{
    struct slice cluster = store_cluster(store);
    struct store_digest digest = store_digest(store);
    char time[CLOCK_TEXT_SIZE];
    output_escaped(stdout, "cluster  %.*s\n", (int)cluster.len, (const char *)cluster.data);
    printf("epoch    %" PRIu64 "\n", store_epoch(store));
    printf("revision %" PRIu64 "\n", store_revision(store));
    output_escaped(stdout, "time     %s\n", clock_utc_text(store_time_ms(store) / 1000, time));
    printf("digest   %016" PRIx64 "%016" PRIx64 "\n", digest.words[0], digest.words[1]);
    print_hex("audit", store_chain_head(store)->hash, CHAIN_HASH_BYTES);
    print_members(meta);
    struct store_counts counts;
    store_counts(store, &counts);
    printf("grants   %" PRIu64 " in force, %" PRIu64 " pending, %" PRIu64 " ended\n", counts.live - counts.pending,
           counts.pending, counts.ended);
    printf("roles    %" PRIu64 "\n", counts.roles);
    printf("locks    %" PRIu64 "\n", counts.objects[OBJECT_LOCK]);
    printf("policies %" PRIu64 "\n", counts.objects[OBJECT_POLICY]);
    printf("points   %" PRIu64 "\n", counts.points);
}

int lapsed_inspect(int n, char **args)
{
    struct lapse_error error;
    struct snapshot_meta meta = {0};
    struct store *store = NULL;
    if (n != 1 || args[0][0] == '-') {
        (void)lapse_fail(&error, LAPSE_INVALID_ARGUMENT, "specify exactly one backup file");
        return lapsed_misused("inspect", &error);
    }
    if (!lapse_is_ok(backup_open(args[0], &meta, &store, &error)))
        return lapsed_fail(&error);
    print_backup(&meta, store);
    blob_unref(meta.configuration);
    store_free(store);
    return EX_OK;
}
