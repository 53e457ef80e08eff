#include "net/tls/certificate_file.h"

#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "base/check.h"
#include "base/settings.h"
#include "net/tls/pem_file.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define BEGIN "-----BEGIN "
#define END "-----END "
/* The first line of the output of `openssl crl -text`. */
#define CRL_DESCRIPTION "Certificate Revocation List (CRL):"
/* A word of this many base64 characters is encoded data, and not part of a comment. */
#define BASE64_WORD_MIN 60

struct parser {
    const char *path;
    enum certificate_file_kind kind;
    struct certificate_file *file;
    lapse_result result; /* The first failure. */
    struct lapse_error *error;
    unsigned line;             /* The number of the current line. */
    unsigned block_line;       /* The first line of the current block, or 0 between blocks. */
    size_t block_offset;       /* The start of that line in file->text. */
    unsigned end_line;         /* The last line of the previous block, or 0. */
    unsigned description_line; /* The line that describes a CRL whose block has not followed yet, or 0. */
};

static void reject_line(struct parser *parser, unsigned line, enum lapse_code code, const char *cause)
{
    if (lapse_is_ok(parser->result))
        parser->result = lapse_fail(parser->error, code, "%s:%u: %s", parser->path, line, cause);
}

static bool contains(struct slice text, const char *wanted)
{
    return text.len > 0 && memmem(text.data, text.len, wanted, strlen(wanted)) != NULL;
}

/* --- Blocks ------------------------------------------------------------------------------------------------------- */

static bool has_label(struct slice block, const char *label)
{
    const struct slice rest = slice_skip(block, strlen(BEGIN));
    return slice_starts_with(rest, slice_str(label)) &&
           slice_starts_with(slice_skip(rest, strlen(label)), slice_str("-----"));
}

/* Adds the certificate or the CRL in a block. Returns false unless the block contains exactly one. */
static bool decode_block(struct certificate_file *file, struct slice block, bool is_crl)
{
    char *label = NULL, *header = NULL;
    unsigned char *der = NULL;
    long len = 0;
    X509 *certificate = NULL;
    X509_CRL *crl = NULL;
    BIO *bio = BIO_new_mem_buf(block.data, (int)block.len);
    CHECK(bio != NULL);
    const bool is_read = PEM_read_bio(bio, &label, &header, &der, &len) == 1;
    const unsigned char *end = der;
    if (is_read && is_crl)
        crl = d2i_X509_CRL(NULL, &end, len);
    else if (is_read && strcmp(label, PEM_STRING_X509_TRUSTED) == 0)
        certificate = d2i_X509_AUX(NULL, &end, len);
    else if (is_read)
        certificate = d2i_X509(NULL, &end, len);
    CHECK(crl == NULL || sk_X509_CRL_push(file->crls, crl) > 0);
    CHECK(certificate == NULL || sk_X509_push(file->certificates, certificate) > 0);
    const bool is_whole = (crl != NULL || certificate != NULL) && end == der + len;
    OPENSSL_free(label);
    OPENSSL_free(header);
    OPENSSL_free(der);
    BIO_free(bio);
    ERR_clear_error();
    return is_whole;
}

/* Returns why a block of this type would have no effect, or NULL. */
static const char *explain_unused_block(struct slice block, enum certificate_file_kind kind, bool is_key)
{
    if (has_label(block, PEM_STRING_X509) || has_label(block, PEM_STRING_X509_OLD))
        return NULL;
    if (is_key)
        return kind == CERTIFICATE_FILE_CHAIN ? NULL : "a CA file must contain no private key; move it to its own file";
    if (has_label(block, PEM_STRING_X509_CRL))
        return kind != CERTIFICATE_FILE_CHAIN ? NULL
                                              : "a CRL has no effect in a certificate file; move it to the CA file";
    if (has_label(block, PEM_STRING_X509_TRUSTED))
        return kind == CERTIFICATE_FILE_LIBRARY_CAS ? NULL
                                                    : "a certificate with trust settings is not supported; replace it "
                                                      "with the output of `openssl x509 -in FILE`";
    if (has_label(block, PEM_STRING_PKCS7))
        return "PKCS #7 is not supported; replace it with the output of `openssl pkcs7 -print_certs -in FILE`";
    return "this PEM block is neither a certificate nor a CRL; remove it";
}

