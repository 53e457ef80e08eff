// What ending access will end, shown before: from the same grants and sessions that the cluster will end.

import { html, useEffect, useState } from './preact.js';
import { call } from './api.js';
import { useAnswer } from './data.js';
import { CallError } from './session.js';
import { count, list, person, plain, shown } from './text.js';
import { moment } from './time.js';

const TYPED_MS = 250, SHOWN = 6;

/** Connections that will be cut. `point`: it is locked, and not each one cuts what is open when its lease runs out. */
export function Sessions({ sessions, point }) {
  if (sessions.length === 0) return html`<p class="soft">No open connection will be cut.</p>`;
  return html`
    <div class="ends">
      <h3>${count(sessions.length, 'open connection')} ${point ? 'there' : 'will be cut'}</h3>
      ${point && html`<p class="soft">Cut when its lease runs out, unless it was set up to let them go on.</p>`}
      <${Some} of=${sessions} each=${session => html`
        <b>${shown(session.description || 'a connection')}</b>
        ${' '}<span class="soft">at ${shown(session.point)}, since ${moment(session.started_ms)}</span>`} />
    </div>`;
}

/** The first of them, and how many more there are. */
const Some = ({ of: all, each }) => html`
  <ul>${all.slice(0, SHOWN).map(one => html`<li key=${one.id}>${each(one)}</li>`)}</ul>
  ${all.length > SHOWN && html`<p class="soft">and ${(all.length - SHOWN).toLocaleString('en')} more</p>`}`;

/** What was typed, when the typing has paused. */
function usePaused(value) {
  const [paused, setPaused] = useState(value);
  useEffect(() => {
    const timer = setTimeout(setPaused, TYPED_MS, value);
    return () => clearTimeout(timer);
  }, [value]);
  return paused;
}

/**
 * Whom or what the cluster takes the name for: `found` {name, known, suggestions, roles}, undefined until it has said so. A mistyped name must
 * not look like a success, so one that is not known here needs a second word, `isMeant`: `confirm` throws without it.
 */
export function useTarget(kind, typed) {
  const name = typed.trim(), paused = usePaused(name);
  const found = useAnswer(paused && 'Cluster/Find', { kind, name: paused }).answer;
  const [meant, setMeant] = useState(null);
  const confirm = async () => { // also of a name that was sent off before it was looked for
    const { known } = await call('Cluster/Find', { kind, name });
    if (!known && meant !== name) throw new CallError('not_found', `nothing was changed: nothing here is called "${name}". If it is right, say so above`);
  };
  return { found, confirm, isMeant: meant === name, onMeant: event => setMeant(event.target.checked ? name : null) };
}

/** `target`: of useTarget; `filter`: of the grants that it is about, or `point`: all that goes on at this enforcement point. */
export function Preview({ target, filter, point, children }) {
  const { found } = target, isAsked = found?.known;
  const { answer: grants } = useAnswer(isAsked && filter && 'Grants/List', { filter: { ...filter, states: ['ACTIVE'] }, page_size: 1000 });
  const { answer: sessions } = useAnswer(isAsked && 'Enforcement/ListSessions', { filter, point }, { list: 'sessions' });
  if (found && !found.known) return html`<${Unknown} ...${target} />`;
  if (!isAsked || (filter && !grants) || !sessions) return null;
  return html`
    <div class="preview" role="status">
      ${filter && html`<${InForce} ...${grants} />`}
      ${filter?.subject && html`<${Answered} name=${filter.subject} />`}
      <${Sessions} sessions=${sessions.sessions} point=${point} />
      ${children}
    </div>`;
}

/** What a lock on this person ends for good. */
function Answered({ name }) {
  const { answer } = useAnswer('Grants/List', { filter: { responsible: name, states: ['APPROVED', 'ACTIVE'] } });
  const n = answer?.grants?.length ?? 0;
  return n > 0 && html`<p><b>${count(n, 'grant')}${answer.next_page_token && ' and more'} of their agents will be revoked.</b></p>`;
}

const InForce = ({ grants = [], next_page_token: more }) => html`
  <h3>${count(grants.length, 'grant')}${more && ' and more'} in force</h3>
  <${Some} of=${grants} each=${grant => html`
    ${person(grant.subject)} <b>${shown(grant.resource)}</b> <span class="soft">until ${moment(grant.deadline_ms)}</span>`} />`;

/** `found`: an answer of Cluster.Find that knows nobody and nothing. */
export const NotFound = ({ found }) => html`
  <p role="status">Nothing here is called <b>${shown(found.name)}</b>.${found.suggestions && ` Did you mean ${list(found.suggestions.map(plain), 'or')}?`}</p>`;

const Unknown = ({ found, isMeant, onMeant }) => html`
  <div class="preview">
    <${NotFound} found=${found} />
    <label class="check"><input type="checkbox" required checked=${isMeant} onChange=${onMeant} /><span>The name is right</span></label>
  </div>`;
