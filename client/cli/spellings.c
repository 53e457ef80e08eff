#include "client/cli/spellings.h"

#include <stdio.h>

#include "base/check.h"
#include "base/sha256.h"
#include "base/split.h"

struct search {
    const struct lapse_filter *filter;
    struct spellings *found;
};

static bool is_spelled(const struct spelling *spelling, const char *ticket, const char *label)
{
    return slice_equal(slice_str(spelling->ticket), slice_str(ticket)) &&
           slice_equal(slice_str(spelling->label), slice_str(label));
}

static struct spelling read_spelling(const struct lapse_filter *filter, const struct lapse_grant *grant)
{
    struct spelling spelling = {0};
    struct slice value = slice_str(filter->label);
    const struct slice key = slice_cut(&value, '=');
    if (filter->ticket != NULL)
        (void)snprintf(spelling.ticket, sizeof spelling.ticket, "%s", grant->ticket);
    for (size_t i = 0; i < grant->n_labels && filter->label != NULL; i++) {
        char label[sizeof spelling.label];
        (void)snprintf(label, sizeof label, "%s=%s", grant->labels[i].key, grant->labels[i].value);
        if (strcmp(label, filter->label) == 0 || (split_equal_loosely(slice_str(grant->labels[i].key), key) &&
                                                  split_equal_loosely(slice_str(grant->labels[i].value), value)))
            memcpy(spelling.label, label, sizeof label);
    }
    return spelling;
}

static lapse_result add_spelling(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct search *search = arg;
    struct spellings *found = search->found;
    const struct spelling spelling = read_spelling(search->filter, item);
    (void)now_ms;
    /* An empty label would widen the filter. */
    bool is_skipped = is_spelled(&spelling, search->filter->ticket, search->filter->label) ||
                      (search->filter->label != NULL && *spelling.label == '\0');
    for (uint32_t i = 0; i < found->n && !is_skipped; i++)
        is_skipped = is_spelled(&found->items[i], spelling.ticket, spelling.label);
    if (is_skipped)
        return lapse_ok();
    if (found->n == SPELLINGS_MAX)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "there are more than %d spellings", SPELLINGS_MAX);
    found->items[found->n++] = spelling;
    return lapse_ok();
}

lapse_result spellings_find(struct cli *cli, const struct lapse_filter *filter, struct spellings *found,
                            struct lapse_error *error)
{
    static const enum lapse_grant_state live[] = {LAPSE_STATE_PENDING, LAPSE_STATE_APPROVED, LAPSE_STATE_ACTIVE};
    struct lapse_list_args args = {.filter = *filter, .page_size = LIMIT_PAGE, .page_token = cli->page_token};
    found->n = 0;
    if (filter->ticket == NULL && filter->label == NULL)
        return lapse_ok();
    if (filter->n_states == 0) {
        args.filter.states = live;
        args.filter.n_states = ARRAY_LEN(live);
    }
    return cli_list_each(cli, &cli_grants, &args, add_spelling, &(struct search){filter, found}, error);
}

const char *spelling_request_id(const struct spelling *spelling, const char *request_id, char out[CLI_ID_HEX_SIZE])
{
    uint8_t digest[SHA256_BYTES];
    const struct slice pieces[] = {slice_str(request_id), slice_str("\n"), slice_str(spelling->ticket), slice_str("\n"),
                                   slice_str(spelling->label)};
    sha256_of(pieces, ARRAY_LEN(pieces), digest);
    return cli_id_hex((struct lapse_bytes){digest, sizeof digest / 2}, out);
}