/* Parses the current block, which ends at `end_offset` of the text. */
static void finish_block(struct parser *parser, size_t end_offset)
{
    const struct slice block = slice_skip(slice_of(parser->file->text.data, end_offset), parser->block_offset);
    const struct slice first_line = slice_of(block.data, slice_find(block, '\n'));
    const bool is_key = contains(first_line, "PRIVATE KEY-----") || contains(first_line, " PARAMETERS-----");
    const bool is_crl = has_label(block, PEM_STRING_X509_CRL);
    const char *unused = explain_unused_block(block, parser->kind, is_key);
    if (contains(block, "-----" BEGIN))
        reject_line(parser, parser->line, LAPSE_INVALID_ARGUMENT,
                    "two PEM blocks share this line; insert a line break before -----BEGIN");
    else if (unused != NULL && contains(slice_skip(first_line, strlen(BEGIN)), "-----"))
        reject_line(parser, parser->block_line, LAPSE_INVALID_ARGUMENT, unused);
    else if (!is_key && (unused != NULL || !decode_block(parser->file, block, is_crl)))
        reject_line(parser, parser->block_line, LAPSE_UNAVAILABLE,
                    "this PEM block is incomplete or damaged; copy it again, with its line breaks");
    if (is_crl)
        parser->description_line = 0;
    parser->block_line = 0;
    parser->end_line = parser->line;
}

/* --- Lines between blocks ----------------------------------------------------------------------------------------- */

/* DER always has such a byte, and so has UTF-16. */
static bool is_binary(struct slice line)
{
    for (size_t i = 0; i < line.len; i++)
        if (line.data[i] < '\t')
            return true;
    return false;
}

/* Returns whether the line has a long base64 word that encodes the start of DER or of a PEM block. */
static bool has_encoded_data(struct slice line)
{
    for (; line.len >= BASE64_WORD_MIN; line = slice_skip(line, 1))
        if ((slice_starts_with(line, slice_str("MI")) || slice_starts_with(line, slice_str("LS0tLS1"))) &&
            slice_has_only(slice_of(line.data, BASE64_WORD_MIN), ASCII_ALPHANUMERIC "+/"))
            return true;
    return false;
}

static void check_comment(struct parser *parser, struct slice line)
{
    const char *cause = NULL;
    if (is_binary(line))
        cause = "binary data, such as DER or UTF-16, is not supported; remove it, and append the output of "
                "`openssl crl -inform DER -in FILE` or `openssl x509 -inform DER -in FILE`";
    else if (slice_starts_with(line, slice_str("#")))
        return;
    else if (contains(line, BEGIN) || contains(line, END))
        cause = "this PEM block is indented, quoted or incomplete; remove the indentation with "
                "`sed -i 's/^[[:space:]]*//' FILE`, or copy the block again";
    else if (has_encoded_data(line))
        cause = "this base64 data is not in a PEM block; remove it, and append the output of "
                "`base64 -d FILE | openssl crl` or `base64 -d FILE | openssl x509`";
    else if (parser->description_line == 0 && slice_starts_with(line, slice_str(CRL_DESCRIPTION)))
        parser->description_line = parser->line;
    if (cause != NULL)
        reject_line(parser, parser->line, LAPSE_INVALID_ARGUMENT, cause);
}

/* `line` includes its line break. */
static void parse_line(struct parser *parser, struct slice line)
{
    struct buf *text = &parser->file->text;
    const size_t offset = text->len;
    const bool has_mark = slice_starts_with(line, slice_str(BYTE_ORDER_MARK));
    line = slice_skip(line, has_mark ? strlen(BYTE_ORDER_MARK) : 0);
    CHECK(lapse_is_ok(buf_append(text, line.data, line.len)));
    if (slice_starts_with(line, slice_str(BEGIN))) {
        /* OpenSSL skips a byte order mark only in the first line that it reads for a block. */
        if (has_mark && parser->kind == CERTIFICATE_FILE_LIBRARY_CAS && parser->line != parser->end_line + 1)
            reject_line(parser, parser->line, LAPSE_INVALID_ARGUMENT,
                        "a byte order mark hides this PEM block; remove it with `sed -i 's/^\\xef\\xbb\\xbf//' FILE`");
        if (parser->block_line != 0)
            finish_block(parser, offset);
        parser->block_line = parser->line;
        parser->block_offset = offset;
    } else if (parser->block_line == 0) {
        check_comment(parser, line);
    } else if (slice_starts_with(line, slice_str(END))) {
        finish_block(parser, text->len);
    }
}

