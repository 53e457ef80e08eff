#include "client/audit/auditor/audit_match.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "proto/grant/grant.h"

/* The members that can contain an event's grant, subject and resource. */
static const char *const grants[] = {"grant.id",     "barrier.grant_id", "session.grant_id",
                                     "use.grant_id", "review.name",      "task.id"};
static const char *const subjects[] = {"grant.subject",      "use.subject",    "roles.member", "point.principal",
                                       "eligibility.member", "review.subject", "task.agent"};
static const char *const resources[] = {"grant.resource", "use.resource", "review.resource", "probe.resource"};

static const char *first_of(const json_t *event, const char *const *paths, size_t n)
{
    const char *text = "";
    for (size_t i = 0; i < n && *text == '\0'; i++)
        text = audit_text(event, paths[i]);
    return text;
}

/* Returns the target of the event's lock if it is of this kind, and "" otherwise. */
static const char *target_of(const json_t *event, const char *kind)
{
    return audit_equals(event, "lock.kind", kind) ? audit_text(event, "lock.target") : "";
}

static bool is_same(const char *wanted, const char *text)
{
    return wanted == NULL || *wanted == '\0' || strcmp(wanted, text) == 0;
}

static bool is_resource(const struct lapse_audit_filter *filter, const json_t *event)
{
    const char *resource = first_of(event, resources, ARRAY_LEN(resources));
    if (filter->resource == NULL || *filter->resource == '\0')
        return true;
    resource = *resource != '\0' ? resource : target_of(event, "LOCK_RESOURCE");
    struct slice wanted = slice_str(filter->resource), found = slice_str(resource);
    return found.len > 0 && (slice_equal(wanted, found) || resource_covers(wanted, found) ||
                             (filter->covering && resource_covers(found, wanted)));
}

static bool is_type(const struct lapse_audit_filter *filter, const json_t *event)
{
    int type = audit_event_type(audit_text(event, "type"));
    for (size_t i = 0; i < filter->n_types; i++)
        if ((int)filter->types[i] == type)
            return true;
    return filter->n_types == 0;
}

bool audit_match(const struct lapse_audit_filter *filter, const json_t *event)
{
    const char *subject = first_of(event, subjects, ARRAY_LEN(subjects));
    return is_type(filter, event) && is_same(filter->grant_id, first_of(event, grants, ARRAY_LEN(grants))) &&
           is_same(filter->subject, *subject != '\0' ? subject : target_of(event, "LOCK_SUBJECT")) &&
           is_same(filter->actor, audit_text(event, "actor")) && is_resource(filter, event);
}

bool audit_resource_is_wide(const char *resource)
{
    const char *slash = strchr(resource, '/');
    return strcmp(slash == NULL ? resource : slash + 1, "*") == 0;
}
