#include "node/webhooks/hook_note.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/duration.h"
#include "base/shell.h"
#include "base/text.h"
#include "proto/grant/lock.h"

#define URL_SIZE 1200 /* Fits the console's address and the path of a page. */

/* The wording of each event. A grant's sentence is "ACTOR did WHOSE SUBJECT: ACTIONS on RESOURCE". The actor is omitted
 * if a deadline caused the event. */
static const struct {
    const char *plural;
    const char *did, *whose;
    bool by_itself;
} wordings[] = {
    [STORE_EVENT_REQUESTED] = {"requests", "requested access", "for"},
    [STORE_EVENT_APPROVED] = {"approvals", "approved the request", "of"},
    [STORE_EVENT_EXPIRED] = {"expired grants", "Access expired", "for", .by_itself = true},
    [STORE_EVENT_REVOKED] = {"revocations", "revoked the access", "of"},
    [STORE_EVENT_COMPLETED] = {"completed grants", "completed the grant", "of"},
    [STORE_EVENT_EXHAUSTED] = {"exhausted grants", "exhausted the grant", "of"},
    [STORE_EVENT_DENIED] = {"denials", "denied the request", "of"},
    [STORE_EVENT_CANCELLED] = {"cancelled requests", "cancelled the request", "of"},
    [STORE_EVENT_TIMED_OUT] = {"timed-out requests", "No approver decided in time on the request", "of",
                               .by_itself = true},
    [STORE_EVENT_ROLES_CHANGED] = {.plural = "expired roles"},
    [STORE_EVENT_BULK_REVOCATION_COMPLETED] = {.plural = "bulk revocations"},
    [STORE_EVENT_LOCKED] = {.plural = "locks"},
    [STORE_EVENT_UNLOCKED] = {.plural = "removed locks"},
    [STORE_EVENT_REVIEW_OPENED] = {.plural = "uses of break-glass"},
    [STORE_EVENT_REVIEW_OVERDUE] = {.plural = "overdue reviews"},
    [STORE_EVENT_REVIEW_CLOSED] = {.plural = "closed reviews"},
    [STORE_EVENT_HOLD_OPENED] = {.plural = "changes that await an operator's confirmation"},
    [STORE_EVENT_HOLD_ENDED] = {.plural = "closed holds"},
    [STORE_EVENT_DISABLED] = {.plural = "disabled users"},
    [STORE_EVENT_NOT_DISABLED] = {.plural = "attempts to disable the last operator"},
    [STORE_EVENT_TASK_STARTED] = {.plural = "new tasks"},
    [STORE_EVENT_TASK_REFUSED] = {.plural = "refusals in tasks"},
    [STORE_EVENT_TASK_ENDED] = {.plural = "finished tasks"},
};

const char *hook_note_plural(enum store_event_type type)
{
    return (size_t)type < ARRAY_LEN(wordings) ? wordings[type].plural : NULL;
}

bool hook_note_calls(enum store_event_type type)
{
    return type == STORE_EVENT_REQUESTED || type == STORE_EVENT_REVIEW_OPENED || type == STORE_EVENT_REVIEW_OVERDUE ||
           type == STORE_EVENT_HOLD_OPENED || type == STORE_EVENT_NOT_DISABLED || type == STORE_EVENT_TASK_STARTED;
}

/* --- Runs --------------------------------------------------------------------------------------------------------- */

/* Returns a sanitized copy, which the caller frees. White space collapses to one space, a hidden character becomes its
 * code point, and an empty string becomes a question mark. */
static char *sanitize_text(const char *text)
{
    struct slice rest = slice_str(text);
    struct buf out;
    char escaped[TEXT_ESCAPED_SIZE];
    bool blank = false, truncated = false;
    buf_init(&out, (HOOK_TEXT_MAX + 2) * TEXT_ESCAPED_SIZE);
    for (uint32_t n = 0; rest.len > 0 && !truncated;) {
        if (text_is_space(text_escape_next(&rest, escaped))) {
            blank = out.len > 0;
            continue;
        }
        truncated = ++n > HOOK_TEXT_MAX;
        CHECK(lapse_is_ok(buf_printf(&out, "%s%s", blank ? " " : "", truncated ? "..." : escaped)));
        blank = false;
    }
    CHECK(lapse_is_ok(out.len > 0 ? buf_append(&out, "", 1) : buf_append(&out, "?", 2)));
    return (char *)out.data;
}

