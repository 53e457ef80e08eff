/* Tests elections on slow disks. Whichever disks are slow, a failed leader must cost one term and a few syncs. */

#include "base/check.h"
#include "raft/peers/message.h"
#include "tests/unit/raft/replica_fixture.h"
#include "tests/unit/unit.h"

#define SYNC_MS 300

enum failure { KILLED, FROZEN, STOPPED };

/* Keeps the disks busy for `ms`, with one write through `node` per millisecond. `writes` must outlive the node. */
static void write_steadily(struct fixture_node *node, struct fixture_write *writes, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        fixture_write(node, &writes[i], 1, i + 1, 10000);
        fixture_run(node->fixture, 1);
    }
}

/* Bit i of `slow` makes the disk of node i + 1 slow. */
static void replace_leader(uint32_t n, uint32_t slow, int64_t round_trip_ms, enum failure failure)
{
    static struct fixture_write writes[50];
    struct fixture *fixture = fixture_new(n, n);
    fixture->way_us = round_trip_ms * 1000 / 2;
    fixture_start_all(fixture);
    fixture_run(fixture, 2500);
    struct fixture_node *old = fixture_leader(fixture);
    const uint64_t term = fixture_status(old).term;
    for (uint32_t i = 0; i < n; i++)
        fixture->nodes[i].sync_us = (slow >> i & 1) * SYNC_MS * 1000;
    if (n == 5) /* The election then needs all remaining nodes. */
        fixture_kill(fixture_follower(fixture));
    write_steadily(old, writes, ARRAY_LEN(writes));

    if (failure == STOPPED && lapse_is_ok(replica_transfer(old->replica, 0, NULL)))
        fixture_run(fixture, 2 * round_trip_ms + 5);
    const int64_t failed_us = fixture->now_us;
    fixture_kill(old);
    for (uint32_t i = 0; i < n && failure != FROZEN; i++)
        if (fixture->nodes[i].replica != NULL)
            replica_peer_gone(fixture->nodes[i].replica, old->id);
    struct fixture_node *leader = fixture_leader(fixture);
    struct fixture_read read;
    fixture_read(leader, &read, 10000);
    while (!read.done)
        fixture_run(fixture, 1);

    /* Two syncs finish the pending entries, two persist the votes, and one commits the new leader's first entry. */
    const int64_t took_ms = (fixture->now_us - failed_us) / 1000;
    const uint64_t terms = fixture_status(leader).term - term;
    expect(lapse_is_ok(read.result) && terms == 1 && took_ms <= 5 * SYNC_MS + 6 * round_trip_ms + 250,
           "%u nodes, slow disks 0x%x, round trip %d ms, failure %d: %d terms in %d ms", n, slow, (int)round_trip_ms,
           failure, (int)terms, (int)took_ms);
    fixture_free(fixture);
}

Test(election, G11_a_failed_leader_costs_one_term_whichever_disks_are_slow)
{
    for (uint32_t n = 3; n <= 5; n += 2)
        for (uint32_t slow = 1; slow < 1u << n; slow += n == 3 ? 1 : 3)
            for (int64_t round_trip_ms = 0; round_trip_ms <= 100; round_trip_ms += 100)
                for (enum failure failure = KILLED; failure <= STOPPED; failure++)
                    replace_leader(n, slow, round_trip_ms, failure);
}

Test(election, a_busy_leader_with_slow_followers_does_not_step_down)
{
    static struct fixture_write writes[4 * SYNC_MS];
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture);
    const uint64_t term = fixture_status(leader).term;
    for (uint32_t i = 0; i < fixture->n; i++)
        fixture->nodes[i].sync_us = SYNC_MS * 1000;
    write_steadily(leader, writes, ARRAY_LEN(writes));
    expect_eq(fixture_status(leader).state, REPLICA_LEADER);
    expect_eq(fixture_status(leader).term, term);
    expect(writes[0].done);
    fixture_free(fixture);
}

