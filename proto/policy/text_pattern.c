/* Patterns for justifications and tickets. The language is a small subset of regular expressions, and is matched in
 * linear time and identically on every node.
 *
 *    item  :=  character | "." | "[A-Z0-9_]" | "[^...]" | "\" special        any of them may be followed by
 *    times :=  "*" | "+" | "?" | "{3}" | "{2,5}"
 *
 * There are no groups or alternatives, so a pattern compiles to a chain of states with one item each. For example,
 * x{2,4} becomes x x x? x?, and x+ becomes x x*. The matcher tracks the set of positions in the chain that the input
 * can have reached.
 *
 *    "AB?C*"    (0)--A-->(1)--B-->(2)--C--.
 *                         '-------->'  ^---'   the input matches if the final set contains the end of the chain
 *
 * The set is a bit set, so the cost of a step does not depend on the pattern. This matters because the requester
 * chooses the input of every request.
 *
 * A character is a whole UTF-8 code point, and may be a newline. Input that is not valid UTF-8 matches only the empty
 * pattern. */
#include "proto/policy/limits.h"
#include "proto/policy/policy_internal.h"

#include "base/check.h"

enum state_kind { STATE_ONE, STATE_OPTIONAL, STATE_MANY };

struct state {
    uint8_t start, end; /* Offsets of its item in the pattern. */
    uint8_t kind;
};

struct chain {
    struct slice pattern;
    struct state states[LIMIT_TEXT_STATES];
    uint32_t n;
};
_Static_assert(LIMIT_TEXT_PATTERN <= UINT8_MAX, "offsets in a pattern must fit in one byte");

static const char specials[] = ".[]\\*+?{}()|^$-";

static bool is_special(uint8_t c)
{
    return c != '\0' && strchr(specials, c) != NULL;
}

/* Reads the character at `*at` and advances past it. For invalid UTF-8, returns a value that is not a code point. */
static uint32_t read_character(struct slice text, size_t *at)
{
    uint8_t first = text.data[(*at)++];
    uint32_t more = first >= 0xF0 ? 3 : first >= 0xE0 ? 2 : first >= 0xC0 ? 1 : 0;
    if (more == 0 || more > text.len - *at)
        return first < 0x80 ? first : 0x110000u + first;
    uint32_t character = first & (0x3Fu >> more);
    for (; more > 0; more--)
        character = character << 6 | (text.data[(*at)++] & 0x3Fu);
    return character;
}

/* Reads one end of a range in a class, which may be an escaped character. */
static uint32_t read_member(struct slice pattern, size_t *at)
{
    if (pattern.data[*at] == '\\')
        (*at)++;
    return read_character(pattern, at);
}

/* --- Parsing ------------------------------------------------------------------------------------------------------ */

static lapse_result parse_escape(struct slice pattern, size_t *at, struct lapse_error *error)
{
    if (*at + 1 >= pattern.len || !is_special(pattern.data[*at + 1]))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "pattern, character %zu: a backslash may escape only one of %s; write a character class as [0-9]", *at + 1,
            specials);
    *at += 2;
    return lapse_ok();
}

static lapse_result parse_member(struct slice pattern, size_t *at, uint32_t *character, struct lapse_error *error)
{
    size_t start = *at;
    if (pattern.data[start] == '\\') {
        lapse_result result = parse_escape(pattern, at, error);
        if (lapse_is_ok(result))
            *character = pattern.data[start + 1];
        return result;
    }
    if (pattern.data[start] == '[')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "pattern, character %zu: \"[\" in a character class needs a backslash before it", start + 1);
    *character = read_character(pattern, at);
    return lapse_ok();
}

static bool begins_range(struct slice pattern, size_t at)
{
    return at + 1 < pattern.len && pattern.data[at] == '-' && pattern.data[at + 1] != ']';
}

/* Parses a class. `*at` starts after the "[" and any "^", and ends after the "]". */
static lapse_result parse_members(struct slice pattern, size_t *at, struct lapse_error *error)
{
    size_t start = *at;
    uint32_t low = 0, high = 0;
    while (*at < pattern.len && (pattern.data[*at] != ']' || *at == start)) {
        if (pattern.data[*at] == ']')
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "pattern, character %zu: the character class is empty",
                              *at + 1);
        lapse_result result = parse_member(pattern, at, &low, error);
        if (!lapse_is_ok(result))
            return result;
        if (!begins_range(pattern, *at))
            continue;
        ++*at;
        result = parse_member(pattern, at, &high, error);
        if (!lapse_is_ok(result))
            return result;
        if (high < low)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "pattern: a range ends before it begins, in the character class at character %zu", start);
    }
    if (*at == pattern.len)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "pattern: the character class at character %zu has no closing \"]\"", start);
    ++*at;
    return lapse_ok();
}

