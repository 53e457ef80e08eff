// The cluster: whether all is well, in words; its nodes, the enforcement points, and how long revocations take.

import { html, useEffect, useState } from './preact.js';
import { callNode, outage } from './api.js';
import { useAnswer } from './data.js';
import { probeAlarms, useProbeResults } from './doors.js';
import { exposureAlarms, useExposures } from './exposures.js';
import { useValue } from './observable.js';
import { endpoints } from './outage.js';
import { Power, termAlarms, useTerms } from './power.js';
import { count, list, plain, prose, shown } from './text.js';
import { date, duration, moment, now } from './time.js';
import { Badge, Facts, Failure, Icon, Loading, PageHead, useFirst } from './ui.js';

const STATUS_EACH_MS = 3000, LATENCY_EACH_MS = 60_000, HOUR = 3600_000, SOON = 14 * 24 * HOUR;
const OUT = 'The cluster doesn\'t answer. What stands here may be out of date.';
const LATELY = { filter: { types: [17] }, descending: true, page_size: 1000 }; // lapse.v1.EVENT_BARRIER_COMPLETED
const POINTS = ['EVENT_POINT_REGISTERED', 'EVENT_POINT_FENCED', 'EVENT_POINT_ENDED', 'EVENT_SESSION_STARTED', 'EVENT_SESSION_ENDED', 'EVENT_EXPOSURE_RESOLVED'];

export function Cluster() {
  const { answer: status, error } = useAnswer('Cluster/Status', {}, { eachMs: STATUS_EACH_MS });
  const { answer } = useAnswer('Enforcement/ListPoints', {}, { list: 'points', after: POINTS, eachMs: 10 * STATUS_EACH_MS });
  const each = useEachNode();
  const exposures = useExposures(), probes = useProbeResults();
  const terms = useTerms(), out = useValue(outage);
  if (!status) return html`<${PageHead} title="Cluster" />${error ? html`<${Failure} error=${error} />` : html`<${Loading} />`}`;
  const points = answer?.points ?? [], silence = error ? [`The cluster doesn't answer: ${plain(error.message)}`] : [];
  const alarms = out ? [OUT] : [...silence, ...exposureAlarms(exposures), ...probeAlarms(probes), ...alarmsOf(status, each)];
  return html`
    <${PageHead} title="Cluster" lead=${plain(status.cluster)} />
    <${Alarms} of=${[...alarms, ...termAlarms(terms)]} isComplete=${Boolean(exposures.answer && probes.answer)} />
    <${Figures} status=${status} points=${points} />
    <${Nodes} status=${status} each=${out ? {} : each} out=${out} />
    ${answer && html`<${Points} points=${points} />`}
    <${Power} terms=${terms} />`;
}

/** Calls `ask` now and every `ms` in which somebody looks, until the component is gone. */
function useEvery(ms, ask) {
  useEffect(() => {
    const abort = new AbortController();
    ask(abort.signal);
    const timer = setInterval(() => document.hidden || ask(abort.signal), ms);
    return () => { clearInterval(timer); abort.abort(); };
  }, []);
}

/** What each node says of itself, by its id: its log and its disk. Those that don't answer are left out. */
function useEachNode() {
  const [each, setEach] = useState({});
  useEvery(STATUS_EACH_MS, async signal => {
    if (outage.get()) return; // they are asked already
    const answers = await Promise.all(endpoints().map(endpoint => callNode(endpoint, 'Cluster/Status', { signal }).catch(() => null)));
    if (!signal.aborted) setEach(Object.fromEntries(answers.filter(Boolean).map(answer => [answer.node_id, answer])));
  });
  return each;
}

// ---- Alarms in words

function certificateAlarm(whose, endsMs) {
  if (!endsMs || endsMs - now() > SOON) return [];
  const when = endsMs < now() ? `ended ${moment(endsMs)}` : `ends in ${duration(endsMs - now())}`;
  return [`${whose} certificate ${when}: renew it.`];
}

