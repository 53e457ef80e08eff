/* Groups the sessions by grant, and orders the groups by their next deadline or warning. See guard_sessions.h. */
#include <stdlib.h>

#include "base/check.h"
#include "client/lib/guard/sessions/guard_sessions.h"

/* --- The heap ----------------------------------------------------------------------------------------------------- */

static bool is_due_before(void *arg, const void *a, const void *b)
{
    (void)arg;
    return (*(struct session_group *const *)a)->due_ms < (*(struct session_group *const *)b)->due_ms;
}

static void set_heap_index(void *arg, const void *item, uint32_t position)
{
    (void)arg;
    (*(struct session_group *const *)item)->heap_index = position;
}

static const struct priority_queue_type heap_type = {.item_size = sizeof(struct session_group *),
                                                     .n_children = 2,
                                                     .is_before = is_due_before,
                                                     .set_position = set_heap_index};

void session_group_set_due(struct guard_sessions *sessions, struct session_group *group, int64_t due_ms)
{
    group->due_ms = due_ms;
    priority_queue_put(&sessions->heap, &heap_type, NULL, group->heap_index, &group);
}

void session_group_rest(struct guard_sessions *sessions, struct session_group *group)
{
    priority_queue_remove(&sessions->heap, &heap_type, NULL, group->heap_index);
}

struct session_group *session_group_first_due(const struct guard_sessions *sessions)
{
    return sessions->heap.n == 0 ? NULL : *(struct session_group **)sessions->heap.items;
}

int64_t guard_sessions_due_ms(const struct guard_sessions *sessions)
{
    return sessions->heap.n == 0 ? INT64_MAX : session_group_first_due(sessions)->due_ms;
}

/* --- Groups ------------------------------------------------------------------------------------------------------- */

struct session_group *session_group_find(struct guard_sessions *sessions, struct grant_id grant)
{
    struct session_group *group;
    HASH_FIND(hh, sessions->groups, &grant, sizeof grant, group);
    return group;
}

struct session_group *session_group_get(struct guard_sessions *sessions, const struct session_grant *grant)
{
    struct session_group *group = session_group_find(sessions, grant->id);
    if (group == NULL) {
        group = mem_alloc(sizeof *group);
        *group = (struct session_group){.grant = grant->id, .deadline_ms = grant->deadline_ms};
        TAILQ_INIT(&group->sessions);
        HASH_ADD(hh, sessions->groups, grant, sizeof group->grant, group);
        sessions->exposures.has_unlisted_grant = sessions->exposures.has_listed_grants;
    }
    if (group->deadline_ms == 0)
        group->deadline_ms = grant->deadline_ms;
    return group;
}

void session_group_enter(struct guard_sessions *sessions, const struct session_grant *grant,
                         struct lapse_guard_session *session)
{
    struct session_group *group = session_group_get(sessions, grant);
    int64_t due_ms = session->warn_ms < group->deadline_ms ? session->warn_ms : group->deadline_ms;
    session->group = group;
    group->n_open++;
    TAILQ_INSERT_TAIL(&group->sessions, session, in_group);
    if (group->heap_index == 0 || due_ms < group->due_ms)
        session_group_set_due(sessions, group, due_ms);
}

void session_group_note_extension(struct guard_sessions *sessions, struct slice extended, struct grant_id extension)
{
    struct grant_id id;
    struct session_group *group = lapse_is_ok(grant_id_parse(extended, &id)) ? session_group_find(sessions, id) : NULL;
    if (group != NULL)
        group->successor = extension;
}

void session_group_drop(struct guard_sessions *sessions, struct session_group *group)
{
    if (!TAILQ_EMPTY(&group->sessions) || !LIST_EMPTY(&group->links))
        return;
    CHECK(group->n_open == 0);
    session_group_rest(sessions, group);
    HASH_DEL(sessions->groups, group);
    free(group);
}

/* --- Links -------------------------------------------------------------------------------------------------------- */

void session_link_add(struct lapse_guard_session *session, struct session_group *group)
{
    struct session_link *link = mem_calloc(1, sizeof *link);
    link->session = session;
    link->group = group;
    LIST_INSERT_HEAD(&group->links, link, in_group);
    SLIST_INSERT_HEAD(&session->links, link, in_session);
}

void session_link_drop(struct session_link *link)
{
    SLIST_REMOVE(&link->session->links, link, session_link, in_session);
    LIST_REMOVE(link, in_group);
    free(link);
}

void session_links_drop(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    struct session_link *link;
    while ((link = SLIST_FIRST(&session->links)) != NULL) {
        struct session_group *group = link->group;
        session_link_drop(link);
        session_group_drop(sessions, group);
    }
}
