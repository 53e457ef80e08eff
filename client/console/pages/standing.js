// What accounts have at databases without Lapse, as proxies and provisioners have reported it.
//
// Green is only a complete scan that is recent and has found nothing unexpected. Names come from the database: shown() is for them.

import { html } from './preact.js';
import { useAnswer } from './data.js';
import { count, person, shown } from './text.js';
import { ago, date, moment, now } from './time.js';
import { Badge, Empty, Failure, Loading, PageHead, useFirst } from './ui.js';

const CHANGES = ['EVENT_STANDING_SCANNED'];
/** The more urgent come first. */
const KINDS = { leaver: 'Has left', superuser: 'Superuser', login: 'Login', membership: 'Membership', owner: 'Owner', default: 'Default right', privilege: 'Privilege' };
const rankOf = ({ kind }) => [...Object.keys(KINDS), kind].indexOf(kind);
const byUrgency = (a, b) => rankOf(a) - rankOf(b) || a.account.localeCompare(b.account) || (a.detail ?? '').localeCompare(b.detail ?? '');

/** Why the list isn't the whole truth; false: it is. */
function doubtOf(scan) {
  if (now() - scan.reported_ms > 2 * scan.interval_ms) return `Nothing has been reported since ${moment(scan.reported_ms)}.`;
  return scan.problem ?? (Boolean(scan.more) && 'Only a part of the changes has been reported.');
}

export function Standing() {
  const { answer, error } = useAnswer('Standing/ListScans', {}, { list: 'scans', after: CHANGES, eachMs: 60_000 });
  const [scans, more] = useFirst([...answer?.scans ?? []].sort((a, b) => !doubtOf(a) - !doubtOf(b) || a.resource.localeCompare(b.resource)), 'database');
  return html`
    <${PageHead} title="Standing access" lead="What accounts have at databases without Lapse. Lapse lists it, and takes nothing away." />
    ${error ? html`<${Failure} error=${error} />` : !answer && html`<${Loading} />`}
    ${answer && scans.length === 0 && html`
      <${Empty} icon="standing" title="Not known">No proxy or provisioner has reported about a database.<//>`}
    <ul class="cards">${scans.map(scan => html`<${Database} key=${scan.name} scan=${scan} />`)}</ul>
    ${more}
    ${scans.length > 0 && html`<p class="small soft standing-note">Databases don't keep when something was given. “First seen” is when Lapse first found it.</p>`}`;
}

function Database({ scan }) {
  const { answer, error } = useAnswer('Standing/ListFindings', { prefix: scan.name, page_size: 1000 }, { list: 'findings', after: CHANGES });
  const all = [...answer?.findings ?? []].sort(byUrgency);
  const found = all.filter(finding => !finding.expected), expected = all.filter(finding => finding.expected);
  const doubt = doubtOf(scan), isKnown = !doubt && answer && !error;
  const words = !isKnown ? 'Not known' : found.length > 0 ? count(found.length, 'finding') : 'Nothing unexpected';
  return html`
    <li class="card standing">
      <div class="access-head">
        <div><h3>${shown(scan.resource)}</h3></div>
        ${(answer || error || doubt) && html`<${Badge} tone=${isKnown && found.length === 0 ? 'good' : 'open'}>${words}<//>`}
      </div>
      <p class="small soft">${shown(scan.database)}, by the ${shown(scan.program)} ${person(scan.reported_by)}, ${ago(scan.reported_ms)}</p>
      ${doubt && html`<p class="failure">${shown(doubt)}<br /><b>Last complete: ${scan.complete_ms ? moment(scan.complete_ms) : 'never'}.</b></p>`}
      <${Failure} error=${error} />
      ${found.length > 0 && html`<${Findings} findings=${found} />`}
      ${expected.length > 0 && html`<details><summary>${count(expected.length, 'expected finding')}</summary><${Findings} findings=${expected} /></details>`}
    </li>`;
}

function Findings({ findings }) {
  const [rows, more] = useFirst(findings, 'finding');
  return html`
    <div class="table-frame" tabindex="0"><table>
      <thead><tr><th scope="col">Account</th><th scope="col">Kind</th><th scope="col">What it has</th><th scope="col">First seen</th></tr></thead>
      <tbody>${rows.map(finding => html`
        <tr>
          <td class="account">${shown(finding.account)}</td>
          <td><${Badge} tone=${rankOf(finding) < 2 && !finding.expected ? 'open' : 'plain'}>${KINDS[finding.kind] ?? shown(finding.kind)}<//></td>
          <td class="detail">${shown(finding.detail ?? '')}</td>
          <td title=${moment(finding.first_seen_ms)}>${date(finding.first_seen_ms)}</td>
        </tr>`)}
      </tbody>
    </table></div>
    ${more}`;
}