function timeAlarms({ cluster_time: time, epoch_start: start }) {
  const inDoubt = 'The cluster doesn\'t know what time it is, so nobody is let in: see to the nodes\' clocks, or run `lapse cluster set-time`.';
  const closed = 'The cluster was restored, and serves operators only, until `lapse cluster open`.';
  return [...(time?.unverified ? [inDoubt] : []), ...(start && !start.opened_ms ? [closed] : [])];
}

function nodeAlarms({ nodes, leader_id: leader, warnings }, each) {
  const lost = nodes.filter(node => node.link === 'unreachable'), voters = nodes.filter(node => node.role === 'voter').length;
  const left = voters - lost.filter(node => node.role === 'voter').length;
  const advice = left - 1 > voters / 2 ? 'The others do without it.' : left > voters / 2 ? 'The loss of another one would stop the cluster.' : 'Start it again.';
  const full = Object.values(each).filter(node => node.disk_is_low);
  const isAsked = Object.keys(each).length > 0; // one has answered, so all others have been asked
  const silent = nodes.filter(node => isAsked && node.link !== 'unreachable' && !each[node.id]);
  return [
    ...(leader ? [] : ['No node leads: nobody gets access, and nothing can be revoked. See whether a majority of the nodes runs.']),
    ...(warnings ?? []).map(warning => `${warning[0].toUpperCase()}${warning.slice(1)}.`),
    ...lost.map(node => `Node ${node.id} is not reached. ${advice}`),
    ...full.map(node => `The disk of node ${node.node_id} is nearly full. Make room there.`),
    ...silent.map(node => `Whether the disk of node ${node.id} is full is not known here: name all nodes in the profile's endpoints.`),
  ];
}

/** What somebody should know, the worst first. */
function alarmsOf(status, each) {
  const versions = new Set(status.nodes.map(node => node.version).filter(Boolean));
  return [
    ...nodeAlarms(status, each),
    ...timeAlarms(status),
    ...status.nodes.flatMap(node => certificateAlarm(`Node ${node.id}'s`, node.certificate_expires_ms)),
    ...certificateAlarm('The authority\'s', status.ca_expires_ms),
    ...(status.certificates ?? []).flatMap(({ name, expires_ms }) => certificateAlarm(`The offline operator ${plain(name)}'s`, expires_ms)),
    ...(versions.size > 1 ? ['The nodes run different versions: finish the upgrade.'] : []),
  ];
}

/** `isComplete`: the exposures and the probe results have arrived. Until then, an empty list of alarms proves nothing. */
function Alarms({ of: alarms, isComplete }) {
  if (alarms.length > 0) return html`<div role="status"><ul class="alarms">${alarms.map(alarm => html`<li key=${alarm}>${prose(alarm)}</li>`)}</ul></div>`;
  if (!isComplete) return html`<p class="soft" role="status">Checking exposures and probes …</p>`;
  return html`<p class="well" role="status"><${Icon} name="check" />All is well</p>`;
}

// ---- Figures

const Figure = ({ value, children }) => html`<div><dt>${children}</dt><dd>${value}</dd></div>`;

function Figures({ status, points }) {
  const sessions = points.reduce((sum, point) => sum + (point.sessions ?? 0), 0);
  return html`
    <dl class="figures">
      <${Figure} value=${(status.live_grants ?? 0).toLocaleString('en')}>grants in force or asked for<//>
      <${Figure} value=${sessions.toLocaleString('en')}>open connections<//>
      <${Latency} />
    </dl>`;
}

