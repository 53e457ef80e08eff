/* Parses the two forms of the header:
 *
 *   version 1   PROXY TCP4 SOURCE DESTINATION SOURCE-PORT DESTINATION-PORT CR LF
 *   version 2   signature (12) | version, command (1) | family, transport (1) | length (2) | addresses | extensions
 *
 * Extensions are skipped, so the optional checksum is not verified. */
#include "net/proxy_protocol.h"

#include <arpa/inet.h>
#include <netdb.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/settings.h"
#include "net/limits.h"

#define REPORT_INTERVAL_MS 10000

#define V1_SIGNATURE "PROXY "
#define V2_SIGNATURE "\r\n\r\n\0\r\nQUIT\n"
#define V2_FIXED_BYTES 16u

enum { V2_LOCAL = 0x20, V2_PROXY = 0x21 };
enum { V2_UNSPECIFIED = 0x00, V2_TCP4 = 0x11, V2_TCP6 = 0x21 };

static void format_host(const struct sockaddr_storage *address, char host[NI_MAXHOST])
{
    if (getnameinfo((const struct sockaddr *)address, sizeof *address, host, NI_MAXHOST, NULL, 0, NI_NUMERICHOST) != 0)
        host[0] = '\0';
}

void proxy_protocol_begin(struct proxy_protocol_reader *reader, struct proxy_protocol *protocol,
                          const struct sockaddr_storage *peer)
{
    char host[NI_MAXHOST];
    format_host(peer, host);
    *reader = (struct proxy_protocol_reader){.protocol = protocol,
                                             .is_from_load_balancer = protocol->is_load_balancer(protocol->arg, host),
                                             .address = *peer};
}

static enum proxy_protocol_status reject(const struct proxy_protocol_reader *reader, const char *reason)
{
    struct proxy_protocol *protocol = reader->protocol;
    char host[NI_MAXHOST];
    if (clock_boot_ms() >= protocol->next_report_ms) {
        protocol->next_report_ms = clock_boot_ms() + REPORT_INTERVAL_MS;
        format_host(&reader->address, host);
        protocol->on_rejected(protocol->arg, host, reason);
    }
    return PROXY_PROTOCOL_REJECTED;
}

/* `ip` and `port` are in network byte order. */
static void set_client(struct proxy_protocol_reader *reader, int family, const void *ip, const void *port)
{
    struct sockaddr_in in4 = {.sin_family = AF_INET};
    struct sockaddr_in6 in6 = {.sin6_family = AF_INET6};
    if (family == AF_INET) {
        memcpy(&in4.sin_addr, ip, sizeof in4.sin_addr);
        memcpy(&in4.sin_port, port, sizeof in4.sin_port);
        memcpy(&reader->address, &in4, sizeof in4);
    } else {
        memcpy(&in6.sin6_addr, ip, sizeof in6.sin6_addr);
        memcpy(&in6.sin6_port, port, sizeof in6.sin6_port);
        memcpy(&reader->address, &in6, sizeof in6);
    }
}

/* Parses the words that follow the signature. Returns false if they are invalid. */
static bool parse_v1_words(struct proxy_protocol_reader *reader, char *rest)
{
    enum { FAMILY, SOURCE, DESTINATION, SOURCE_PORT, DESTINATION_PORT, N_WORDS };
    const char *words[N_WORDS];
    struct in6_addr source, destination;
    uint64_t source_port, destination_port;
    for (size_t i = 0; i < N_WORDS; i++)
        words[i] = strsep(&rest, " ");
    if (strcmp(words[FAMILY], "UNKNOWN") == 0)
        return true;
    int family = strcmp(words[FAMILY], "TCP4") == 0   ? AF_INET
                 : strcmp(words[FAMILY], "TCP6") == 0 ? AF_INET6
                                                      : AF_UNSPEC;
    if (family == AF_UNSPEC || words[DESTINATION_PORT] == NULL || rest != NULL ||
        inet_pton(family, words[SOURCE], &source) != 1 || inet_pton(family, words[DESTINATION], &destination) != 1 ||
        !setting_take_number(words[SOURCE_PORT], 0, UINT16_MAX, &source_port) ||
        !setting_take_number(words[DESTINATION_PORT], 0, UINT16_MAX, &destination_port))
        return false;
    set_client(reader, family, &source, &(uint16_t){htons((uint16_t)source_port)});
    return true;
}

