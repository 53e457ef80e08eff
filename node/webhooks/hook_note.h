/* A note describes one event for people in a chat: one sentence, then the reason, the approvers and the next step.
 *
 *   user:dev1 requested access: select on db/prod/orders for 1h
 *   Why: the nightly export failed
 *   Ticket: OPS-12
 *   Who can approve: group:dba
 *   Open in the console                          or, without a console, the command to type
 *
 * A note is a sequence of text fragments (runs), each marked with the origin of its text. A chat can therefore show
 * untrusted text literally, so that it mentions no user and forges no link (hook_chat.h). This module does no I/O. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_NOTE_H
#define LAPSE_NODE_WEBHOOKS_HOOK_NOTE_H

#include "node/webhooks/hook_event.h"

enum hook_run_kind {
    HOOK_RUN_OURS,  /* Trusted wording: letters, digits and ",.:()". */
    HOOK_RUN_LABEL, /* Trusted wording at the start of a line. */
    HOOK_RUN_NAME,  /* A principal, a resource, or a command to type. */
    HOOK_RUN_PROSE, /* Text that a person wrote. */
    HOOK_RUN_LINK,  /* An address in the console. */
    HOOK_RUN_BREAK, /* A line break. */
};

/* Maximum length in characters of a name or prose. Each is also reduced to one line without hidden characters. */
#define HOOK_TEXT_MAX 300u

struct hook_run {
    enum hook_run_kind kind;
    char *text;
};

struct hook_note {
    struct hook_run *runs;
    size_t n, capacity;
    enum store_event_type type;
    /* For an event about a member of a bundle: that event, and an array of the grants that the note describes. */
    struct hook_event event;
    json_t *members;
};

/* Writes the note for an event. `console` is the console's address without a trailing slash, or empty. Returns false,
 * without a note, if the event is not reported in chats. */
bool hook_note_write(const struct hook_event *event, const char *console, struct hook_note *note);
/* Adds `event` to the note if it reports the same step of another member of the note's bundle. Returns whether it
 * did. */
bool hook_note_merge(struct hook_note *note, const struct hook_event *event, const char *console);
/* Accepts a zeroed struct. */
void hook_note_free(struct hook_note *note);

/* Returns whether events of this type require a person to act. */
bool hook_note_calls(enum store_event_type type);
/* Returns the plural noun for events of this type, such as "revocations", or NULL if chats never report them. */
const char *hook_note_plural(enum store_event_type type);

/* Appends one fragment (run) to the note. Untrusted text is sanitized and truncated. */
void hook_note_add(struct hook_note *note, enum hook_run_kind kind, const char *text);

#endif
