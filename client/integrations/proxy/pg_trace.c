#include "client/integrations/proxy/pg_trace.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"

/* PostgreSQL truncates the names of statements and portals, so names that differ only beyond this length are equal. */
#define NAME_MAX_BYTES 63u
/* Bytes kept of a statement that was already reported when it was sent. They suffice to recognize it. */
#define TEXT_STUB_BYTES 64u

/* A statement's SQL, shared by the step that carries it and the names that refer to it. */
struct text {
    uint32_t refs;
    uint32_t len; /* Length before truncation. */
    uint32_t stored;
    uint64_t line; /* See pg_statement.text_line. */
    bool is_reported;
    bool is_parsed; /* The server has accepted it as a prepared statement. */
    char bytes[];
};

/* The values bound to a portal, or the arguments of a function call. */
struct values {
    uint32_t n;
    struct text *text; /* NULL if the values are not stored. */
};

/* "" names the unnamed statement or portal, which each Parse or Bind replaces. */
struct named {
    char name[NAME_MAX_BYTES + 1];
    struct text *text;
    struct values values; /* The bound values. Only a portal has them. */
    bool needs_report;    /* The portal has not been reported since it was bound. */
};

struct names {
    struct named *items;
    uint32_t n, capacity;
};

enum step_kind {
    STEP_QUERY, /* Can have several results, and completes with ReadyForQuery. */
    STEP_PARSE,
    STEP_BIND,
    STEP_DESCRIBE,
    STEP_EXECUTE,
    STEP_CLOSE,
    STEP_SYNC,
    STEP_COPY_END, /* The end of COPY data, to which the server sends no separate response. */
};

/* A client message to which the server has not responded yet. */
struct step {
    enum step_kind kind;
    struct text *text; /* QUERY, PARSE */
    /* The name of the statement or portal, for PARSE, BIND and EXECUTE. For CLOSE, it has the prefix "S" or "P". */
    char *name;
    char *of;             /* BIND: the statement's name */
    struct values values; /* BIND, and QUERY for a function call */
    int64_t sent_us;
    bool is_substitute; /* See pg_trace_substitute. */
};

struct pg_trace {
    int64_t now_us; /* Timestamp of the current call. */
    /* The time at which the last statement completed. The next pipelined statement starts at the same time. */
    int64_t last_ended_us;
    struct names statements, portals;
    struct step *steps; /* The pending steps, oldest first, starting at index `first`. */
    uint32_t first, n, capacity;
    uint32_t n_skipped; /* Number of the oldest steps that the server skips. They belong to the backlog. */
    /* A COPY ignores Sync, unless it fails before it has read that message. No response shows which has happened. */
    uint32_t n_copy_syncs;  /* Number of Sync messages during the current COPY, which have no steps. */
    uint32_t n_spare_ready; /* Number of further ReadyForQuery messages that may follow a failed COPY. */
    size_t stored;          /* Total bytes of all stored strings. */
    bool skips;             /* After an error, the server skips all messages up to the next Sync. */
    bool broken;            /* A message of the client or the server cannot be traced. */
    bool copies;            /* COPY ... FROM STDIN is in progress, during which the server ignores Sync. */
    bool data;              /* COPY data has started to arrive. */
    uint64_t copied;        /* Bytes of COPY data for the current statement. */
    struct buf copy;        /* The first bytes of the COPY data. */
    bool keeps_values;
    bool has_ended;        /* The pending steps belong to the backlog. */
    bool drops_statements; /* The prepared statements belong to the backlog. */
    bool drops_portals;    /* The portals belong to the backlog. */
    char idle_status;      /* See pg_trace_idle_status. */
    uint64_t unseen;
    struct {
        char text[64];
        size_t len;
        bool is_set, failed;
    } result; /* The current Query's last result, or its error. */
    pg_statement_cb each;
    void *arg;
};

/* --- Statement strings -------------------------------------------------------------------------------------------- */

