/* Converts responses with audit records to JSON. A record's event is written as bytes in base64, because the hash
 * covers these bytes. Each record therefore also gets the decoded event, as in the output of `lapse audit export`:
 *
 *    {"record":{"epoch":"1","revision":"7","event":"CAcQ...","hash":"2Kz...","readable":{"revision":"7","type":...}}}
 */
#ifndef LAPSE_PROTO_API_JSON_RECORD_H
#define LAPSE_PROTO_API_JSON_RECORD_H

#include "base/bytes.h"

/* Works like json_of_message() for a response of any type `name`, and adds the decoded events to audit records. */
lapse_result json_of_response(const char *name, struct slice response, struct buf *out) LAPSE_MUST_USE;

#endif
