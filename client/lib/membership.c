/* The file has one line for each fact. "-" stands for an empty string.
 *
 *   lapse-membership 1 CLUSTER EPOCH INDEX
 *   seeds HASH
 *   member ID ENDPOINT SEED
 *   removed ID
 *   end */
#include "client/lib/membership.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/replace_file.h"
#include "client/lib/codec.h"
#include "client/rpc.h"

#define HEADER "lapse-membership 1"
_Static_assert(MEMBERSHIP_ENDPOINT_SIZE == 264 && MEMBERSHIP_CLUSTER_SIZE == 128, "parse_line has these widths");

/* Copies a string that fits into a column of the file. Any other string becomes "". */
static void copy_word(const char *word, char *to, size_t size)
{
    if (strpbrk(word, " \t\r\n\v\f") != NULL || strcmp(word, "-") == 0 || !slice_to_cstr(slice_str(word), to, size))
        to[0] = '\0';
}

static bool add_node(struct membership *membership, uint64_t id, const char *endpoint, const char *seed)
{
    if (id == 0 || membership->n_nodes == ARRAY_LEN(membership->nodes) || membership_find(membership, id) != NULL)
        return false;
    struct membership_node *node = &membership->nodes[membership->n_nodes++];
    node->id = id;
    copy_word(endpoint, node->endpoint, sizeof node->endpoint);
    copy_word(seed, node->seed, sizeof node->seed);
    return true;
}

bool membership_decode(struct slice bytes, struct membership *membership)
{
    struct membership_message message;
    if (!lapse_is_ok(codec_decode(&schema_membership_message, bytes, &message, NULL)))
        return false;
    *membership = (struct membership){.epoch = message.epoch, .index = message.index};
    copy_word(message.cluster, membership->cluster, sizeof membership->cluster);
    bool is_valid = message.n_members > 0 && membership->cluster[0] != '\0';
    for (size_t i = 0; is_valid && i < message.n_members; i++)
        is_valid = add_node(membership, message.members[i].id, message.members[i].endpoint, "");
    codec_release(&schema_membership_message, &message);
    return is_valid;
}

static uint32_t position_of(const struct membership *membership, uint64_t id)
{
    uint32_t i = 0;
    while (i < membership->n_nodes && membership->nodes[i].id != id)
        i++;
    return i;
}

static bool is_member(const struct membership *membership, uint64_t id)
{
    return position_of(membership, id) < membership->n_nodes;
}

struct membership_node *membership_find(struct membership *membership, uint64_t id)
{
    return is_member(membership, id) ? &membership->nodes[position_of(membership, id)] : NULL;
}

bool membership_is_removed(const struct membership *membership, uint64_t id)
{
    for (uint32_t i = 0; i < membership->n_removed; i++)
        if (membership->removed[i] == id)
            return true;
    return false;
}

bool membership_agrees(const struct membership *a, const struct membership *b)
{
    bool agrees =
        strcmp(a->cluster, b->cluster) == 0 && a->epoch == b->epoch && a->index == b->index && a->n_nodes == b->n_nodes;
    for (uint32_t i = 0; agrees && i < a->n_nodes; i++)
        agrees = is_member(b, a->nodes[i].id);
    return agrees;
}

static void add_removed(struct membership *membership, uint64_t id)
{
    if (is_member(membership, id))
        return;
    if (membership->n_removed == MEMBERSHIP_REMOVED_MAX)
        memmove(membership->removed, membership->removed + 1, --membership->n_removed * sizeof id);
    membership->removed[membership->n_removed++] = id;
}

/* Returns whether `other` is an older configuration of the cluster that `known` describes. */
static bool is_outdated(const struct membership *known, const struct membership *other)
{
    return strcmp(known->cluster, other->cluster) == 0 &&
           (other->epoch == known->epoch ? other->index < known->index : other->epoch < known->epoch);
}