Test(election, a_transfer_succeeds_while_its_target_is_persisting_entries)
{
    static struct fixture_write writes[40];
    for (uint32_t busy_ms = 1; busy_ms <= ARRAY_LEN(writes); busy_ms++) {
        struct fixture *fixture = three();
        struct fixture_node *old = fixture_leader(fixture), *target = fixture_follower(fixture);
        for (uint32_t i = 0; i < fixture->n; i++)
            fixture->nodes[i].sync_us = 5000;
        write_steadily(old, writes, busy_ms);
        expect(lapse_is_ok(replica_transfer(old->replica, target->id, NULL)));
        fixture_run(fixture, 100);
        expect_eq(fixture_status(target).state, REPLICA_LEADER, "after %u ms of writes", busy_ms);
        fixture_free(fixture);
    }
}

Test(election, a_node_reads_the_waiting_frames_before_it_times_out_after_its_own_pause)
{
    struct fixture *fixture = fixture_new(3, 3);
    fixture->way_us = 3000;
    fixture_start_all(fixture);
    struct fixture_node *leader = fixture_leader(fixture);
    for (int64_t running_ms = 100; running_ms < 120; running_ms++) {
        fixture_run(fixture, running_ms);
        fixture->now_us += 400000;
        fixture_run(fixture, 1);
        for (const struct fixture_node *node = fixture->nodes; node < fixture->nodes + fixture->n; node++)
            expect_eq(fixture_status(node).leader, leader->id);
    }
    fixture_free(fixture);
}

Test(election, a_leader_that_pauses_again_before_it_reads_the_responses_does_not_step_down)
{
    for (int64_t round_trip_ms = 0; round_trip_ms <= 20; round_trip_ms += 2) {
        struct fixture *fixture = three();
        struct fixture_node *leader = fixture_leader(fixture);
        const uint64_t term = fixture_status(leader).term;
        fixture->way_us = round_trip_ms * 1000 / 2;
        fixture_run(fixture, 200);
        for (int i = 1; i <= 10; i++) {
            fixture_pause(leader, 110);
            replica_flush(leader->replica);
            expect(fixture_status(leader).state == REPLICA_LEADER && fixture_status(leader).term == term,
                   "pause %d, round trip %d ms", i, (int)round_trip_ms);
        }
        fixture_free(fixture);
    }
}

Test(election, G11_a_slow_leader_that_receives_nothing_is_replaced)
{
    for (int64_t pause_ms = 10; pause_ms <= 300; pause_ms += 10) {
        struct fixture *fixture = three();
        struct fixture_node *leader = fixture_leader(fixture);
        struct fixture_write write;
        fixture_run(fixture, 200);
        leader->is_deaf = true;
        fixture_write(fixture_follower(fixture), &write, 1, 1, 1500);
        while (!write.done) {
            fixture_pause(leader, pause_ms);
            replica_flush(leader->replica);
        }
        expect_eq(write.outcome.error.code, LAPSE_OK, "the leader runs every %d ms", (int)pause_ms);
        fixture_free(fixture);
    }
}

/* Kills the leader, holds the disk of the first candidate, and returns that candidate once it has received a vote. */
static struct fixture_node *campaign_without_disk(struct fixture *fixture)
{
    struct fixture_node *old = fixture_leader(fixture), *candidate = &fixture->nodes[old->id == 1 ? 1 : 0];
    const uint64_t term = fixture_status(old).term;
    fixture_run(fixture, 50);
    fixture_kill(old);
    candidate->hold_disk = true;
    for (uint32_t i = 0; i < fixture->n; i++)
        if (fixture->nodes[i].replica != NULL)
            replica_peer_gone(fixture->nodes[i].replica, old->id);
    fixture_run(fixture, 8);
    for (uint32_t i = 0; i < fixture->n; i++)
        expect(fixture->nodes[i].replica == NULL || fixture_status(&fixture->nodes[i]).term == term + 1);
    return candidate;
}

