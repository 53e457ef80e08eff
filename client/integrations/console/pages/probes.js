// The Probes page: the targets that probes have tested from outside in the last day, from the audit log. Failing targets come first.
//
//   PROBE_RESULT records --> grouped by prober and target --> 24 cells of one hour: passed, inconclusive or failed
//
// Only a test that passed is green. Each prober's results are shown separately, so that one prober cannot hide another's failure.

import { html } from './preact.js';
import { useQuery } from './data.js';
import { count, list, person, plain, shown } from './text.js';
import { ago, duration, moment, now } from './time.js';
import { Badge, Command, Empty, Failure, Loading, PageHead } from './ui.js';

const HOUR = 3600_000,
  HOURS = 24,
  STALE_MS = 2 * HOUR; // A probe reports every hour.
export const LAST_DAY = { filter: { types: [52], from_ms: -HOURS * HOUR } }; // lapse.v1.EVENT_PROBE_RESULT
const LABELS = { open: 'failed', unknown: 'inconclusive', fine: 'passed', untested: 'not tested' };

const sum = (reports, name) => reports.reduce((total, report) => total + (report[name] ?? 0), 0);
const longest = (reports, ...names) => Math.max(...reports.flatMap(report => names.map(name => report[name] ?? 0)));
const isOpen = report => Boolean(report.violations || report.bypasses || report.leftovers);
const stateOf = report => (isOpen(report) ? 'open' : report.unknown ? 'unknown' : 'fine');

/** Groups records in any order into [{id, prober, reports}]. Each report has its time, and the newest comes first. */
function groupByTarget(records) {
  const probes = new Map();
  for (const { actor, time_ms, probe } of records.map(record => record.readable)) {
    const id = `${probe.target} ${probe.resource} ${actor}`;
    if (!probes.has(id)) probes.set(id, { id, prober: actor, reports: [] });
    probes.get(id).reports.push({ ...probe, time_ms });
  }
  for (const { reports } of probes.values()) reports.sort((a, b) => b.time_ms - a.time_ms);
  return [...probes.values()];
}

/** Returns [rank, tone, label] for the worst result of the day. */
function verdictOf(reports) {
  const [{ time_ms: tested }] = reports;
  if (sum(reports, 'violations') > 0) return [0, 'open', 'Access after revocation or expiry'];
  if (sum(reports, 'bypasses') > 0) return [1, 'open', 'Access without a grant'];
  if (sum(reports, 'leftovers') > 0) return [2, 'open', 'Still running after revocation or expiry'];
  if (now() - tested > STALE_MS) return [3, 'open', `Not tested since ${moment(tested)}`];
  if (sum(reports, 'unknown') > 0) return [4, 'open', 'Some tests were inconclusive'];
  return [5, 'good', 'All tests passed'];
}

export function Probes() {
  const { response, error } = useQuery('Audit/Query', LAST_DAY, {
    list: 'records',
    after: ['EVENT_PROBE_RESULT'],
    eachMs: HOUR / 12,
  });
  const probes = groupByTarget(response?.records ?? []).map(probeTarget => ({
    ...probeTarget,
    verdict: verdictOf(probeTarget.reports),
  }));
  probes.sort((a, b) => a.verdict[0] - b.verdict[0] || (a.id < b.id ? -1 : 1));
  return html`
    <${PageHead} title="Probes" lead="Probes test from outside that access ends when its grant ends. These are the results of the last 24 hours." />
    ${error ? html`<${Failure} error=${error} />` : !response && html`<${Loading} />`}
    ${response && probes.length === 0 && html`<${Untested} />`}
    <ul class="cards">${probes.map(probeTarget => html`<${ProbeTarget} key=${probeTarget.id} ...${probeTarget} />`)}</ul>
    ${probes.some(probeTarget => sum(probeTarget.reports, 'unknown') > 0) && html`<${InconclusiveHelp} />`}`;
}

const Untested = () => html`
  <${Empty} icon="probes" title="No probe results">
    No probe has reported in the last 24 hours. Run <code>lapse probe</code> to test every minute that access ends.
  <//>`;

function ProbeTarget({ prober, reports, verdict: [, tone, words] }) {
  const [{ target, resource }] = reports;
  const closedMs = longest(reports, 'revoked_ms_max', 'expired_ms_max'),
    unknown = sum(reports, 'unknown');
  const fault = reports.find(report => report.finding);
  const closed = reports.some(isOpen) ? 'otherwise access ended' : 'access ended';
  const facts = [
    `Tested ${count(sum(reports, 'rounds'), 'time')}`,
    closedMs > 0 && `${closed} within ${duration(closedMs)}`,
    unknown > 0 && `${unknown} inconclusive`,
  ];
  return html`
    <li class="card">
      <div class="access-head"><div><h2>${shown(target)}</h2><span class="soft">${shown(resource)}</span></div><${Badge} tone=${tone}>${words}<//></div>
      <${Day} reports=${reports} />
      <p class="small">${facts.filter(Boolean).join(', ')} <span class="soft">by ${person(prober)}, ${ago(reports[0].time_ms)}</span></p>
      ${fault && html`<p class="failure"><b>${moment(fault.time_ms)}</b> ${shown(fault.finding)}</p>`}
    </li>`;
}

/** Shows one cell for each hour. The last cell ends at the newest report, or now if a report is overdue. */
function Day({ reports }) {
  const [{ time_ms: newest }] = reports;
  const endMs = now() - newest > STALE_MS ? now() : newest;
  const hours = Array.from({ length: HOURS }, (_, i) => {
    const states = reports.filter(report => Math.round((endMs - report.time_ms) / HOUR) === HOURS - 1 - i).map(stateOf);
    return ['open', 'unknown', 'fine'].find(state => states.includes(state)) ?? 'untested';
  });
  const hoursOf = state => hours.filter(each => each === state).length;
  const summary = Object.keys(LABELS)
    .filter(hoursOf)
    .map(state => `${LABELS[state]} in ${count(hoursOf(state), 'hour')}`);
  return html`
    <div class="day" role="img" aria-label=${`The last 24 hours: ${list(summary)}`}>
      ${hours.map((state, i) => html`<span class=${state} title=${`${moment(endMs - (HOURS - i) * HOUR)}: ${plain(LABELS[state])}`} />`)}
    </div>`;
}

const InconclusiveHelp = () => html`
  <section>
    <h2>Inconclusive tests</h2>
    <p>A test is inconclusive if the probe received no grant, the target did not respond, or something other than Lapse denied the access.
      The probe's log shows the cause. To repeat the test now, run this command on the probe's host:</p>
    <${Command} text="lapse probe --config /etc/lapse/probe.conf --once" />
  </section>`;