bool membership_update(struct membership *known, const struct membership *received)
{
    const bool is_same_cluster = strcmp(known->cluster, received->cluster) == 0;
    const bool is_same_epoch = is_same_cluster && known->epoch == received->epoch;
    if (is_outdated(known, received))
        return false;
    struct membership next = *received;
    bool has_changed = !membership_agrees(known, received);
    next.seeds_hash = is_same_cluster ? known->seeds_hash : 0;
    for (uint32_t i = 0; is_same_epoch && i < known->n_removed; i++)
        add_removed(&next, known->removed[i]);
    for (uint32_t i = 0; is_same_epoch && i < known->n_nodes; i++) {
        const struct membership_node *old = &known->nodes[i];
        struct membership_node *node = membership_find(&next, old->id);
        if (node == NULL) {
            add_removed(&next, old->id);
            continue;
        }
        /* The reporting node sends no endpoint for a member that has been down since the reporting node started. */
        if (node->endpoint[0] == '\0')
            memcpy(node->endpoint, old->endpoint, sizeof node->endpoint);
        if (old->endpoint[0] == '\0' || strcmp(node->endpoint, old->endpoint) == 0)
            memcpy(node->seed, old->seed, sizeof node->seed);
        has_changed = has_changed || strcmp(node->endpoint, old->endpoint) != 0;
    }
    *known = next;
    return has_changed;
}

/* --- The file ----------------------------------------------------------------------------------------------------- */

static bool parse_line(const char *line, struct membership *membership)
{
    char endpoint[MEMBERSHIP_ENDPOINT_SIZE], seed[MEMBERSHIP_ENDPOINT_SIZE];
    uint64_t id;
    if (membership->cluster[0] == '\0')
        return sscanf(line, HEADER " %127s %" SCNu64 " %" SCNu64, membership->cluster, &membership->epoch,
                      &membership->index) == 3;
    if (sscanf(line, "seeds %" SCNx64, &membership->seeds_hash) == 1)
        return true;
    if (sscanf(line, "member %" SCNu64 " %263s %263s", &id, endpoint, seed) == 3)
        return add_node(membership, id, endpoint, seed);
    if (sscanf(line, "removed %" SCNu64, &id) != 1)
        return false;
    add_removed(membership, id);
    return true;
}

void membership_load(const char *path, struct membership *membership)
{
    char line[3 * MEMBERSHIP_ENDPOINT_SIZE] = "";
    FILE *file = fopen(path, "re");
    *membership = (struct membership){0};
    if (file == NULL)
        return;
    while (fgets(line, sizeof line, file) != NULL && parse_line(line, membership))
        ;
    (void)fclose(file);
    if (strcmp(line, "end\n") != 0 || membership->n_nodes == 0)
        *membership = (struct membership){0};
}

static const char *or_dash(const char *word)
{
    return word[0] == '\0' ? "-" : word;
}

static void write_membership(const char *path, const struct membership *membership)
{
    char *text = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&text, &len);
    CHECK(file != NULL);
    fprintf(file, HEADER " %s %" PRIu64 " %" PRIu64 "\nseeds %" PRIx64 "\n", membership->cluster, membership->epoch,
            membership->index, membership->seeds_hash);
    for (const struct membership_node *node = membership->nodes; node < membership->nodes + membership->n_nodes; node++)
        fprintf(file, "member %" PRIu64 " %s %s\n", node->id, or_dash(node->endpoint), or_dash(node->seed));
    for (uint32_t i = 0; i < membership->n_removed; i++)
        fprintf(file, "removed %" PRIu64 "\n", membership->removed[i]);
    fputs("end\n", file);
    CHECK(fclose(file) == 0);
    (void)replace_file(path, slice_of(text, len), (struct replace_options){.skips_sync = true}, NULL).code;
    free(text);
}

void membership_save(const char *path, const struct membership *membership)
{
    struct membership stored;
    const int lock = file_lock(path, true);
    membership_load(path, &stored);
    if (!is_outdated(&stored, membership)) {
        struct membership merged = *membership;
        const bool is_same_epoch = strcmp(stored.cluster, merged.cluster) == 0 && stored.epoch == merged.epoch;
        for (uint32_t i = 0; is_same_epoch && i < stored.n_removed; i++)
            if (!membership_is_removed(&merged, stored.removed[i]))
                add_removed(&merged, stored.removed[i]);
        write_membership(path, &merged);
    }
    file_unlock(lock);
}
