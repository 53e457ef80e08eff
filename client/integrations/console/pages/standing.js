// The Standing access page: privileges that database accounts have outside Lapse, as reported by proxies.
//
// Only a recent, complete scan without unexpected findings is green. Names come from the database, so render them with shown().

import { html } from './preact.js';
import { useQuery } from './data.js';
import { count, person, shown } from './text.js';
import { ago, date, moment, now } from './time.js';
import { Badge, Empty, Failure, Loading, PageHead, useFirst } from './ui.js';

const CHANGES = ['EVENT_STANDING_SCANNED'];
/** The kinds of findings, most urgent first. */
const KINDS = {
  leaver: 'Leaver',
  superuser: 'Superuser',
  login: 'Login',
  membership: 'Membership',
  owner: 'Owner',
  default: 'Default privilege',
  privilege: 'Privilege',
};
const rankOf = ({ kind }) => [...Object.keys(KINDS), kind].indexOf(kind);
const byUrgency = (a, b) =>
  rankOf(a) - rankOf(b) || a.account.localeCompare(b.account) || (a.detail ?? '').localeCompare(b.detail ?? '');

/** Returns why the scan's findings may be incomplete, or false if they are complete. */
function incompleteReason(scan) {
  if (now() - scan.reported_ms > 2 * scan.interval_ms)
    return `No scan has been reported since ${moment(scan.reported_ms)}.`;
  return scan.problem ?? (Boolean(scan.more) && 'The scan has reported only some of its changes.');
}

export function Standing() {
  const { response, error } = useQuery('Standing/ListScans', {}, { list: 'scans', after: CHANGES, eachMs: 60_000 });
  const [scans, more] = useFirst(
    [...(response?.scans ?? [])].sort(
      (a, b) => !incompleteReason(a) - !incompleteReason(b) || a.resource.localeCompare(b.resource),
    ),
    'database',
  );
  return html`
    <${PageHead} title="Standing access" lead="Privileges that database accounts have outside Lapse. Lapse lists them, but does not remove them." />
    ${error ? html`<${Failure} error=${error} />` : !response && html`<${Loading} />`}
    ${
      response &&
      scans.length === 0 &&
      html`
      <${Empty} icon="standing" title="No scans">No proxy has reported a database scan.<//>`
    }
    <ul class="cards">${scans.map(scan => html`<${Database} key=${scan.name} scan=${scan} />`)}</ul>
    ${more}
    ${scans.length > 0 && html`<p class="small soft standing-note">Databases do not record when a privilege was granted. “First seen” is when a scan first found it.</p>`}`;
}

function Database({ scan }) {
  const { response, error } = useQuery(
    'Standing/ListFindings',
    { prefix: scan.name, page_size: 1000 },
    { list: 'findings', after: CHANGES },
  );
  const all = [...(response?.findings ?? [])].sort(byUrgency);
  const found = all.filter(finding => !finding.expected),
    expected = all.filter(finding => finding.expected);
  const problem = incompleteReason(scan),
    isKnown = !problem && response && !error;
  const words = !isKnown ? 'Unknown' : found.length > 0 ? count(found.length, 'finding') : 'Nothing unexpected';
  return html`
    <li class="card standing">
      <div class="access-head">
        <div><h2>${shown(scan.resource)}</h2></div>
        ${(response || error || problem) && html`<${Badge} tone=${isKnown && found.length === 0 ? 'good' : 'open'}>${words}<//>`}
      </div>
      <p class="small soft">${shown(scan.database)}, by the ${shown(scan.program)} ${person(scan.reported_by)}, ${ago(scan.reported_ms)}</p>
      ${problem && html`<p class="failure">${shown(problem)}<br /><b>Last complete scan: ${scan.complete_ms ? moment(scan.complete_ms) : 'never'}.</b></p>`}
      <${Failure} error=${error} />
      ${found.length > 0 && html`<${Findings} findings=${found} />`}
      ${expected.length > 0 && html`<details><summary>${count(expected.length, 'expected finding')}</summary><${Findings} findings=${expected} /></details>`}
    </li>`;
}

function Findings({ findings }) {
  const [rows, more] = useFirst(findings, 'finding');
  return html`
    <div class="table-frame" tabindex="0"><table>
      <thead><tr><th scope="col">Account</th><th scope="col">Kind</th><th scope="col">Privileges</th><th scope="col">First seen</th></tr></thead>
      <tbody>${rows.map(
        finding => html`
        <tr>
          <td class="account">${shown(finding.account)}</td>
          <td><${Badge} tone=${rankOf(finding) < 2 && !finding.expected ? 'open' : 'plain'}>${KINDS[finding.kind] ?? shown(finding.kind)}<//></td>
          <td class="detail">${shown(finding.detail ?? '')}</td>
          <td title=${moment(finding.first_seen_ms)}>${date(finding.first_seen_ms)}</td>
        </tr>`,
      )}
      </tbody>
    </table></div>
    ${more}`;
}
