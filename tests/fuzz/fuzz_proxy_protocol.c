/* Fuzzes the parser of the PROXY protocol. The result must not depend on how the input is split, and only a complete
 * header may change the peer's address. */
#include "base/check.h"
#include "net/limits.h"
#include "net/proxy_protocol.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_load_balancer(void *arg, const char *host)
{
    (void)arg, (void)host;
    return true;
}

static void ignore_rejection(void *arg, const char *host, const char *why)
{
    (void)arg, (void)host, (void)why;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct proxy_protocol protocol = {.is_load_balancer = is_load_balancer, .on_rejected = ignore_rejection};
    const struct sockaddr_storage peer = {.ss_family = AF_INET};
    struct proxy_protocol_reader whole, split;
    enum proxy_protocol_status status = PROXY_PROTOCOL_INCOMPLETE;
    struct slice rest = slice_of(data, size);
    if (size == 0)
        return 0;
    proxy_protocol_begin(&whole, &protocol, &peer);
    proxy_protocol_begin(&split, &protocol, &peer);
    for (size_t i = 0; i < size && status == PROXY_PROTOCOL_INCOMPLETE; i++)
        status = proxy_protocol_read(&split, &(struct slice){data + i, 1});
    CHECK(proxy_protocol_read(&whole, &rest) == status);
    CHECK(whole.len == split.len && whole.len + rest.len == size && whole.len <= LIMIT_PROXY_PROTOCOL_BYTES);
    CHECK(memcmp(&whole.address, status == PROXY_PROTOCOL_COMPLETE ? &split.address : &peer, sizeof peer) == 0);
    return 0;
}
