#include "client/cli/lists.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/escaped_output.h"
#include "client/cli/known_name.h"
#include "client/rpc.h"
#include "proto/grant/lock.h"

/* Defines a list by wrapping a liblapse call with `void *` for its arguments and pages. */
#define LIST(items, function, type, id, id_type)                                                                       \
    static lapse_result call_##items(struct lapse_client *client, const void *args, uint32_t timeout_ms, void *page,   \
                                     struct lapse_error *error)                                                        \
    {                                                                                                                  \
        return function(client, args, timeout_ms, page, error);                                                        \
    }                                                                                                                  \
    const struct cli_list cli_##items = {call_##items, &schema_##type##_list, &schema_##type,                          \
                                         offsetof(struct lapse_##type, id), id_type}

LIST(accounts, lapse_list_accounts, account, name, CLI_ID_STRING);
LIST(campaigns, lapse_list_campaigns, campaign, name, CLI_ID_STRING);
LIST(eligibilities, lapse_list_eligibilities, eligibility, name, CLI_ID_STRING);
LIST(exposures, lapse_list_exposures, exposure, id, CLI_ID_UINT64);
LIST(grants, lapse_list, grant, id, CLI_ID_STRING);
LIST(held, lapse_list_held, held_person, person, CLI_ID_STRING);
LIST(holds, lapse_list_holds, hold, name, CLI_ID_STRING);
LIST(issuers, lapse_list_issuers, issuer, name, CLI_ID_STRING);
LIST(leavers, lapse_list_leavers, leaver, name, CLI_ID_STRING);
LIST(locks, lapse_list_locks, lock, name, CLI_ID_STRING);
LIST(logins, lapse_list_logins, login, name, CLI_ID_STRING);
LIST(offers, lapse_list_offers, offer, resource, CLI_ID_STRING);
LIST(points, lapse_list_points, point, id, CLI_ID_STRING);
LIST(policies, lapse_list_policies, policy, name, CLI_ID_STRING);
LIST(reviews, lapse_list_reviews, review, name, CLI_ID_STRING);
LIST(role_expiries, lapse_list_role_expiries, role_expiry, member, CLI_ID_STRING);
LIST(scim_resources, lapse_list_scim_resources, scim_resource, name, CLI_ID_STRING);
LIST(scim_clients, lapse_list_scim_clients, scim_client, name, CLI_ID_STRING);
LIST(sessions, lapse_list_sessions, session, id, CLI_ID_BYTES);
LIST(tasks, lapse_list_tasks, task, id, CLI_ID_STRING);

/* Visits the items of a page. A page has one array of items, one string (the next page's token) and usually the
 * cluster time. */
static lapse_result visit_page(struct cli *cli, const struct cli_list *list, const char *page, cli_list_visit visit,
                               void *arg, struct lapse_error *error)
{
    const char *item = NULL;
    size_t n = 0;
    int64_t now_ms = 0;
    for (size_t i = 0; i < list->page->n_fields; i++) {
        const struct codec_field *field = &list->page->fields[i];
        const char *member = page + field->offset;
        if (field->kind == CODEC_MESSAGES && field->message == list->item) {
            item = *(const char *const *)member;
            n = *(const size_t *)(page + field->count_offset);
        } else if (field->kind == CODEC_INT64) {
            now_ms = *(const int64_t *)member;
        } else if (field->kind == CODEC_STRING) {
            (void)snprintf(cli->page_token, sizeof cli->page_token, "%s", *(const char *const *)member);
        }
    }
    lapse_result result = lapse_ok();
    for (; n > 0 && lapse_is_ok(result); n--, item += list->item->size)
        result = visit(arg, item, now_ms, error);
    return result;
}

lapse_result cli_list_each(struct cli *cli, const struct cli_list *list, const void *args, cli_list_visit visit,
                           void *arg, struct lapse_error *error)
{
    char *page = mem_alloc(list->page->size);
    lapse_result result;
    cli->page_token[0] = '\0';
    do {
        result = list->call(cli->client, args, cli->timeout_ms, page, error);
        if (!lapse_is_ok(result))
            break;
        result = visit_page(cli, list, page, visit, arg, error);
        codec_release(list->page, page);
    } while (lapse_is_ok(result) && cli->page_token[0] != '\0');
    free(page);
    return result;
}

/* --- Printing ----------------------------------------------------------------------------------------------------- */

const char *cli_id_hex(struct lapse_bytes id, char hex[CLI_ID_HEX_SIZE])
{
    slice_to_hex(slice_of(id.data, id.len < CLI_ID_HEX_SIZE / 2 ? id.len : CLI_ID_HEX_SIZE / 2), hex);
    return hex;
}

struct printing {
    struct cli *cli;
    const struct cli_list *list;
    const struct cli_table *form;
    struct output_table *table;
    size_t n;
};

static lapse_result print_item(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct printing *printing = arg;
    const struct cli_table *form = printing->form;
    FILE *out = printing->cli->out;
    const void *id = (const char *)item + printing->list->id;
    if (form->shows != NULL && !form->shows(form->arg, item))
        return lapse_ok();
    if (cli_output(printing->cli) == CLI_JSON) {
        output_json_message(out, printing->list->item, item);
    } else if (cli_output(printing->cli) == CLI_TABLE) {
        form->add_row(printing->table, item, now_ms);
    } else if (printing->list->id_type == CLI_ID_UINT64) {
        fprintf(out, "%" PRIu64 "\n", *(const uint64_t *)id);
    } else if (printing->list->id_type == CLI_ID_BYTES) {
        char hex[CLI_ID_HEX_SIZE];
        output_escaped(out, "%s\n", cli_id_hex(*(const struct lapse_bytes *)id, hex));
    } else {
        output_escaped(out, "%s\n", *(const char *const *)id);
    }
    if (++printing->n == form->limit || ferror(out))
        return lapse_fail(error, LAPSE_CANCELLED, "the limit was reached");
    return lapse_ok();
}

int cli_list_print(struct cli *cli, const struct cli_list *list, const void *args, const struct cli_table *form)
{
    struct printing printing = {cli, list, form, output_table_new(form->n_columns, form->titles), 0};
    struct lapse_error error;
    lapse_result result = cli_list_each(cli, list, args, print_item, &printing, &error);
    bool ok = lapse_is_ok(result) || result.code == LAPSE_CANCELLED;
    if (ok && cli_output(cli) == CLI_TABLE && !output_table_print(printing.table, cli->out, form->none) &&
        form->filter != NULL)
        known_name_warn_filter(cli, form->filter);
    output_table_free(printing.table);
    return ok ? CLI_OK : cli_fail(&error);
}

lapse_result cli_read_lock_revision(struct cli *cli, uint64_t *revision, struct lapse_error *error)
{
    const struct lapse_list_objects_args args = {.page_size = 1};
    struct lapse_lock_list list;
    *revision = 1;
    lapse_result result = lapse_list_locks(cli->client, &args, cli->timeout_ms, &list, error);
    if (!lapse_is_ok(result))
        return result.code == LAPSE_PERMISSION_DENIED ? lapse_ok() : result;
    *revision = list.revision;
    lapse_lock_list_free(&list);
    return result;
}

lapse_result cli_find_lock(struct cli *cli, enum lapse_lock_kind kind, const char *target, struct lapse_lock_list *list,
                           struct lapse_error *error)
{
    char name[LOCK_NAME_SIZE + 1];
    if (strlen(target) > LIMIT_RESOURCE)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the target of a lock is longer than %u bytes",
                          LIMIT_RESOURCE);
    name[lock_name((enum lock_kind)kind, slice_str(target), name).len] = '\0';
    /* Names are sorted, so an exact match precedes the longer names with this prefix. */
    const struct lapse_list_objects_args args = {.page_size = 1, .prefix = name};
    const lapse_result result = lapse_list_locks(cli->client, &args, cli->timeout_ms, list, error);
    if (lapse_is_ok(result) && list->n_locks > 0 && strcmp(list->locks[0].name, name) != 0) {
        lapse_lock_list_free(list);
        *list = (struct lapse_lock_list){0};
    }
    return result;
}