Test(election, a_candidate_does_not_lead_before_its_own_vote_is_durable)
{
    struct fixture *fixture = three();
    struct fixture_node *candidate = campaign_without_disk(fixture);
    const uint64_t term = fixture_status(candidate).term;
    fixture_run(fixture, 5000);
    expect_eq(fixture_status(candidate).state, REPLICA_CANDIDATE);
    candidate->hold_disk = false;
    fixture_run(fixture, 1);
    expect_eq(fixture_status(candidate).state, REPLICA_LEADER);
    expect_eq(fixture_status(candidate).term, term);
    fixture_free(fixture);
}

/* Delivers a vote request for `term` from a candidate whose log ends at `index`, with an entry of the previous term. */
static void request_vote(struct fixture_node *voter, uint64_t from, uint64_t term, uint64_t index, bool pre_vote)
{
    const struct message request = {
        .type = MESSAGE_VOTE_REQUEST,
        .envelope = {.term = term - pre_vote, .incarnation = from, .stamp = 1},
        .vote_request = {
            .term = term, .index = index, .index_term = term - 1, .pre_vote = pre_vote, .disrupt_leader = !pre_vote}};
    struct buf frame;
    struct lapse_error error;
    buf_init(&frame, 1024);
    expect(lapse_is_ok(frame_encode(&request, &frame)));
    expect(lapse_is_ok(replica_receive(voter->replica, from, buf_slice(&frame), &error)), "%s", error.message);
    replica_flush(voter->replica);
    buf_free(&frame);
}

static bool is_granted_vote_in_flight(const struct fixture *fixture)
{
    struct message message;
    for (const struct fixture_frame *frame = fixture->frames; frame != NULL; frame = frame->next) {
        expect(lapse_is_ok(frame_decode(buf_slice(&frame->bytes), &message, NULL)));
        if (message.type == MESSAGE_VOTE && message.vote.granted)
            return true;
    }
    return false;
}

Test(election, a_node_in_its_pre_vote_sends_its_vote_for_another_node_only_when_it_is_durable)
{
    struct fixture *fixture = three();
    struct fixture_node *leader = fixture_leader(fixture), *voter = fixture_follower(fixture);
    const uint64_t term = fixture_status(leader).term + 1;
    fixture_fill(leader, 3, 1);
    fixture_run(fixture, 50);
    fixture_kill(leader);
    struct fixture_node *other = &fixture->nodes[5 - leader->id - voter->id];
    fixture_kill(other);
    request_vote(voter, other->id, term, 1, false); /* The voter enters the term, but rejects the short log. */
    fixture_run(fixture, 3000);
    expect_eq(fixture_status(voter).state, REPLICA_CANDIDATE);
    expect_eq(fixture_status(voter).term, term);

    voter->hold_disk = true;
    request_vote(voter, leader->id, term, 1000, false);
    expect_not(is_granted_vote_in_flight(fixture), "after a crash, the node could vote again in this term");
    expect(fixture_do_job(voter));
    replica_flush(voter->replica);
    expect(is_granted_vote_in_flight(fixture));
    fixture_free(fixture);
}

Test(election, a_candidate_skips_a_term_in_which_its_supporter_has_voted)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture), *candidate = fixture_follower(fixture);
    struct fixture_node *supporter = &fixture->nodes[5 - old->id - candidate->id];
    const uint64_t term = fixture_status(old).term;
    fixture_run(fixture, 50);
    fixture_kill(old);
    request_vote(supporter, old->id, term + 1, 1000, false);
    fixture_run(fixture, 100);
    expect(fixture_status(supporter).term == term + 1 && fixture_status(candidate).term == term);

    replica_peer_gone(candidate->replica, old->id);
    for (int ms = 0; ms < 100 && fixture_status(candidate).term == term; ms++)
        fixture_run(fixture, 1);
    expect_eq(fixture_status(candidate).term, term + 2, "the candidate cannot win the term that it has started");
    expect_eq(fixture_leader(fixture), candidate);
    expect_eq(fixture_status(candidate).term, term + 2);
    fixture_free(fixture);
}

