/* The membership that a client stores: client/lib/membership.c. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/lib/membership.h"
#include "tests/unit/unit.h"

/* Returns a configuration whose members are the digits of `ids`. */
static struct membership build_configuration(const char *cluster, uint64_t epoch, uint64_t index, const char *ids)
{
    struct membership membership = {.epoch = epoch, .index = index};
    (void)snprintf(membership.cluster, sizeof membership.cluster, "%s", cluster);
    for (const char *id = ids; *id != '\0'; id++) {
        struct membership_node *node = &membership.nodes[membership.n_nodes++];
        node->id = (uint64_t)(*id - '0');
        (void)snprintf(node->endpoint, sizeof node->endpoint, "node%c:7400", *id);
    }
    return membership;
}

static bool update_membership(struct membership *known, const char *cluster, uint64_t epoch, uint64_t index,
                              const char *ids)
{
    const struct membership received = build_configuration(cluster, epoch, index, ids);
    return membership_update(known, &received);
}

Test(membership, a_lagging_node_cannot_restore_a_removed_node)
{
    struct membership known = {0};
    expect(update_membership(&known, "prod", 1, 1, "123"));
    expect_not(update_membership(&known, "prod", 1, 1, "123"));
    expect(update_membership(&known, "prod", 1, 7, "13"));
    expect_not(update_membership(&known, "prod", 1, 1, "123"));
    expect(update_membership(&known, "prod", 1, 9, "134"));
    expect(membership_is_removed(&known, 2) && !membership_is_removed(&known, 4));
    expect(update_membership(&known, "prod", 1, 12, "1234"), "an operator may add the ID again");
    expect_not(membership_is_removed(&known, 2));
}

Test(membership, a_restore_or_another_cluster_may_reuse_ids)
{
    struct membership known = build_configuration("prod", 1, 1, "123");
    expect(update_membership(&known, "prod", 1, 7, "13"));
    expect(update_membership(&known, "prod", 2, 3, "1"));
    expect_eq(known.n_removed, 0);
    expect_not(update_membership(&known, "prod", 1, 99, "13"));
    expect(update_membership(&known, "rebuilt", 1, 1, "2"));
    expect_eq(known.n_removed, 0);
}

Test(membership, an_endpoint_that_the_sender_does_not_know_is_kept)
{
    struct membership known = build_configuration("prod", 1, 1, "123"), received = known;
    received.nodes[1].endpoint[0] = '\0';
    expect_not(membership_update(&known, &received));
    expect_str_eq(membership_find(&known, 2)->endpoint, "node2:7400");
}

Test(membership, a_process_with_an_older_view_does_not_erase_a_stored_removal)
{
    char path[] = "/tmp/lapse-test-members-XXXXXX";
    const struct membership older = build_configuration("prod", 1, 1, "123");
    const struct membership newer = build_configuration("prod", 1, 9, "134");
    struct membership informed = older, stored;
    expect_eq(close(mkstemp(path)), 0);
    expect(update_membership(&informed, "prod", 1, 7, "13"));
    membership_save(path, &informed);
    membership_save(path, &older);
    membership_save(path, &newer);
    membership_load(path, &stored);
    expect_eq(unlink(path), 0);
    expect_eq(stored.index, 9);
    expect(membership_is_removed(&stored, 2));
}

Test(membership, a_truncated_file_is_ignored)
{
    char path[] = "/tmp/lapse-members-XXXXXX";
    struct membership saved = build_configuration("prod", 1, 1, "123"), loaded;
    expect_eq(close(mkstemp(path)), 0);
    expect(update_membership(&saved, "prod", 1, 7, "13"));
    (void)snprintf(saved.nodes[0].seed, sizeof saved.nodes[0].seed, "[::1]:7400");
    membership_save(path, &saved);
    membership_load(path, &loaded);
    expect(membership_agrees(&saved, &loaded) && membership_is_removed(&loaded, 2));
    expect_str_eq(loaded.nodes[0].seed, "[::1]:7400");
    expect_str_eq(loaded.nodes[1].seed, "");
    FILE *file = fopen(path, "r");
    expect_eq(fseek(file, 0, SEEK_END), 0);
    for (long size = ftell(file) - 1; size >= 0; size--) {
        expect_eq(truncate(path, size), 0);
        membership_load(path, &loaded);
        expect_eq(loaded.n_nodes, 0, "%ld bytes", size);
    }
    expect(fclose(file) == 0 && unlink(path) == 0);
}
