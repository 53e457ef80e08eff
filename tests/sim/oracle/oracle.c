/* Checks that all nodes share one history.
 *
 * A command is recorded when the first node applies it. Every other node, and the same node after each restart, must
 * apply the same command at the same position, with the same outcome, and reach the same digest. Each node has a cursor
 * into the history. */
#include "tests/sim/oracle/oracle.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "store/state/limits.h"
#include "tests/sim/node.h"
#include "tests/sim/oracle/oracle_internal.h"

/* Largest plausible increase of the term; far more than the number of elections in one run. */
#define TERM_JUMP_MAX 100000u

struct history_command {
    uint64_t index;
    uint64_t hash;
    struct store_digest digest;
};

struct history_key {
    struct request_key key;
    uint64_t revision;
    int64_t time_ms;
    /* The command changed nothing, because its result already existed at `revision`. The store does not remember its
     * key. */
    bool unchanged;
    bool acknowledged; /* The caller received a response. */
};

struct cursor {
    size_t next;       /* Position in the history of the next command that this node applies. */
    uint64_t revision; /* Revision of the node's store. */
    uint64_t events;   /* Hash of the events since the last command. */
};

struct oracle {
    struct sim *sim;
    struct grants_model *grants;
    struct tasks_model *tasks;
    struct clock_model clock;
    struct chain_model *chain;
    struct governance_model *governance;
    struct enforcement_model *enforcement;

    struct history_command *commands;
    size_t n_commands, commands_max;
    uint64_t *event_hashes; /* Indexed by revision - 1. */
    uint64_t n_events, events_max;
    struct history_key *keys; /* Keys of the commands that took effect, in order. */
    size_t n_keys, keys_max;
    struct request_key *refused; /* Keys of rejected commands that their callers will not retry. */
    size_t n_refused, refused_max;
    struct cursor cursors[SIM_NODES_MAX];
    uint64_t *leaders; /* Node IDs, indexed by term. */
    uint64_t terms_max;
    uint64_t highest_term;

    /* The lowest revision and time that a read that begins now may see. */
    uint64_t visible_revision;
    int64_t visible_time_ms;
    int64_t applied_time_ms; /* Latest cluster time that any node has applied. */
    struct oracle_counts counts;
};

struct oracle *oracle_new(struct sim *sim)
{
    struct oracle *oracle = mem_calloc(1, sizeof(*oracle));
    oracle->sim = sim;
    oracle->tasks = tasks_model_new(sim);
    oracle->grants = grants_model_new(sim, oracle->tasks);
    oracle->chain = chain_model_new(sim);
    oracle->governance = governance_model_new(sim);
    clock_model_init(&oracle->clock, sim);
    oracle->enforcement = enforcement_model_new(sim);
    return oracle;
}

void oracle_free(struct oracle *oracle)
{
    if (oracle == NULL) {
        return;
    }
    grants_model_free(oracle->grants);
    tasks_model_free(oracle->tasks);
    chain_model_free(oracle->chain);
    governance_model_free(oracle->governance);
    enforcement_model_free(oracle->enforcement);
    free(oracle->commands);
    free(oracle->event_hashes);
    free(oracle->keys);
    free(oracle->refused);
    free(oracle->leaders);
    free(oracle);
}

void *model_grown(void *array, uint32_t n, uint32_t *max, size_t size)
{
    if (n < *max) {
        return array;
    }
    *max = *max == 0 ? 64 : 2 * *max;
    return mem_realloc(array, *max * size);
}

/* --- Hashes ------------------------------------------------------------------------------------------------------- */

static uint64_t hash_id(struct grant_id id)
{
    return sim_hash_bytes(7, slice_of(id.bytes, sizeof(id.bytes)));
}

uint64_t oracle_hash_live(const struct grant *grant)
{
    if (grant_state_is_ended(grant->state)) {
        return 0;
    }
    uint64_t hash = sim_mix(hash_id(grant->id), grant->state);
    hash = sim_mix(hash, (uint64_t)grant->deadline_ms);
    hash = sim_mix(hash, grant->uses);
    hash = sim_mix(hash, grant->revision);
    return sim_hash_bytes(hash, grant->subject) | 1;
}