Test(election, the_loser_of_a_pre_vote_tie_among_five_nodes_yields_once_per_term)
{
    struct fixture *fixture = fixture_new(5, 5);
    fixture->way_us = 50000;
    fixture_start_all(fixture);
    fixture_run(fixture, 2500);
    struct fixture_node *old = fixture_leader(fixture), *loser = &fixture->nodes[old->id == 1];
    const uint64_t term = fixture_status(old).term;
    fixture_kill(old);
    fixture_run(fixture, 60);
    for (uint32_t i = 0; i < 5; i++)
        if (fixture->nodes[i].replica != NULL)
            replica_peer_gone(fixture->nodes[i].replica, old->id);
    fixture_run(fixture, 20);
    expect_eq(fixture_status(loser).state, REPLICA_CANDIDATE);

    /* The winner has the longer log. The other three voters have granted the loser's pre-vote. */
    request_vote(loser, old->id, term + 1, 1000, true);
    fixture_run(fixture, 120);
    expect_eq(fixture_status(loser).term, term, "the loser has started a term, which would split the vote");

    /* The winner receives nothing and repeats its request to every node. */
    for (uint32_t ms = 0; ms < 5000 && fixture_status(loser).term == term; ms += 10) {
        for (uint32_t i = 0; i < 5; i++)
            if (fixture->nodes[i].replica != NULL && fixture_status(&fixture->nodes[i]).state == REPLICA_CANDIDATE)
                request_vote(&fixture->nodes[i], old->id, term + 1, 1000, true);
        fixture_run(fixture, 10);
    }
    expect_eq(fixture_status(loser).term, term + 1);
    fixture_free(fixture);
}

Test(election, a_pre_vote_delays_an_early_election_only_once)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture), *voter = fixture_follower(fixture);
    struct fixture_node *other = &fixture->nodes[5 - old->id - voter->id];
    const uint64_t term = fixture_status(old).term;
    fixture_run(fixture, 50);
    fixture_kill(old);
    fixture_kill(other);
    replica_peer_gone(voter->replica, old->id);
    fixture_run(fixture, 2);
    for (int ms = 2; ms < 20; ms++) {
        request_vote(voter, other->id, term + 1, 1000, true);
        fixture_run(fixture, 1);
        /* The voter has the lower ID, so its delay is 3 ms. */
        expect_eq(fixture_status(voter).state, ms < 2 + 3 ? REPLICA_FOLLOWER : REPLICA_CANDIDATE, "at %d ms", ms);
    }
    fixture_free(fixture);
}

Test(election, G11_two_candidates_that_receive_nothing_do_not_outlast_a_lease)
{
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct fixture *fixture = fixture_new(5, 5);
        fixture->options.seed = seed;
        fixture->way_us = 50 * 1000;
        fixture_start_all(fixture);
        fixture_run(fixture, 3000 + (int64_t)seed);
        struct fixture_node *leader = fixture_leader(fixture), *deaf = &fixture->nodes[(leader->id + seed % 4) % 5];
        struct fixture_node *healthy = fixture->nodes;
        while (healthy == leader || healthy == deaf)
            healthy++;
        leader->is_deaf = deaf->is_deaf = true;
        const int64_t cut_us = fixture->now_us;
        struct fixture_read read;
        for (fixture_read(healthy, &read, 10000); !read.done;)
            fixture_run(fixture, 1);
        /* At least two seconds remain of a default lease. */
        expect_lt(fixture->now_us - cut_us, 2000 * 1000, "seed %d", (int)seed);
        fixture_free(fixture);
    }
}

Test(election, a_pre_vote_delays_an_early_election_after_a_wrong_hint_in_the_same_term)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture), *voter = fixture_follower(fixture);
    struct fixture_node *other = &fixture->nodes[5 - old->id - voter->id];
    const uint64_t term = fixture_status(old).term;
    fixture_run(fixture, 50);
    fixture_kill(other);
    replica_peer_gone(voter->replica, old->id);
    request_vote(voter, other->id, term + 1, 1000, true);
    fixture_run(fixture, 2000); /* The backoff after the wrong hint expires. */
    expect(fixture_status(voter).leader == old->id && fixture_status(voter).term == term);

    fixture_kill(old);
    replica_peer_gone(voter->replica, old->id);
    fixture_run(fixture, 2);
    request_vote(voter, other->id, term + 1, 1000, true);
    fixture_run(fixture, 3); /* The voter has the lower ID, so its delay is 3 ms. */
    expect_eq(fixture_status(voter).state, REPLICA_FOLLOWER);
    fixture_run(fixture, 1);
    expect_eq(fixture_status(voter).state, REPLICA_CANDIDATE);
    fixture_free(fixture);
}

