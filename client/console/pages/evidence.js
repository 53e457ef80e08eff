// Evidence and reports. Who had access to what, and when, is asked here; the documents for an auditor come from the console, as the
// commands `lapse evidence` and `lapse report` write them.

import { html, useEffect, useState } from './preact.js';
import { fetchDocument } from './api.js';
import { useAnswer } from './data.js';
import { NotFound } from './preview.js';
import { go, link } from './route.js';
import { count, list, person, plain, shown } from './text.js';
import { moment } from './time.js';
import { Badge, Button, Choice, Empty, Failure, Field, Loading, PageHead, useFirst } from './ui.js';

const PERIODS = [['-1d', 'Last day'], ['-7d', 'Last 7 days'], ['-30d', 'Last 30 days'], ['', 'Between …']];

export function Evidence({ path, query }) {
  if (path[1] === 'report') return html`<${Report} query=${query} />`;
  if (path[1] === 'campaign') return html`<${Campaign} name=${query.get('name') ?? ''} />`;
  if (path[1]) return html`<${Story} grant=${path[1]} />`;
  return html`
    <${PageHead} title="Evidence" lead="Who had access, from records that nobody can change unnoticed.">
      <a class="button" href=${link('evidence', 'report', { from: '-30d' })}>Report of the last 30 days</a>
    <//>
    <${Campaigns} />
    <${Search} key=${query} query=${query} />
    ${query.get('resource') && html`<${Who} key=${`answer ${query}`} query=${query} />`}`;
}

/** {content, error} of one of the console's documents. */
function useDocument(name, query) {
  const [view, setView] = useState({});
  useEffect(() => {
    let wanted = true;
    const show = next => wanted && setView(next);
    setView({});
    fetchDocument(name, query).then(content => show({ content }), error => show({ error }));
    return () => { wanted = false; };
  }, [name, JSON.stringify(query)]);
  return view;
}

// ---- Who had access to X between T1 and T2

function Search({ query }) {
  const [resource, setResource] = useState(query.get('resource') ?? '');
  const [from, setFrom] = useState(query.get('from') ?? PERIODS[0][0]), [to, setTo] = useState(query.get('to') ?? '');
  const period = from.startsWith('-') ? from : '';
  const ask = event => {
    event.preventDefault();
    go('evidence', { resource: resource.trim(), from, ...(!period && to && { to }) });
  };
  return html`
    <form class="card question" onSubmit=${ask} role="search">
      <${Field} label="Resource" required placeholder="db/prod/orders" hint="Or all below one: db/prod/*" spellcheck="false"
        value=${resource} onValue=${setResource} />
      <${Choice} label="When" options=${PERIODS} isChosen=${value => value === period} onValue=${setFrom} />
      ${!period && html`
        <div class="between">
          <${Field} label="From" type="datetime-local" required value=${from} onValue=${setFrom} />
          <${Field} label="To" type="datetime-local" value=${to} onValue=${setTo} />
        </div>`}
      <div class="buttons"><${Button} kind="primary" type="submit">Search<//></div>
    </form>`;
}

/** What a browser's field gives is local time without a zone; the console wants to know which one. */
const inZone = text => (text.includes('T') ? new Date(text).toISOString().replace(/\.\d+/, '') : text);

function Who({ query }) {
  const times = ['from', 'to'].filter(name => query.get(name)).map(name => [name, inZone(query.get(name))]);
  const { content, error } = useDocument('who', { resource: query.get('resource'), ...Object.fromEntries(times), format: 'json' });
  if (!content) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  return html`<${Had} ...${content} />`;
}

function Had({ access, subjects, who: asked, missing }) {
  const [first, more] = useFirst(access, 'grant');
  if (access.length === 0) return html`<${Nobody} resource=${asked.resource} />`;
  return html`
    <section>
      <h2>${count(subjects, 'person', 'people')}, ${count(access.length, 'grant')}</h2>
      ${missing.length > 0 && html`<p class="failure">Not known: ${list(missing.map(plain))}</p>`}
      <div class="table-frame" tabindex="0" role="region" aria-label="Who had access">
        <table>
          <thead><tr><th>Who</th><th>Resource</th><th>From</th><th>To</th><th>Used</th><th><span class="visually-hidden">Evidence</span></th></tr></thead>
          <tbody>${first.map(each => html`<${HadOne} key=${each.grant.id} ...${each} />`)}</tbody>
        </table>
      </div>
      ${more}
    </section>`;
}

/** A mistyped name must not look like an answer. */
function Nobody({ resource }) {
  const { answer: found } = useAnswer('Cluster/Find', { kind: 'LOCK_RESOURCE', name: resource });
  return html`
    <${Empty} icon="evidence" title="Nobody had access">To ${shown(resource)} in this time, as far as the records say.<//>
    ${found && !found.known && html`<div class="preview"><${NotFound} found=${found} /></div>`}`;
}

const HadOne = ({ grant, started_ms, ended_ms, live, use }) => html`
  <tr>
    <td><b>${person(grant.subject)}</b></td>
    <td>${shown(grant.resource)} <span class="soft">${plain(grant.actions.join(', '))}</span></td>
    <td>${moment(started_ms)}</td>
    <td>${live ? html`<${Badge} tone="accent">until ${moment(ended_ms)}<//>` : moment(ended_ms)}</td>
    <td>${use ? html`${count(use.count, 'time')}, last ${moment(use.last_ms)}` : html`<span class="soft">no use on record</span>`}</td>
    <td><a href=${link('evidence', grant.id)}>Evidence</a></td>
  </tr>`;

// ---- Documents

function Story({ grant }) {
  const view = useDocument(`evidence/${encodeURIComponent(grant)}`, { format: 'html' });
  return html`
    <${PageHead} title="Evidence" lead="The whole story of one grant or task, verified."><${Save} ...${view} name="evidence-${grant}.html" /><//>
    <${Page} ...${view} title="Evidence" />`;
}

function Report({ query }) {
  const view = useDocument('report', { ...Object.fromEntries(query), format: 'html' });
  return html`
    <${PageHead} title="Report" lead="Everything that an access review asks for."><${Save} ...${view} name="lapse-report.html" /><//>
    <${Page} ...${view} title="Report" />`;
}

/** Those that are under way, for whoever may list them. */
function Campaigns() {
  const { answer } = useAnswer('Eligibilities/ListCampaigns', {}, { list: 'campaigns', after: ['EVENT_CAMPAIGN_STARTED', 'EVENT_CAMPAIGN_ENDED'] });
  return (answer?.campaigns ?? []).map(({ name, due_ms }) => html`
    <p key=${name}>Campaign <a href=${link('evidence', 'campaign', { name })}>${shown(name)}</a> is due ${moment(due_ms)}.</p>`);
}

function Campaign({ name }) {
  const view = useDocument(`campaign/${encodeURIComponent(name)}`, { format: 'html' });
  return html`
    <${PageHead} title="Campaign" lead="What is left to certify. What was never used comes first."><${Save} ...${view} name="campaign-${name}.html" /><//>
    <${Page} ...${view} title="Campaign" />`;
}

/** A whole page with a style of its own and without script, in a frame that may run none. It is as high as what is in it. */
function Page({ content, error, title }) {
  if (!content) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  const fit = ({ target }) => { target.style.height = `${target.contentDocument.documentElement.scrollHeight + 8}px`; };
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
