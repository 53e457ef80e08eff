/* Serves evidence, reports and lists of who had access. A process of `lapse` makes each document, since verifying
 * records takes seconds. It reports errors on standard error, as JSON.
 *
 *   GET /console/evidence/GRANT-ID
 *   GET /console/report?from=TIME&to=TIME
 *   GET /console/campaign/NAME
 *   GET /console/who?resource=RESOURCE&from=TIME&to=TIME */
#ifndef LAPSE_CLIENT_CONSOLE_DOCUMENTS_H
#define LAPSE_CLIENT_CONSOLE_DOCUMENTS_H

#include "client/console/exchange.h"

struct documents;

/* `lapse_path` is the executable that generates the documents. It is borrowed. */
struct documents *documents_new(const char *lapse_path);
/* Ends running processes, and waits for them; their requests get an error. Accepts NULL. */
void documents_free(struct documents *documents);

void documents_serve_evidence(struct exchange *exchange);
void documents_serve_report(struct exchange *exchange);
void documents_serve_campaign(struct exchange *exchange);
void documents_serve_who(struct exchange *exchange);

#endif
