/* Requests that an enforcement point submits on behalf of a principal that it has authenticated. The source file
 * also implements store_preview(). See docs/design/ai-agents.md#requests-on-behalf-of-an-ai-agent. */
#ifndef LAPSE_STORE_OPERATIONS_PRESENTERS_H
#define LAPSE_STORE_OPERATIONS_PRESENTERS_H

#include "store/state/apply.h"

/* Applies a request. A request from an enforcement point is applied as if its subject had submitted it. */
lapse_result presenters_request(struct apply *apply) LAPSE_MUST_USE;

#endif
