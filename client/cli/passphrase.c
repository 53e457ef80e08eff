#include "client/cli/passphrase.h"

#include <string.h>

#include "net/pki/pki_file.h"

#define PASSPHRASE_MIN 12

lapse_result cli_passphrase(const struct cli *cli, bool is_new, const char **passphrase, struct lapse_error *error)
{
    static char line[PEM_BUFSIZE];
    EVP_set_pw_prompt("Passphrase of the key: "); /* OpenSSL prompts when it reads an encrypted key. */
    const lapse_result result = pki_read_passphrase(cli_text(cli, "passphrase-file"), line, passphrase, error);
    if (!lapse_is_ok(result) || !is_new || (*passphrase == NULL && !cli_given(cli, "passphrase")))
        return result;
    if (*passphrase == NULL && EVP_read_pw_string(line, sizeof line - 1, "Passphrase for the new key: ", 1) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the passphrase is empty, or the two entries differ; try again");
    if (strlen(line) < PASSPHRASE_MIN)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the passphrase is too short: use at least %d characters",
                          PASSPHRASE_MIN);
    *passphrase = line;
    return lapse_ok();
}
