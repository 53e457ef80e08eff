#include "bench/peers/nats_link.h"

#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "bench/peers/peer.h"

#define SUBJECT_PREFIX "$KV." NATS_BUCKET "."
#define STREAM "KV_" NATS_BUCKET
#define DELETED "NATS/1.0\r\nKV-Operation: DEL\r\n\r\n"
#define LINE_MAX_LEN (64u << 10)
#define WORDS_MAX 6
#define INBOX_SIZE 64

enum { SUBSCRIPTION_ANSWERS = 1, SUBSCRIPTION_CHANGES = 2 };

/* --- writing ------------------------------------------------------------------------------------------------------ */

/* Writes "_INBOX.lapse-bench-PID-LINK". Responses to this link arrive below that subject, by request number. */
static void inbox_name(const struct bench_peer_link *link, char out[INBOX_SIZE])
{
    snprintf(out, INBOX_SIZE, "_INBOX.lapse-bench-%d-%llu", (int)getpid(), (unsigned long long)link->id);
}

static void write_text(struct bench_peer_link *link, const char *format, ...) LAPSE_PRINTF(2, 3);
static void write_text(struct bench_peer_link *link, const char *format, ...)
{
    char text[1024];
    va_list values;
    va_start(values, format);
    int n = vsnprintf(text, sizeof text, format, values);
    va_end(values);
    CHECK(n > 0 && (size_t)n < sizeof text);
    if (link->state == LINK_GREETING)
        peer_link_write_now(link, slice_of(text, (size_t)n));
    else
        peer_link_write(link, slice_of(text, (size_t)n));
}

static void send_greeting(struct bench_peer_link *link)
{
    char inbox[INBOX_SIZE];
    inbox_name(link, inbox);
    write_text(link,
               "CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true,\"no_responders\":true,"
               "\"lang\":\"c\",\"version\":\"1\",\"name\":\"lapse-bench\",\"protocol\":1}\r\n"
               "SUB %s.* %d\r\nPING\r\n",
               inbox, SUBSCRIPTION_ANSWERS);
}

/* Returns an extra subject token for items that must cause no events. Watchers receive only subjects without that
 * token. */
static const char *quiet_prefix(bool quiet)
{
    return quiet ? "quiet." : "";
}

void nats_put(struct bench_peer_link *link, uint32_t number, uint32_t item, bool quiet)
{
    char inbox[INBOX_SIZE], value[PEER_VALUE_LEN + 1];
    inbox_name(link, inbox);
    peer_value(value, item);
    write_text(link, "PUB " SUBJECT_PREFIX "%s%08u %s.%u %d\r\n%s\r\n", quiet_prefix(quiet), item, inbox, number,
               PEER_VALUE_LEN, value);
}

void nats_delete(struct bench_peer_link *link, uint32_t number, uint32_t item, bool quiet)
{
    char inbox[INBOX_SIZE];
    inbox_name(link, inbox);
    write_text(link, "HPUB " SUBJECT_PREFIX "%s%08u %s.%u %zu %zu\r\n" DELETED "\r\n", quiet_prefix(quiet), item, inbox,
               number, sizeof DELETED - 1, sizeof DELETED - 1);
}

/* Sends the same request as a client library's ordered consumer. */
void nats_watch(struct bench_peer_link *link, uint32_t number)
{
    char inbox[INBOX_SIZE], config[640], policy[64] = "\"new\"";
    inbox_name(link, inbox);
    if (link->position > 0)
        snprintf(policy, sizeof policy, "\"by_start_sequence\",\"opt_start_seq\":%llu",
                 (unsigned long long)link->position + 1);
    int n = snprintf(config, sizeof config,
                     "{\"stream_name\":\"" STREAM "\",\"config\":{\"deliver_subject\":\"%s.changes.x\","
                     "\"deliver_policy\":%s,\"ack_policy\":\"none\",\"max_deliver\":1,\"replay_policy\":\"instant\","
                     "\"filter_subject\":\"" SUBJECT_PREFIX "*\",\"flow_control\":true,"
                     "\"idle_heartbeat\":%lld,\"num_replicas\":1,\"mem_storage\":true}}",
                     inbox, policy, NATS_HEARTBEAT_NS);
    CHECK(n > 0 && (size_t)n < sizeof config);
    write_text(link, "SUB %s.changes.x %d\r\n", inbox, SUBSCRIPTION_CHANGES);
    write_text(link, "PUB $JS.API.CONSUMER.CREATE." STREAM " %s.%u %d\r\n%s\r\n", inbox, number, n, config);
}

/* --- reading ------------------------------------------------------------------------------------------------------ */

/* MSG subject subscription [reply] bytes; HMSG subject subscription [reply] header-bytes bytes */
struct message {
    struct slice subject, reply, header, body;
    uint64_t subscription;
};

static bool parse_number(struct slice text, uint64_t *value)
{
    *value = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9' || i == 9)
            return false;
        *value = *value * 10 + (uint64_t)(text.data[i] - '0');
    }
    return text.len > 0;
}