static lapse_result parse_item(struct slice pattern, size_t *at, struct lapse_error *error)
{
    uint8_t c = pattern.data[*at];
    if (c == '\\')
        return parse_escape(pattern, at, error);
    if (c == '[') {
        *at += *at + 1 < pattern.len && pattern.data[*at + 1] == '^' ? 2 : 1;
        return parse_members(pattern, at, error);
    }
    if (c == '*' || c == '+' || c == '?' || c == '{')
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "pattern, character %zu: \"%c\" has nothing to repeat; escape it with a backslash to match it literally",
            *at + 1, c);
    if (is_special(c) && c != '.' && c != '-')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "pattern, character %zu: \"%c\" is not supported (a pattern matches the whole string, and "
                          "has no groups or alternatives); escape it with a backslash to match it literally",
                          *at + 1, c);
    (void)read_character(pattern, at);
    return lapse_ok();
}

static bool read_number(struct slice pattern, size_t *at, uint32_t *number)
{
    size_t start = *at;
    for (*number = 0; *at < pattern.len && pattern.data[*at] >= '0' && pattern.data[*at] <= '9'; ++*at)
        if (*number <= LIMIT_TEXT_STATES)
            *number = *number * 10 + (pattern.data[*at] - '0');
    return *at > start;
}

static bool accept_byte(struct slice pattern, size_t *at, uint8_t wanted)
{
    if (*at == pattern.len || pattern.data[*at] != wanted)
        return false;
    ++*at;
    return true;
}

/* Parses an optional quantifier. The item occurs between `*fewest` and `*most` times, where UINT32_MAX means
 * unbounded. */
static lapse_result parse_times(struct slice pattern, size_t *at, uint32_t *fewest, uint32_t *most,
                                struct lapse_error *error)
{
    size_t start = *at;
    *fewest = *most = 1;
    if (accept_byte(pattern, at, '*')) {
        *fewest = 0;
        *most = UINT32_MAX;
    } else if (accept_byte(pattern, at, '+')) {
        *most = UINT32_MAX;
    } else if (accept_byte(pattern, at, '?')) {
        *fewest = 0;
    } else if (accept_byte(pattern, at, '{')) {
        bool is_valid = read_number(pattern, at, fewest);
        *most = *fewest;
        if (is_valid && accept_byte(pattern, at, ','))
            is_valid = read_number(pattern, at, most);
        if (!is_valid || !accept_byte(pattern, at, '}') || *most == 0 || *most < *fewest)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "pattern, character %zu: write a repetition as {3} or {2,5}", start + 1);
    }
    return lapse_ok();
}

static bool add_states(struct chain *chain, struct state state, uint32_t fewest, uint32_t most)
{
    uint32_t optional = most == UINT32_MAX ? 1 : most - fewest;
    if (fewest > LIMIT_TEXT_STATES || optional > LIMIT_TEXT_STATES || chain->n + fewest + optional > LIMIT_TEXT_STATES)
        return false;
    for (uint32_t i = 0; i < fewest + optional; i++) {
        state.kind = i < fewest ? STATE_ONE : most == UINT32_MAX ? STATE_MANY : STATE_OPTIONAL;
        chain->states[chain->n++] = state;
    }
    return true;
}

static lapse_result parse_pattern(struct slice pattern, struct chain *chain, struct lapse_error *error)
{
    uint32_t fewest, most;
    chain->pattern = pattern;
    chain->n = 0;
    for (size_t at = 0; at < pattern.len;) {
        size_t start = at;
        lapse_result result = parse_item(pattern, &at, error);
        struct state state = {.start = (uint8_t)start, .end = (uint8_t)at};
        if (lapse_is_ok(result))
            result = parse_times(pattern, &at, &fewest, &most, error);
        if (!lapse_is_ok(result))
            return result;
        if (!add_states(chain, state, fewest, most))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "pattern: the repetitions expand to more than %u characters; use smaller counts",
                              LIMIT_TEXT_STATES);
    }
    return lapse_ok();
}

lapse_result text_pattern_validate(struct slice pattern, struct lapse_error *error)
{
    struct chain chain;
    if (pattern.len > LIMIT_TEXT_PATTERN)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "pattern has %zu bytes; shorten it to at most %d", pattern.len,
                          LIMIT_TEXT_PATTERN);
    if (!slice_is_text(pattern, false))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "pattern is not one line of UTF-8 text");
    return parse_pattern(pattern, &chain, error);
}

static void chain_of(struct slice pattern, struct chain *chain)
{
    lapse_result result = parse_pattern(pattern, chain, NULL);
    CHECK(lapse_is_ok(result));
}

void text_pattern_lengths(struct slice pattern, uint32_t *fewest, uint32_t *most)
{
    struct chain chain;
    chain_of(pattern, &chain);
    *fewest = *most = 0;
    for (uint32_t i = 0; i < chain.n; i++) {
        *fewest += chain.states[i].kind == STATE_ONE;
        *most = chain.states[i].kind == STATE_MANY || *most == UINT32_MAX ? UINT32_MAX : *most + 1;
    }
}

/* --- Matching ----------------------------------------------------------------------------------------------------- */

