/* Serves evidence, reports, and lists of the subjects that had access or were denied. A separate `lapse` process
 * generates each document, because verifying records takes seconds. It reports errors as JSON on standard error.
 *
 *   GET /console/evidence/GRANT-ID
 *   GET /console/report?from=TIME&to=TIME
 *   GET /console/campaign/NAME
 *   GET /console/who?resource=RESOURCE&from=TIME&to=TIME
 *   GET /console/denials?resource=RESOURCE&from=TIME&to=TIME   (only as JSON)
 */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_DOCUMENTS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_DOCUMENTS_H

#include "client/integrations/console/exchange.h"

struct documents;

/* `lapse_path` is the executable that generates the documents. It is borrowed. */
struct documents *documents_new(const char *lapse_path);
/* Terminates the running processes and waits for them. Their requests fail. Accepts NULL. */
void documents_free(struct documents *documents);

void documents_serve_evidence(struct console_exchange *exchange);
void documents_serve_report(struct console_exchange *exchange);
void documents_serve_campaign(struct console_exchange *exchange);
void documents_serve_who(struct console_exchange *exchange);
void documents_serve_denials(struct console_exchange *exchange);

#endif
