// Previews the grants and sessions that a revocation, lock or offboarding will affect.

import { html, useEffect, useState } from './preact.js';
import { call } from './api.js';
import { useQuery } from './data.js';
import { CallError } from './session.js';
import { count, list, person, plain, shown } from './text.js';
import { moment } from './time.js';

const TYPED_MS = 250,
  SHOWN = 6,
  MOST = 100; // A preview stops counting at this number of grants or connections.
// Enforcement points report their sessions with a delay, and a busy cluster has too many events to reload after each.
export const PREVIEW_EACH_MS = 2000;
const GRANTS = { list: 'grants', most: MOST, eachMs: 2 * PREVIEW_EACH_MS };

/** Lists the connections that will be terminated. `point` is set for a lock on an enforcement point, which may be configured to keep them. */
export function Sessions({ sessions, omissions = [], point, more }) {
  if (sessions.length === 0 && omissions.length > 0) return html`<${Omissions} omissions=${omissions} />`;
  if (sessions.length === 0)
    return html`<p class="soft">No open connection is reported. Enforcement points can take a few seconds to report a new one.</p>`;
  return html`
    <div class="ends">
      <h2>${count(sessions.length, 'open connection')}${more && ' and more'} ${point ? 'at this enforcement point' : 'will be terminated'}</h2>
      ${point && html`<p class="soft">The point terminates its connections when its lease expires, unless it is configured to keep them.</p>`}
      <${SessionList} sessions=${sessions} />
      ${omissions.length > 0 && html`<${Omissions} omissions=${omissions} />`}
    </div>`;
}

/** Names the enforcement points whose sessions are missing from a list. `omissions` are those of ListSessions. */
function Omissions({ omissions }) {
  const names = new Set(omissions.map(each => `${plain(each.point ?? 'another point')} (${plain(each.cause)})`));
  const named = [...names].slice(0, SHOWN).concat(names.size > SHOWN ? [`${names.size - SHOWN} more`] : []);
  return html`<p class="soft">Connections that are not listed may be open at ${list(named)}.</p>`;
}

export const SessionList = ({ sessions }) => html`
  <${Some} of=${sessions} each=${session => html`
    <b>${shown(session.description || 'a connection')}</b>
    ${' '}<span class="soft">at ${shown(session.point)}, since ${moment(session.started_ms)}</span>`} />`;

/** Shows the first items of a list, and the number of the remaining ones. */
const Some = ({ of: all, each }) => html`
  <ul>${all.slice(0, SHOWN).map(one => html`<li key=${one.id}>${each(one)}</li>`)}</ul>
  ${all.length > SHOWN && html`<p class="soft">and ${(all.length - SHOWN).toLocaleString('en')} more</p>`}`;

/** Returns `value` as of the last pause in typing. */
export function usePaused(value) {
  const [paused, setPaused] = useState(value);
  useEffect(() => {
    const timer = setTimeout(setPaused, TYPED_MS, value);
    return () => clearTimeout(timer);
  }, [value]);
  return paused;
}

/**
 * Looks up a typed name. `found` is {name, known, suggestions, roles}, or undefined while the lookup is pending. A mistyped name must not
 * appear to succeed, so `confirm` throws for an unknown name unless the user has confirmed it (`isMeant`).
 */
export function useTarget(kind, typed) {
  const name = typed.trim(),
    paused = usePaused(name);
  const found = useQuery(paused && 'Cluster/Find', { kind, name: paused }).response;
  const [meant, setMeant] = useState(null);
  // Look the name up again, because the form may have been submitted before the lookup completed.
  const confirm = async () => {
    const { known } = await call('Cluster/Find', { kind, name });
    if (!known && meant !== name)
      throw new CallError(
        'not_found',
        `nothing was changed: "${name}" was not found. If the name is correct, confirm it above`,
      );
  };
  return { found, confirm, isMeant: meant === name, onMeant: event => setMeant(event.target.checked ? name : null) };
}

/** `target` is the result of useTarget. `filter` selects the affected grants, or `point` selects all sessions of an enforcement point. */
export function Preview({ target, filter, point, children }) {
  const { found } = target,
    isKnown = found?.known;
  const { response: grants } = useQuery(
    isKnown && filter && 'Grants/List',
    {
      filter: { ...filter, states: ['APPROVED', 'ACTIVE'] },
      page_size: MOST,
    },
    GRANTS,
  );
  const { response: sessions } = useQuery(
    isKnown && 'Enforcement/ListSessions',
    { filter, point, with_omissions: true, page_size: MOST },
    { list: 'sessions', most: MOST, eachMs: PREVIEW_EACH_MS },
  );
  if (found && !found.known) return html`<${Unknown} ...${target} />`;
  if (!isKnown || (filter && !grants) || !sessions) return null;
  return html`
    <div class="preview" role="status">
      ${filter && html`<${AffectedGrants} ...${grants} />`}
      ${filter?.subject && html`<${AgentGrants} name=${filter.subject} />`}
      <${Sessions} sessions=${sessions.sessions} omissions=${sessions.omissions} point=${point} more=${sessions.next_page_token} />
      ${children}
    </div>`;
}

/** Shows the number of grants that a lock on this user revokes permanently. */
function AgentGrants({ name }) {
  const { response } = useQuery(
    'Grants/List',
    { filter: { responsible: name, states: ['APPROVED', 'ACTIVE'] }, page_size: MOST },
    GRANTS,
  );
  const n = response?.grants?.length ?? 0;
  return (
    n > 0 &&
    html`<p><b>${count(n, 'grant')}${response.next_page_token && ' and more'} of their AI agents will be revoked.</b></p>`
  );
}

function AffectedGrants({ grants = [], next_page_token: more }) {
  const isScheduled = grant => grant.state === 'APPROVED',
    nScheduled = grants.filter(isScheduled).length;
  const period = grant =>
    isScheduled(grant) ? `from ${moment(grant.not_before_ms)}` : `until ${moment(grant.deadline_ms)}`;
  return html`
    <h2>${count(grants.length - nScheduled, 'active grant')}${nScheduled > 0 && `, ${count(nScheduled, 'scheduled grant')}`}${more && ' and more'}</h2>
    <${Some} of=${grants} each=${grant => html`
      ${person(grant.subject)} <b>${shown(grant.resource)}</b> <span class="soft">${period(grant)}</span>`} />`;
}

/** `found` is a response of Cluster.Find for an unknown name. */
export const NotFound = ({ found }) => html`
  <p role="status"><b>${shown(found.name)}</b> was not found.${found.suggestions && ` Did you mean ${list(found.suggestions.map(plain), 'or')}?`}</p>`;

const Unknown = ({ found, isMeant, onMeant }) => html`
  <div class="preview">
    <${NotFound} found=${found} />
    <label class="check"><input type="checkbox" required checked=${isMeant} onChange=${onMeant} /><span>The name is correct</span></label>
  </div>`;