static enum proxy_protocol_status parse_v1(struct proxy_protocol_reader *reader)
{
    char *line = (char *)reader->front;
    size_t len = reader->len;
    if (line[len - 1] != '\n')
        return len < PROXY_PROTOCOL_V1_MAX ? PROXY_PROTOCOL_INCOMPLETE : reject(reader, "the header is too long");
    bool is_line = line[len - 2] == '\r' && memchr(line, '\0', len) == NULL;
    line[len - 2] = '\0';
    return is_line && parse_v1_words(reader, line + strlen(V1_SIGNATURE))
               ? PROXY_PROTOCOL_COMPLETE
               : reject(reader, "the version 1 header is malformed");
}

static enum proxy_protocol_status parse_v2(struct proxy_protocol_reader *reader)
{
    if (reader->len < V2_FIXED_BYTES)
        return PROXY_PROTOCOL_INCOMPLETE;
    const uint8_t command = reader->front[12], transport = reader->front[13], *source = reader->front + V2_FIXED_BYTES;
    const size_t body_len = (size_t)reader->front[14] << 8 | reader->front[15];
    const size_t ip_len = transport == V2_TCP4 ? sizeof(struct in_addr) : sizeof(struct in6_addr);
    const bool has_client = command == V2_PROXY && transport != V2_UNSPECIFIED;
    if (command != V2_LOCAL && command != V2_PROXY)
        return reject(reader, "the header has an unknown version or command");
    if (V2_FIXED_BYTES + body_len > LIMIT_PROXY_PROTOCOL_BYTES)
        return reject(reader, "the header is too long");
    if (has_client && transport != V2_TCP4 && transport != V2_TCP6)
        return reject(reader, "the header does not describe a TCP connection");
    if (has_client && body_len < 2 * (ip_len + sizeof(uint16_t)))
        return reject(reader, "the header is too short for its addresses");
    if (reader->len < V2_FIXED_BYTES + body_len)
        return PROXY_PROTOCOL_INCOMPLETE;
    if (has_client)
        set_client(reader, transport == V2_TCP4 ? AF_INET : AF_INET6, source, source + 2 * ip_len);
    return PROXY_PROTOCOL_COMPLETE;
}

/* Returns true if `len` bytes agree with a signature, as far as both reach. */
#define MATCHES(bytes, len, signature)                                                                                 \
    (memcmp(bytes, signature, (len) < sizeof(signature) - 1 ? (len) : sizeof(signature) - 1) == 0)

static enum proxy_protocol_status read_byte(struct proxy_protocol_reader *reader, uint8_t byte)
{
    if (reader->len < sizeof reader->front)
        reader->front[reader->len] = byte;
    reader->len++;
    if (MATCHES(reader->front, reader->len, V1_SIGNATURE))
        return parse_v1(reader);
    if (MATCHES(reader->front, reader->len, V2_SIGNATURE))
        return parse_v2(reader);
    return reject(reader, "the peer is listed as a load balancer, but sent no header");
}

enum proxy_protocol_status proxy_protocol_read(struct proxy_protocol_reader *reader, struct slice *bytes)
{
    enum proxy_protocol_status status = PROXY_PROTOCOL_INCOMPLETE;
    CHECK(bytes->len > 0);
    if (!reader->is_from_load_balancer)
        return MATCHES(bytes->data, bytes->len, V1_SIGNATURE) || MATCHES(bytes->data, bytes->len, V2_SIGNATURE)
                   ? reject(reader, "the peer sent a header, but is not listed as a load balancer")
                   : PROXY_PROTOCOL_COMPLETE;
    while (bytes->len > 0 && status == PROXY_PROTOCOL_INCOMPLETE) {
        status = read_byte(reader, bytes->data[0]);
        *bytes = slice_of(bytes->data + 1, bytes->len - 1);
    }
    return status;
}
