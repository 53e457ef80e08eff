#include "client/cli/passphrase.h"

#include <string.h>

#include "base/secret.h"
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
    if (strlen(line) == sizeof line - 1)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the passphrase is too long: use at most %zu bytes",
                          sizeof line - 2);
    const char *source = *passphrase == NULL ? "the passphrase" : "the first line of the passphrase file";
    struct slice secret = slice_of(line, 0);
    if (*line != '\0' && !lapse_is_ok(secret_parse(slice_str(line), source, &secret, NULL)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s is blank, contains a control character or is not UTF-8; use printable UTF-8 text",
                          source);
    if (secret.len < PASSPHRASE_MIN)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the passphrase is too short: use at least %d characters",
                          PASSPHRASE_MIN);
    memmove(line, secret.data, secret.len);
    line[secret.len] = '\0';
    *passphrase = line;
    return lapse_ok();
}