static uint32_t split_words(struct slice line, struct slice words[WORDS_MAX])
{
    uint32_t n = 0;
    for (size_t i = 0; i < line.len && n < WORDS_MAX;) {
        size_t start = i;
        while (i < line.len && line.data[i] != ' ')
            i++;
        if (i > start)
            words[n++] = slice_of(line.data + start, i - start);
        i++;
    }
    return n;
}

static bool contains_string(struct slice text, const char *what)
{
    return memmem(text.data, text.len, what, strlen(what)) != NULL;
}

/* Parses the number after the last dot of a subject. */
static bool last_number(struct slice subject, uint32_t *number)
{
    uint64_t value;
    size_t at = subject.len;
    while (at > 0 && subject.data[at - 1] != '.')
        at--;
    bool ok = parse_number(slice_of(subject.data + at, subject.len - at), &value);
    if (ok)
        *number = (uint32_t)value;
    return ok;
}

static void handle_response(struct bench_peer_link *link, const struct message *message)
{
    struct lapse_error error;
    uint32_t number;
    if (!last_number(message->subject, &number))
        return;
    if (contains_string(message->header, "NATS/1.0 503"))
        (void)lapse_fail(&error, LAPSE_UNAVAILABLE, "%s: no responders for the bucket", link->address);
    else if (contains_string(message->body, "\"error\""))
        (void)lapse_fail(&error, LAPSE_UNAVAILABLE, "%s: %.*s", link->address, (int)message->body.len,
                         (const char *)message->body.data);
    else {
        link->user->on_answer(link, number, NULL);
        return;
    }
    link->user->on_answer(link, number, &error);
}

/* Stores the sequence number from a reply subject: $JS.ACK.STREAM.CONSUMER.DELIVERIES.SEQUENCE.MORE */
static void store_position(struct bench_peer_link *link, struct slice reply)
{
    enum { SEQUENCE_TOKEN = 5 };
    uint64_t sequence;
    for (size_t start = 0, end = 0, token = 0; end < reply.len; end++) {
        if (reply.data[end] != '.')
            continue;
        if (token++ == SEQUENCE_TOKEN && parse_number(slice_of(reply.data + start, end - start), &sequence))
            link->position = sequence;
        start = end + 1;
    }
}

static void on_change(struct bench_peer_link *link, const struct message *message)
{
    uint32_t item;
    if (slice_starts_with(message->subject, slice_str(SUBJECT_PREFIX))) {
        store_position(link, message->reply);
        if (contains_string(message->header, "KV-Operation: DEL") && last_number(message->subject, &item))
            link->user->on_gone(link, item);
    } else if (contains_string(message->header, "NATS/1.0 100") && message->reply.len > 0) {
        /* The server requires a reply to a flow-control message. */
        write_text(link, "PUB %.*s 0\r\n\r\n", (int)message->reply.len, (const char *)message->reply.data);
    }
}

static size_t handle_message(struct bench_peer_link *link, struct slice bytes, struct slice words[WORDS_MAX],
                             uint32_t n, size_t at)
{
    struct message message = {0};
    bool has_header = words[0].data[0] == 'H';
    uint32_t least = has_header ? 5 : 4;
    uint64_t header = 0, len;
    if (n < least || n > least + 1 || !parse_number(words[n - 1], &len) ||
        (has_header && !parse_number(words[n - 2], &header)) || header > len ||
        !parse_number(words[2], &message.subscription)) {
        peer_link_break(link, LAPSE_INTERNAL, "%s sent a malformed message", link->address);
        return bytes.len;
    }
    if (bytes.len - at < len + 2)
        return 0;
    message.subject = words[1];
    if (n > least)
        message.reply = words[3];
    message.header = slice_of(bytes.data + at, header);
    message.body = slice_of(bytes.data + at + header, len - header);
    if (message.subscription == SUBSCRIPTION_CHANGES)
        on_change(link, &message);
    else
        handle_response(link, &message);
    return at + len + 2;
}

static void handle_line(struct bench_peer_link *link, struct slice line)
{
    if (slice_starts_with(line, slice_str("PING")))
        write_text(link, "PONG\r\n");
    else if (slice_starts_with(line, slice_str("PONG")) && link->state == LINK_GREETING)
        peer_link_ready(link);
    else if (slice_starts_with(line, slice_str("-ERR")))
        peer_link_break(link, LAPSE_UNAVAILABLE, "%s: %.*s", link->address, (int)line.len, (const char *)line.data);
    /* INFO and +OK need no action. */
}

static size_t consume_input(struct bench_peer_link *link, struct slice bytes)
{
    struct slice words[WORDS_MAX];
    const uint8_t *end = memmem(bytes.data, bytes.len, "\r\n", 2);
    if (end == NULL) {
        if (bytes.len > LINE_MAX_LEN)
            peer_link_break(link, LAPSE_INTERNAL, "%s sent a line that is too long", link->address);
        return 0;
    }
    size_t len = (size_t)(end - bytes.data);
    struct slice line = slice_of(bytes.data, len);
    if (slice_starts_with(line, slice_str("MSG ")) || slice_starts_with(line, slice_str("HMSG "))) {
        uint32_t n = split_words(line, words);
        return handle_message(link, bytes, words, n, len + 2);
    }
    handle_line(link, line);
    return len + 2;
}

const struct peer_link_protocol nats_protocol = {send_greeting, consume_input};