static uint64_t hash_event(const struct store_event *event)
{
    uint64_t hash = sim_mix(event->revision, (uint64_t)event->time_ms);
    hash = sim_mix(hash, event->type);
    if (event->grant != NULL) {
        hash = sim_mix(hash, hash_id(event->grant->id));
        hash = sim_mix(hash, event->grant->state);
        hash = sim_mix(hash, oracle_hash_live(event->grant));
    }
    if (event->point != NULL) {
        hash = sim_hash_bytes(hash, slice_of(event->point->instance.bytes, sizeof(event->point->instance.bytes)));
    }
    if (event->barrier != NULL) {
        hash = sim_mix(sim_mix(hash, event->barrier->id), event->barrier->points);
    }
    if (event->bulk_revocation != NULL) {
        hash = sim_mix(sim_mix(hash, event->bulk_revocation->id), event->bulk_revocation->grants);
    }
    hash = sim_hash_bytes(sim_mix(hash, event->roles), event->member);
    return sim_hash_bytes(hash, event->encoded) | 1;
}

static uint64_t hash_command(const struct command *command, const struct store_outcome *outcome, uint64_t events,
                             int64_t time_ms)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    lapse_result result = command_encode(command, &bytes);
    CHECK(lapse_is_ok(result));
    uint64_t hash = sim_hash_bytes(events, buf_slice(&bytes));
    buf_free(&bytes);
    hash = sim_mix(hash, outcome->error.code);
    hash = sim_mix(hash, outcome->revision);
    hash = sim_mix(hash, outcome->n_events);
    hash = sim_mix(hash, outcome->repeated);
    return sim_mix(hash, (uint64_t)time_ms);
}

/* --- G2: positions ------------------------------------------------------------------------------------------------ */

