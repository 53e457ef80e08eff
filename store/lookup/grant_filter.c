#include "store/lookup/grant_filter.h"

#include "store/store.h"

static bool member_matches(struct slice wanted, struct slice text)
{
    return wanted.len == 0 || slice_equal(wanted, text);
}

static bool provenance_matches(const struct store_filter *filter, const struct grant *grant)
{
    if (filter->policy_version != 0 && filter->policy_version != grant->policy_version)
        return false;
    if (filter->person.len > 0 && !slice_equal(filter->person, grant->subject) &&
        !slice_equal(filter->person, grant->requester) && !slice_equal(filter->person, grant->responsible))
        return false;
    bool labelled = filter->label.len == 0;
    for (uint32_t i = 0; i < grant->n_labels && !labelled; i++)
        labelled = label_is(&grant->labels[i], filter->label);
    return labelled && member_matches(filter->responsible, grant->responsible) &&
           member_matches(filter->binding, grant->binding.spiffe_id);
}

bool store_filter_matches(const struct store_filter *filter, const struct grant *grant)
{
    if (filter->states != 0 && (filter->states & 1u << grant->state) == 0)
        return false;
    if (!grant_id_is_zero(filter->parent) && grant_id_compare(filter->parent, grant->parent) != 0)
        return false;
    if (!grant_id_is_zero(filter->task_id) && grant_id_compare(filter->task_id, grant->task_id) != 0)
        return false;
    if (filter->resource.len > 0 && !resource_covers(filter->resource, grant->resource))
        return false;
    bool approved = filter->approver.len == 0;
    for (uint32_t i = 0; i < grant->n_approvals && !approved; i++)
        approved = slice_equal(filter->approver, grant->approvals[i].approver);
    return approved && member_matches(filter->subject, grant->subject) &&
           member_matches(filter->requester, grant->requester) && member_matches(filter->ticket, grant->ticket) &&
           member_matches(filter->policy, grant->policy) && provenance_matches(filter, grant);
}

bool label_is(const struct grant_label *label, struct slice text)
{
    size_t key = label->key.len;
    return text.len == key + 1 + label->value.len && text.data[key] == '=' &&
           memcmp(text.data, label->key.data, key) == 0 &&
           slice_equal(slice_of(text.data + key + 1, label->value.len), label->value);
}