Test(election, a_candidate_with_a_hung_disk_does_not_block_a_majority)
{
    struct fixture *fixture = fixture_new(5, 5);
    fixture_start_all(fixture);
    const struct fixture_node *candidate = campaign_without_disk(fixture);
    fixture_run(fixture, 100);
    expect_neq(fixture_leader(fixture), candidate);
    fixture_free(fixture);
}

Test(election, a_candidate_repeats_a_lost_request_in_the_same_term)
{
    struct fixture *fixture = three();
    struct fixture_node *old = fixture_leader(fixture), *candidate = fixture_follower(fixture);
    const uint64_t term = fixture_status(old).term;
    candidate->is_mute = true;
    expect(lapse_is_ok(replica_transfer(old->replica, candidate->id, NULL)));
    fixture_run(fixture, 5);
    fixture_kill(old);
    fixture_run(fixture, 5);
    expect_eq(fixture_status(candidate).state, REPLICA_CANDIDATE);
    fixture_run(fixture, 2000);
    expect_eq(fixture_status(candidate).term, term + 1);
    candidate->is_mute = false;
    expect_eq(fixture_leader(fixture), candidate);
    expect_eq(fixture_status(candidate).term, term + 1);
    fixture_free(fixture);
}

enum link_fault { ONLY_SENDS, ONLY_RECEIVES, CUT_OFF };

/* Transfers leadership to a node whose links fail `after_ms` later, and expects that the other nodes commit a write.
 * A minority is cut off until then, so that its logs are too short to win an election. */
static void fail_links_during_election(uint32_t n, uint64_t seed, enum link_fault fault, int64_t after_ms)
{
    struct fixture *fixture = fixture_new(n, n);
    fixture->way_us = 1000;
    fixture->options.seed = seed;
    fixture_start_all(fixture);
    struct fixture_node *old = fixture_leader(fixture), *candidate = fixture_follower(fixture);
    fixture_run(fixture, 100);
    for (uint32_t i = 0, n_cut_off = 0; i < n; i++) {
        struct fixture_node *node = &fixture->nodes[i];
        node->sync_us = 1000;
        node->cut_off = node != old && node != candidate && n_cut_off++ < n / 2;
    }
    fixture_fill(old, 1, 2);
    expect(lapse_is_ok(replica_transfer(old->replica, candidate->id, NULL)));
    fixture_run(fixture, after_ms);
    candidate->is_deaf = fault != ONLY_RECEIVES;
    candidate->is_mute = fault != ONLY_SENDS;
    for (uint32_t i = 0; i < n; i++)
        fixture->nodes[i].cut_off = false;

    struct fixture_write write;
    fixture_write(old, &write, 1, 1, 3000);
    while (!write.done)
        fixture_run(fixture, 1);
    expect_eq(write.outcome.error.code, LAPSE_OK, "%u nodes, seed %d, fault %d after %d ms", n, (int)seed, fault,
              (int)after_ms);
    fixture_free(fixture);
}

/* The seed determines the order of the nodes' election timeouts. */
Test(election, G11_a_majority_recovers_whenever_the_links_of_a_candidate_fail)
{
    for (uint32_t n = 3; n <= 5; n += 2)
        for (uint64_t seed = 1; seed <= 5; seed++)
            for (enum link_fault fault = ONLY_SENDS; fault <= CUT_OFF; fault++)
                for (int64_t after_ms = 0; after_ms <= 12; after_ms++)
                    fail_links_during_election(n, seed, fault, after_ms);
}
