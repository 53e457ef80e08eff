/* Tests the recovery key: which key can sign a new epoch, and what a signature proves. */
#include <sys/stat.h>

#include "net/pki/recovery_key.h"
#include "tests/unit/net/tls_fixture.h"

static char *dir;

static void set_up(void)
{
    struct lapse_error error = {0};
    dir = fixture_ca("example.org");
    expect(lapse_is_ok(recovery_key_make(dir, NULL, &error)), "%s", error.message);
}

static void tear_down(void)
{
    fixture_remove(dir);
}

TestSuite(recovery_key, .init = set_up, .fini = tear_down);

static struct epoch_statement a_statement(void)
{
    return (struct epoch_statement){
        .cluster = slice_str("prod"), .epoch = (1ull << 32) | 7, .revision = 42, .hash = {0xab, 1}};
}

static void sign_epoch(const struct epoch_statement *statement, uint8_t signature[EPOCH_SIGNATURE_BYTES])
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(epoch_sign(statement, fixture_path(dir, "recovery.key"), NULL, signature, &error)), "%s",
           error.message);
}

static bool is_signature_valid(const struct epoch_statement *statement, const uint8_t signature[EPOCH_SIGNATURE_BYTES])
{
    uint8_t key[RECOVERY_KEY_BYTES];
    struct lapse_error error = {0};
    expect(lapse_is_ok(recovery_key_read_public(fixture_path(dir, "recovery.pub"), key, &error)), "%s", error.message);
    return epoch_signature_verifies(statement, slice_of(signature, EPOCH_SIGNATURE_BYTES), slice_of(key, sizeof key));
}

Test(recovery_key, a_signature_covers_one_start_of_one_epoch_of_one_cluster)
{
    const struct epoch_statement statement = a_statement();
    uint8_t signature[EPOCH_SIGNATURE_BYTES];
    sign_epoch(&statement, signature);
    expect(is_signature_valid(&statement, signature));
    struct epoch_statement other = a_statement();
    other.cluster = slice_str("test");
    expect(!is_signature_valid(&other, signature), "another cluster");
    other = a_statement();
    other.epoch++;
    expect(!is_signature_valid(&other, signature), "another epoch");
    other = a_statement();
    other.revision++;
    expect(!is_signature_valid(&other, signature), "another revision");
    other = a_statement();
    other.hash[31] ^= 1;
    expect(!is_signature_valid(&other, signature), "another history");
}

Test(recovery_key, unsigned_data_does_not_verify)
{
    const struct epoch_statement statement = a_statement();
    uint8_t key[RECOVERY_KEY_BYTES] = {0}, zeros[EPOCH_SIGNATURE_BYTES] = {0};
    expect(!epoch_signature_verifies(&statement, slice_of(NULL, 0), slice_of(key, sizeof key)));
    expect(!epoch_signature_verifies(&statement, slice_of(zeros, sizeof zeros), slice_of(NULL, 0)));
    expect(!is_signature_valid(&statement, zeros));
}

Test(recovery_key, a_name_of_two_lines_is_refused)
{
    struct epoch_statement statement = a_statement();
    uint8_t signature[EPOCH_SIGNATURE_BYTES];
    struct lapse_error error = {0};
    statement.cluster = slice_str("prod\n1");
    expect_eq(epoch_sign(&statement, fixture_path(dir, "recovery.key"), NULL, signature, &error).code,
              LAPSE_INVALID_ARGUMENT);
}

Test(recovery_key, the_private_key_is_readable_only_by_its_owner_and_never_overwritten)
{
    struct stat status;
    struct lapse_error error = {0};
    expect_eq(stat(fixture_path(dir, "recovery.key"), &status), 0);
    expect_eq(status.st_mode & 07777, 0600u);
    expect_eq(recovery_key_make(dir, NULL, &error).code, LAPSE_ALREADY_EXISTS, "%s", error.message);
}

Test(recovery_key, the_wrong_half_of_the_key_pair_is_rejected_by_name)
{
    const struct epoch_statement statement = a_statement();
    uint8_t signature[EPOCH_SIGNATURE_BYTES], key[RECOVERY_KEY_BYTES];
    struct lapse_error error = {0};
    expect_eq(epoch_sign(&statement, fixture_path(dir, "recovery.pub"), NULL, signature, &error).code,
              LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(error.message, "not a private recovery key"), "%s", error.message);
    expect_eq(recovery_key_read_public(fixture_path(dir, "recovery.key"), key, &error).code, LAPSE_FAILED_PRECONDITION);
    expect_eq(recovery_key_read_public(fixture_path(dir, "no.pub"), key, &error).code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(error.message, "No such file"), "%s", error.message);
}

Test(recovery_key, an_encrypted_key_signs_only_with_its_passphrase)
{
    const struct epoch_statement statement = a_statement();
    uint8_t signature[EPOCH_SIGNATURE_BYTES];
    expect(remove(fixture_path(dir, "recovery.key")) == 0 && remove(fixture_path(dir, "recovery.pub")) == 0);
    expect(lapse_is_ok(recovery_key_make(dir, "a long passphrase", NULL)));
    expect_eq(epoch_sign(&statement, fixture_path(dir, "recovery.key"), "another one", signature, NULL).code,
              LAPSE_FAILED_PRECONDITION);
    expect(
        lapse_is_ok(epoch_sign(&statement, fixture_path(dir, "recovery.key"), "a long passphrase", signature, NULL)));
    expect(is_signature_valid(&statement, signature));
}