static void report_statement(struct pg_trace *trace, struct text *text, const struct values *values, int64_t sent_us,
                             struct slice result, bool failed)
{
    int64_t began_us = sent_us > trace->last_ended_us ? sent_us : trace->last_ended_us;
    const struct pg_statement statement = {
        .text = slice_of(text == NULL ? "" : text->bytes, text == NULL ? 0 : text->stored),
        .len = text == NULL ? 0 : text->len,
        .began_us = began_us,
        .took_us = trace->now_us - began_us,
        .failed = failed,
        .result = result,
        .n_values = values == NULL ? 0 : values->n,
        .values = values == NULL || values->text == NULL ? slice_of(NULL, 0)
                                                         : slice_of(values->text->bytes, values->text->stored),
        .copied = trace->copied,
        .data = buf_slice(&trace->copy),
        .text_line = text == NULL ? NULL : &text->line,
        .values_line = values == NULL || values->text == NULL ? NULL : &values->text->line};
    trace->each(trace->arg, &statement);
    if (text != NULL)
        text->is_reported = true;
    trace->copied = 0;
    buf_free(&trace->copy);
    trace->last_ended_us = trace->now_us;
}

static struct text *text_copy(struct slice front, uint32_t len)
{
    size_t stored = front.len < PG_TRACE_TEXT_MAX ? front.len : PG_TRACE_TEXT_MAX;
    struct text *text = mem_alloc(sizeof *text + stored);
    *text = (struct text){.refs = 1, .len = len, .stored = (uint32_t)stored};
    if (stored > 0)
        memcpy(text->bytes, front.data, stored);
    return text;
}

static struct text *text_new(struct pg_trace *trace, struct slice front, uint32_t len)
{
    struct text *text = text_copy(front, len);
    uint32_t stored = text->stored;
    if (trace->stored + stored > PG_TRACE_STORED_MAX) {
        report_statement(trace, text, NULL, trace->now_us, slice_str("(sent)"), false);
        text->stored = stored < TEXT_STUB_BYTES ? stored : TEXT_STUB_BYTES;
        text = mem_realloc(text, sizeof *text + text->stored);
    }
    trace->stored += text->stored;
    return text;
}

static struct text *text_ref(struct text *text)
{
    if (text != NULL)
        text->refs++;
    return text;
}

