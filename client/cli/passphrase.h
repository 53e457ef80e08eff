/* Reads the passphrase of a CA key or of the recovery key. It is never passed in an argument or an environment
 * variable. */
#ifndef LAPSE_CLIENT_CLI_PASSPHRASE_H
#define LAPSE_CLIENT_CLI_PASSPHRASE_H

#include "client/cli/cli.h"

#define PASSPHRASE_FLAG                                                                                                \
    {.name = "passphrase-file",                                                                                        \
     .value = "FILE",                                                                                                  \
     .kind = CLI_FILE,                                                                                                 \
     .environment = "LAPSE_PASSPHRASE_FILE",                                                                           \
     .help = "read the key's passphrase from the first line of this file; otherwise an encrypted key prompts for it"}
/* clang-format off */
#define NEW_PASSPHRASE_FLAGS \
    {.name = "passphrase", .kind = CLI_SWITCH, .help = "prompt for a passphrase, and encrypt the key with it"}, \
    {.name = "passphrase-file", .value = "FILE", .kind = CLI_FILE, .environment = "LAPSE_PASSPHRASE_FILE", \
     .help = "encrypt the key with the passphrase in the first line of this file"}
/* clang-format on */

/* Reads the passphrase as PASSPHRASE_FLAG specifies, or NEW_PASSPHRASE_FLAGS if `is_new` is set. `*passphrase` is NULL
 * if no flag is given, and otherwise stays valid until the next call. Returns INVALID_ARGUMENT if it cannot be read, or
 * if a new passphrase is too short. */
lapse_result cli_passphrase(const struct cli *cli, bool is_new, const char **passphrase,
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
