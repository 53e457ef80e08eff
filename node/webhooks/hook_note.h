/* What people in a chat are told of an event: one sentence, then why, who can approve, and where to go on.
 *
 *   user:dev1 asks for access: select on db/prod/orders for 1h
 *   Why: the nightly export failed
 *   Ticket: OPS-12
 *   Who can approve: group:dba
 *   Open in the console                          or, without one, the command to type
 *
 * A note is a sequence of runs, each marked with who wrote its text. So a chat can show what somebody else wrote
 * literally: it mentions nobody, and forges no link (hook_chat.h). Pure. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_NOTE_H
#define LAPSE_NODE_WEBHOOKS_HOOK_NOTE_H

#include "node/webhooks/hook_event.h"

enum hook_run_kind {
    HOOK_RUN_OURS,  /* our own words: letters, digits and ",.:()" */
    HOOK_RUN_LABEL, /* ours as well, at the beginning of a line */
    HOOK_RUN_NAME,  /* a principal, a resource; a command to type */
    HOOK_RUN_PROSE, /* what a person wrote */
    HOOK_RUN_LINK,  /* an address in the console */
    HOOK_RUN_BREAK, /* the next line begins */
};

/* Names and prose are one line without hidden characters, at most HOOK_TEXT_MAX characters long. */
#define HOOK_TEXT_MAX 300u

struct hook_run {
    enum hook_run_kind kind;
    char *text;
};

struct hook_note {
    struct hook_run *runs;
    size_t n, capacity;
    enum store_event_type type;
};

/* `console`: its address, without a slash at the end; empty: there is none. Returns false, without a note, if people
 * needn't know about the event. */
bool hook_note_write(const struct hook_event *event, const char *console, struct hook_note *note);
/* Accepts a zeroed one. */
void hook_note_free(struct hook_note *note);

/* Whether events of this type need somebody's action. */
bool hook_note_calls(enum store_event_type type);
/* "revocations": what several events of the type are called; NULL: people are never told of them. */
const char *hook_note_plural(enum store_event_type type);

/* Adds a run. Text that somebody else wrote is sanitized and truncated. */
void hook_note_add(struct hook_note *note, enum hook_run_kind kind, const char *text);

#endif
