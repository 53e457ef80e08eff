/* Builds audit exports for tests. The records come from a real store and are hash-chained as on a node. The heads are
 * signed with test keys. */
#ifndef LAPSE_TESTS_UNIT_CLIENT_AUDIT_EXPORT_FIXTURE_H
#define LAPSE_TESTS_UNIT_CLIENT_AUDIT_EXPORT_FIXTURE_H

#include <jansson.h>

#include "client/audit/auditor/audit_keys.h"
#include "client/lib/api.h"
#include "client/lib/text/audit_line.h"
#include "tests/unit/store/store_fixture.h"

#define FIXTURE_RECORDS 4096

struct export_fixture {
    struct store *store;
    struct {
        struct buf event;
        struct chain_head hash;
        uint64_t epoch;
    } records[FIXTURE_RECORDS]; /* Index 0 holds revision 1. */
    size_t n;
    int64_t now_ms;
};

/* Initializes the fixture with the roles of fixture_store. */
void export_fixture_init(struct export_fixture *fixture);
void export_fixture_free(struct export_fixture *fixture);
/* Applies a command at `now_ms` and stores its events as records. The command must succeed. */
struct store_outcome export_fixture_do(struct export_fixture *fixture, struct command command);
/* Requests grant `number` and approves it as user:app1. */
void export_fixture_grant(struct export_fixture *fixture, uint64_t number);

struct lapse_audit_record export_fixture_record(const struct export_fixture *fixture, uint64_t revision);
/* Returns a new reference to the event as JSON. */
json_t *export_fixture_event(const struct export_fixture *fixture, uint64_t revision);

/* A node's signing key pair, which is the same in every run. */
struct fixture_signer {
    uint64_t node_id;
    uint8_t public_key[LAPSE_AUDIT_KEY_BYTES], signature[LAPSE_AUDIT_SIGNATURE_BYTES];
    /* The last audit log head that was signed. Its pointers refer to this struct and to the fixture. */
    struct lapse_signed_head head;
};
void fixture_signer_init(struct fixture_signer *signer, uint64_t node_id);
struct lapse_node_key fixture_signer_key(const struct fixture_signer *signer);
/* Signs and returns the head of `revision`. */
const struct lapse_signed_head *fixture_sign(struct fixture_signer *signer, const struct export_fixture *fixture,
                                             uint64_t revision);
/* Signs the current contents of signer->head. */
void fixture_sign_again(struct fixture_signer *signer);

/* The lines of an export that ends with one signed head. The caller frees them with fixture_lines_free. */
struct fixture_lines {
    char **lines;
    size_t n;
};
struct fixture_lines fixture_export(struct export_fixture *fixture, struct fixture_signer *signer, uint64_t from,
                                    uint64_t to);
void fixture_lines_free(struct fixture_lines *lines);

#endif
