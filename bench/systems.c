/* The systems that are measured. */
#include <string.h>

#include "bench/lapse/cluster.h"
#include "bench/peers/kinds.h"

const struct system_kind *const system_kinds[] = {&kind_lapse, &kind_etcd, &kind_nats, NULL};

const struct system_kind *system_find(const char *name)
{
    for (size_t i = 0; system_kinds[i] != NULL; i++)
        if (strcmp(system_kinds[i]->name, name) == 0)
            return system_kinds[i];
    return NULL;
}
