/* Names the enforcement points at which a list of sessions may be incomplete (lapse.v1.SessionOmission). The functions
 * append to the response of a CORE_SESSIONS call, and must run on the core loop. */
#ifndef LAPSE_NODE_HANDLERS_SESSION_OMISSIONS_H
#define LAPSE_NODE_HANDLERS_SESSION_OMISSIONS_H

#include "node/handlers/handlers_internal.h"

/* Reports that the point has a session for `pattern`, which overlaps the selected resource. A failure to encode is
 * stored in `page->result`. */
void session_omissions_add_pattern(struct list_page *page, struct slice point, struct slice pattern);
/* Examines the next points that registered after the revision `*cursor`, and advances it. Start with 0. The last call
 * also examines the exposures. Returns true if a further call is needed. A failure is stored as above. */
bool session_omissions_scan(struct list_page *page, uint64_t *cursor);

#endif
