// The Evidence page: searches for the users who had access to a resource, and shows the documents that `lapse evidence` and
// `lapse report` generate for auditors.

import { html, useState } from './preact.js';
import { fetchDocument } from './api.js';
import { useQuery } from './data.js';
import { useExposures } from './exposures.js';
import { observable, useValue } from './observable.js';
import { overlaps } from './policy.js';
import { NotFound } from './preview.js';
import { useRefreshed } from './refresh.js';
import { go, link } from './route.js';
import { hasRole, info } from './session.js';
import { count, list, people, person, plain, shown } from './text.js';
import { moment } from './time.js';
import { Badge, Button, Choice, Empty, Failure, Field, Loading, PageHead, STATES, useFirst } from './ui.js';

const PERIODS = [
  ['-1d', 'Last day'],
  ['-7d', 'Last 7 days'],
  ['-30d', 'Last 30 days'],
  ['', 'Between …'],
];

export function Evidence({ path, query }) {
  if (path[1] === 'report') return html`<${Report} query=${query} />`;
  if (path[1] === 'campaign') return html`<${Campaign} name=${query.get('name') ?? ''} />`;
  if (path[1]) return html`<${Timeline} grant=${path[1]} listsAll=${query.has('all-sessions')} />`;
  return html`
    <${PageHead} title="Evidence" lead="Search the tamper-evident audit log for the users who had access to a resource.">
      <a class="button" href=${link('evidence', 'report', { from: '-30d' })}>Report of the last 30 days</a>
    <//>
    <${Campaigns} />
    <${Search} key=${query} page="evidence" query=${query} />
    ${query.get('resource') && html`<${AccessHistory} key=${`response ${query}`} query=${query} />`}`;
}

/** The number of times that Search was pressed. A repeated search does not change the URL, but must generate the document again. */
const searches = observable(0);

/** Returns {content, error} for a document that the console generates. `isOutdatedBy` is as for useRefreshed. */
export function useDocument(name, query, isOutdatedBy) {
  const key = JSON.stringify([name, query, useValue(searches)]);
  return useRefreshed(() => fetchDocument(name, query), { key, isOutdatedBy });
}

// --- Access to a resource in a period --------------------------------------------------------------------------------

/** The form for a resource and a period, which become the query of `page`. With `isOptional`, the resource may be empty. */
export function Search({ page, query, isOptional = false }) {
  const [resource, setResource] = useState(query.get('resource') ?? '');
  const [from, setFrom] = useState(query.get('from') ?? PERIODS[0][0]),
    [to, setTo] = useState(query.get('to') ?? '');
  const period = from.startsWith('-') ? from : '';
  const search = event => {
    event.preventDefault();
    const next = { resource: resource.trim(), from, ...(!period && to && { to }) };
    if (String(new URLSearchParams(next)) === String(query)) searches.set(searches.get() + 1);
    else go(page, next);
  };
  return html`
    <form class="card question" onSubmit=${search} role="search">
      <${Field} label="Resource" required=${!isOptional} placeholder="db/prod/orders" hint="A resource, or a subtree such as db/prod/*" spellcheck="false"
        value=${resource} onValue=${setResource} />
      <${Choice} label="When" options=${PERIODS} isChosen=${value => value === period} onValue=${setFrom} />
      ${
        !period &&
        html`
        <div class="between">
          <${Field} label="From" type="datetime-local" required value=${from} onValue=${setFrom} />
          <${Field} label="To" type="datetime-local" value=${to} onValue=${setTo} />
        </div>`
      }
      <div class="buttons"><${Button} kind="primary" type="submit">Search<//></div>
    </form>`;
}

/** Converts the local time of a datetime-local field, which has no time zone, to UTC. */
const inZone = text => (text.includes('T') ? new Date(text).toISOString().replace(/\.\d+/, '') : text);

/** Returns the times `from` and `to` of a query of Search, as the console's documents accept them. */
export const periodOf = query =>
  Object.fromEntries(['from', 'to'].filter(name => query.get(name)).map(name => [name, inZone(query.get(name))]));

function AccessHistory({ query }) {
  const resource = query.get('resource');
  const isOutdatedBy = ({ grant, session }, content) =>
    grant?.activated_ms
      ? overlaps(resource, grant.resource)
      : session && content?.access.some(each => each.grant.id === session.grant_id);
  const { content, error } = useDocument('who', { resource, ...periodOf(query), format: 'json' }, isOutdatedBy);
  if (!content) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  return html`<${AccessTable} ...${content} />`;
}

function AccessTable({ access, subjects, who: request, missing }) {
  const [first, more] = useFirst(access, 'grant');
  const exposures = useExposures({}, hasRole(info.get(), 'operator', 'auditor')).response?.exposures ?? [];
  const exposed = new Set(
    exposures.flatMap(each => [...(each.grants ?? []), ...(each.session?.grants ?? [])]).map(each => each.grant_id),
  );
  if (access.length === 0) return html`<${NoAccess} resource=${request.resource} />`;
  return html`
    <section class="history-table">
      <h2>${count(subjects, 'person', 'people')}, ${count(access.length, 'grant')}</h2>
      ${missing.length > 0 && html`<p class="failure">This list is incomplete. Missing: ${list(missing.map(plain))}</p>`}
      <div class="table-frame" tabindex="0" role="region" aria-label="Users who had access">
        <table>
          <thead><tr><th>Subject</th><th>Resource</th><th>Approved by</th><th>From</th><th>To</th><th>Used</th><th><span class="visually-hidden">Evidence</span></th></tr></thead>
          <tbody>${first.map(each => html`<${AccessRow} key=${each.grant.id} isExposed=${exposed.has(each.grant.id)} ...${each} />`)}</tbody>
        </table>
      </div>
      ${more}
    </section>`;
}

