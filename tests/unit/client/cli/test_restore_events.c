/* Tests the classes of the events whose variants tests/e2e/recovery/test_restore.py does not produce. */

#include <string.h>

#include "client/cli/restore_events.h"
#include "tests/unit/unit.h"

/* Adds the events of a JSON array, which is written with single quotes, and compares the required changes. */
static void expect_required(bool has_live_grants, const char *events, const char *expected)
{
    char text[1024], listed[256] = "";
    (void)snprintf(text, sizeof text, "%s", events);
    for (char *quote = strchr(text, '\''); quote != NULL; quote = strchr(quote, '\''))
        *quote = '"';
    json_t *array = json_loads(text, 0, NULL);
    expect_not_null(array, "%s", text);
    struct restore_changes changes = restore_changes_new(has_live_grants);
    for (size_t i = 0; i < json_array_size(array); i++)
        restore_changes_add(&changes, &(struct lapse_audit_record){0}, json_array_get(array, i));
    json_t *required = changes.sets[CHANGES_REQUIRED];
    for (void *each = json_object_iter(required); each != NULL; each = json_object_iter_next(required, each))
        cstr_append(listed, sizeof listed, "%s;", json_object_iter_key(each));
    expect_str_eq(listed, expected, "%s", events);
    restore_changes_free(&changes);
    json_decref(array);
}

Test(restore_events, an_open_item_is_listed_until_a_later_event_resolves_it)
{
    expect_required(false,
                    "[{'type': 'EVENT_REVIEW_OPENED', 'review': {'name': 'a'}},"
                    " {'type': 'EVENT_REVIEW_OPENED', 'review': {'name': 'b'}},"
                    " {'type': 'EVENT_REVIEW_CLOSED', 'review': {'name': 'a'}}]",
                    "REVIEW_OPENED b;");
    expect_required(false,
                    "[{'type': 'EVENT_HOLD_OPENED', 'hold': {'name': 'a'}},"
                    " {'type': 'EVENT_HOLD_OPENED', 'hold': {'name': 'b'}},"
                    " {'type': 'EVENT_HOLD_ENDED', 'hold': {'name': 'a'}}]",
                    "HOLD_OPENED b;");
    expect_required(false,
                    "[{'type': 'EVENT_NOT_DISABLED', 'leaver': {'name': 'a', 'person': 'user:dev1'}},"
                    " {'type': 'EVENT_NOT_DISABLED', 'leaver': {'name': 'b', 'person': 'user:dev2'}},"
                    " {'type': 'EVENT_DISABLED', 'leaver': {'name': 'a', 'person': 'user:dev1'}}]",
                    "NOT_DISABLED b;");
}

Test(restore_events, a_scim_change_is_listed_only_if_its_loss_could_hide_a_leaver)
{
    expect_required(false,
                    "[{'type': 'EVENT_SCIM_CHANGED', 'time_ms': '9', 'scim_resource': {'name': 'renamed Users 1', "
                    "'created_ms': '5'}},"
                    " {'type': 'EVENT_SCIM_CHANGED', 'time_ms': '9', 'scim_resource': {'name': 'created Users 2', "
                    "'created_ms': '9'}},"
                    " {'type': 'EVENT_SCIM_CHANGED', 'time_ms': '9', 'scim_resource': {'name': 'joined Groups 3', "
                    "'created_ms': '5', 'joined': 1}},"
                    " {'type': 'EVENT_GROUP_LEFT', 'account': {'name': 'corp dev1'}}]",
                    "SCIM_CHANGED created;SCIM_CHANGED joined;GROUP_LEFT corp dev1;");
}

Test(restore_events, a_change_of_a_task_is_listed_only_if_the_grants_were_kept)
{
    const char *events = "[{'type': 'EVENT_TASK_REFUSED', 'task': {'id': 'a', 'state': 'TASK_ACTIVE'}},"
                         " {'type': 'EVENT_TASK_ENDED', 'task': {'id': 'b', 'state': 'TASK_COMPLETED'}},"
                         " {'type': 'EVENT_TASK_ENDED', 'task': {'id': 'c', 'state': 'TASK_EXPIRED'}},"
                         " {'type': 'EVENT_USED', 'grant': {'id': 'g', 'task_id': 'd'}}]";
    expect_required(false, events, "");
    expect_required(true, events, "TASK_REFUSED a;TASK_ENDED b;USED d;");
}

Test(restore_events, an_event_of_a_later_release_is_listed)
{
    expect_required(false, "[{'type': 120}]", "unknown event type 120;");
}
