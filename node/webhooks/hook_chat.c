#include "node/webhooks/hook_chat.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "node/webhooks/hook_body.h"
#include "proto/api/json.h"

#define LINK_WORDS "Open in the console"

/* --- Slack: text -------------------------------------------------------------------------------------------------- */

/* Escapes text according to https://docs.slack.dev/messaging/formatting-message-text. Backticks are replaced, because
 * only a backtick can end a code span. */
static void put_escaped(struct buf *out, const char *text)
{
    for (; *text != '\0'; text++) {
        const char *escaped = *text == '&'   ? "&amp;"
                              : *text == '<' ? "&lt;"
                              : *text == '>' ? "&gt;"
                              : *text == '`' ? "'"
                                             : NULL;
        CHECK(lapse_is_ok(escaped != NULL ? buf_printf(out, "%s", escaped) : buf_append(out, text, 1)));
    }
}

static void put_run(struct buf *out, const struct hook_run *run)
{
    bool code = run->kind == HOOK_RUN_NAME || run->kind == HOOK_RUN_PROSE, link = run->kind == HOOK_RUN_LINK;
    CHECK(lapse_is_ok(buf_printf(out, "%s", run->kind == HOOK_RUN_BREAK ? "\n" : code ? "`" : link ? "<" : "")));
    put_escaped(out, run->text);
    CHECK(lapse_is_ok(buf_printf(out, "%s", code ? "`" : link ? "|" LINK_WORDS ">" : "")));
}

static json_t *slack_text(const struct hook_note *notes, uint32_t n)
{
    struct buf text;
    buf_init(&text, LIMIT_MESSAGE_OUT);
    for (uint32_t i = 0; i < n; i++) {
        CHECK(lapse_is_ok(buf_printf(&text, "%s", i == 0 ? "" : "\n\n")));
        for (size_t j = 0; j < notes[i].n; j++)
            put_run(&text, &notes[i].runs[j]);
    }
    json_t *json = json_stringn((const char *)text.data, text.len);
    buf_free(&text);
    return json;
}

/* --- Slack: blocks ------------------------------------------------------------------------------------------------ */

/* Returns an element of https://docs.slack.dev/reference/block-kit/blocks/rich-text-block. */
static json_t *slack_element(const struct hook_run *run)
{
    switch (run->kind) {
    case HOOK_RUN_BREAK:
        return json_pack("{s:s, s:s}", "type", "text", "text", "\n");
    case HOOK_RUN_LINK:
        return json_pack("{s:s, s:s, s:s}", "type", "link", "url", run->text, "text", LINK_WORDS);
    case HOOK_RUN_LABEL:
        return json_pack("{s:s, s:s, s:{s:b}}", "type", "text", "text", run->text, "style", "bold", 1);
    case HOOK_RUN_NAME:
        return json_pack("{s:s, s:s, s:{s:b}}", "type", "text", "text", run->text, "style", "code", 1);
    case HOOK_RUN_OURS:
    case HOOK_RUN_PROSE:
        break;
    }
    return json_pack("{s:s, s:s}", "type", "text", "text", run->text);
}

static json_t *slack_block(const struct hook_note *note)
{
    json_t *elements = json_array();
    for (size_t i = 0; i < note->n; i++)
        json_array_append_new(elements, slack_element(&note->runs[i]));
    return json_pack("{s:s, s:[{s:s, s:o}]}", "type", "rich_text", "elements", "type", "rich_text_section", "elements",
                     elements);
}

/* Link previews are disabled, because Slack would request each linked page from the console. */
static json_t *slack_message(const struct hook_note *notes, uint32_t n)
{
    json_t *blocks = json_array();
    for (uint32_t i = 0; i < n; i++) {
        if (i > 0)
            json_array_append_new(blocks, json_pack("{s:s}", "type", "divider"));
        json_array_append_new(blocks, slack_block(&notes[i]));
    }
    return json_pack("{s:o, s:o, s:b}", "text", slack_text(notes, n), "blocks", blocks, "unfurl_links", 0);
}

/* --- Teams -------------------------------------------------------------------------------------------------------- */

static json_t *teams_run(const struct hook_run *run)
{
    json_t *json = json_pack("{s:s, s:s}", "type", "TextRun", "text", run->text);
    if (run->kind == HOOK_RUN_LABEL)
        json_object_set_new(json, "weight", json_string("Bolder"));
    if (run->kind == HOOK_RUN_NAME)
        json_object_set_new(json, "fontType", json_string("Monospace"));
    return json;
}

/* Returns the line that starts at run `*at`, and advances `*at` to its end. */
static json_t *teams_line(const struct hook_note *note, size_t *at)
{
    if (note->runs[*at].kind == HOOK_RUN_LINK) {
        /* Only a TextBlock has links that work in all versions of Teams. Its Markdown contains no untrusted text. */
        json_t *text = json_sprintf("[" LINK_WORDS "](%s)", note->runs[(*at)++].text);
        return json_pack("{s:s, s:o, s:b}", "type", "TextBlock", "text", text, "wrap", 1);
    }
    json_t *runs = json_array();
    for (; *at < note->n && note->runs[*at].kind != HOOK_RUN_BREAK; (*at)++)
        json_array_append_new(runs, teams_run(&note->runs[*at]));
    return json_pack("{s:s, s:o}", "type", "RichTextBlock", "inlines", runs);
}

