#include "client/cli/id_suffix.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/records/record_search.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/lists.h"

#define ID_LEN (GRANT_ID_TEXT_SIZE - 1)
#define ID_CHARACTERS "0123456789ABCDEFGHJKMNPQRSTVWXYZabcdefghjkmnpqrstvwxyz"
/* Maximum number of IDs that any command accepts. */
#define COMMAND_IDS_MAX (4 + LIMIT_BUNDLE_MEMBERS)

void id_search_add(struct id_search *search, const char *id)
{
    if (strlen(id) != ID_LEN || strcasecmp(id + ID_LEN - strlen(search->suffix), search->suffix) != 0)
        return;
    for (size_t i = 0; i < search->n_candidates; i++)
        if (strcmp(search->candidates[i], id) == 0)
            return;
    if (search->n_candidates < ID_CANDIDATES_MAX)
        memcpy(search->candidates[search->n_candidates++], id, GRANT_ID_TEXT_SIZE);
}

lapse_result id_search_finish(const struct id_search *search, struct lapse_error *error)
{
    const char *ids[ID_CANDIDATES_MAX];
    char list[ID_CANDIDATES_MAX * (GRANT_ID_TEXT_SIZE + 1)];
    if (search->n_candidates == 1)
        return lapse_ok();
    if (search->n_candidates == 0)
        return lapse_fail(error, LAPSE_NOT_FOUND,
                          "no id that you may see ends with %s. Check `lapse list`, or specify the full id",
                          search->suffix);
    for (size_t i = 0; i < search->n_candidates; i++)
        ids[i] = search->candidates[i];
    output_join(ids, search->n_candidates, ", ", list, sizeof list);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the suffix %s is ambiguous: it matches %s%s. Specify the full id",
                      search->suffix, list, search->n_candidates == ID_CANDIDATES_MAX ? " and possibly others" : "");
}

/* --- Sources of candidates ---------------------------------------------------------------------------------------- */

struct list_search {
    struct id_search *search;
    const struct cli_list *list;
};

static lapse_result add_item(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct list_search *in_list = arg;
    (void)now_ms;
    (void)error;
    id_search_add(in_list->search, *(const char *const *)((const char *)item + in_list->list->id));
    return lapse_ok();
}

static lapse_result search_list(struct cli *cli, const struct cli_list *list, const void *args,
                                struct id_search *search, struct lapse_error *error)
{
    return cli_list_each(cli, list, args, add_item, &(struct list_search){search, list}, error);
}

static void add_record(void *search, const struct lapse_audit_record *record)
{
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL);
    if (event != NULL)
        id_search_add(search, audit_text(event, "grant.id"));
    json_decref(event);
}

static const enum lapse_event_type requested = LAPSE_EVENT_REQUESTED;

