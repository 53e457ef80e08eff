// Doors that a probe tests from outside, by what the audit log has of its last day. Those at which somebody has to look come first.
//
//   records PROBE_RESULT --> by probe and door --> 24 cells, an hour each: fine, not known, open
//
// Green is only what was tested and closed. Each probe's word stands for itself: another one's doesn't make up for it.

import { html } from './preact.js';
import { useAnswer } from './data.js';
import { count, list, person, plain, shown } from './text.js';
import { ago, duration, moment, now } from './time.js';
import { Badge, Command, Empty, Failure, Loading, PageHead } from './ui.js';

const HOUR = 3600_000, HOURS = 24, SILENT = 2 * HOUR; // a probe reports each hour
const LAST_DAY = { filter: { types: [52], from_ms: -HOURS * HOUR } }; // lapse.v1.EVENT_PROBE_RESULT
const WORDS = { open: 'open', unknown: 'not known', fine: 'closed', untested: 'not tested' };

const sum = (reports, name) => reports.reduce((total, report) => total + (report[name] ?? 0), 0);
const longest = (reports, ...names) => Math.max(...reports.flatMap(report => names.map(name => report[name] ?? 0)));
const isOpen = report => Boolean(report.violations || report.bypasses || report.leftovers);
const stateOf = report => (isOpen(report) ? 'open' : report.unknown ? 'unknown' : 'fine');

/** [{id, prober, reports}] of records in any order; each report with its time, the newest first. */
function byDoor(records) {
  const doors = new Map();
  for (const { actor, time_ms, probe } of records.map(record => record.readable)) {
    const id = `${probe.target} ${probe.resource} ${actor}`;
    if (!doors.has(id)) doors.set(id, { id, prober: actor, reports: [] });
    doors.get(id).reports.push({ ...probe, time_ms });
  }
  for (const { reports } of doors.values()) reports.sort((a, b) => b.time_ms - a.time_ms);
  return [...doors.values()];
}

/** [rank, tone, words]: the worst that was found in the day. */
function verdictOf(reports) {
  const [{ time_ms: tested }] = reports;
  if (sum(reports, 'violations') > 0) return [0, 'open', 'Let in after access was over'];
  if (sum(reports, 'bypasses') > 0) return [1, 'open', 'Opens without a grant'];
  if (sum(reports, 'leftovers') > 0) return [2, 'open', 'Something went on after access was over'];
  if (now() - tested > SILENT) return [3, 'open', `Not tested since ${moment(tested)}`];
  if (sum(reports, 'unknown') > 0) return [4, 'open', 'Not always known'];
  return [5, 'good', 'Closed each time'];
}

/** Returns {answer, error} for the probe results of the last day. */
export const useProbeResults = () => useAnswer('Audit/Query', LAST_DAY, { list: 'records', after: ['EVENT_PROBE_RESULT'], eachMs: HOUR / 12 });

/** Returns the warnings for the result of useProbeResults. An inconclusive test counts only until the next report. */
export function probeAlarms({ answer, error }) {
  if (error) return [`Probe results could not be read, so a probe may be failing: ${plain(error.message)}`];
  if (answer?.next_page_token) return ['There are too many probe results to read here, so a probe may be failing.'];
  const isFailing = ({ reports }) => reports.some(isOpen) || reports[0].unknown > 0 || now() - reports[0].time_ms > SILENT;
  const n = byDoor(answer?.records ?? []).filter(isFailing).length;
  return n === 0 ? [] : [`${count(n, 'probe has', 'probes have')} failed, been inconclusive or stopped reporting. See the Doors page.`];
}

export function Doors() {
  const { answer, error } = useProbeResults();
  const doors = byDoor(answer?.records ?? []).map(door => ({ ...door, verdict: verdictOf(door.reports) }));
  doors.sort((a, b) => a.verdict[0] - b.verdict[0] || (a.id < b.id ? -1 : 1));
  return html`
    <${PageHead} title="Doors" lead="Whether access really ends, tested from outside in the last 24 hours." />
    ${error ? html`<${Failure} error=${error} />` : !answer && html`<${Loading} />`}
    ${answer && doors.length === 0 && html`<${Untested} />`}
    <ul class="cards">${doors.map(door => html`<${Door} key=${door.id} ...${door} />`)}</ul>
    ${doors.some(door => sum(door.reports, 'unknown') > 0) && html`<${NotKnown} />`}`;
}

const Untested = () => html`
  <${Empty} icon="doors" title="No door is tested">
    Nobody has looked from outside whether access ends. <code>lapse probe</code> does, every minute.
  <//>`;

function Door({ prober, reports, verdict: [, tone, words] }) {
  const [{ target: door, resource }] = reports;
  const closedMs = longest(reports, 'revoked_ms_max', 'expired_ms_max'), unknown = sum(reports, 'unknown');
  const fault = reports.find(report => report.finding);
  const closed = reports.some(isOpen) ? 'otherwise closed' : 'closed';
  const facts = [`Tested ${count(sum(reports, 'rounds'), 'time')}`, closedMs > 0 && `${closed} within ${duration(closedMs)}`, unknown > 0 && `${unknown} not known`];
  return html`
    <li class="card">
      <div class="access-head"><div><h3>${shown(door)}</h3><span class="soft">${shown(resource)}</span></div><${Badge} tone=${tone}>${words}<//></div>
      <${Day} reports=${reports} />
      <p class="small">${facts.filter(Boolean).join(', ')} <span class="soft">by ${person(prober)}, ${ago(reports[0].time_ms)}</span></p>
      ${fault && html`<p class="failure"><b>${moment(fault.time_ms)}</b> ${shown(fault.finding)}</p>`}
    </li>`;
}

/** The last hour is that before the newest report, unless there should have been another one since. */
function Day({ reports }) {
  const [{ time_ms: newest }] = reports;
  const endMs = now() - newest > SILENT ? now() : newest;
  const hours = Array.from({ length: HOURS }, (_, i) => {
    const states = reports.filter(report => Math.round((endMs - report.time_ms) / HOUR) === HOURS - 1 - i).map(stateOf);
    return ['open', 'unknown', 'fine'].find(state => states.includes(state)) ?? 'untested';
  });
  const hoursOf = state => hours.filter(each => each === state).length;
  const said = Object.keys(WORDS).filter(hoursOf).map(state => `${WORDS[state]} in ${count(hoursOf(state), 'hour')}`);
  return html`
    <div class="day" role="img" aria-label=${`The last 24 hours: ${list(said)}`}>
      ${hours.map((state, i) => html`<span class=${state} title=${`${moment(endMs - (HOURS - i) * HOUR)}: ${plain(WORDS[state])}`} />`)}
    </div>`;
}

const NotKnown = () => html`
  <section>
    <h2>What “not known” means</h2>
    <p>The probe got no grant, the door didn't answer, or something else than Lapse refused. So nobody knows whether access had ended there.
      The log of the probe says which it was. To try it at once, on the probe's machine:</p>
    <${Command} text="lapse probe --config /etc/lapse/probe.conf --once" />
  </section>`;