/* --- Files -------------------------------------------------------------------------------------------------------- */

lapse_result certificate_file_parse(struct slice text, const char *path, enum certificate_file_kind kind,
                                    struct certificate_file *file, struct lapse_error *error)
{
    struct parser parser = {.path = path, .kind = kind, .file = file, .result = lapse_ok(), .error = error};
    *file = (struct certificate_file){.certificates = sk_X509_new_null(), .crls = sk_X509_CRL_new_null()};
    buf_init(&file->text, text.len);
    /* A buffer that grows would leave copies of a private key behind. */
    CHECK(file->certificates != NULL && file->crls != NULL && lapse_is_ok(buf_reserve(&file->text, text.len)));
    while (text.len > 0) {
        const struct slice rest = text;
        (void)slice_cut(&text, '\n');
        parser.line++;
        parse_line(&parser, slice_of(rest.data, rest.len - text.len));
    }
    if (parser.block_line != 0)
        finish_block(&parser, file->text.len);
    if (parser.description_line != 0)
        reject_line(&parser, parser.description_line, LAPSE_INVALID_ARGUMENT,
                    "this description of a CRL has no PEM block; append the output of `openssl crl -in FILE`");
    return parser.result;
}

lapse_result certificate_file_read(const char *path, enum certificate_file_kind kind, struct certificate_file *file,
                                   struct lapse_error *error)
{
    struct buf bytes;
    const lapse_result read = pem_file_read(path, false, &bytes, error);
    const lapse_result parsed =
        certificate_file_parse(buf_slice(&bytes), path, kind, file, lapse_is_ok(read) ? error : NULL);
    buf_wipe(&bytes);
    if (!lapse_is_ok(read))
        return read;
    if (lapse_is_ok(parsed) && sk_X509_num(file->certificates) == 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s contains no %s certificate", path,
                          kind == CERTIFICATE_FILE_CHAIN ? "usable PEM" : "PEM CA");
    return parsed;
}

void certificate_file_free(struct certificate_file *file)
{
    sk_X509_pop_free(file->certificates, X509_free);
    sk_X509_CRL_pop_free(file->crls, X509_CRL_free);
    buf_wipe(&file->text);
    *file = (struct certificate_file){0};
}

lapse_result certificate_file_read_first(const char *path, enum certificate_file_kind kind, X509 **first,
                                         struct lapse_error *error)
{
    struct certificate_file file;
    const lapse_result result = certificate_file_read(path, kind, &file, error);
    if (lapse_is_ok(result))
        *first = sk_X509_shift(file.certificates);
    certificate_file_free(&file);
    return result;
}

lapse_result certificate_file_check_library_cas(const char *path, struct lapse_error *error)
{
    struct certificate_file file;
    if (path == NULL || access(path, R_OK) != 0)
        return lapse_ok();
    const lapse_result result = certificate_file_read(path, CERTIFICATE_FILE_LIBRARY_CAS, &file, error);
    certificate_file_free(&file);
    return result;
}

lapse_result setting_library_ca_file(const struct setting *setting, const char *value, void *config,
                                     struct lapse_error *error)
{
    const lapse_result result = certificate_file_check_library_cas(value, error);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

BIO *certificate_file_select_server_cas(const struct certificate_file *file)
{
    BIO *selected = BIO_new(BIO_s_mem());
    CHECK(selected != NULL);
    for (int i = 0; i < sk_X509_num(file->certificates); i++) {
        X509 *certificate = sk_X509_value(file->certificates, i);
        if (X509_check_purpose(certificate, X509_PURPOSE_SSL_SERVER, 1) > 0)
            CHECK(PEM_write_bio_X509(selected, certificate) == 1);
    }
    return selected;
}