/* Returns the position in the history of the first command after log entry `index`. */
static size_t find_position_after(const struct oracle *oracle, uint64_t index)
{
    size_t low = 0, high = oracle->n_commands;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (oracle->commands[middle].index <= index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static bool digests_equal(struct store_digest a, struct store_digest b)
{
    return a.words[0] == b.words[0] && a.words[1] == b.words[1];
}

static void place_cursor(struct oracle *oracle, uint32_t place, uint64_t applied, const struct store *store,
                         const char *how)
{
    struct cursor *cursor = &oracle->cursors[place];
    *cursor = (struct cursor){.next = find_position_after(oracle, applied)};
    if (store == NULL) {
        return;
    }
    cursor->revision = store_revision(store);
    chain_model_store(oracle->chain, place, store, how);
    if (cursor->next == 0 || !digests_equal(oracle->commands[cursor->next - 1].digest, store_digest(store))) {
        sim_fail(oracle->sim, "G2",
                 "node %u has a store %s entry %" PRIu64 " that differs from the history there (its revision: %" PRIu64
                 ")",
                 place + 1, how, applied, store_revision(store));
        return;
    }
    oracle_inspect(oracle, place, store);
}

void oracle_node_starts(struct oracle *oracle, uint32_t place, uint64_t applied, const struct store *store)
{
    if (oracle->sim->has_diverged) {
        return;
    }
    place_cursor(oracle, place, applied, store, "restored at");
}

void oracle_store_replaced(struct oracle *oracle, uint32_t place, uint64_t applied, const struct store *store)
{
    if (oracle->sim->has_diverged) {
        return;
    }
    if (store_revision(store) < oracle->cursors[place].revision) {
        sim_fail(oracle->sim, "G2", "node %u goes back from revision %" PRIu64 " to a snapshot of %" PRIu64, place + 1,
                 oracle->cursors[place].revision, store_revision(store));
    }
    oracle->counts.snapshots++;
    place_cursor(oracle, place, applied, store, "received at");
}

void oracle_node_ends(struct oracle *oracle, uint32_t place)
{
    if (oracle->sim->has_diverged) {
        return;
    }
    oracle->cursors[place].events = 0;
    clock_model_recount(&oracle->clock);
}

/* --- G4, G7: events ----------------------------------------------------------------------------------------------- */

void oracle_event(struct oracle *oracle, uint32_t place, uint64_t epoch, const struct store_event *event)
{
    if (oracle->sim->has_diverged) {
        return;
    }
    struct cursor *cursor = &oracle->cursors[place];
    uint64_t hash = hash_event(event);
    if (event->revision != cursor->revision + 1) {
        sim_fail(oracle->sim, "G7", "node %u emits an event of revision %" PRIu64 " after revision %" PRIu64, place + 1,
                 event->revision, cursor->revision);
        return;
    }
    cursor->revision = event->revision;
    chain_model_event(oracle->chain, place, epoch, event);
    cursor->events = sim_mix(cursor->events, hash);
    if (event->revision <= oracle->n_events) {
        if (oracle->event_hashes[event->revision - 1] != hash) {
            sim_fail(oracle->sim, "G2",
                     "node %u emits an event (%s) of revision %" PRIu64
                     " that differs from that of the first node to apply it",
                     place + 1, store_event_name(event->type), event->revision);
        }
        return;
    }
    if (oracle->n_events == oracle->events_max) {
        oracle->events_max = oracle->events_max == 0 ? 1024 : oracle->events_max * 2;
        oracle->event_hashes = mem_realloc(oracle->event_hashes, oracle->events_max * sizeof(*oracle->event_hashes));
    }
    oracle->event_hashes[oracle->n_events++] = hash;
    grants_model_event(oracle->grants, event);
    tasks_model_event(oracle->tasks, event);
    enforcement_model_event(oracle->enforcement, event);
    governance_model_event(oracle->governance, event);
}

const char *oracle_login(const struct oracle *oracle, struct slice key)
{
    return governance_model_login(oracle->governance, key);
}

struct listing {
    uint64_t hash;
};

static bool listing_add(void *arg, const struct grant *grant)
{
    struct listing *listing = arg;
    listing->hash ^= oracle_hash_live(grant);
    return true;
}

void oracle_inspect(struct oracle *oracle, uint32_t place, const struct store *store)
{
    struct listing listing = {0};
    struct store_filter filter = {0};
    uint64_t cursor = 0;
    while (store_list(store, &filter, &cursor, 1000, listing_add, &listing)) {
    }
    if (listing.hash != grants_model_live_hash(oracle->grants, store_revision(store))) {
        sim_fail(oracle->sim, "G4", "the grants listed on node %u at revision %" PRIu64 " do not match its events",
                 place + 1, store_revision(store));
    }
}

/* --- G1, G2: commands --------------------------------------------------------------------------------------------- */

static struct history_key *find_key(const struct oracle *oracle, struct request_key key)
{
    for (size_t i = oracle->n_keys; i-- > 0;) {
        if (memcmp(&oracle->keys[i].key, &key, sizeof(key)) == 0) {
            return &oracle->keys[i];
        }
    }
    return NULL;
}

/* Records a retry of a command that changed nothing. The retry may take effect if the state has changed since, but not
 * after the caller has received a response. */
static void note_unchanged_again(struct oracle *oracle, struct history_key *known, const struct store_outcome *outcome)
{
    known->revision = outcome->revision;
    known->unchanged = outcome->repeated;
    if (known->acknowledged && !known->unchanged) {
        sim_fail(oracle->sim, "G4", "a call that succeeded as a no-op takes effect later");
    }
}

static bool was_refused(const struct oracle *oracle, struct request_key key)
{
    for (size_t i = oracle->n_refused; i-- > 0;) {
        if (memcmp(&oracle->refused[i], &key, sizeof(key)) == 0) {
            return true;
        }
    }
    return false;
}

/* Checks that a command takes effect only once while its key is remembered, however often it is sent. */
static void note_key(struct oracle *oracle, const struct command *command, const struct store_outcome *outcome,
                     int64_t time_ms)
{
    static const struct request_key none;
    struct request_key key = command->key;
    /* A SET_CATALOG command creates no revision, so the store does not remember its request key. */
    if (memcmp(&key, &none, sizeof(key)) == 0 || outcome->error.code != LAPSE_OK ||
        command->type == COMMAND_SET_CATALOG) {
        return;
    }
    struct history_key *known = find_key(oracle, key);
    if (known != NULL && known->unchanged) {
        note_unchanged_again(oracle, known, outcome);
        return;
    }
    if (known != NULL && !outcome->repeated && time_ms - known->time_ms >= LIMIT_REQUEST_ID_WINDOW_MS) {
        known = NULL;
    }
    bool unchanged = known == NULL && outcome->repeated && command->type == COMMAND_APPLY_POLICY;
    if (!unchanged && outcome->repeated != (known != NULL)) {
        sim_fail(oracle->sim, "G4", "a request key %s",
                 known != NULL ? "took effect twice" : "is reported as a retry, but has no first attempt");
        return;
    }
    if (known != NULL) {
        return;
    }
    if (!unchanged && was_refused(oracle, key)) {
        sim_fail(oracle->sim, "once", "a command takes effect after its caller received a rejection");
    }
    if (oracle->n_keys == oracle->keys_max) {
        oracle->keys_max = oracle->keys_max == 0 ? 256 : oracle->keys_max * 2;
        oracle->keys = mem_realloc(oracle->keys, oracle->keys_max * sizeof(*oracle->keys));
    }
    oracle->keys[oracle->n_keys++] =
        (struct history_key){.key = key, .revision = outcome->revision, .time_ms = time_ms, .unchanged = unchanged};
}

static void history_append(struct oracle *oracle, struct history_command command)
{
    if (oracle->n_commands == oracle->commands_max) {
        oracle->commands_max = oracle->commands_max == 0 ? 1024 : oracle->commands_max * 2;
        oracle->commands = mem_realloc(oracle->commands, oracle->commands_max * sizeof(*oracle->commands));
    }
    oracle->commands[oracle->n_commands++] = command;
}

/* Adds a command that no node has applied before. */
static void record_first_application(struct oracle *oracle, struct history_command applied,
                                     const struct command *command, const struct store_outcome *outcome,
                                     int64_t time_ms)
{
    struct sim *sim = oracle->sim;
    if (oracle->n_commands > 0 && applied.index < oracle->commands[oracle->n_commands - 1].index) {
        sim_fail(sim, "G2", "entry %" PRIu64 " is applied for the first time after a later entry", applied.index);
    }
    if (time_ms < oracle->applied_time_ms) {
        sim_fail(sim, "G3", "cluster time goes back by %" PRId64 " ms at entry %" PRIu64,
                 oracle->applied_time_ms - time_ms, applied.index);
    }
    oracle->applied_time_ms = time_ms;
    history_append(oracle, applied);
    note_key(oracle, command, outcome, time_ms);
    enforcement_model_applied(oracle->enforcement, command, outcome);
    if (command->type != COMMAND_INIT) {
        clock_model_at_least(&oracle->clock, time_ms);
    }
}

void oracle_applied(struct oracle *oracle, uint32_t place, uint64_t index, const struct command *command,
                    const struct store_outcome *outcome, const struct store *store)
{
    if (oracle->sim->has_diverged) {
        return;
    }
    struct cursor *cursor = &oracle->cursors[place];
    int64_t time_ms = store_time_ms(store);
    struct history_command applied = {index, hash_command(command, outcome, cursor->events, time_ms),
                                      store_digest(store)};
    cursor->events = 0;
    chain_model_store(oracle->chain, place, store, "after a command");
    if (store_revision(store) != cursor->revision) {
        sim_fail(oracle->sim, "G7", "node %u is at revision %" PRIu64 " after an event of %" PRIu64, place + 1,
                 store_revision(store), cursor->revision);
    }
    if (cursor->next == oracle->n_commands) {
        if (outcome->error.code == LAPSE_OK &&
            (command->type == COMMAND_SET_TIME || command->type == COMMAND_MARK_TIME_UNVERIFIED)) {
            clock_model_set(&oracle->clock, store_cluster_time(store)->slow_until_ms);
        }
        record_first_application(oracle, applied, command, outcome, time_ms);
        governance_model_first(oracle->governance, place, command, outcome, store);
        tasks_model_applied(oracle->tasks, command, outcome);
        bundles_check_command(oracle->sim, command, outcome, store);
    } else {
        const struct history_command *known = &oracle->commands[cursor->next];
        if (known->index != index || known->hash != applied.hash) {
            sim_fail(oracle->sim, "G2",
                     "node %u applies another command (type %d) at entry %" PRIu64
                     " than the history has at entry %" PRIu64,
                     place + 1, command->type, index, known->index);
        } else if (!digests_equal(known->digest, applied.digest)) {
            sim_fail(oracle->sim, "G2", "node %u has a different digest after entry %" PRIu64, place + 1, index);
        }
    }
    governance_model_applied(oracle->governance, place, command, outcome, store);
    cursor->next++;
}

void oracle_leadership(struct oracle *oracle, uint32_t place, enum replica_state state, uint64_t term)
{
    if (oracle->sim->has_diverged) {
        return;
    }
    if (term > oracle->highest_term + TERM_JUMP_MAX) {
        sim_fail(oracle->sim, "elections",
                 "node %u has reached term %" PRIu64 ", which no sequence of elections explains", place + 1, term);
        return;
    }
    if (term > oracle->highest_term) {
        oracle->counts.elections++;
        oracle->highest_term = term;
    }
    if (state != REPLICA_LEADER) {
        return;
    }
    if (term >= oracle->terms_max) {
        uint64_t max = 2 * term + 64;
        oracle->leaders = mem_realloc(oracle->leaders, max * sizeof(*oracle->leaders));
        memset(oracle->leaders + oracle->terms_max, 0, (max - oracle->terms_max) * sizeof(*oracle->leaders));
        oracle->terms_max = max;
    }
    if (oracle->leaders[term] != 0 && oracle->leaders[term] != place + 1) {
        sim_fail(oracle->sim, "G2", "term %" PRIu64 " has two leaders: %" PRIu64 " and %u", term, oracle->leaders[term],
                 place + 1);
    }
    oracle->leaders[term] = place + 1;
}

void oracle_acknowledged(struct oracle *oracle, struct request_key key, const struct store_outcome *outcome)
{
    struct history_key *known = find_key(oracle, key);
    if (known == NULL && outcome->repeated && outcome->revision <= oracle->n_events) {
        return; /* The command changed nothing, so it never entered the log. */
    }
    if (known == NULL || known->revision != outcome->revision) {
        sim_fail(oracle->sim, "G1", "a write is acknowledged at revision %" PRIu64 " that no node has applied%s",
                 outcome->revision, known == NULL ? "" : " there");
        return;
    }
    oracle->counts.acknowledged++;
    known->acknowledged = true;
    if (outcome->revision > oracle->visible_revision) {
        oracle->visible_revision = outcome->revision;
    }
    if (outcome->time_ms > oracle->visible_time_ms) {
        oracle->visible_time_ms = outcome->time_ms;
    }
}

/* --- Reads -------------------------------------------------------------------------------------------------------- */

void oracle_read_begins(struct oracle *oracle, struct oracle_read *read)
{
    *read = (struct oracle_read){oracle->visible_revision, oracle->visible_time_ms, oracle->sim->now_us};
}

void oracle_read_done(struct oracle *oracle, const struct oracle_read *read, const struct store *store, int64_t time_ms)
{
    struct sim *sim = oracle->sim;
    oracle->counts.reads++;
    if (store_revision(store) < read->revision) {
        sim_fail(sim, "linearizability",
                 "a read begun after revision %" PRIu64 " was acknowledged sees revision %" PRIu64, read->revision,
                 store_revision(store));
        return;
    }
    if (time_ms < read->time_ms) {
        sim_fail(sim, "G3", "a read returns a cluster time that is %" PRId64 " ms earlier than that of a previous read",
                 read->time_ms - time_ms);
        return;
    }
    int64_t low_ms = clock_model_low_ms(&oracle->clock, read->begun_us);
    if (time_ms < low_ms) {
        sim_fail(sim, "G3", "a read returns a cluster time that lags by %" PRId64 " ms", low_ms - time_ms);
        return;
    }
    clock_model_at_most(&oracle->clock, time_ms, (sim->now_us - read->begun_us) / 1000);
    if (store_revision(store) > oracle->visible_revision) {
        oracle->visible_revision = store_revision(store);
    }
    if (store_time_ms(store) > oracle->visible_time_ms) {
        oracle->visible_time_ms = store_time_ms(store);
    }
}

void oracle_backed_up(struct oracle *oracle, const struct oracle_read *read, uint64_t applied,
                      const struct store *store)
{
    size_t next = find_position_after(oracle, applied);
    oracle->counts.backups++;
    if (store_revision(store) < read->revision) {
        sim_fail(oracle->sim, "G10",
                 "a backup begun after revision %" PRIu64 " was acknowledged has only revision %" PRIu64,
                 read->revision, store_revision(store));
    } else if (next == 0 || !digests_equal(oracle->commands[next - 1].digest, store_digest(store))) {
        sim_fail(oracle->sim, "G10", "a backup of entry %" PRIu64 " differs from the history at that entry", applied);
    }
}

int64_t oracle_known_until_ms(const struct oracle *oracle, struct request_key key)
{
    const struct history_key *known = find_key(oracle, key);
    return known == NULL || known->unchanged ? 0 : known->time_ms + LIMIT_REQUEST_ID_WINDOW_MS;
}

void oracle_refused(struct oracle *oracle, const struct oracle_read *read, const struct store *store, int64_t time_ms,
                    int64_t known_until_ms, struct request_key key)
{
    if (oracle->n_refused == oracle->refused_max) {
        oracle->refused_max = oracle->refused_max == 0 ? 256 : oracle->refused_max * 2;
        oracle->refused = mem_realloc(oracle->refused, oracle->refused_max * sizeof(*oracle->refused));
    }
    oracle->refused[oracle->n_refused++] = key;
    if (store_revision(store) < read->revision) {
        sim_fail(oracle->sim, "linearizability",
                 "a command sent after revision %" PRIu64 " was acknowledged is refused at revision %" PRIu64,
                 read->revision, store_revision(store));
    }
    if (time_ms < known_until_ms) {
        sim_fail(oracle->sim, "once", "a command that has taken effect is rejected when it is retried");
    }
}

void oracle_allowed(struct oracle *oracle, const struct oracle_read *read, const struct grant *grant, int64_t time_ms)
{
    struct sim *sim = oracle->sim;
    uint64_t ended;
    if (grant->deadline_ms <= time_ms || grant->deadline_ms <= read->time_ms) {
        sim_fail(sim, "G3", "a check at %" PRId64 " allows a grant whose deadline is %" PRId64, time_ms,
                 grant->deadline_ms);
    } else if (grant->deadline_ms <= clock_model_low_ms(&oracle->clock, read->begun_us)) {
        sim_fail(sim, "G3", "a check begun after a grant's deadline %" PRId64 " allows it", grant->deadline_ms);
    } else if (grant->deadline_ms <= clock_model_due_ms(&oracle->clock, read->begun_us)) {
        sim_fail(sim, "G3", "a check allows a grant %" PRId64 " ms after its deadline by the true time",
                 clock_model_due_ms(&oracle->clock, read->begun_us) - grant->deadline_ms);
    } else if (grants_model_ended(oracle->grants, grant->id, &ended) && ended <= read->revision) {
        sim_fail(sim, "G4", "a check allows a grant although its end at revision %" PRIu64 " was already observed",
                 ended);
    }
}

void oracle_allowed_here(struct oracle *oracle, const struct store *store, const struct grant_query *query,
                         const struct grant *grant, int64_t time_ms)
{
    governance_model_allowed(oracle->governance, store, query, grant, time_ms);
}

/* --- The end of a run --------------------------------------------------------------------------------------------- */

bool oracle_has_converged(const struct oracle *oracle)
{
    const struct sim *sim = oracle->sim;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        bool equal = sim->nodes[i]->up && oracle->cursors[i].next == oracle->n_commands;
        if (!equal && node_votes(sim->nodes[i])) {
            return false;
        }
    }
    return nodes_leader(oracle->sim) != NULL;
}

void oracle_check_converged(struct oracle *oracle)
{
    struct sim *sim = oracle->sim;
    if (!oracle_has_converged(oracle)) {
        sim_fail(sim, "G1", "not every node has applied all of the %zu commands that were applied somewhere",
                 oracle->n_commands);
        return;
    }
    struct store_digest first = store_digest(replica_store(nodes_leader(sim)->replica));
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        if (!node_votes(sim->nodes[i])) {
            continue;
        }
        const struct store *store = replica_store(sim->nodes[i]->replica);
        if (!digests_equal(first, store_digest(store)) || store_revision(store) != oracle->n_events) {
            sim_fail(sim, "G2", "node %u differs at the end (revision %" PRIu64 " of %" PRIu64 ")", i + 1,
                     store_revision(store), oracle->n_events);
        }
        oracle_inspect(oracle, i, store);
        chain_model_store(oracle->chain, i, store, "at the end");
    }
    /* There has been a leader for some time, so no grant may be overdue by more than a second. */
    int64_t low_ms = clock_model_low_ms(&oracle->clock, sim->now_us);
    if (low_ms != INT64_MIN && grants_model_next_deadline(oracle->grants) < low_ms - 1000) {
        sim_fail(sim, "G3",
                 "a grant is still active %" PRId64 " ms after its deadline although the cluster has a leader",
                 low_ms - grants_model_next_deadline(oracle->grants));
    }
}

bool oracle_barriers_are_done(const struct oracle *oracle)
{
    return !enforcement_model_has_open_barrier(oracle->enforcement);
}

void oracle_counts(const struct oracle *oracle, struct oracle_counts *counts)
{
    *counts = oracle->counts;
    counts->commands = oracle->n_commands;
    counts->revisions = oracle->n_events;
    counts->barriers = enforcement_model_count_completed(oracle->enforcement);
}

void oracle_governance_counts(const struct oracle *oracle, struct governance_counts *counts)
{
    governance_model_counts(oracle->governance, counts);
}