void hook_note_add(struct hook_note *note, enum hook_run_kind kind, const char *text)
{
    bool is_untrusted = kind == HOOK_RUN_NAME || kind == HOOK_RUN_PROSE;
    struct hook_run *last = note->n == 0 ? NULL : &note->runs[note->n - 1];
    if (kind == HOOK_RUN_OURS && *text == '\0')
        return;
    if (kind == HOOK_RUN_OURS && last != NULL && last->kind == HOOK_RUN_OURS) {
        size_t len = strlen(last->text), more = strlen(text) + 1;
        last->text = mem_realloc(last->text, len + more);
        memcpy(last->text + len, text, more);
        return;
    }
    ARRAY_GROW(note->runs, note->n, note->capacity);
    note->runs[note->n++] =
        (struct hook_run){.kind = kind, .text = is_untrusted ? sanitize_text(text) : mem_strdup(text)};
}

static void add_words(struct hook_note *note, const char *text)
{
    hook_note_add(note, HOOK_RUN_OURS, text);
}

static void add_identifier(struct hook_note *note, const char *text)
{
    hook_note_add(note, HOOK_RUN_NAME, text);
}

static void add_actor(struct hook_note *note, const struct hook_event *event)
{
    const char *actor = hook_text(event->value, "actor");
    if (*actor == '\0')
        add_words(note, "The cluster");
    else
        add_identifier(note, actor);
}

static void begin_line(struct hook_note *note, const char *label)
{
    hook_note_add(note, HOOK_RUN_BREAK, "");
    hook_note_add(note, HOOK_RUN_LABEL, label);
    add_words(note, ": ");
}

/* Adds a labelled line, unless `text` is empty. */
static void add_fact(struct hook_note *note, const char *label, const char *text)
{
    if (*text == '\0')
        return;
    begin_line(note, label);
    hook_note_add(note, HOOK_RUN_PROSE, text);
}

static void add_duration(struct hook_note *note, const char *before, int64_t ms)
{
    char text[32];
    if (ms <= 0)
        return;
    duration_format(ms, text, sizeof text);
    add_words(note, before);
    add_words(note, text);
}

static void add_name(struct hook_note *note, const char *label, const char *text)
{
    if (*text == '\0')
        return;
    begin_line(note, label);
    add_identifier(note, text);
}

/* Adds a link to the console's page about `id`. Without a console, adds `command` and, unless it is NULL,
 * `other_command`. */
static void add_link(struct hook_note *note, const char *console, const char *page, const char *id, const char *label,
                     const char *command, const char *other_command)
{
    char text[URL_SIZE];
    if (*console != '\0') {
        (void)snprintf(text, sizeof text, "%s/#/%s/%s", console, page, id);
        hook_note_add(note, HOOK_RUN_BREAK, "");
        hook_note_add(note, HOOK_RUN_LINK, text);
        return;
    }
    begin_line(note, label);
    (void)snprintf(text, sizeof text, "lapse %s %s", command, SHELL_WORD(id, "NAME"));
    add_identifier(note, text);
    if (other_command == NULL)
        return;
    add_words(note, " or ");
    (void)snprintf(text, sizeof text, "lapse %s %s", other_command, SHELL_WORD(id, "NAME"));
    add_identifier(note, text);
}

/* --- Grants ------------------------------------------------------------------------------------------------------- */

static void name_approvers(struct hook_note *note, const char *patterns)
{
    if (*patterns == '\0')
        add_words(note, "any approver");
    else
        add_identifier(note, patterns);
}

/* Adds the approvers of the current step. Existing approvals count towards the earlier steps first. */
static void add_approvers(struct hook_note *note, const json_t *grant)
{
    const json_t *steps = json_object_get(grant, "steps"), *step;
    int64_t there = (int64_t)json_array_size(json_object_get(grant, "approvals"));
    size_t i;
    json_array_foreach (steps, i, step) {
        int64_t count = hook_number(step, "count");
        char text[32];
        if (there >= count) {
            there -= count;
            continue;
        }
        (void)snprintf(text, sizeof text, "%" PRId64 " of ", count - there);
        add_words(note, count - there > 1 ? text : "");
        name_approvers(note, hook_text(step, "approvers"));
        add_words(note, i + 1 < json_array_size(steps) ? ", then further approvers" : "");
        return;
    }
    name_approvers(note, "");
}

