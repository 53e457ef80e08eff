/* The passphrase of an authority's key, or of the recovery key. It never stands in an argument or a variable. */
#ifndef LAPSE_CLIENT_CLI_PASSPHRASE_H
#define LAPSE_CLIENT_CLI_PASSPHRASE_H

#include "client/cli/cli.h"

/* clang-format off */
#define PASSPHRASE_FLAG \
    {.name = "passphrase-file", .value = "FILE", .kind = CLI_FILE, .environment = "LAPSE_PASSPHRASE_FILE", \
     .help = "its first line is the key's passphrase; otherwise you are asked, if the key has one"}
#define NEW_PASSPHRASE_FLAGS \
    {.name = "passphrase", .kind = CLI_SWITCH, .help = "ask for a passphrase, and encrypt the key with it"}, \
    {.name = "passphrase-file", .value = "FILE", .kind = CLI_FILE, .environment = "LAPSE_PASSPHRASE_FILE", \
     .help = "encrypt the key with the first line of this file"}
/* clang-format on */

/* Reads the passphrase that the flags name: PASSPHRASE_FLAG, or with `is_new` NEW_PASSPHRASE_FLAGS. `*passphrase` is
 * NULL when they name none; it stays valid until the next call. INVALID_ARGUMENT: it can't be read, or a new one is too
 * short. */
lapse_result cli_passphrase(const struct cli *cli, bool is_new, const char **passphrase,
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
