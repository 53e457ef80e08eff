/* Keeps libgit2 from loading the system's CA certificates. Criterion links libgit2, which parses all of them whenever a
 * test process starts, and no test needs them. The programs export this function, so that libgit2 calls it instead of
 * the one in Mbed TLS. Lapse itself does not use Mbed TLS. */
int mbedtls_x509_crt_parse_file(void *chain, const char *path);

int mbedtls_x509_crt_parse_file(void *chain, const char *path)
{
    (void)chain;
    (void)path;
    return 0;
}