/* Adds a phrase such as "select, insert on db/prod/orders". */
static void add_access(struct hook_note *note, const json_t *grant)
{
    const json_t *action;
    size_t i;
    json_array_foreach (json_object_get(grant, "actions"), i, action) {
        add_words(note, i == 0 ? "" : ", ");
        add_identifier(note, json_string_value(action));
    }
    add_words(note, " on ");
    add_identifier(note, hook_text(grant, "resource"));
}

static int64_t length_of(const struct hook_event *event, const json_t *grant)
{
    int64_t deadline_ms = hook_number(grant, "deadline_ms"), begins_ms = hook_number(grant, "not_before_ms");
    if (hook_number(grant, "approved_duration_ms") > 0)
        return hook_number(grant, "approved_duration_ms");
    if (hook_number(grant, "duration_ms") > 0 || deadline_ms == 0)
        return hook_number(grant, "duration_ms");
    return deadline_ms - (begins_ms > event->time_ms ? begins_ms : event->time_ms);
}

static bool is_automatic(const json_t *grant)
{
    return json_is_true(json_object_get(grant, "automatic")) &&
           !json_is_true(json_object_get(grant, "needs_manual_approval"));
}

/* Returns the number of approvals that are still needed. */
static int64_t count_missing_approvals(const json_t *grant)
{
    const json_t *steps = json_object_get(grant, "steps"), *step;
    int64_t needed = json_array_size(steps) > 0 || is_automatic(grant) ? 0 : 1;
    size_t i;
    json_array_foreach (steps, i, step)
        needed += hook_number(step, "count");
    return needed - (int64_t)json_array_size(json_object_get(grant, "approvals"));
}

/* Returns whether the request still needs approvals. A fully approved one may also be PENDING, until its subject's
 * first login. */
static bool is_undecided(const json_t *grant)
{
    return strcmp(hook_text(grant, "state"), "PENDING") == 0 && count_missing_approvals(grant) > 0;
}

static void add_sentence(struct hook_note *note, const struct hook_event *event, const json_t *grant)
{
    const char *actor = hook_text(event->value, "actor"), *subject = hook_text(grant, "subject");
    bool approved = event->type == STORE_EVENT_APPROVED, arrived = approved && *actor == '\0';
    if (json_is_true(json_object_get(grant, "break_glass")))
        add_words(note, "Break-glass: ");
    if (!wordings[event->type].by_itself && !arrived) {
        add_actor(note, event);
        add_words(note, " ");
    }
    add_words(note, arrived ? "The first login activated the access"
                    : event->type == STORE_EVENT_TIMED_OUT && *hook_text(grant, "reason") != '\0'
                        ? "A timeout closed the request"
                    : approved && is_automatic(grant) ? "was granted access by policy"
                    : approved && is_undecided(grant) ? "gave one of several required approvals for the request"
                                                      : wordings[event->type].did);
    if (wordings[event->type].by_itself || strcmp(actor, subject) != 0) {
        add_words(note, " ");
        add_words(note, wordings[event->type].whose);
        add_words(note, " ");
        add_identifier(note, subject);
    }
    add_words(note, ": ");
    add_access(note, grant);
    if (approved || event->type == STORE_EVENT_REQUESTED)
        add_duration(note, " for ", length_of(event, grant));
    if (approved)
        add_duration(note, " instead of ", hook_number(grant, "requested_duration_ms"));
}

/* Names the extended grant, and the duration from the start of the access to the extension's deadline. */
static void add_extension(struct hook_note *note, const json_t *grant)
{
    int64_t total_ms = hook_number(grant, "deadline_ms") - hook_number(grant, "access_started_ms");
    if (*hook_text(grant, "extends") == '\0')
        return;
    /* An approver's duration changes the deadline only with the last approval. */
    if (hook_number(grant, "approved_ms") == 0)
        total_ms -= hook_number(grant, "requested_duration_ms") - hook_number(grant, "approved_duration_ms");
    add_name(note, "Extends", hook_text(grant, "extends"));
    add_duration(note, ", to a total of ", total_ms);
}