/* Searches from the newest record back to the oldest one, or to lost records. */
static lapse_result search_audit_log(struct cli *cli, struct id_search *search, struct lapse_error *error)
{
    const struct lapse_audit_query_args args = {.filter = {.types = &requested, .n_types = 1},
                                                .page_size = LIMIT_PAGE,
                                                .page_token = cli->page_token,
                                                .descending = true};
    cli->page_token[0] = '\0';
    do {
        struct lapse_audit_page page;
        lapse_result result = lapse_audit_query(cli->client, &args, cli->timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result.code == LAPSE_DATA_LOSS ? lapse_ok() : result;
        for (size_t i = 0; i < page.n_records; i++)
            add_record(search, &page.records[i]);
        (void)snprintf(cli->page_token, sizeof cli->page_token, "%s", page.next_page_token);
        lapse_audit_page_free(&page);
    } while (cli->page_token[0] != '\0');
    return lapse_ok();
}

static lapse_result search_audit_files(struct cli *cli, struct id_search *search, struct lapse_error *error)
{
    const struct lapse_audit_filter filter = {.types = &requested, .n_types = 1};
    struct audit_source source;
    lapse_result result = record_flags_parse(cli, &source, error);
    if (lapse_is_ok(result))
        result = record_search(&source, &filter, false, SIZE_MAX, add_record, search, error);
    record_flags_free(&source);
    return result;
}

/* Nodes keep an ended grant in memory for an hour. Only commands about the past search further, so that a mistyped
 * `lapse revoke` does not read the whole audit log. */
static lapse_result find_candidates(struct cli *cli, bool is_task, struct id_search *search, struct lapse_error *error)
{
    const struct lapse_list_args grants = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    const struct lapse_list_objects_args objects = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    const bool is_about_past = cli->command == &command_evidence || cli_given(cli, "grant");
    if (cli_given(cli, "export") || cli_given(cli, "archive"))
        return search_audit_files(cli, search, error);
    lapse_result result = search_list(cli, &cli_grants, &grants, search, error);
    if (lapse_is_ok(result) && is_task)
        result = search_list(cli, &cli_tasks, &objects, search, error);
    if (lapse_is_ok(result) && cli->command == &command_break_glass_close)
        result = search_list(cli, &cli_reviews, &objects, search, error);
    if (lapse_is_ok(result) && is_about_past && search->n_candidates == 0)
        result = search_audit_log(cli, search, error);
    return result;
}

/* --- Arguments ---------------------------------------------------------------------------------------------------- */

struct resolved_ids {
    struct id_search searches[COMMAND_IDS_MAX];
    size_t n;
};

/* Replaces `*text` if it is a suffix. `placeholder` is the argument's name in help, such as "GRANT-ID|REVISION". */
static lapse_result resolve_argument(struct cli *cli, const char *placeholder, const char **text,
                                     struct resolved_ids *ids, struct lapse_error *error)
{
    const bool is_task = strstr(placeholder, "TASK-ID") != NULL;
    const size_t len = strlen(*text);
    if ((!is_task && strstr(placeholder, GRANT_ID) == NULL) || len == 0 || len >= ID_LEN ||
        strspn(*text, ID_CHARACTERS) != len)
        return lapse_ok();
    if (strstr(placeholder, "REVISION") != NULL && strspn(*text, "0123456789") == len)
        return lapse_ok();
    if (len < ID_SUFFIX_MIN)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%s\" is too short for an id; specify all %d characters, or at least the last %d", *text,
                          ID_LEN, ID_SUFFIX_MIN);
    CHECK(ids->n < COMMAND_IDS_MAX);
    struct id_search *search = &ids->searches[ids->n++];
    *search = (struct id_search){.suffix = *text};
    lapse_result result = find_candidates(cli, is_task, search, error);
    if (lapse_is_ok(result))
        result = id_search_finish(search, error);
    if (!lapse_is_ok(result))
        return result;
    *text = search->candidates[0];
    output_escaped(stderr, "lapse: %s is %s\n", search->suffix, *text);
    return lapse_ok();
}

int cli_resolve_ids_and_run(struct cli *cli)
{
    static struct resolved_ids ids; /* `cli` keeps pointers to the full ids. */
    struct lapse_error error;
    lapse_result result = lapse_ok();
    const bool are_all_ids = cli->n_operands > 0 && strcmp(cli->command->operands, GRANT_ID "...") == 0;
    for (int i = 0; i < cli->n_operands && (i == 0 || are_all_ids) && lapse_is_ok(result); i++)
        result = resolve_argument(cli, cli->command->operands, &cli->operands[i], &ids, &error);
    for (int i = 0; i < cli->flags.n_values && lapse_is_ok(result); i++) {
        struct cli_value *value = &cli->flags.values[i];
        if (value->flag->value != NULL)
            result = resolve_argument(cli, value->flag->value, &value->text, &ids, &error);
    }
    return lapse_is_ok(result) ? cli->command->run(cli) : cli_fail_records(&error);
}
