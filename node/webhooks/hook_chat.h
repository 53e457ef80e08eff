/* Builds a chat message that contains all waiting events.
 *
 *   an event --hook_digest_add()--> as many notes as fit, and counts of the other events
 *                                     |
 *                                     +--> slack: a `text` and, for clients that show them, `blocks` of rich text
 *                                     +--> teams: an Adaptive Card of rich text, for a Workflows webhook
 *
 * A thousand revocations thus become one message of one line. A note is the description of one event (hook_note.h).
 * Once there are more than HOOK_NOTES_MAX events, only events that require action get a note.
 *
 * Untrusted text is placed where it is never parsed. Rich text has no markup: that holds for Slack's `text` elements,
 * and for the TextRun of Teams except for {{DATE(...)}}. Slack's top-level `text` does have markup, and Mattermost,
 * which accepts the same messages, reads it as Markdown. Names and prose are therefore formatted as code in that field,
 * because within code neither program interprets mentions, links or emphasis.
 *
 * This module does no I/O. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_CHAT_H
#define LAPSE_NODE_WEBHOOKS_HOOK_CHAT_H

#include "node/webhooks/hook_config.h"
#include "node/webhooks/hook_note.h"

/* Teams accepts messages of about 28 KB, including what it adds itself. This size also fits Slack's `text` and
 * Mattermost's posts. */
#define HOOK_CHAT_BYTES_MAX 20000u
#define HOOK_NOTES_MAX 8u

struct hook_digest {
    struct hook_note notes[HOOK_NOTES_MAX];
    uint32_t n_notes;
    /* Number of events that the message only counts instead of describing them, by type. */
    uint32_t others[STORE_EVENT_LAST + 1];
    uint32_t n; /* Total number of events. */
};

/* Adds an encoded lapse.v1.Event. Returns false if it is malformed. An event that is not reported in chats leaves the
 * digest unchanged. The events of one step of a bundle share a note, and count as one event. */
bool hook_digest_add(struct hook_digest *digest, const struct hook_options *hook, struct slice event);
/* Clears and fills `headers` and `body`, like hook_body_make. If the description of an event does not fit, it is
 * removed from the digest and the event is only counted. */
void hook_digest_write(struct hook_digest *digest, const struct hook_options *hook, struct buf *headers,
                       struct buf *body);
/* Empties the digest. Accepts a zeroed struct. */
void hook_digest_clear(struct hook_digest *digest);

#endif