static const char *last_comment(const json_t *grant)
{
    const json_t *approvals = json_object_get(grant, "approvals");
    size_t n = json_array_size(approvals);
    return n == 0 ? "" : hook_text(json_array_get(approvals, n - 1), "comment");
}

/* Returns whether the event is part of a bulk revocation, which has its own event. The event's barrier id is then the
 * earlier revision at which the bulk revocation started. */
static bool is_one_of_many(const struct hook_event *event)
{
    int64_t barrier = hook_number(event->value, "barrier_id");
    return barrier > 0 && barrier < hook_number(event->value, "revision");
}

/* Adds a line for each member of a bundle after the first, which the note's sentence names. */
static void add_members(struct hook_note *note, const struct hook_event *event)
{
    for (size_t i = 1; i < json_array_size(note->members); i++) {
        const json_t *grant = json_array_get(note->members, i);
        begin_line(note, "And");
        add_access(note, grant);
        if (event->type == STORE_EVENT_APPROVED || event->type == STORE_EVENT_REQUESTED)
            add_duration(note, " for ", length_of(event, grant));
        if (event->type == STORE_EVENT_APPROVED)
            add_duration(note, " instead of ", hook_number(grant, "requested_duration_ms"));
        add_extension(note, grant);
    }
}

static bool have_same_approvers(const json_t *a, const json_t *b)
{
    const json_t *steps = json_object_get(a, "steps"), *other_steps = json_object_get(b, "steps");
    return (steps == other_steps || json_equal(steps, other_steps)) &&
           count_missing_approvals(a) == count_missing_approvals(b) &&
           strcmp(hook_text(a, "manual_approval_reason"), hook_text(b, "manual_approval_reason")) == 0;
}

/* Adds the approvers once, or for each member of a bundle if they differ. */
static void add_all_approvers(struct hook_note *note, const json_t *first)
{
    bool differ = false;
    for (size_t i = 1; i < json_array_size(note->members); i++)
        differ = differ || !have_same_approvers(first, json_array_get(note->members, i));
    for (size_t i = 0; i < (differ ? json_array_size(note->members) : 1); i++) {
        const json_t *grant = differ ? json_array_get(note->members, i) : first;
        add_fact(note, "Held", hook_text(grant, "manual_approval_reason"));
        begin_line(note, "Who can approve");
        if (differ) {
            add_identifier(note, hook_text(grant, "resource"));
            add_words(note, " needs ");
        }
        add_approvers(note, grant);
    }
}

/* Adds a command with the IDs of exactly the members that the note shows. */
static void add_members_command(struct hook_note *note, const char *command)
{
    char text[URL_SIZE] = "";
    cstr_append(text, sizeof text, "lapse %s", command);
    for (size_t i = 0; i < json_array_size(note->members); i++)
        cstr_append(text, sizeof text, " %s", SHELL_WORD(hook_text(json_array_get(note->members, i), "id"), "NAME"));
    add_identifier(note, text);
}

static bool write_grant(struct hook_note *note, const struct hook_event *event, const char *console)
{
    const json_t *grant = json_object_get(event->value, "grant");
    const char *id = hook_text(grant, "id");
    bool needs_decision = is_undecided(grant);
    /* A task is reported once, rather than for each tool that its AI agent gets. */
    bool in_task = event->type == STORE_EVENT_APPROVED && *hook_text(grant, "task_id") != '\0';
    if (is_one_of_many(event) || ((event->type == STORE_EVENT_REQUESTED || in_task) && is_automatic(grant)))
        return false;
    add_sentence(note, event, grant);
    add_extension(note, grant);
    add_members(note, event);
    add_fact(note, "Why",
             *hook_text(grant, "reason") != '\0' ? hook_text(grant, "reason") : hook_text(grant, "justification"));
    bool has_actor = *hook_text(event->value, "actor") != '\0';
    add_fact(note, "Comment", event->type == STORE_EVENT_APPROVED && has_actor ? last_comment(grant) : "");
    add_fact(note, "Ticket", hook_text(grant, "ticket"));
    add_name(note, "Responsible", hook_text(grant, "responsible"));
    if (needs_decision)
        add_all_approvers(note, grant);
    if (needs_decision && *console == '\0' && json_array_size(note->members) > 1) {
        begin_line(note, "Decide");
        add_members_command(note, "approve");
        add_words(note, " or ");
        add_members_command(note, "deny");
        return true;
    }
    add_link(note, console, "request", id, needs_decision ? "Decide" : "More", needs_decision ? "approve" : "get",
             needs_decision ? "deny" : NULL);
    return true;
}