static void add_teams_lines(json_t *lines, const struct hook_note *note, bool first)
{
    for (size_t at = 0; at < note->n; at++) {
        bool begins = at == 0 && !first;
        json_t *line = teams_line(note, &at);
        json_object_set_new(line, begins ? "separator" : "spacing", begins ? json_true() : json_string("Small"));
        json_array_append_new(lines, line);
    }
}

/* https://learn.microsoft.com/microsoftteams/platform/webhooks-and-connectors/how-to/connectors-using */
static json_t *teams_message(const struct hook_note *notes, uint32_t n)
{
    json_t *lines = json_array();
    for (uint32_t i = 0; i < n; i++)
        add_teams_lines(lines, &notes[i], i == 0);
    return json_pack("{s:s, s:[{s:s, s:n, s:{s:s, s:s, s:s, s:o}}]}", "type", "message", "attachments", "contentType",
                     "application/vnd.microsoft.card.adaptive", "contentUrl", "content", "$schema",
                     "http://adaptivecards.io/schemas/adaptive-card.json", "type", "AdaptiveCard", "version", "1.2",
                     "body", lines);
}

/* --- Digest ------------------------------------------------------------------------------------------------------- */

/* Removes the description of one event from the message, so that the event appears only in the summary's counts. */
static void drop_note(struct hook_digest *digest, uint32_t position)
{
    digest->others[digest->notes[position].type]++;
    hook_note_free(&digest->notes[position]);
    digest->n_notes--;
    memmove(&digest->notes[position], &digest->notes[position + 1],
            (digest->n_notes - position) * sizeof digest->notes[0]);
}

bool hook_digest_add(struct hook_digest *digest, const struct hook_options *hook, struct slice event)
{
    struct hook_event read;
    struct hook_note note;
    if (!hook_event_read(event, &read))
        return false;
    bool is_merged = false;
    for (uint32_t i = 0; i < digest->n_notes && !is_merged; i++)
        is_merged = hook_note_merge(&digest->notes[i], &read, hook->console);
    bool has_note = !is_merged && hook_note_write(&read, hook->console, &note);
    hook_event_free(&read);
    if (!has_note)
        return true;
    digest->n++;
    if (digest->n == HOOK_NOTES_MAX + 1) {
        /* Drop the descriptions of the events that require no action from a person. */
        for (uint32_t i = digest->n_notes; i > 0; i--)
            if (!hook_note_calls(digest->notes[i - 1].type))
                drop_note(digest, i - 1);
    }
    if (digest->n_notes < HOOK_NOTES_MAX && (digest->n <= HOOK_NOTES_MAX || hook_note_calls(note.type))) {
        digest->notes[digest->n_notes++] = note;
    } else {
        digest->others[note.type]++;
        hook_note_free(&note);
    }
    return true;
}

/* Writes a summary such as "And 212 revocations, 3 denials". Returns false if every event has its own note. */
static bool write_others(const struct hook_digest *digest, struct hook_note *note)
{
    char text[128];
    *note = (struct hook_note){0};
    for (int type = 0; type <= STORE_EVENT_LAST; type++) {
        if (digest->others[type] == 0)
            continue;
        (void)snprintf(text, sizeof text, "%s%" PRIu32 " %s",
                       note->n > 0           ? ", "
                       : digest->n_notes > 0 ? "And "
                                             : "",
                       digest->others[type], hook_note_plural((enum store_event_type)type));
        hook_note_add(note, HOOK_RUN_OURS, text);
    }
    if (note->n == 0)
        return false;
    hook_note_add(note, HOOK_RUN_OURS, ". See ");
    hook_note_add(note, HOOK_RUN_NAME, "lapse audit query");
    return true;
}

static void write_message(struct hook_digest *digest, const struct hook_options *hook, struct buf *body)
{
    struct hook_note notes[HOOK_NOTES_MAX + 1];
    uint32_t n = digest->n_notes;
    memcpy(notes, digest->notes, n * sizeof notes[0]);
    bool more = write_others(digest, &notes[n]);
    json_t *message = (hook->kind == HOOK_TEAMS ? teams_message : slack_message)(notes, n + more);
    CHECK(lapse_is_ok(json_of_value(message, body)));
    hook_note_free(&notes[n]);
}

void hook_digest_write(struct hook_digest *digest, const struct hook_options *hook, struct buf *headers,
                       struct buf *body)
{
    hook_body_begin(hook, headers, body);
    CHECK(lapse_is_ok(buf_printf(headers, "Content-Type: application/json\n")));
    write_message(digest, hook, body);
    while (body->len > HOOK_CHAT_BYTES_MAX && digest->n_notes > 1) {
        drop_note(digest, digest->n_notes - 1);
        buf_clear(body);
        write_message(digest, hook, body);
    }
}

void hook_digest_clear(struct hook_digest *digest)
{
    for (uint32_t i = 0; i < digest->n_notes; i++)
        hook_note_free(&digest->notes[i]);
    *digest = (struct hook_digest){0};
}
