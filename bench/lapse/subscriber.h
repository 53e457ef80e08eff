/* A program that checks its connections at `lapse agent`, and closes those that the revocation stream names. It uses
 * version 2 of docs/reference/agent-protocol.md over three TCP connections:
 *
 *   any thread --------- checks --------> lapse agent
 *   its own thread <---- the stream -----
 *                  ----- reports ------->
 *
 * The subscriber does not resume a broken stream, because that would hide a failure of the agent. It closes all of its
 * connections instead. All functions block. Any thread may call them between subscriber_open and subscriber_free. */
#ifndef LAPSE_BENCH_LAPSE_SUBSCRIBER_H
#define LAPSE_BENCH_LAPSE_SUBSCRIBER_H

#include "base/result.h"
#include "client/lib/include/lapse_guard.h"

struct subscriber;

/* Subscribes to the agent at a loopback port. `on_terminate` runs on the subscriber's thread, and must close the
 * connection before it returns. Returns NULL if the agent is not ready. */
struct subscriber *subscriber_open(uint16_t port, void (*on_terminate)(void *connection));
/* Waits for the end of the stream, so stop the agent first. Accepts NULL. */
void subscriber_free(struct subscriber *subscriber);

/* The next two functions use the query's subject, resource and action. They return whether the agent allows the access,
 * and false if it does not respond. */

/* Checks a connection that stays open. `connection` must stay valid until subscriber_free. It is passed to
 * `on_terminate` at most once, which can happen before this function returns. */
bool subscriber_admit(struct subscriber *subscriber, const struct lapse_guard_query *query, void *connection);
/* Checks a short request, and reports it as closed. */
bool subscriber_check(struct subscriber *subscriber, const struct lapse_guard_query *query);

/* Returns whether the agent's cache has reached `revision`. The agent waits for a few seconds if it has not. */
bool subscriber_has_revision(struct subscriber *subscriber, uint64_t revision);

#endif