/* --- Other events ------------------------------------------------------------------------------------------------- */

/* Describes a lock event. Skips the lock that every terminated login leaves behind, and the lock of a leaver, whose
 * DISABLED event is reported instead. */
static bool write_lock(struct hook_note *note, const struct hook_event *event)
{
    const json_t *lock = json_object_get(event->value, "lock");
    bool locked = event->type == STORE_EVENT_LOCKED;
    const bool is_repeated = lock_is_repeated(hook_number(lock, "locked_ms"), event->time_ms);
    if (strcmp(hook_text(lock, "kind"), "LOCK_LOGIN") == 0 || lock_is_of_leaver(slice_str(hook_text(lock, "name"))))
        return false;
    add_actor(note, event);
    add_words(note, !locked                                             ? " removed the lock on "
                    : is_repeated                                       ? " kept the existing lock on "
                    : json_is_true(json_object_get(lock, "offboarded")) ? " offboarded "
                                                                        : " locked ");
    add_identifier(note, hook_text(lock, "target"));
    if (locked && hook_number(lock, "until_ms") > 0)
        add_duration(note, " for ", hook_number(lock, "until_ms") - event->time_ms);
    add_fact(note, "Why", hook_text(lock, locked ? "reason" : "lifted"));
    return true;
}

static bool write_bulk_revocation(struct hook_note *note, const struct hook_event *event)
{
    const json_t *bulk = json_object_get(event->value, "bulk_revocation");
    int64_t grants = hook_number(bulk, "grants");
    char text[64];
    /* A task's bulk revocation is reported with the end of the task. */
    if (grants == 0 || *hook_text(bulk, "task_id") != '\0')
        return false;
    add_identifier(note, hook_text(bulk, "by"));
    (void)snprintf(text, sizeof text, " revoked %" PRId64 " grant%s at once", grants, grants == 1 ? "" : "s");
    add_words(note, text);
    add_fact(note, "Why", hook_text(bulk, "reason"));
    return true;
}

static bool write_review(struct hook_note *note, const struct hook_event *event, const char *console)
{
    const json_t *review = json_object_get(event->value, "review");
    bool closed = event->type == STORE_EVENT_REVIEW_CLOSED;
    if (closed)
        add_identifier(note, hook_text(review, "closed_by"));
    add_words(note, closed ? " reviewed the break-glass access of "
                    : event->type == STORE_EVENT_REVIEW_OPENED
                        ? "Break-glass access of "
                        : "Overdue: no review yet for the break-glass access of ");
    add_identifier(note, hook_text(review, "subject"));
    add_words(note, " to ");
    add_identifier(note, hook_text(review, "resource"));
    if (closed) {
        add_words(note, strcmp(hook_text(review, "verdict"), "REVIEW_MISUSED") == 0 ? ": misused" : ": justified");
        add_fact(note, "Comment", hook_text(review, "comment"));
        return true;
    }
    if (event->type == STORE_EVENT_REVIEW_OPENED)
        add_duration(note, ", to be reviewed within ", hook_number(review, "due_ms") - event->time_ms);
    add_fact(note, "Why", hook_text(review, "justification"));
    begin_line(note, "Who can review");
    name_approvers(note, hook_text(review, "reviewers"));
    add_link(note, console, "request", hook_text(review, "name"), "Close it", "break-glass close", NULL);
    return true;
}

