#include "client/agent/observe/observed_resources.h"

#include "base/check.h"
#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"

#define EVERYTHING "*"

static struct observed_resource *find_entry(struct observed_resources *resources, const char *pattern)
{
    for (uint32_t i = 0; i < resources->n; i++)
        if (strcmp(resources->entries[i].pattern, pattern) == 0)
            return &resources->entries[i];
    return NULL;
}

bool observed_resources_add(struct observed_resources *resources, const char *pattern, int64_t marked_ms)
{
    struct observed_resource *entry = find_entry(resources, pattern);
    if (entry == NULL && resources->n >= ARRAY_LEN(resources->entries) - 1) {
        pattern = EVERYTHING;
        entry = find_entry(resources, pattern);
    }
    const bool is_new = entry == NULL;
    if (is_new)
        entry = &resources->entries[resources->n++];
    *entry = (struct observed_resource){.marked_ms = marked_ms};
    CHECK(slice_to_cstr(slice_str(pattern), entry->pattern, sizeof entry->pattern));
    return is_new;
}

bool observed_resources_mark(struct observed_resources *resources, const char *subtree, const char *resource,
                             int64_t now_ms)
{
    /* While a whole map is observed, its resources get no entries, so that one unmarked check ends that observation. */
    const bool is_exact = resource[0] != '\0' && strlen(resource) <= LIMIT_RESOURCE &&
                          (find_entry(resources, resource) != NULL ||
                           (resources->n < LIMIT_AGENT_OBSERVED && find_entry(resources, subtree) == NULL));
    return observed_resources_add(resources, is_exact ? resource : subtree, now_ms);
}

bool observed_resources_mark_unswitched(struct observed_resources *resources, int64_t now_ms)
{
    bool is_found = false;
    for (uint32_t i = 0; i < resources->n; i++)
        if (!resources->entries[i].is_switched) {
            resources->entries[i].marked_ms = now_ms;
            is_found = true;
        }
    return is_found;
}

void observed_resources_switch(struct observed_resources *resources, const char *pattern)
{
    for (uint32_t i = 0; i < resources->n; i++) {
        struct observed_resource *entry = &resources->entries[i];
        entry->is_switched |= entry->is_unmapped || resource_covers(slice_str(entry->pattern), slice_str(pattern));
    }
}

void observed_resources_compare_maps(struct observed_resources *resources, const struct agent_maps *maps)
{
    for (uint32_t i = 0; i < resources->n; i++) {
        struct observed_resource *entry = &resources->entries[i];
        entry->is_unmapped = true;
        for (uint32_t k = 0; k < maps->n && entry->is_unmapped; k++) {
            char subtree[LIMIT_RESOURCE + 1];
            agent_map_find_subtree(maps->maps[k], subtree);
            entry->is_unmapped = !resource_overlaps(slice_str(subtree), slice_str(entry->pattern));
        }
    }
}

bool observed_resources_need_reset(const struct observed_resources *resources, int64_t quiet_since_ms)
{
    for (uint32_t i = 0; i < resources->n; i++) {
        const struct observed_resource *entry = &resources->entries[i];
        if (entry->is_switched && entry->marked_ms != 0 && entry->marked_ms <= quiet_since_ms)
            return true;
    }
    return false;
}

bool observed_resources_settle(struct observed_resources *resources, int64_t time_ms)
{
    const uint32_t n_before = resources->n;
    for (uint32_t i = resources->n; i-- > 0;) {
        struct observed_resource *entry = &resources->entries[i];
        if (entry->marked_ms < time_ms)
            entry->marked_ms = 0;
        if (entry->marked_ms == 0 && entry->is_switched && i != --resources->n)
            *entry = resources->entries[resources->n];
    }
    return resources->n < n_before;
}

/* --- The summary -------------------------------------------------------------------------------------------------- */

static void append_pattern(char *scope, size_t size, struct slice pattern)
{
    CHECK(cstr_append(scope, size, "%s%.*s", scope[0] == '\0' ? "" : " ", (int)pattern.len, pattern.data));
}

bool observed_scope_add(char scope[LIMIT_SCOPE + 1], struct slice pattern)
{
    char result[LIMIT_SCOPE + LIMIT_RESOURCE + 2] = "";
    bool is_added = false;
    for (struct slice rest = slice_str(scope), other; scope_next(&rest, &other);) {
        if (resource_covers(other, pattern))
            return true;
        if (!is_added && slice_compare(pattern, other) < 0) {
            append_pattern(result, sizeof result, pattern);
            is_added = true;
        }
        if (!resource_covers(pattern, other))
            append_pattern(result, sizeof result, other);
    }
    if (!is_added)
        append_pattern(result, sizeof result, pattern);
    return lapse_is_ok(scope_validate(slice_str(result), NULL)) &&
           slice_to_cstr(slice_str(result), scope, LIMIT_SCOPE + 1);
}

/* Cuts `pattern` to the subtree below its first `depth` segments, unless it has no more than those. */
static void widen_pattern(char *pattern, uint32_t depth)
{
    char *rest = pattern;
    for (uint32_t i = 0; i < depth && rest != NULL; i++) {
        rest = strchr(rest, '/');
        rest = rest == NULL ? NULL : rest + 1;
    }
    if (rest != NULL)
        memcpy(rest, EVERYTHING, sizeof EVERYTHING);
}

static bool summarize_at_depth(const struct observed_resources *resources, const char *scope, uint32_t depth,
                               char summary[LIMIT_SCOPE + 1])
{
    summary[0] = '\0';
    for (uint32_t i = 0; i < resources->n; i++) {
        struct observed_resource wider = resources->entries[i];
        widen_pattern(wider.pattern, depth);
        for (struct slice rest = slice_str(scope), guarded; scope_next(&rest, &guarded);) {
            const struct slice pattern = slice_str(wider.pattern);
            if (resource_overlaps(guarded, slice_str(resources->entries[i].pattern)) &&
                !observed_scope_add(summary, resource_covers(guarded, pattern) ? pattern : guarded))
                return false;
        }
    }
    return true;
}

void observed_resources_summarize(const struct observed_resources *resources, const char *scope,
                                  char summary[LIMIT_SCOPE + 1])
{
    /* At depth 0, the summary is a part of `scope`, and therefore fits. */
    for (uint32_t depth = LIMIT_AGENT_OBSERVED_DEPTH; !summarize_at_depth(resources, scope, depth, summary); depth--)
        CHECK(depth > 0);
}
