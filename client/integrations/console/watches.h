/* Serves lapse.v1.Grants/Watch. Tabs with the same scope share one watch of liblapse, which fails over without a gap. A
 * tab that needs a snapshot, or older events than the feed has, gets its own watch, which later tabs may share. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_WATCHES_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_WATCHES_H

#include "client/integrations/console/feed.h"

/* Responds with an event stream. `message` is the encoded WatchRequest of `stream`. */
void watches_respond(struct json_stream *stream, struct slice message, struct console_exchange *exchange);

#endif