static bool write_hold(struct hook_note *note, const struct hook_event *event)
{
    const json_t *hold = json_object_get(event->value, "hold");
    const char *ended = hook_text(hold, "ended");
    char text[128];
    if (event->type == STORE_EVENT_HOLD_OPENED) {
        (void)snprintf(text, sizeof text,
                       "A change affects %" PRId64 " or more users and awaits an operator's confirmation: ",
                       hook_number(hold, "people"));
        add_words(note, text);
    } else if (strcmp(ended, "RESOLVED") == 0) {
        add_words(note, "No affected users remain in the hold ");
    } else {
        add_actor(note, event);
        add_words(note, strcmp(ended, "CONFIRMED") == 0 ? " confirmed the hold " : " dismissed the hold ");
    }
    add_identifier(note, hook_text(hold, "name"));
    add_fact(note, "Why", strcmp(ended, "RESOLVED") == 0 ? "" : hook_text(hold, "reason"));
    if (event->type == STORE_EVENT_HOLD_OPENED)
        add_link(note, "", "", hook_text(hold, "name"), "Affected users", "lifecycle show", NULL);
    return true;
}

/* Reports only roles that have expired or were not certified, and not those that an operator has removed. */
static bool write_lapsed_roles(struct hook_note *note, const struct hook_event *event)
{
    const json_t *term = json_object_get(event->value, "role_expiry"), *role;
    bool expired = strcmp(hook_text(term, "ended"), "EXPIRED") == 0;
    size_t i;
    if (!expired && strcmp(hook_text(term, "ended"), "NOT_CERTIFIED") != 0)
        return false;
    add_words(note, "Roles expired for ");
    add_identifier(note, hook_text(term, "member"));
    add_words(note, expired ? ": " : " because they were not certified: ");
    json_array_foreach (json_object_get(term, "roles"), i, role) {
        add_words(note, i == 0 ? "" : ", ");
        add_identifier(note, json_string_value(role));
    }
    begin_line(note, "Owner");
    add_identifier(note, hook_text(term, "owner"));
    return true;
}

/* Describes a leaver's event. Skips people who never logged in, because they lose no access. Also skips people in a
 * hold (a mass revocation that awaits confirmation), because the hold is reported separately. */
static bool write_leaver(struct hook_note *note, const struct hook_event *event)
{
    const json_t *leaver = json_object_get(event->value, "leaver");
    bool disabled = event->type == STORE_EVENT_DISABLED;
    if (*hook_text(leaver, "person") == '\0' || strcmp(hook_text(leaver, "state"), "LEAVER_HELD") == 0)
        return false;
    add_words(note, "The SCIM client ");
    add_identifier(note, hook_text(leaver, "scim_client"));
    add_words(note, disabled ? " disabled " : " tried to disable ");
    add_identifier(note, hook_text(leaver, "person"));
    add_words(note,
              disabled
                  ? ""
                  : ", who is the last operator and therefore keeps access: assign the operator role to another user");
    return true;
}

/* Describes a task's event. A denial or revocation within a task is reported with the event of its grant instead. */
static bool write_task(struct hook_note *note, const struct hook_event *event, const char *console)
{
    const json_t *task = json_object_get(event->value, "task"), *refusals = json_object_get(task, "refusals");
    const json_t *refusal = json_array_get(refusals, json_array_size(refusals) - 1);
    const char *id = hook_text(task, "id"), *by = hook_text(task, "ended_by");
    if (event->type == STORE_EVENT_TASK_STARTED) {
        add_identifier(note, hook_text(task, "agent"));
        add_words(note, " started a task on ");
        add_identifier(note, hook_text(task, "scope"));
        add_duration(note, " for at most ", hook_number(json_object_get(task, "budget"), "time_ms"));
        add_fact(note, "Purpose", hook_text(task, "description"));
    } else if (event->type == STORE_EVENT_TASK_REFUSED) {
        if (*hook_text(refusal, "grant_id") != '\0')
            return false;
        add_identifier(note, hook_text(refusal, "subject"));
        add_words(note, " was denied access in its task: ");
        add_identifier(note, hook_text(refusal, "resource"));
        add_fact(note, "Why", hook_text(refusal, "reason"));
    } else {
        hook_note_add(note, *by == '\0' ? HOOK_RUN_OURS : HOOK_RUN_NAME, *by == '\0' ? "A timeout" : by);
        add_words(note, strcmp(hook_text(task, "state"), "TASK_COMPLETED") == 0 ? " completed the task of "
                                                                                : " ended the task of ");
        add_identifier(note, hook_text(task, "agent"));
        add_fact(note, "Why", hook_text(task, "reason"));
    }
    add_name(note, "Responsible", hook_text(task, "responsible"));
    if (event->type == STORE_EVENT_TASK_ENDED)
        add_link(note, console, "evidence", id, "Evidence", "evidence", NULL);
    else
        add_link(note, console, "agents", id, "Stop it", "revoke", NULL);
    return true;
}

