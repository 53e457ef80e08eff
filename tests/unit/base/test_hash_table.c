/* The keyed hash, and uthash tables that use it. */
#include <inttypes.h>
#include <unistd.h>

#include "base/hash_table.h"
#include "tests/unit/unit.h"

#define PRINT_VARIABLE "LAPSE_TEST_PRINT_HASH"

/* With PRINT_VARIABLE in its environment, the program prints the hash of that value and exits. */
__attribute__((constructor)) static void print_hash_if_requested(void)
{
    const char *key = getenv(PRINT_VARIABLE);
    if (key != NULL)
        _exit(dprintf(STDOUT_FILENO, "%" PRIu64, hash_keyed(slice_str(key))) < 0);
}

static uint64_t hash_in_new_execution(const char *key)
{
    char command[128];
    uint64_t hash = 0;
    (void)snprintf(command, sizeof command, "env -i " PRINT_VARIABLE "=%s /proc/%d/exe", key, getpid());
    FILE *output = popen(command, "r");
    expect_not_null(output);
    expect_eq(fscanf(output, "%" SCNu64, &hash), 1);
    expect_eq(pclose(output), 0);
    return hash;
}

Test(hash_table, the_hash_differs_between_executions)
{
    expect_neq(hash_in_new_execution("user:dev1"), hash_in_new_execution("user:dev1"));
}

Test(hash_table, the_hash_depends_only_on_the_bytes_within_an_execution)
{
    char key[] = "user:dev1";
    const uint64_t hash = hash_keyed(slice_str("user:dev1"));
    expect_neq(hash_keyed(slice_str("user:dev2")), hash);
    expect_eq(hash_keyed(slice_str(key)), hash);
}

Test(hash_table, a_table_uses_the_keyed_hash_and_iterates_in_insertion_order)
{
    struct entry {
        uint32_t key;
        UT_hash_handle hh;
    } entries[1000], *table = NULL, *entry, *next;
    const uint32_t n = sizeof entries / sizeof *entries;
    for (uint32_t i = 0; i < n; i++) {
        entries[i].key = i;
        HASH_ADD(hh, table, key, sizeof i, &entries[i]);
        expect_eq(entries[i].hh.hashv, (unsigned)hash_keyed(slice_of(&i, sizeof i)));
    }
    for (uint32_t key = 0; key <= n; key++) {
        HASH_FIND(hh, table, &key, sizeof key, entry);
        expect_eq(entry, key < n ? &entries[key] : NULL);
    }
    uint32_t n_visited = 0;
    HASH_ITER (hh, table, entry, next) {
        expect_eq(entry->key, n_visited++);
        HASH_DEL(table, entry);
    }
    expect_eq(n_visited, n);
    expect_null(table);
}

Test(hash_table, a_table_stops_growing_at_its_maximum_number_of_buckets)
{
    const uint32_t n = 2 * HASH_TABLE_BUCKETS_MAX;
    struct entry {
        uint32_t key;
        UT_hash_handle hh;
    } *entries = mem_calloc(n, sizeof *entries), *table = NULL, *entry;
    for (uint32_t i = 0; i < n; i++) {
        entries[i].key = i;
        HASH_ADD(hh, table, key, sizeof i, &entries[i]);
    }
    expect_eq(table->hh.tbl->num_buckets, HASH_TABLE_BUCKETS_MAX);
    for (uint32_t key = 0; key < n; key += 1000) {
        HASH_FIND(hh, table, &key, sizeof key, entry);
        expect_eq(entry, &entries[key]);
    }
    HASH_CLEAR(hh, table);
    free(entries);
}