static bool class_holds(struct slice pattern, size_t at, uint32_t character)
{
    bool negated = pattern.data[at] == '^', found = false;
    at += negated;
    while (!found && pattern.data[at] != ']') {
        uint32_t low = read_member(pattern, &at), high = low;
        if (begins_range(pattern, at)) {
            at++;
            high = read_member(pattern, &at);
        }
        found = character >= low && character <= high;
    }
    return found != negated;
}

static bool item_accepts(const struct chain *chain, const struct state *state, uint32_t character)
{
    struct slice pattern = chain->pattern;
    size_t at = state->start;
    if (pattern.data[at] == '.')
        return true;
    if (pattern.data[at] == '[')
        return class_holds(pattern, at + 1, character);
    return read_member(pattern, &at) == character;
}

/* A bit set of the positions between states that the matcher may have reached. Position n is the end of the chain. */
#define POSITION_WORDS (LIMIT_TEXT_STATES / 64 + 1)

struct position_set {
    uint64_t words[POSITION_WORDS];
};

/* Size of the cache that maps a character to the states that accept it. Every ASCII character has its own slot. */
#define MEMO_SLOTS 128u

/* The state of the matcher. The states that accept a character are computed once and cached, so a step costs only a few
 * word operations. */
struct machine {
    const struct chain *chain;
    uint32_t n_words;
    struct position_set many, skipped; /* The STATE_MANY states, and the states that may be skipped. */
    uint32_t known[MEMO_SLOTS];        /* The cached character plus one; 0 if the slot is empty. */
    struct position_set takes[MEMO_SLOTS];
};

static void add_position(struct position_set *positions, uint32_t i)
{
    positions->words[i / 64] |= 1ULL << (i % 64);
}

static bool has_position(const struct position_set *positions, uint32_t i)
{
    return (positions->words[i / 64] >> (i % 64) & 1) != 0;
}

static void machine_init(struct machine *machine, const struct chain *chain)
{
    machine->chain = chain;
    machine->n_words = chain->n / 64 + 1;
    memset(machine->known, 0, sizeof machine->known);
    machine->many = machine->skipped = (struct position_set){{0}};
    for (uint32_t i = 0; i < chain->n; i++) {
        if (chain->states[i].kind == STATE_MANY)
            add_position(&machine->many, i);
        if (chain->states[i].kind != STATE_ONE)
            add_position(&machine->skipped, i);
    }
}

/* Returns the set of states that accept a character. The states of one item are adjacent and accept the same
 * characters. */
static const struct position_set *find_accepting_states(struct machine *machine, uint32_t character)
{
    const struct chain *chain = machine->chain;
    struct position_set *takes = &machine->takes[character % MEMO_SLOTS];
    if (machine->known[character % MEMO_SLOTS] == character + 1)
        return takes;
    machine->known[character % MEMO_SLOTS] = character + 1;
    *takes = (struct position_set){{0}};
    for (uint32_t i = 0; i < chain->n;) {
        const struct state *state = &chain->states[i];
        bool taken = item_accepts(chain, state, character);
        for (; i < chain->n && chain->states[i].start == state->start; i++)
            if (taken)
                add_position(takes, i);
    }
    return takes;
}

/* Adds the positions that are reachable without consuming a character. Consecutive optional states form a run of ones.
 * Adding a position's bit to the run carries through to the position after it, and the bits that change are the
 * reachable positions. */
static void skip_optional_states(const struct machine *machine, struct position_set *positions)
{
    uint64_t carry = 0;
    for (uint32_t w = 0; w < machine->n_words; w++) {
        uint64_t run = machine->skipped.words[w], from = positions->words[w] & run;
        uint64_t sum = run + from, carried = sum + carry;
        carry = sum < run || carried < sum;
        positions->words[w] |= carried ^ run;
    }
}

/* Advances the set of positions by one character. Returns false if the set becomes empty. */
static bool consume_character(struct machine *machine, struct position_set *positions, uint32_t character)
{
    const struct position_set *takes = find_accepting_states(machine, character);
    uint64_t shifted = 0, any = 0;
    for (uint32_t w = 0; w < machine->n_words; w++) {
        uint64_t taken = positions->words[w] & takes->words[w], many = machine->many.words[w];
        uint64_t moves = taken & ~many;
        positions->words[w] = (taken & many) | moves << 1 | shifted;
        shifted = moves >> 63;
        any |= positions->words[w] | shifted;
    }
    skip_optional_states(machine, positions);
    return any != 0;
}

bool text_matches(struct slice pattern, struct slice text)
{
    struct chain chain;
    struct machine machine;
    struct position_set positions = {{1}};
    if (pattern.len == 0)
        return true;
    if (!slice_is_text(text, true))
        return false;
    chain_of(pattern, &chain);
    machine_init(&machine, &chain);
    skip_optional_states(&machine, &positions);
    for (size_t at = 0; at < text.len;)
        if (!consume_character(&machine, &positions, read_character(text, &at)))
            return false;
    return has_position(&positions, chain.n);
}
