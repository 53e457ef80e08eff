#include "node/shared/expiry.h"

#include <pthread.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash_table.h"
#include "base/log.h"
#include "net/tls/tls.h"

#define DAY_S (24 * 60 * 60)
#define NEAR_S (30 * DAY_S)
/* Client certificates with a shorter lifetime cause no warning. The certificates of logins and workloads last for hours
 * and are renewed automatically. */
#define CLIENT_LIFETIME_S (7 * DAY_S)
/* Maximum number of warnings per day, however many clients connect. */
#define WARNINGS_MAX 256u
/* Length of one window for tracking the earliest expiry of client certificates. It is twice the 30 seconds in which an
 * edge checks each of its clients. */
#define WINDOW_MS 60000

static struct {
    pthread_mutex_t lock;
    int64_t logged_ms[WARNINGS_MAX]; /* Time of the last warning for a name with this hash, or 0. */
    int64_t window_ms;               /* Start of the current window. */
    int64_t soonest_s[2]; /* Earliest client expiry in the current and in the previous window, or 0 without clients. */
} expiry = {.lock = PTHREAD_MUTEX_INITIALIZER};

static const char *const warnings[] = {
    [EXPIRY_OWN] =
        "this node's certificate expires soon: replace the certificate and key files, which are reloaded automatically",
    [EXPIRY_CA] = ("a CA certificate expires soon, which invalidates all certificates that it signed: add the "
                   "new CA certificate to the CA file of all nodes and clients, then issue new certificates"),
    [EXPIRY_NODE] = "another node's certificate expires soon: renew it on that node",
    [EXPIRY_CLIENT] = "a client's certificate expires soon: renew it, or the client will lose access to this cluster",
};

bool expiry_is_near(struct validity certificate, int64_t now_s)
{
    int64_t left_s = certificate.until_s - now_s, lifetime_s = certificate.until_s - certificate.from_s;
    return left_s < NEAR_S && (certificate.ca[0] != '\0' || left_s < lifetime_s / 3);
}

static bool is_valid_at(struct validity certificate, int64_t now_ms)
{
    return certificate.from_s <= now_ms / 1000 && now_ms / 1000 <= certificate.until_s;
}

int64_t expiry_time_ms(struct validity own, int64_t cluster_ms, int64_t wall_ms)
{
    if (cluster_ms == 0 || llabs(cluster_ms - wall_ms) <= DAY_S * 1000LL)
        return wall_ms;
    return is_valid_at(own, wall_ms) && !is_valid_at(own, cluster_ms) ? wall_ms : cluster_ms;
}

static bool may_warn(const char *whose)
{
    int64_t now_ms = clock_boot_ms();
    CHECK(pthread_mutex_lock(&expiry.lock) == 0);
    int64_t *logged_ms = &expiry.logged_ms[hash_keyed(slice_str(whose)) % WARNINGS_MAX];
    bool may = *logged_ms == 0 || now_ms - *logged_ms >= DAY_S * 1000LL;
    if (may)
        *logged_ms = now_ms;
    CHECK(pthread_mutex_unlock(&expiry.lock) == 0);
    return may;
}

/* The caller must hold the lock. */
static void rotate_windows(int64_t now_ms)
{
    if (now_ms - expiry.window_ms < WINDOW_MS)
        return;
    expiry.soonest_s[1] = now_ms - expiry.window_ms < 2 * WINDOW_MS ? expiry.soonest_s[0] : 0;
    expiry.soonest_s[0] = 0;
    expiry.window_ms = now_ms;
}

static int64_t pick_earlier(int64_t a, int64_t b)
{
    return a == 0 || (b != 0 && b < a) ? b : a;
}

void expiry_warn_if_near(enum expiry kind, const char *whose, struct validity certificate)
{
    int64_t now_s = tls_time_ms() / 1000;
    if (kind == EXPIRY_CLIENT) {
        CHECK(pthread_mutex_lock(&expiry.lock) == 0);
        rotate_windows(clock_boot_ms());
        expiry.soonest_s[0] = pick_earlier(expiry.soonest_s[0], certificate.until_s);
        CHECK(pthread_mutex_unlock(&expiry.lock) == 0);
    }
    if (kind == EXPIRY_CLIENT && certificate.ca[0] == '\0' &&
        certificate.until_s - certificate.from_s < CLIENT_LIFETIME_S)
        return;
    if (!expiry_is_near(certificate, now_s) || !may_warn(whose))
        return;
    char expires[CLOCK_TEXT_SIZE];
    const int64_t days_left = (certificate.until_s - now_s) / DAY_S;
    (void)clock_utc_text(certificate.until_s, expires);
    if (certificate.ca[0] == '\0')
        log_warn(warnings[kind], LOG_STR("certificate", whose), LOG_STR("expires", expires),
                 LOG_I64("days_left", days_left));
    else
        log_warn(warnings[EXPIRY_CA], LOG_STR("certificate", whose), LOG_STR("expires", expires),
                 LOG_I64("days_left", days_left), LOG_STR("ca", certificate.ca));
}

int64_t expiry_clients_left_s(void)
{
    CHECK(pthread_mutex_lock(&expiry.lock) == 0);
    rotate_windows(clock_boot_ms());
    int64_t soonest_s = pick_earlier(expiry.soonest_s[0], expiry.soonest_s[1]);
    CHECK(pthread_mutex_unlock(&expiry.lock) == 0);
    return soonest_s == 0 ? 0 : soonest_s - tls_time_ms() / 1000;
}