/* This is the only function that frees an SQL string, so no SQL is discarded without a report. */
static void text_unref(struct pg_trace *trace, struct text *text)
{
    if (text == NULL || --text->refs > 0)
        return;
    if (!text->is_reported)
        report_statement(trace, text, NULL, trace->now_us, slice_str(text->is_parsed ? "(prepared)" : "(skipped)"),
                         false);
    trace->stored -= text->stored;
    free(text);
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

/* `list` holds the formats, the count and the values. If the count is truncated, at least one value is assumed. */
static struct values read_values(struct pg_trace *trace, struct slice list, uint32_t len)
{
    struct values values = {.n = 1};
    size_t at = list.len < 2 ? list.len : 2 + 2 * ((size_t)list.data[0] << 8 | list.data[1]);
    if (at + 2 <= list.len)
        values.n = (uint32_t)list.data[at] << 8 | list.data[at + 1];
    if (values.n > 0 && trace->keeps_values && trace->stored + PG_TRACE_TEXT_MAX <= PG_TRACE_STORED_MAX) {
        values.text = text_copy(list, len);
        values.text->is_reported = true; /* Values are reported with their portal or step. */
        trace->stored += values.text->stored;
    }
    return values;
}

/* --- Names -------------------------------------------------------------------------------------------------------- */

static struct named *find_named(const struct names *names, const char *name)
{
    for (uint32_t i = 0; i < names->n; i++)
        if (strncmp(names->items[i].name, name, NAME_MAX_BYTES) == 0)
            return &names->items[i];
    return NULL;
}

/* Accepts NULL. A portal is reported if no Execute has run it, because FETCH may have run it. */
static void remove_named(struct pg_trace *trace, struct names *names, struct named *item)
{
    if (item == NULL)
        return;
    if (item->needs_report) {
        trace->unseen += item->text == NULL;
        report_statement(trace, item->text, &item->values, trace->now_us, slice_str("(prepared)"), false);
    }
    text_unref(trace, item->text);
    text_unref(trace, item->values.text);
    *item = names->items[--names->n];
}

/* Defines or replaces a name, and adds a reference to `text`. Returns NULL if the limit of names is reached. */
static struct named *set_name(struct pg_trace *trace, struct names *names, const char *name, struct text *text)
{
    remove_named(trace, names, find_named(names, name));
    if (names->n == PG_TRACE_NAMES_MAX)
        return NULL;
    ARRAY_GROW(names->items, names->n, names->capacity);
    struct named *item = &names->items[names->n++];
    *item = (struct named){.text = text_ref(text)};
    memcpy(item->name, name, strnlen(name, NAME_MAX_BYTES));
    return item;
}

static struct text *text_of(const struct names *names, const char *name)
{
    const struct named *item = find_named(names, name);
    return item == NULL ? NULL : item->text;
}

/* --- Pending steps ------------------------------------------------------------------------------------------------ */

static struct step *add_step(struct pg_trace *trace, enum step_kind kind)
{
    if (trace->first > 0 && trace->first + trace->n == trace->capacity) {
        memmove(trace->steps, trace->steps + trace->first, trace->n * sizeof *trace->steps);
        trace->first = 0;
    }
    uint32_t end = trace->first + trace->n;
    ARRAY_GROW(trace->steps, end, trace->capacity);
    trace->steps[end] = (struct step){.kind = kind, .sent_us = trace->now_us};
    trace->n++;
    trace->n_skipped += trace->skips;
    trace->idle_status = '\0';
    return &trace->steps[end];
}

static void drop_oldest(struct pg_trace *trace)
{
    struct step *step = &trace->steps[trace->first];
    text_unref(trace, step->text);
    text_unref(trace, step->values.text);
    free(step->name);
    free(step->of);
    trace->first++;
    trace->n--;
    if (trace->n == 0)
        trace->first = 0;
}

static bool is_at(const struct pg_trace *trace, enum step_kind kind)
{
    return trace->n > 0 && trace->steps[trace->first].kind == kind;
}

static void drop_copy_ends(struct pg_trace *trace)
{
    while (is_at(trace, STEP_COPY_END))
        drop_oldest(trace);
}

/* Returns the step that the next response belongs to, or NULL. */
static struct step *oldest_step(struct pg_trace *trace)
{
    drop_copy_ends(trace);
    return trace->n == 0 ? NULL : &trace->steps[trace->first];
}

/* --- The client's messages ---------------------------------------------------------------------------------------- */

/* Reads the string at the start of `rest`, which may be truncated. `len` is the remaining length of the full body. */
static struct text *read_text(struct pg_trace *trace, struct slice rest, uint32_t len)
{
    const size_t seen = slice_find(rest, '\0');
    return text_new(trace, slice_of(rest.data, seen), seen == rest.len ? len : (uint32_t)seen);
}

/* Returns a copy of the next name, which the caller frees. Returns NULL if it is malformed or exceeds
 * PG_TRACE_NAME_MAX. */
static char *read_name(struct slice *rest)
{
    const size_t len = slice_find(*rest, '\0');
    if (len == rest->len || len > PG_TRACE_NAME_MAX)
        return NULL;
    return mem_strdup((const char *)slice_cut(rest, '\0').data);
}

static void on_query(struct pg_trace *trace, struct text *text)
{
    add_step(trace, STEP_QUERY)->text = text;
}

static void on_function_call(struct pg_trace *trace, struct slice front, uint32_t len)
{
    char text[64];
    uint32_t oid = front.len < 4 ? 0 : pg_number(front.data);
    int text_len = snprintf(text, sizeof text, "(a call of the function with OID %u)", oid);
    on_query(trace, text_new(trace, slice_str(text), (uint32_t)text_len));
    if (front.len > 4)
        trace->steps[trace->first + trace->n - 1].values =
            read_values(trace, slice_of(front.data + 4, front.len - 4), len - 4);
}

/* Returns true for a well-formed Close. */
static bool is_valid_close(const char *name, uint32_t len)
{
    return (*name == 'S' || *name == 'P') && strlen(name) + 1 == len;
}

static void on_named(struct pg_trace *trace, enum step_kind kind, struct slice front, uint32_t len)
{
    struct slice rest = front;
    char *name = read_name(&rest), *of = name == NULL || kind != STEP_BIND ? NULL : read_name(&rest);
    if (name == NULL || (kind == STEP_BIND && of == NULL) || (kind == STEP_CLOSE && !is_valid_close(name, len))) {
        trace->broken = true;
        free(name);
        return;
    }
    uint32_t rest_len = len - (uint32_t)(front.len - rest.len);
    struct text *text = kind == STEP_PARSE ? read_text(trace, rest, rest_len) : NULL;
    struct step *step = add_step(trace, kind);
    step->name = name;
    step->of = of;
    step->text = text;
    if (kind == STEP_BIND)
        step->values = read_values(trace, rest, rest_len);
}

static void on_copy_data(struct pg_trace *trace, struct slice front, uint32_t len)
{
    size_t available = trace->keeps_values ? trace->copy.max - trace->copy.len : 0;
    trace->data = trace->copies || trace->n > 0;
    if (!trace->data)
        return;
    trace->copied += len;
    CHECK(lapse_is_ok(buf_append(&trace->copy, front.data, front.len < available ? front.len : available)));
}

/* Returns false for a message that does not belong in a COPY that is in progress. If the COPY failed, the trace could
 * not determine which of these messages the server has consumed. No real client sends them. */
static bool fits_copy(const struct pg_trace *trace, char type)
{
    if (strchr("dcfHX", type) != NULL)
        return true;
    const bool may_be_ignored = trace->copies || (trace->skips && trace->n_spare_ready > 0);
    return !trace->data && (!may_be_ignored || type == 'S');
}

void pg_trace_client(struct pg_trace *trace, char type, struct slice front, uint32_t len, int64_t now_us)
{
    trace->now_us = now_us;
    if (type == 'H' && len > 0)
        type = 'D'; /* A Flush with a body has the effects of a Describe that fails. */
    trace->broken |= !fits_copy(trace, type);
    if (trace->broken || (trace->skips && type != 'S' && type != 'Q' && type != 'P'))
        return;
    if (type == 'd') {
        on_copy_data(trace, front, len);
    } else if (type == 'Q') {
        on_query(trace, read_text(trace, front, len));
    } else if (type == 'F') {
        on_function_call(trace, front, len);
    } else if (type == 'P') {
        on_named(trace, STEP_PARSE, front, len);
    } else if (type == 'B') {
        on_named(trace, STEP_BIND, front, len);
    } else if (type == 'E') {
        on_named(trace, STEP_EXECUTE, front, len);
    } else if (type == 'C') {
        on_named(trace, STEP_CLOSE, front, len);
    } else if (type == 'D') {
        (void)add_step(trace, STEP_DESCRIBE);
    } else if (type == 'S') {
        trace->skips = false;
        if (trace->copies)
            trace->n_copy_syncs++;
        else
            (void)add_step(trace, STEP_SYNC);
    } else if (type == 'c' || type == 'f') {
        if (!trace->copies && trace->n > 0)
            (void)add_step(trace, STEP_COPY_END);
        trace->copies = trace->data = false;
    }
}

void pg_trace_substitute(struct pg_trace *trace, char type, int64_t now_us)
{
    trace->now_us = now_us;
    trace->broken |= !fits_copy(trace, type);
    if (!trace->broken && !trace->skips) /* Like a Describe, a Parse that fails defines no name. */
        add_step(trace, type == 'Q' ? STEP_QUERY : STEP_DESCRIBE)->is_substitute = true;
}

/* --- The server's messages ---------------------------------------------------------------------------------------- */

/* Stops tracing, because the server's responses can no longer be attributed to the client's messages. */
static void abandon_trace(struct pg_trace *trace)
{
    trace->broken = true;
    trace->unseen++;
}

static void keep_result(struct pg_trace *trace, struct slice result, bool failed)
{
    if (trace->result.failed)
        return;
    size_t len = result.len < sizeof trace->result.text ? result.len : sizeof trace->result.text;
    if (len > 0)
        memcpy(trace->result.text, result.data, len);
    trace->result.len = len;
    trace->result.is_set = true;
    trace->result.failed = failed;
}

/* SQL commands also create statements and cursors, which may have replaced a tracked name. */
static void forget_replaced(struct pg_trace *trace, struct slice result)
{
    if (slice_equal(result, slice_str("PREPARE")))
        trace->drops_statements = trace->statements.n > 0;
    else if (slice_equal(result, slice_str("DECLARE CURSOR")))
        trace->drops_portals = trace->portals.n > 0;
}

static void report_step(struct pg_trace *trace, const struct step *step, struct slice result, bool failed)
{
    if (step->is_substitute)
        return;
    struct named *portal = step->kind == STEP_EXECUTE ? find_named(&trace->portals, step->name) : NULL;
    struct text *text = step->kind == STEP_BIND ? text_of(&trace->statements, step->of)
                        : portal != NULL        ? portal->text
                                                : step->text;
    if (portal != NULL)
        portal->needs_report = false;
    trace->unseen += text == NULL && !failed;
    report_statement(trace, text, portal != NULL ? &portal->values : &step->values, step->sent_us, result, failed);
}

static void on_result(struct pg_trace *trace, const struct step *step, struct slice result)
{
    trace->copies = trace->data = false;
    trace->n_copy_syncs = 0;
    if (step->kind == STEP_QUERY) {
        keep_result(trace, result, false);
    } else {
        report_step(trace, step, result, false);
        drop_oldest(trace);
    }
    forget_replaced(trace, result);
}

/* After an error in the extended protocol, the server skips the pipelined steps up to the next Sync. */
static void skip_to_sync(struct pg_trace *trace)
{
    drop_copy_ends(trace);
    if (trace->n > 0 && !is_at(trace, STEP_SYNC) && trace->n_spare_ready > 0) {
        abandon_trace(trace); /* The next Sync may be one that the failed COPY has not read. */
        return;
    }
    while (trace->n_skipped < trace->n && trace->steps[trace->first + trace->n_skipped].kind != STEP_SYNC)
        trace->n_skipped++;
    trace->skips = trace->n_skipped == trace->n;
}

static void on_error(struct pg_trace *trace, const struct step *step, struct slice sqlstate)
{
    trace->copies = trace->data = false;
    trace->n_spare_ready = trace->n_copy_syncs;
    trace->n_copy_syncs = 0;
    if (step->kind == STEP_QUERY) {
        keep_result(trace, sqlstate, true);
    } else if (step->kind != STEP_SYNC) {
        report_step(trace, step, sqlstate, true);
        drop_oldest(trace);
        skip_to_sync(trace);
    }
}

static void on_parsed(struct pg_trace *trace, const struct step *step)
{
    step->text->is_parsed = true;
    if (set_name(trace, &trace->statements, step->name, step->text) == NULL)
        report_step(trace, step, slice_str("(sent)"), false);
    drop_oldest(trace);
}

static void on_bound(struct pg_trace *trace, const struct step *step)
{
    struct named *portal = set_name(trace, &trace->portals, step->name, text_of(&trace->statements, step->of));
    if (portal == NULL) {
        report_step(trace, step, slice_str("(sent)"), false);
    } else {
        portal->values = (struct values){step->values.n, text_ref(step->values.text)};
        portal->needs_report = true;
    }
    drop_oldest(trace);
}

static void on_closed(struct pg_trace *trace, const struct step *step)
{
    struct names *names = *step->name == 'S' ? &trace->statements : &trace->portals;
    remove_named(trace, names, find_named(names, step->name + 1));
    drop_oldest(trace);
}

/* Removes the step after the oldest one if it has the given kind, which must own no memory. */
static bool consume_next(struct pg_trace *trace, enum step_kind kind)
{
    if (trace->n < 2 || trace->steps[trace->first + 1].kind != kind)
        return false;
    trace->steps[trace->first + 1] = trace->steps[trace->first];
    trace->first++;
    trace->n--;
    return true;
}

/* COPY consumes the client's messages up to the end of the data. One Query can contain several COPY statements. */
static void on_copy_in(struct pg_trace *trace)
{
    while (consume_next(trace, STEP_SYNC))
        trace->n_copy_syncs++;
    trace->copies = !consume_next(trace, STEP_COPY_END);
    if (trace->copies && trace->n > 1)
        abandon_trace(trace);
}

static void on_ready(struct pg_trace *trace, const struct step *step, struct slice status)
{
    if (is_at(trace, STEP_QUERY) && trace->result.is_set) {
        report_step(trace, step, slice_of(trace->result.text, trace->result.len), trace->result.failed);
        drop_oldest(trace);
    } else if (is_at(trace, STEP_SYNC)) {
        drop_oldest(trace);
    } else if (trace->n_spare_ready > 0) {
        trace->n_spare_ready--;
    } else {
        abandon_trace(trace);
    }
    trace->skips = trace->data = trace->result.is_set = trace->result.failed = false;
    if (oldest_step(trace) == NULL && status.len > 0)
        trace->idle_status = (char)status.data[0];
}

/* Handles a response that is valid for `step`, other than ReadyForQuery. */
static void on_response(struct pg_trace *trace, const struct step *step, char type, struct slice front)
{
    trace->n_spare_ready = 0;
    switch (type) {
    case 'C':
        on_result(trace, step, slice_of(front.data, front.len == 0 ? 0 : strnlen((const char *)front.data, front.len)));
        break;
    case 'I':
        on_result(trace, step, slice_str("(empty)"));
        break;
    case 's':
        on_result(trace, step, slice_str("(more rows)"));
        break;
    case 'V':
        on_result(trace, step, slice_str(""));
        break;
    case 'E':
        on_error(trace, step, pg_error_field(front, 'C'));
        break;
    case '1':
        on_parsed(trace, step);
        break;
    case '2':
        on_bound(trace, step);
        break;
    case '3':
        on_closed(trace, step);
        break;
    case 'G':
        on_copy_in(trace);
        break;
    default: /* The description of the rows completes a Describe, but not a Query. */
        if (step->kind == STEP_DESCRIBE)
            drop_oldest(trace);
        break;
    }
}

/* Returns true for a message that needs no step: data, a notice, or an error that closes the connection. */
static bool needs_no_step(char type, struct slice front)
{
    if (type == 'E')
        return !slice_equal(pg_error_field(front, 'V'), slice_str("ERROR"));
    return strchr("CIsV123GTn", type) == NULL;
}

void pg_trace_server(struct pg_trace *trace, char type, struct slice front, int64_t now_us)
{
    static const char *const responses[] = {
        [STEP_QUERY] = "ECIVGT",  [STEP_PARSE] = "E1", [STEP_BIND] = "E2", [STEP_DESCRIBE] = "ETn",
        [STEP_EXECUTE] = "ECIsG", [STEP_CLOSE] = "E3", [STEP_SYNC] = "E"};
    while (pg_trace_has_backlog(trace))
        pg_trace_step_backlog(trace);
    trace->now_us = now_us;
    if (trace->broken)
        return; /* pg_trace_free reports the pending steps. */
    const struct step *step = oldest_step(trace);
    if (type == 'Z')
        on_ready(trace, step, front);
    else if (step != NULL && type != '\0' && strchr(responses[step->kind], type) != NULL)
        on_response(trace, step, type, front);
    else if (!needs_no_step(type, front))
        abandon_trace(trace);
}

/* --- The backlog -------------------------------------------------------------------------------------------------- */

void pg_trace_end(struct pg_trace *trace, int64_t now_us)
{
    trace->now_us = now_us;
    trace->has_ended = true;
}

bool pg_trace_has_backlog(const struct pg_trace *trace)
{
    if (trace->has_ended)
        return trace->n > 0 || trace->portals.n > 0 || trace->statements.n > 0;
    return trace->n_skipped > 0 || trace->drops_portals || trace->drops_statements;
}

/* Completes the oldest step without a response. The server may have executed it, so assume that the preceding steps
 * succeeded. */
static void finish_oldest(struct pg_trace *trace)
{
    const struct step *step = &trace->steps[trace->first];
    if (step->kind == STEP_PARSE) {
        on_parsed(trace, step);
    } else if (step->kind == STEP_BIND) {
        on_bound(trace, step);
    } else {
        if (step->kind == STEP_QUERY || step->kind == STEP_EXECUTE)
            report_step(trace, step, slice_of(NULL, 0), true);
        drop_oldest(trace);
    }
}

void pg_trace_step_backlog(struct pg_trace *trace)
{
    CHECK(pg_trace_has_backlog(trace));
    const bool drops_all = trace->has_ended && trace->n == 0;
    if (trace->n_skipped > 0) {
        trace->n_skipped--;
        drop_oldest(trace);
    } else if (trace->drops_portals || (drops_all && trace->portals.n > 0)) {
        remove_named(trace, &trace->portals, &trace->portals.items[0]);
        trace->drops_portals = trace->portals.n > 0;
    } else if (trace->drops_statements || drops_all) {
        remove_named(trace, &trace->statements, &trace->statements.items[0]);
        trace->drops_statements = trace->statements.n > 0;
    } else {
        finish_oldest(trace);
    }
}

/* --- Creation and destruction ------------------------------------------------------------------------------------- */

struct pg_trace *pg_trace_new(bool keeps_values, pg_statement_cb each, void *arg)
{
    struct pg_trace *trace = mem_calloc(1, sizeof *trace);
    buf_init(&trace->copy, PG_TRACE_TEXT_MAX);
    trace->idle_status = 'I';
    trace->keeps_values = keeps_values;
    trace->each = each;
    trace->arg = arg;
    return trace;
}

void pg_trace_free(struct pg_trace *trace, int64_t now_us)
{
    if (trace == NULL)
        return;
    pg_trace_end(trace, now_us);
    while (pg_trace_has_backlog(trace))
        pg_trace_step_backlog(trace);
    free(trace->statements.items);
    free(trace->portals.items);
    CHECK(trace->stored == 0);
    buf_free(&trace->copy);
    free(trace->steps);
    free(trace);
}

bool pg_trace_can_follow(const struct pg_trace *trace)
{
    return !trace->broken;
}

bool pg_trace_is_full(const struct pg_trace *trace)
{
    return trace->n >= PG_TRACE_AHEAD_MAX;
}

uint64_t pg_trace_unseen(const struct pg_trace *trace)
{
    return trace->unseen;
}

bool pg_trace_can_report(char type)
{
    return type != '\0' && strchr("QFPBDE", type) != NULL;
}

uint32_t pg_trace_pending(const struct pg_trace *trace)
{
    uint32_t n = trace->n;
    for (uint32_t i = 0; i < trace->statements.n; i++)
        n += !trace->statements.items[i].text->is_reported;
    for (uint32_t i = 0; i < trace->portals.n; i++)
        n += trace->portals.items[i].needs_report;
    return n;
}

char pg_trace_idle_status(const struct pg_trace *trace)
{
    return trace->idle_status;
}

bool pg_trace_is_at_substitute(struct pg_trace *trace)
{
    CHECK(trace->n_skipped == 0);
    const struct step *step = oldest_step(trace);
    return step != NULL && step->is_substitute;
}
