// Finds requests that need an approver's close attention. They are marked, and excluded from batch approval.
//
// The requester controls all of the checked fields, so an unmarked request is not necessarily safe.

import { ROLES } from './policy.js';
import { count, plain } from './text.js';
import { duration, durationMsOf, moment, now } from './time.js';

const LONG_MS = 4 * 3600_000,
  MANY = 20;
const REASON_BYTES = 8; // Minimum UTF-8 length of a reason's letters and digits. Three Chinese characters are enough.

const lettersOf = text => (text ?? '').match(/[\p{L}\p{N}]/gu) ?? [];
const isThin = letters => new TextEncoder().encode(letters.join('')).length < REASON_BYTES || new Set(letters).size < 3;
const hasHidden = text => plain(text) !== (text ?? '');

/** Returns the total duration, including the grants that this one extends. */
const wholeMs = grant =>
  grant.extends && grant.access_started_ms ? grant.deadline_ms - grant.access_started_ms : durationMsOf(grant);

/** Returns [[label, explanation], ...], most serious first. `waiting` is the requester's number of pending requests. */
export function unusualOf(grant, me, waiting = 1) {
  const { resource, requester, justification } = grant;
  const below = resource === '*' ? 'every resource' : `everything below ${plain(resource.slice(0, -1))}`;
  return [
    resource.startsWith(ROLES) && ['Role', 'The request is for an admin role in Lapse.'],
    resource.endsWith('*') && ['Broad', `The request covers ${below}, including resources that are added later.`],
    wholeMs(grant) > LONG_MS && [
      'Long',
      `The access lasts ${duration(wholeMs(grant))}${grant.extends ? ' in total' : ''}, which is more than ${duration(LONG_MS)}.`,
    ],
    grant.not_before_ms > now() && [
      'Starts later',
      `The access starts at ${moment(grant.not_before_ms)}, not when you approve it.`,
    ],
    isThin(lettersOf(justification)) && ['Weak reason', 'The reason contains almost no information.'],
    [justification, grant.ticket].some(hasHidden) && [
      'Hidden text',
      'The reason or ticket contains invisible characters.',
    ],
    grant.needs_manual_approval && [
      'Manual approval',
      plain(grant.manual_approval_reason) || 'Automatic approval was suspended because of many recent requests.',
    ],
    grant.subject !== requester && ['Other subject', 'The subject of the request is not the requester.'],
    [requester, grant.responsible].includes(me.name) && ['Your own', 'You would be approving your own request.'],
    waiting > MANY && ['Many requests', `The requester has ${count(waiting, 'request')} waiting.`],
  ].filter(Boolean);
}
