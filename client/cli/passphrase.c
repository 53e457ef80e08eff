#include "client/cli/passphrase.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/pem.h>

#define PASSPHRASE_MIN 12

lapse_result cli_passphrase(const struct cli *cli, bool is_new, const char **passphrase, struct lapse_error *error)
{
    static char line[PEM_BUFSIZE];
    const char *path = cli_text(cli, "passphrase-file");
    const char *variable = getenv("LAPSE_PASSPHRASE_FILE");
    if (path == NULL && variable != NULL && *variable != '\0')
        path = variable;
    EVP_set_pw_prompt("Passphrase of the key: "); /* OpenSSL prompts when it reads an encrypted key. */
    *passphrase = NULL;
    if (path != NULL) {
        FILE *file = fopen(path, "re");
        if (file == NULL)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot read the passphrase from %s: %s", path,
                              strerror(errno));
        if (fgets(line, sizeof line, file) == NULL)
            line[0] = '\0';
        (void)fclose(file);
        line[strcspn(line, "\n")] = '\0';
    } else if (!is_new || !cli_given(cli, "passphrase")) {
        return lapse_ok();
    } else if (EVP_read_pw_string(line, sizeof line - 1, "Passphrase for the new key: ", 1) != 0) {
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the passphrase is empty, or the two entries differ; try again");
    }
    if (is_new && strlen(line) < PASSPHRASE_MIN)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the passphrase is too short: use at least %d characters",
                          PASSPHRASE_MIN);
    *passphrase = line;
    return lapse_ok();
}
