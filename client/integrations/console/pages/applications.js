// The web applications that an operator has configured (../applications.h), and the links to them.
//
// The URL of a link always comes from that configuration, and never from the page's address or from a grant.

import { html } from './preact.js';
import { useQuery } from './data.js';
import { covers, overlaps, predictRule, rulesOf } from './policy.js';
import { link } from './route.js';
import { info } from './session.js';
import { plain, shown } from './text.js';
import { Badge, STATES, useFirst } from './ui.js';

const configuredApplications = () => info.get().applications ?? [];

/** Shows a button for each application to which the grant's resource belongs. Returns null if there is none. */
export function openButtons(grant) {
  const applications = configuredApplications().filter(application => covers(application.resource, grant.resource));
  if (applications.length === 0) return null;
  return applications.map(
    ({ name, url }) => html`<a key=${name} class="button primary" href=${url}>Open ${plain(name)}</a>`,
  );
}

/** Lists the applications that the user has access to or may request. `grants` are the user's grants, and `locks` their locks. */
export function Applications({ grants, locks }) {
  const { response } = useQuery(
    configuredApplications().length > 0 ? 'Policies/List' : null,
    { mine: true },
    { list: 'policies', after: ['EVENT_POLICY_APPLIED', 'EVENT_POLICY_REMOVED'] },
  );
  const rules = response ? rulesOf(response.policies) : [];
  const rows = configuredApplications()
    .map(application => ({ application, state: stateOf(application, grants, locks, rules) }))
    .filter(row => row.state);
  const [first, more] = useFirst(rows, 'application');
  return (
    rows.length > 0 &&
    html`
    <section><h2>Applications</h2>
      <ul class="rows">${first.map(row => html`<${Application} key=${row.application.name} ...${row} />`)}</ul>${more}</section>`
  );
}

/** Returns "LOCKED", "ACTIVE", "PENDING" or "APPROVED" if the user has such a grant, "REQUESTABLE" if a rule allows a request, and otherwise null. */
function stateOf({ resource, action }, grants, locks, rules) {
  const matching = grants.filter(
    grant => grant.subject === info.get().name && overlaps(grant.resource, resource) && grant.actions.includes(action),
  );
  const live = matching.filter(grant => !grant.ended_ms);
  if (live.length > 0 && live.every(grant => locks.has(grant.id))) return 'LOCKED';
  const state = ['ACTIVE', 'PENDING', 'APPROVED'].find(each => matching.some(grant => grant.state === each));
  const { rule, denied } = predictRule(rules, {
    resource: resource.replace(/\*$/, ''), // A rule may allow the resources of a subtree only one at a time.
    actions: [action],
    justification: '',
    ticket: '',
    emergency: false,
  });
  return state ?? (rule && !denied ? 'REQUESTABLE' : null);
}

const Application = ({ application: { name, url, resource, action }, state }) => html`
  <li>
    <span class="row-main"><b>${shown(name)}</b> <span class="soft">${plain(resource)}</span></span>
    ${state === 'ACTIVE' && html`<a class="button small" href=${url}>Open</a>`}
    ${(state === 'PENDING' || state === 'APPROVED') && html`<${Badge}>${STATES[state]}<//>`}
    ${state === 'LOCKED' && html`<${Badge} tone="open">Locked<//>`}
    ${state === 'REQUESTABLE' && html`<a class="button small" href=${link('request', { resource, actions: action })}>Request</a>`}
  </li>`;
