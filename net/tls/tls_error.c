/* Translates OpenSSL's reason codes into actionable messages. */
#include "net/tls/limits.h"
#include "net/tls/tls_internal.h"

#include <openssl/err.h>
#include <openssl/sslerr.h>

/* Alerts with which the peer rejects this side, and failures of this side's own checks. */
static const struct {
    int reason;
    enum lapse_code code;
    const char *text; /* The message, which follows the peer's address. */
} reasons[] = {
    {SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, LAPSE_CANCELLED, "presented no certificate"},
    {SSL_R_UNSUPPORTED_PROTOCOL, LAPSE_UNAUTHENTICATED, "does not support TLS 1.3"},
    {SSL_R_UNKNOWN_PROTOCOL, LAPSE_UNAUTHENTICATED, "does not support TLS 1.3"},
    {SSL_R_TLSV1_ALERT_PROTOCOL_VERSION, LAPSE_UNAUTHENTICATED, "does not support TLS 1.3"},
    {SSL_R_WRONG_VERSION_NUMBER, LAPSE_UNAUTHENTICATED, "does not use TLS; check the port"},
    {SSL_R_HTTP_REQUEST, LAPSE_UNAUTHENTICATED, "sent plain HTTP, but this port requires TLS"},
    {SSL_R_HTTPS_PROXY_REQUEST, LAPSE_UNAUTHENTICATED, "sent plain HTTP, but this port requires TLS"},
    {SSL_R_NO_APPLICATION_PROTOCOL, LAPSE_UNAUTHENTICATED,
     "requested a protocol (ALPN) that this port does not serve; check the port"},
    {SSL_R_TLSV1_ALERT_NO_APPLICATION_PROTOCOL, LAPSE_UNAUTHENTICATED,
     "does not serve this protocol (ALPN); check the port"},
    {SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED, LAPSE_UNAUTHENTICATED, "requires a client certificate"},
    {SSL_R_TLSV1_ALERT_UNKNOWN_CA, LAPSE_UNAUTHENTICATED,
     "does not trust the CA of our certificate; compare ca.pem on both sides"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED, LAPSE_UNAUTHENTICATED,
     "reports that our certificate has expired; renew it, or correct this machine's clock if it is behind"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED, LAPSE_UNAUTHENTICATED, "reports that our certificate is revoked"},
    {SSL_R_SSLV3_ALERT_BAD_CERTIFICATE, LAPSE_UNAUTHENTICATED, "rejected our certificate; see its log for the reason"},
    {SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN, LAPSE_UNAUTHENTICATED,
     "rejected our certificate; see its log for the reason"},
    {SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE, LAPSE_UNAUTHENTICATED,
     "reports that our certificate is not valid for this purpose"},
    {SSL_R_TLSV1_ALERT_ACCESS_DENIED, LAPSE_UNAUTHENTICATED, "denied access; see its log for the reason"},
    {SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE, LAPSE_UNAUTHENTICATED, "refused the handshake; see its log for the reason"},
};

static bool explain_known(struct tls_stream *stream, int reason)
{
    for (size_t i = 0; i < ARRAY_LEN(reasons); i++) {
        if (reasons[i].reason != reason)
            continue;
        (void)lapse_fail(&stream->close_reason, reasons[i].code, "%s %s", stream->peer.address, reasons[i].text);
        return true;
    }
    return false;
}

void tls_explain(struct tls_stream *stream)
{
    unsigned long last = ERR_peek_error();
    const char *text = ERR_reason_error_string(last);
    bool open = stream->state >= TLS_OPEN;
    if (stream->flooded)
        (void)lapse_fail(&stream->close_reason, LAPSE_RESOURCE_EXHAUSTED,
                         "%s sent more than %u TLS control messages within 10 s", stream->peer.address,
                         LIMIT_TLS_CONTROL_MESSAGES);
    if (stream->close_reason.code == LAPSE_OK && !explain_known(stream, ERR_GET_REASON(last)))
        (void)lapse_fail(&stream->close_reason, open ? LAPSE_UNAVAILABLE : LAPSE_UNAUTHENTICATED,
                         "TLS with %s failed: %s", stream->peer.address, text == NULL ? "no reason given" : text);
    ERR_clear_error();
}
