// Requests that an approver should read twice, and why. They are marked, and never decided together with others.
//
// The requester chooses all that is looked at here, so a request without a mark isn't a safe one.

import { ROLES } from './policy.js';
import { count, plain } from './text.js';
import { duration } from './time.js';

const LONG_MS = 4 * 3600_000, MANY = 20;
const REASON_BYTES = 8; // of letters and digits; in UTF-8, so that three Chinese characters are enough

const lettersOf = text => (text ?? '').match(/[\p{L}\p{N}]/gu) ?? [];
const isThin = letters => new TextEncoder().encode(letters.join('')).length < REASON_BYTES || new Set(letters).size < 3;
const hasHidden = text => plain(text) !== (text ?? '');

/** With the grants that it extends. */
const wholeMs = grant => (grant.extends && grant.access_started_ms ? grant.deadline_ms - grant.access_started_ms : grant.duration_ms);

/** [[word, sentence], ...], the gravest first. `waiting`: how many requests of its requester wait. */
export function unusualOf(grant, me, waiting = 1) {
  const { resource, requester, justification } = grant;
  const below = resource === '*' ? 'every resource' : `everything below ${plain(resource.slice(0, -1))}`;
  return [
    resource.startsWith(ROLES) && ['Role', 'It gives power over Lapse itself.'],
    resource.endsWith('*') && ['Broad', `It covers ${below}, also what is added later.`],
    wholeMs(grant) > LONG_MS && ['Long', `It lasts ${duration(wholeMs(grant))}${grant.extends ? ' in all' : ''}: more than ${duration(LONG_MS)}.`],
    isThin(lettersOf(justification)) && ['Weak reason', 'Its reason says next to nothing.'],
    [justification, grant.ticket].some(hasHidden) && ['Hidden text', 'It has characters that nobody would see.'],
    grant.needs_manual_approval && ['Held', plain(grant.manual_approval_reason) || 'It would be automatic, but they have asked for much lately.'],
    grant.subject !== requester && ['For another', 'It is for somebody else than who asks.'],
    [requester, grant.responsible].includes(me.name) && ['Your own', 'You would approve what you have asked for.'],
    waiting > MANY && ['Many', `They have ${count(waiting, 'request')} waiting.`],
  ].filter(Boolean);
}
