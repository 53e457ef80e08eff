/* Fuzzes snapshots. The input must be rejected, or yield a working store whose own snapshot restores to an equal store.
 * Both stores must then remain equal under commands that use all indexes derived from objects and grants. */
#include "base/check.h"
#include "store/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct store *restore_store(struct slice bytes, size_t piece)
{
    struct store *store = NULL;
    struct lapse_error error;
    struct store_restore *run = store_restore_begin(NULL);
    while (bytes.len > 0) {
        size_t len = bytes.len < piece ? bytes.len : piece;
        if (!lapse_is_ok(store_restore_feed(run, slice_of(bytes.data, len), &error))) {
            store_restore_abort(run);
            return NULL;
        }
        bytes = slice_of(bytes.data + len, bytes.len - len);
    }
    return lapse_is_ok(store_restore_end(run, &store, &error)) ? store : NULL;
}

static void write_snapshot(struct store *store, struct buf *bytes)
{
    bool done = false;
    struct store_view *view = store_freeze(store);
    while (!done)
        CHECK(lapse_is_ok(store_view_read(view, 1000, bytes, &done)));
    store_view_free(view);
}

static void expect_same(const struct store *store, const struct store *again)
{
    struct store_digest a = store_digest(store), b = store_digest(again);
    CHECK(a.words[0] == b.words[0] && a.words[1] == b.words[1]);
}

/* Applies a command to both stores and compares the results. */
static void apply_to_both(struct store *store, struct store *again, const struct command *command, int64_t time_ms)
{
    struct store_outcome a, b;
    store_apply(store, command, time_ms, NULL, NULL, &a);
    store_apply(again, command, time_ms, NULL, NULL, &b);
    CHECK(a.error.code == b.error.code && a.revision == b.revision && a.n_events == b.n_events);
    expect_same(store, again);
}

static bool keep_first(void *arg, const struct grant *grant)
{
    *(struct grant *)arg = *grant;
    return false;
}

/* Copies of names, because the store may move the originals when it changes. */
struct names {
    char operator[LIMIT_PRINCIPAL], subject[LIMIT_PRINCIPAL];
};

static struct slice copy_slice(char *to, struct slice from)
{
    return slice_of(memcpy(to, from.data, from.len), from.len);
}

/* Returns the first operator, or an empty slice if there is none. */
static struct slice find_operator(const struct store *store, struct names *names)
{
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++)
        if ((binding.roles & ROLE_OPERATOR) != 0)
            return copy_slice(names->operator, binding.member);
    return (struct slice){0};
}

/* Returns the subject of the first grant. */
static struct slice find_subject(const struct store *store, struct names *names)
{
    struct grant first = {.subject = slice_str("user:b")};
    struct store_filter all = {.resource = slice_str("*")};
    uint64_t cursor = 0;
    (void)store_list(store, &all, &cursor, 100, keep_first, &first);
    return copy_slice(names->subject, first.subject);
}

static void apply_more_commands(struct store *store, struct store *again)
{
    struct names names;
    struct slice who = find_operator(store, &names), whom = find_subject(store, &names);
    const struct command advance = {.type = COMMAND_ADVANCE, .advance.max_timers = 1000};
    const struct command offboard = {
        .type = COMMAND_OFFBOARD, .principal = who, .offboard = {.subject = whom, .reason = slice_str("left")}};
    const struct command request = {.type = COMMAND_REQUEST,
                                    .principal = who,
                                    .request = {.grant = {{255}},
                                                .terms = {.subject = whom,
                                                          .resource = slice_str("db/x"),
                                                          .actions = {slice_str("read")},
                                                          .n_actions = 1,
                                                          .justification = slice_str("to be asked"),
                                                          .duration_ms = 1000}}};
    int64_t now_ms = store_time_ms(store);
    apply_to_both(store, again, &request, now_ms);
    apply_to_both(store, again, &offboard, now_ms + 1);
    for (int i = 0; i < 4; i++)
        apply_to_both(store, again, &advance, now_ms + 2);
    apply_to_both(store, again, &advance, INT64_MAX);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf bytes;
    struct store *store = restore_store(slice_of(data, size), 7);
    if (store == NULL)
        return 0;
    buf_init(&bytes, 1u << 26);
    write_snapshot(store, &bytes);
    struct store *again = restore_store(buf_slice(&bytes), 100000);
    CHECK(again != NULL);
    expect_same(store, again);
    apply_more_commands(store, again);
    buf_free(&bytes);
    store_free(store);
    store_free(again);
    return 0;
}
