/* A chat's message: all waiting events in one.
 *
 *   an event --hook_digest_add()--> notes, as many as there is room for, and counts of the others
 *                                     |
 *                                     +--> slack: a `text` and, for those who show them, `blocks` of rich text
 *                                     +--> teams: an Adaptive Card of rich text, as a Workflows webhook takes it
 *
 * So a thousand revocations are one message, of one line. Once there are more events than notes, only events that need
 * somebody's action get a note.
 *
 * Text that others wrote is put where it is never parsed: rich text has no markup (Slack's `text` elements; Teams'
 * TextRun, which knows only {{DATE(...)}}). Slack's top-level `text` does have markup, and Mattermost, which takes the
 * same messages, reads it as Markdown. So names and prose are formatted as code there, in which neither looks for
 * mentions, links or emphasis. Pure. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_CHAT_H
#define LAPSE_NODE_WEBHOOKS_HOOK_CHAT_H

#include "node/webhooks/hook_config.h"
#include "node/webhooks/hook_note.h"

/* Teams takes messages of about 28 KB, with what it adds itself; Slack's `text` and Mattermost's posts may be as long
 * as this allows. */
#define HOOK_CHAT_BYTES_MAX 20000u
#define HOOK_NOTES_MAX 8u

struct hook_digest {
    struct hook_note notes[HOOK_NOTES_MAX];
    uint32_t n_notes;
    uint32_t others[STORE_EVENT_LAST + 1]; /* without a note, by type */
    uint32_t n;                            /* events in all */
};

/* Adds a lapse.v1.Event. Returns false if the bytes aren't one. An event that people needn't know about leaves the
 * digest unchanged. */
bool hook_digest_add(struct hook_digest *digest, const struct hook_options *hook, struct slice event);
/* Fills `headers` and `body`, both cleared before, as hook_body_make does. Notes that don't fit are only counted from
 * then on. */
void hook_digest_write(struct hook_digest *digest, const struct hook_options *hook, struct buf *headers,
                       struct buf *body);
/* Makes it empty. Accepts a zeroed one. */
void hook_digest_clear(struct hook_digest *digest);

#endif
