/* Checks that there is one audit chain (G9).
 *
 *    event of revision r, as a node emits it --> its bytes --hashed after head(r - 1)--> head(r)
 *
 * The oracle hashes the events that it receives. Its result must equal the head that a store keeps, emits with an
 * event, restores from a snapshot and has after a command, on every node and at every revision. This also detects an
 * event that all nodes omit from the chain. */
#include <inttypes.h>
#include <stdlib.h>

#include "tests/sim/oracle/oracle_internal.h"

struct chain_model {
    struct sim *sim;
    struct chain_head *heads; /* Indexed by revision; heads[0] is the head of an empty chain. */
    uint64_t n, max;
};

static void append_head(struct chain_model *model, const struct chain_head *head)
{
    if (model->n == model->max) {
        model->max = model->max == 0 ? 1024 : model->max * 2;
        model->heads = mem_realloc(model->heads, model->max * sizeof(*model->heads));
    }
    model->heads[model->n++] = *head;
}

struct chain_model *chain_model_new(struct sim *sim)
{
    static const struct chain_head empty;
    struct chain_model *model = mem_calloc(1, sizeof(*model));
    model->sim = sim;
    append_head(model, &empty);
    return model;
}

void chain_model_free(struct chain_model *model)
{
    free(model->heads);
    free(model);
}

void chain_model_event(struct chain_model *model, uint32_t place, uint64_t epoch, const struct store_event *event)
{
    if (event->revision == 0 || event->revision > model->n) {
        return; /* oracle_event reports the gap. */
    }
    struct chain_head head = model->heads[event->revision - 1];
    chain_extend(&head, epoch, event->encoded);
    if (event->revision == model->n) {
        append_head(model, &head);
    }
    if (!chain_head_equal(&model->heads[event->revision], &head)) {
        sim_fail(model->sim, "G9",
                 "node %u emits bytes for revision %" PRIu64
                 " (%s) that differ from those of the first node to emit it",
                 place + 1, event->revision, store_event_name(event->type));
    } else if (!chain_head_equal(event->head, &head)) {
        sim_fail(model->sim, "G9",
                 "node %u has an audit chain head at revision %" PRIu64 " (%s) that does not match its events",
                 place + 1, event->revision, store_event_name(event->type));
    }
}

void chain_model_store(struct chain_model *model, uint32_t place, const struct store *store, const char *when)
{
    uint64_t revision = store_revision(store);
    if (revision >= model->n || !chain_head_equal(store_chain_head(store), &model->heads[revision])) {
        sim_fail(model->sim, "G9", "node %u has a different audit chain head at revision %" PRIu64 " %s", place + 1,
                 revision, when);
    }
}
