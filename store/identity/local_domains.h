/* The local domains, whose users belong to this cluster, so that user:dev1@DOMAIN means user:dev1. */
#ifndef LAPSE_STORE_IDENTITY_LOCAL_DOMAINS_H
#define LAPSE_STORE_IDENTITY_LOCAL_DOMAINS_H

#include "store/state/apply.h"

/* Validates a command that changes the list of domains. */
lapse_result domains_validate(const struct command *command, struct lapse_error *error) LAPSE_MUST_USE;
/* Sets the first domain when the cluster is initialized. Does nothing if `domain` is empty. */
void domains_begin(struct store *store, struct slice domain);
/* Adds or removes a domain. */
lapse_result domains_apply(struct apply *apply) LAPSE_MUST_USE;

#endif