/** Shows an empty result. It also checks that the resource exists, so that a mistyped name is not mistaken for no access. */
function NoAccess({ resource }) {
  const { response: found } = useQuery('Cluster/Find', { kind: 'LOCK_RESOURCE', name: resource });
  return html`
    <${Empty} icon="evidence" title="No access found">The audit log has no grant for ${shown(resource)} in this period.<//>
    ${found && !found.known && html`<div class="preview"><${NotFound} found=${found} /></div>`}`;
}

const approversOf = grant =>
  grant.automatic
    ? html`policy ${shown(grant.policy)} <span class="soft">${grant.break_glass ? 'break-glass' : 'automatically'}</span>`
    : people((grant.approvals ?? []).map(approval => approval.approver));

/** Returns why the access may have outlasted its grant, if the audit log or an open exposure shows that. */
function warningOf({ isExposed, sessions, enforcement }) {
  const nOpen = sessions.filter(session => !Number(session.ended_ms)).length;
  if (isExposed) return 'Exposure is open';
  if (nOpen > 0) return `${count(nOpen, 'session')} without a recorded end`;
  return ['OUTCOME_FAILED', 'OUTCOME_NOT_ENDED'].includes(enforcement?.outcome) && 'Not verified at the time';
}

function Ending({ grant, ended_ms, live, ...access }) {
  if (live) return html`<${Badge} tone="accent">until ${moment(ended_ms)}<//>`;
  const warning = warningOf(access);
  return html`
    ${moment(ended_ms)} <span class="soft">${STATES[grant.state]}${grant.ended_by && html`${' '}by ${person(grant.ended_by)}`}</span>
    ${warning && html`<p class="warning">${warning}</p>`}`;
}

function AccessRow(access) {
  const { grant, started_ms, use } = access;
  return html`
    <tr>
      <td><b>${person(grant.subject)}</b></td>
      <td>${shown(grant.resource)} <span class="soft">${plain(grant.actions.join(', '))}</span></td>
      <td data-label="Approved by">${approversOf(grant)}</td>
      <td data-label="From">${moment(started_ms)}</td>
      <td data-label="To"><${Ending} ...${access} /></td>
      <td data-label="Used">${use ? html`${count(use.count, 'time')}, last ${moment(use.last_ms)}` : html`<span class="soft">no use on record</span>`}</td>
      <td><a href=${link('evidence', grant.id)}>Evidence</a></td>
    </tr>`;
}

// --- Documents -------------------------------------------------------------------------------------------------------

function Timeline({ grant, listsAll }) {
  const all = { 'all-sessions': 'true' };
  const view = useDocument(`evidence/${encodeURIComponent(grant)}`, { format: 'html', ...(listsAll && all) }, event =>
    [event.grant?.id, event.grant?.task_id, event.session?.grant_id].includes(grant),
  );
  const isSummarized = !listsAll && view.content?.includes('--all-sessions');
  return html`
    <${PageHead} title="Evidence" lead="The complete history of one grant or task, from verified audit records.">
      ${isSummarized && html`<a class="button" href=${link('evidence', grant, all)}>List all sessions</a>`}
      <${Save} ...${view} name="evidence-${grant}.html" />
    <//>
    <${Page} ...${view} title="Evidence" />`;
}

function Report({ query }) {
  const view = useDocument('report', { ...Object.fromEntries(query), format: 'html' });
  return html`
    <${PageHead} title="Report" lead="A summary of grants, revocations and standing access for an access review."><${Save} ...${view} name="lapse-report.html" /><//>
    <${Page} ...${view} title="Report" />`;
}

/** Lists the campaigns in progress, if the user may list them. */
function Campaigns() {
  const { response } = useQuery(
    'Eligibilities/ListCampaigns',
    {},
    { list: 'campaigns', after: ['EVENT_CAMPAIGN_STARTED', 'EVENT_CAMPAIGN_ENDED'] },
  );
  return (response?.campaigns ?? []).map(
    ({ name, due_ms }) => html`
    <p key=${name}>Campaign <a href=${link('evidence', 'campaign', { name })}>${shown(name)}</a> is due ${moment(due_ms)}.</p>`,
  );
}

function Campaign({ name }) {
  const view = useDocument(`campaign/${encodeURIComponent(name)}`, { format: 'html' });
  return html`
    <${PageHead} title="Campaign" lead="Eligibilities that still need certification. Unused ones come first."><${Save} ...${view} name="campaign-${name}.html" /><//>
    <${Page} ...${view} title="Campaign" />`;
}

/** Shows a complete HTML document in a frame that cannot run scripts. The frame grows to the height of the document. */
function Page({ content, error, title }) {
  if (!content) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  const fit = ({ target }) => {
    target.style.height = `${target.contentDocument.documentElement.scrollHeight + 8}px`;
  };
  return html`<iframe class="document" title=${title} sandbox="allow-same-origin" srcdoc=${content} onLoad=${fit} />`;
}

function Save({ content, name }) {
  const save = () => {
    const address = URL.createObjectURL(new Blob([content], { type: 'text/html' }));
    Object.assign(document.createElement('a'), { href: address, download: name }).click();
    URL.revokeObjectURL(address);
  };
  return content ? html`<${Button} onClick=${save}>Save<//>` : null;
}
