// The Denials page: the result of `lapse denials`, which lists the access that enforcement points have denied, or would have.
//
// Anonymous clients can choose the names, so render them with shown().

import { html } from './preact.js';
import { Search, periodOf, useDocument } from './evidence.js';
import { count, person, plain, shown } from './text.js';
import { moment } from './time.js';
import { Badge, Command, Empty, Failure, Loading, PageHead, useFirst } from './ui.js';

export const Denials = ({ query }) => html`
  <${PageHead} title="Denials" lead="Access that enforcement points have denied or terminated, or would have while they only observe." />
  <${Search} key=${query} page="denials" query=${query} isOptional />
  <${Result} key=${`result ${query}`} query=${query} />`;

function Result({ query }) {
  const { content, error } = useDocument('denials', {
    resource: query.get('resource') ?? '',
    ...periodOf(query),
    format: 'json',
  });
  if (!content) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  const { complete, gaps, denials } = content;
  return html`
    <section class="denials">
      ${!complete && html`<${Gaps} gaps=${gaps} />`}
      ${
        denials.length > 0
          ? html`<${Table} denials=${denials} complete=${complete} />`
          : html`<${Empty} icon="denials" title=${complete ? 'No denials' : 'No denial is recorded'}>
              ${complete ? 'No enforcement point has denied access in this period.' : 'There may have been denials in the gaps.'}<//>`
      }
    </section>`;
}

function Gaps({ gaps }) {
  const [first, more] = useFirst(gaps, 'gap');
  return html`
    <div class="failure">
      <b>The counts are incomplete.</b>
      <ul>${first.map(gap => html`<li>${plain(gap.detail)}</li>`)}</ul>
      ${more}
    </div>`;
}

function Table({ denials, complete }) {
  const [first, more] = useFirst(denials, 'row');
  return html`
    <h2>${count(denials.length, 'row')}${complete && ', with complete counts'}</h2>
    <div class="table-frame" tabindex="0" role="region" aria-label="Denials">
      <table>
        <thead><tr><th>Subject</th><th>Access</th><th>Reason</th><th>Denied</th><th>Terminated</th><th>Last</th></tr></thead>
        ${first.map(row => html`<${Row} ...${row} />`)}
      </table>
    </div>
    ${more}`;
}

function Row({ subject, resource, action, reason, explanation, observed, approximate, remedy, ...row }) {
  const amount = n => `${approximate && n > 0 ? '≤ ' : ''}${n.toLocaleString('en')}`;
  return html`
    <tbody>
      <tr>
        <td>
          ${subject ? html`<b>${person(subject)}</b>` : html`<span class="soft">unidentified</span>`}${' '}
          <${Badge} tone=${observed ? 'accent' : 'plain'}>${observed ? 'Observed' : 'Enforced'}<//>
        </td>
        <td>${resource ? shown(resource) : html`<span class="soft">not mapped</span>`} <span class="soft">${plain(action)}</span></td>
        <td>${plain(explanation)} <span class="soft small">${plain(reason)}</span></td>
        <td class="figure" data-label="Denied">${amount(row.denied)}</td>
        <td class="figure" data-label="Terminated">${amount(row.terminated)}</td>
        <td class="figure" data-label="Last">${moment(row.last_ms)}</td>
      </tr>
      ${remedy && html`<tr class="remedy"><td colspan="6"><${Command} text=${remedy} /></td></tr>`}
    </tbody>`;
}