static bool write_any(struct hook_note *note, const struct hook_event *event, const char *console)
{
    switch (event->type) {
    case STORE_EVENT_LOCKED:
    case STORE_EVENT_UNLOCKED:
        return write_lock(note, event);
    case STORE_EVENT_HOLD_OPENED:
    case STORE_EVENT_HOLD_ENDED:
        return write_hold(note, event);
    case STORE_EVENT_DISABLED:
    case STORE_EVENT_NOT_DISABLED:
        return write_leaver(note, event);
    case STORE_EVENT_TASK_STARTED:
    case STORE_EVENT_TASK_REFUSED:
    case STORE_EVENT_TASK_ENDED:
        return write_task(note, event, console);
    case STORE_EVENT_ROLES_CHANGED:
        return write_lapsed_roles(note, event);
    case STORE_EVENT_BULK_REVOCATION_COMPLETED:
        return write_bulk_revocation(note, event);
    case STORE_EVENT_REVIEW_OPENED:
    case STORE_EVENT_REVIEW_OVERDUE:
    case STORE_EVENT_REVIEW_CLOSED:
        return write_review(note, event, console);
    default:
        return hook_note_plural(event->type) != NULL && write_grant(note, event, console);
    }
}

bool hook_note_write(const struct hook_event *event, const char *console, struct hook_note *note)
{
    struct hook_note written = {.type = event->type};
    if (!write_any(&written, event, console)) {
        hook_note_free(&written);
        return false;
    }
    json_t *grant = json_object_get(event->value, "grant");
    if (*hook_text(grant, "bundle_id") != '\0' && wordings[event->type].did != NULL) {
        written.event = *event;
        json_incref(event->value);
        written.members = json_pack("[O]", grant);
    }
    *note = written;
    return true;
}

static void clear_runs(struct hook_note *note)
{
    for (size_t i = 0; i < note->n; i++)
        free(note->runs[i].text);
    note->n = 0;
}

/* Returns whether the sentence, the reason and the next step of the first event are also true of the second. */
static bool is_same_step(const struct hook_event *a, const struct hook_event *b)
{
    const json_t *first = json_object_get(a->value, "grant"), *second = json_object_get(b->value, "grant");
    const bool is_decision = a->type == STORE_EVENT_REQUESTED || a->type == STORE_EVENT_APPROVED;
    return a->type == b->type && a->time_ms == b->time_ms && !is_one_of_many(b) &&
           strcmp(hook_text(first, "bundle_id"), hook_text(second, "bundle_id")) == 0 &&
           strcmp(hook_text(first, "id"), hook_text(second, "id")) != 0 &&
           strcmp(hook_text(a->value, "actor"), hook_text(b->value, "actor")) == 0 &&
           strcmp(hook_text(first, "reason"), hook_text(second, "reason")) == 0 &&
           (!is_decision ||
            (is_automatic(first) == is_automatic(second) && is_undecided(first) == is_undecided(second)));
}

bool hook_note_merge(struct hook_note *note, const struct hook_event *event, const char *console)
{
    if (note->members == NULL || json_array_size(note->members) == LIMIT_BUNDLE_MEMBERS ||
        !is_same_step(&note->event, event))
        return false;
    json_array_append(note->members, json_object_get(event->value, "grant"));
    clear_runs(note);
    CHECK(write_any(note, &note->event, console));
    return true;
}

void hook_note_free(struct hook_note *note)
{
    clear_runs(note);
    hook_event_free(&note->event);
    json_decref(note->members);
    free(note->runs);
    *note = (struct hook_note){0};
}
