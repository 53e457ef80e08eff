/* Compares proto/api/viability.h with a search over all quorums, for every cluster of two to five voters. */
#include "proto/api/viability.h"

#include "tests/unit/unit.h"

#define VOTERS_MAX 5u
#define LEADER 1u /* The leader is at position 0. Every other choice is a permutation of an enumerated cluster. */

enum member_state { HEALTHY, FAILED, REPLAYING, MEMBER_STATES };

struct model {
    uint32_t n, all, failed, replaying;
    uint32_t cut[VOTERS_MAX]; /* For each member, the members to which its link is broken. */
    uint32_t states, links;   /* The arguments of build_model. */
    struct viability_evidence evidence;
};

#define EXPECT_IN(model, condition)                                                                                    \
    expect(condition, "in build_model(%u, %u, %u)", (model)->n, (model)->states, (model)->links)

/* `states` has one digit of base MEMBER_STATES for each member, and `links` has one bit for each pair. */
static struct model build_model(uint32_t n, uint32_t states, uint32_t links)
{
    struct model model = {.n = n, .all = (1u << n) - 1, .states = states, .links = links};
    for (uint32_t a = 0; a < n; a++, states /= MEMBER_STATES) {
        model.failed |= (uint32_t)(states % MEMBER_STATES == FAILED) << a;
        model.replaying |= (uint32_t)(states % MEMBER_STATES == REPLAYING) << a;
        model.evidence.ids[a] = a + 1;
        model.evidence.reaches[a] = model.all;
        for (uint32_t b = 0; b < a; b++, links >>= 1) {
            if ((links & 1) == 0)
                continue;
            const uint32_t reporters = 1 + (model.states + links) % 3; /* Either end reports the fault, or both. */
            model.cut[a] |= 1u << b;
            model.cut[b] |= 1u << a;
            model.evidence.reaches[a] &= ~((reporters & 1) << b);
            model.evidence.reaches[b] &= ~((reporters >> 1) << a);
        }
    }
    model.evidence.voters = model.all;
    model.evidence.storing = model.all & ~model.failed;
    model.evidence.current = model.all & ~model.replaying;
    return model;
}

static void for_each_model(void (*check)(const struct model *model))
{
    for (uint32_t n = 2, n_states = MEMBER_STATES * MEMBER_STATES; n <= VOTERS_MAX; n++, n_states *= MEMBER_STATES) {
        for (uint32_t number = 0; number < n_states << n * (n - 1) / 2; number++) {
            const struct model model = build_model(n, number % n_states, number / n_states);
            check(&model);
        }
    }
}

/* Returns true if a quorum of the `running` voters can elect one of `leaders`, and none can elect a replaying one. */
static bool search_quorums(const struct model *model, uint32_t n_voters, uint32_t running, uint32_t leaders)
{
    uint32_t winners = 0;
    running &= ~model->failed;
    for (uint32_t quorum = running; quorum != 0; quorum = (quorum - 1) & running) {
        if ((uint32_t)__builtin_popcount(quorum) != n_voters / 2 + 1)
            continue;
        for (uint32_t i = 0; i < model->n; i++)
            winners |= (model->cut[i] & quorum) == 0 ? 1u << i & quorum & leaders : 0;
    }
    return winners != 0 && (winners & model->replaying) == 0;
}

static int search_tolerance(const struct model *model, uint32_t n_voters, uint32_t running)
{
    int least = VOTERS_MAX;
    if (!search_quorums(model, n_voters, running, running))
        return -1;
    for (uint32_t lost = 1; lost <= running && least >= 0; lost <<= 1) {
        const int rest = (running & lost) == 0 ? least : search_tolerance(model, n_voters, running & ~lost);
        least = rest < least ? rest : least;
    }
    return least + 1;
}

static bool accepts(const struct model *model, enum viability_action action, uint32_t target, struct lapse_error *cause)
{
    return viability_serves(&model->evidence, viability_describe(action, model->all, LEADER, target), cause);
}

static void check_commands(const struct model *model)
{
    const uint32_t n = model->n, all = model->all;
    const bool is_serving = search_quorums(model, n, all, LEADER);
    for (uint32_t target = 1; target <= all; target <<= 1) {
        const uint32_t others = all & ~target, leaders = target == LEADER ? others : LEADER;
        const bool removes = accepts(model, VIABILITY_REMOVE, target, NULL);
        const bool moves = accepts(model, VIABILITY_MOVE, target, NULL);
        const bool transfers = accepts(model, VIABILITY_TRANSFER, target, NULL);
        const bool hands_over = accepts(model, VIABILITY_HAND_OVER, target, NULL);
        EXPECT_IN(model, removes == search_quorums(model, n - 1, others, leaders));
        EXPECT_IN(model, moves == search_quorums(model, n, others, leaders));
        EXPECT_IN(model, transfers == search_quorums(model, n, all, target));
        EXPECT_IN(model, hands_over == search_quorums(model, n, all & ~LEADER, target));
        if (is_serving && (target & (model->failed | model->cut[0])) != 0)
            EXPECT_IN(model, removes && moves);
    }
}

Test(viability, a_command_is_accepted_exactly_if_a_quorum_remains_and_a_failed_voter_can_always_be_replaced)
{
    for_each_model(check_commands);
}

static void check_tolerance(const struct model *model)
{
    EXPECT_IN(model, viability_tolerance(&model->evidence, NULL) == search_tolerance(model, model->n, model->all));
}

Test(viability, the_tolerance_is_the_number_of_arbitrary_losses_that_leave_a_quorum)
{
    for_each_model(check_tolerance);
}

/* The last member is the spare. */
static void check_promotion(const struct model *model)
{
    const uint32_t n = model->n, all = model->all, spare = 1u << (n - 1);
    struct viability_evidence evidence = model->evidence;
    struct model replayed = *model;
    evidence.voters &= ~spare;
    replayed.replaying = 0;
    const bool is_harmless = search_quorums(&replayed, n, all, LEADER) &&
                             search_tolerance(&replayed, n, all) >= search_tolerance(&replayed, n - 1, all & ~spare);
    EXPECT_IN(model, viability_may_promote(&evidence, LEADER, spare) == is_harmless);
}

Test(viability, a_spare_is_promoted_exactly_if_the_tolerance_does_not_fall)
{
    for_each_model(check_promotion);
}

static void expect_cause(struct model model, enum viability_action action, uint64_t id, const char *text)
{
    struct lapse_error cause = {0};
    expect_not(accepts(&model, action, viability_find_member(&model.evidence, id), &cause));
    expect_not_null(strstr(cause.message, text), "%s", cause.message);
}

Test(viability, a_refusal_names_the_fault_that_causes_it)
{
    const uint32_t second = MEMBER_STATES, third = second * MEMBER_STATES, link_2_3 = 1u << 2;
    expect_cause(build_model(2, 0, 0), VIABILITY_MOVE, 2, "too few other voters");
    expect_cause(build_model(3, FAILED * third, 0), VIABILITY_REMOVE, 2, "node 3 has not stored");
    expect_cause(build_model(5, FAILED * second + FAILED * third, 0), VIABILITY_TRANSFER, 3, "node 3 has not stored");
    expect_cause(build_model(5, FAILED * second + REPLAYING * third, 0), VIABILITY_REMOVE, 1, "node 3 could lead");
    expect_cause(build_model(3, REPLAYING * third, link_2_3), VIABILITY_REMOVE, 1, "node 2 and node 3 cannot reach");
}
