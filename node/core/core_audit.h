/* The core's side of the audit (node/audit/audit.h): the events and frames that the core passes on, and what depends on
 * the audit. On the core loop, except for core_audit() (core.h). */
#ifndef LAPSE_NODE_CORE_CORE_AUDIT_H
#define LAPSE_NODE_CORE_CORE_AUDIT_H

#include "node/core/core_internal.h"

lapse_result core_audit_open(struct core *core, const struct store *store, struct lapse_error *error) LAPSE_MUST_USE;
/* How long records are kept has changed in the configuration. */
void core_audit_reload(struct core *core);
/* Ends the audit's threads. Nothing is applied after this. */
void core_audit_close(struct core *core);
void core_audit_free(struct core *core);

/* `watched`: the event as watchers get it, which is held until it is written. */
void core_audit_event(struct core *core, const struct store_event *event, struct blob *watched);
/* A snapshot was installed. */
void core_audit_replaced(struct core *core);
void core_audit_members(struct core *core, const struct replica_member *members, uint32_t n);
/* For the replica's observer, which knows no `struct core`; likewise elsewhere. */
void core_audit_frame(void *core, uint64_t from, struct slice frame);
bool core_audit_may_drop(void *core, uint64_t revision);
/* Once per iteration, after everything was applied. */
void core_audit_flush(struct core *core);
/* Whether its disk is full. */
bool core_audit_is_full(const struct core *core);
void core_audit_set_gauges(struct core *core);
/* CORE_AUDIT_OPEN: which roles the caller has, and the newest revision. node/api/service_audit.c says what follows. */
void core_audit_opened(struct core_call *call);

#endif
