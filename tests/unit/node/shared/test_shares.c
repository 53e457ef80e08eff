/* Tests how a rejection is reported to the caller and to the operator. */
#include <string.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/log.h"
#include "node/shared/metrics.h"
#include "node/shared/shares.h"
#include "tests/unit/unit.h"

Test(shares, every_rejection_is_counted_and_only_the_first_is_logged)
{
    struct lapse_error error;
    char lines[4096] = "";
    int fds[2];
    expect_eq(pipe(fds), 0);
    log_setup(LOG_INFO, LOG_TEXT, fds[1]);
    for (int i = 0; i < 3; i++)
        expect_eq(share_reject(&error, SHARE_MEMORY, "dev1", "retry in %d s", i).code, LAPSE_RESOURCE_EXHAUSTED);
    expect_str_eq(error.message, "the caller has exhausted its share of this node's memory: retry in 2 s");
    (void)share_reject(&error, SHARE_DISK, "dev1", "retry tomorrow");

    close(fds[1]);
    expect_gt(read(fds[0], lines, sizeof lines - 1), 0);
    const char *first = strstr(lines, "principal=dev1 resource=memory");
    expect_not_null(first, "%s", lines);
    expect_null(strstr(first + 1, "principal=dev1 resource=memory"));
    expect_not_null(strstr(lines, "principal=dev1 resource=disk"));

    struct buf page;
    buf_init(&page, LIMIT_METRICS_BYTES);
    expect(lapse_is_ok(metrics_render(&page)) && lapse_is_ok(buf_append(&page, "", 1)));
    expect_not_null(strstr((char *)page.data, "\nlapse_share_rejections_total{resource=\"memory\"} 3\n"));
    expect_not_null(strstr((char *)page.data, "\nlapse_share_rejections_total{resource=\"calls\"} 0\n"));
    buf_free(&page);
}
