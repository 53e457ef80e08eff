/* Generators of the fuzzers' seeds. Each file generates the seeds of some targets with the real encoders. */
#ifndef LAPSE_TESTS_FUZZ_SEEDS_MAKE_CORPUS_H
#define LAPSE_TESTS_FUZZ_SEEDS_MAKE_CORPUS_H

#include "proto/command/command.h"
#include "tests/fuzz/seeds/seed_writer.h"

/* Returns grant parameters with a small value in every field. */
struct grant sample_terms(void);
/* Returns a grant that was requested with sample_terms(), approved, activated, used and revoked. */
struct grant sample_grant(void);
/* Returns a command of this type with all its fields set. */
struct command sample_command(enum command_type type);
const char *sample_command_name(enum command_type type);

void seed_commands(void); /* make_corpus_store.c: command, snapshot, log */
void seed_snapshots(void);
void seed_log(void);
void seed_events(void);   /* make_corpus_events.c: command, snapshot, json */
void seed_peers(void);    /* make_corpus_peers.c: peer_frame, peer_bytes */
void seed_lease(void);    /* make_corpus_lease.c: lease */
void seed_messages(void); /* make_corpus_messages.c: messages */
void seed_agent(void);    /* make_corpus_agent.c: agent */
void seed_handover(void); /* make_corpus_handover.c: handover */
void seed_scim(void);     /* make_corpus_scim.c: scim */
void seed_policies(void); /* make_corpus_policy.c: policy */
void seed_issuers(void);  /* make_corpus_issuer.c: issuer */
void seed_h2(void);       /* make_corpus_h2.c: h2_server, h2_client */

#endif