/** How long revocations took in the last hour: the newest of them, by the records of their last confirmation. */
function Latency() {
  const { answer } = useAnswer('Audit/Query', LATELY, { eachMs: LATENCY_EACH_MS });
  const isLate = ({ barrier }) => barrier.done_ms > now() - HOUR;
  const confirmed = (answer?.records ?? []).map(record => record.readable).filter(isLate);
  const took = confirmed.map(({ barrier }) => barrier.done_ms - barrier.time_ms).sort((a, b) => a - b);
  if (took.length === 0) return html`<${Figure} value="–">no revocation in the last hour<//>`;
  return html`
    <${Figure} value="${took[Math.floor((took.length - 1) / 2)]} ms">
      until each point had confirmed a revocation or its lease had expired, median of the last hour; ${took.at(-1)} ms at most
    <//>`;
}

// ---- Nodes and points

const Dot = ({ isWell }) => html`<span class="dot ${isWell ? '' : 'open'}"></span>`;

/** How much of the log a node has still to apply. */
function lagOf(node, each) {
  const furthest = Math.max(...Object.values(each).map(other => other.commit_index ?? 0));
  const entries = furthest - (node.applied_index ?? 0);
  return entries <= 0 ? 'none' : count(entries, 'entry', 'entries');
}

const spaceOf = bytes => (bytes >= 1e9 ? `${Math.round(bytes / 1e9).toLocaleString('en')} GB free` : `${Math.round(bytes / 1e6)} MB free`);

const Nodes = ({ status, each, out }) => html`
  <section>
    <h2>Nodes</h2>
    <ul class="tiles">${status.nodes.map(node => html`
      <${Node} key=${node.id} node=${node} each=${each} out=${out} isLeader=${!out && node.id === status.leader_id}
        isPreferred=${status.preference?.nodes?.some(({ id }) => id === node.id)} />`)}</ul>
  </section>`;

/** `node`: as another one sees it; `each`: what all say themselves; `out`: the outage, which knows better. */
function Node({ node, each, out, isLeader, isPreferred }) {
  const own = each[node.id];
  const isReached = node.link !== 'unreachable' && (!out || (out.endpoint && !out.away.some(away => away.id === node.id)));
  const facts = [
    ['Link', html`<${Dot} isWell=${isReached} />${!isReached ? 'Not reached' : out ? 'Answers' : 'Connected'}`],
    ['Lag', own && lagOf(own, each)],
    ['Disk', own?.disk_free_bytes && spaceOf(own.disk_free_bytes)],
    ['Role', node.role !== 'voter' && node.role],
    ['Address', plain(node.address)],
    ['Version', node.version],
    ['Certificate', node.certificate_expires_ms && `until ${date(node.certificate_expires_ms)}`],
  ];
  return html`
    <li class="card"><h3>Node ${node.id} ${isLeader && html`<${Badge} tone="accent">Leader<//>`} ${isPreferred && html`<${Badge}>Preferred<//>`}</h3><${Facts} of=${facts} /></li>`;
}

/** [[scope, points]] of all that guard the same. */
function byScope(points) {
  const scopes = new Map();
  for (const point of points) {
    const scope = list((point.scope ?? []).map(plain));
    scopes.set(scope, [...scopes.get(scope) ?? [], point]);
  }
  return [...scopes].sort(([a], [b]) => (a < b ? -1 : 1));
}

function Points({ points }) {
  const [first, more] = useFirst(points, 'enforcement point');
  return html`
    <section>
      <h2>Enforcement points</h2>
      ${points.length === 0 && html`<p class="soft">None is registered: grants are decided, and nobody enforces them.</p>`}
      ${byScope(first).map(([scope, members]) => html`
        <h3 class="scope">${scope}</h3>
        <ul class="rows">${members.map(point => html`<${Point} key=${point.instance} point=${point} />`)}</ul>`)}
      ${more}
    </section>`;
}

const Point = ({ point }) => html`
  <li>
    <span class="row-main"><${Dot} isWell=${!point.absent_since_ms} /><b>${shown(point.id)}</b></span>
    <span class="soft">${count(point.sessions ?? 0, 'open connection')}</span>
    <span class="soft">${point.absent_since_ms ? `absent since ${moment(point.absent_since_ms)}` : `since ${moment(point.registered_ms)}`}</span>
  </li>`;
