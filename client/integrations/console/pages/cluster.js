// The Cluster page: health warnings, nodes, enforcement points and revocation latency.

import { html, useEffect, useState } from './preact.js';
import { callNode, outage } from './api.js';
import { useQuery } from './data.js';
import { probeAlarms, useProbeResults } from './probes.js';
import { exposureAlarms, useExposures } from './exposures.js';
import { useValue } from './observable.js';
import { endpoints } from './outage.js';
import { AdminRoles, roleExpiryAlarms, useRoleExpiries } from './admin_roles.js';
import { count, list, plain, prose, shown } from './text.js';
import { date, duration, moment, now } from './time.js';
import { Badge, Facts, Failure, Icon, Loading, PageHead, useFirst } from './ui.js';

const STATUS_EACH_MS = 3000,
  LATENCY_EACH_MS = 60_000,
  HOUR = 3600_000,
  SOON = 14 * 24 * HOUR;
const OUT = 'The cluster is unavailable. The data on this page may be out of date.';
const RECENT_BARRIERS = { filter: { types: [17] }, descending: true, page_size: 1000 }; // lapse.v1.EVENT_BARRIER_COMPLETED
const POINTS = [
  'EVENT_POINT_REGISTERED',
  'EVENT_POINT_ACTIVATED',
  'EVENT_POINT_FENCED',
  'EVENT_POINT_ENDED',
  'EVENT_SESSION_STARTED',
  'EVENT_SESSION_ENDED',
  'EVENT_EXPOSURE_RESOLVED',
];

export function Cluster() {
  const { response: status, error } = useQuery('Cluster/Status', {}, { eachMs: STATUS_EACH_MS });
  const { response } = useQuery(
    'Enforcement/ListPoints',
    {},
    { list: 'points', after: POINTS, eachMs: 10 * STATUS_EACH_MS },
  );
  const each = useEachNode();
  const exposures = useExposures(),
    probes = useProbeResults();
  const expiries = useRoleExpiries(),
    out = useValue(outage);
  if (!status)
    return html`<${PageHead} title="Cluster" />${error ? html`<${Failure} error=${error} />` : html`<${Loading} />`}`;
  const points = response?.points ?? [],
    errors = error ? [`The cluster status could not be read: ${plain(error.message)}`] : [];
  const alarms = out
    ? [OUT]
    : [...errors, ...exposureAlarms(exposures), ...probeAlarms(probes), ...alarmsOf(status, each)];
  return html`
    <${PageHead} title="Cluster" lead=${plain(status.cluster)} />
    <${Alarms} of=${[...alarms, ...roleExpiryAlarms(expiries)]} isComplete=${Boolean(exposures.response && probes.response)} />
    <${Figures} status=${status} points=${points} />
    <${Nodes} status=${status} each=${out ? {} : each} out=${out} />
    ${response && html`<${Points} points=${points} />`}
    <${AdminRoles} expiries=${expiries} />`;
}

/** Calls `poll` now, and then every `ms` while the tab is visible, until the component is unmounted. */
function useEvery(ms, poll) {
  useEffect(() => {
    const abort = new AbortController();
    poll(abort.signal);
    const timer = setInterval(() => document.hidden || poll(abort.signal), ms);
    return () => {
      clearInterval(timer);
      abort.abort();
    };
  }, []);
}

/** Returns the status that each node reports about its own log and disk, by node ID. Nodes that do not respond are omitted. */
function useEachNode() {
  const [each, setEach] = useState({});
  useEvery(STATUS_EACH_MS, async signal => {
    if (outage.get()) return; // During an outage, outage.js is already polling the nodes.
    const responses = await Promise.all(
      endpoints().map(endpoint => callNode(endpoint, 'Cluster/Status', { signal }).catch(() => null)),
    );
    if (!signal.aborted)
      setEach(Object.fromEntries(responses.filter(Boolean).map(response => [response.node_id, response])));
  });
  return each;
}

// ---- Health warnings

function certificateAlarm(owner, expiresMs) {
  if (!expiresMs || expiresMs - now() > SOON) return [];
  const when = expiresMs < now() ? `expired ${moment(expiresMs)}` : `expires in ${duration(expiresMs - now())}`;
  return [`${owner} certificate ${when}. Renew it.`];
}

function timeAlarms({ cluster_time: time, epoch_start: start }) {
  const unverified =
    "Cluster time is unverified, so all access is denied. Fix the nodes' clocks, or run `lapse cluster set-time`.";
  const closed = 'The cluster was restored, and serves only operators until one of them runs `lapse cluster open`.';
  return [...(time?.unverified ? [unverified] : []), ...(start && !start.opened_ms ? [closed] : [])];
}

const toSentence = text => `${text[0].toUpperCase()}${text.slice(1)}.`;
const isResponding = node => node.link !== 'unreachable' && node.condition !== 'unresponsive';

function nodeAlarms({ nodes, leader_id: leader, warnings }, each) {
  const lost = nodes.filter(node => node.link === 'unreachable'),
    voters = nodes.filter(node => node.role === 'voter').length;
  const left = voters - lost.filter(node => node.role === 'voter').length;
  const advice =
    left - 1 > voters / 2
      ? 'The other nodes still have a quorum.'
      : left > voters / 2
        ? 'The cluster loses its quorum if one more voter fails.'
        : 'Restart it.';
  const full = Object.values(each).filter(node => node.disk_is_low);
  const hasPolled = Object.keys(each).length > 0; // All nodes are polled together, so one response means that the poll is complete.
  const silent = nodes.filter(node => hasPolled && isResponding(node) && !each[node.id]);
  const degraded = nodes.filter(node => node.problem && node.link !== 'unreachable');
  const responding = nodes.filter(node => node.role === 'voter' && isResponding(node)).length;
  const electionAdvice =
    responding > voters / 2
      ? 'A majority of the nodes is connected, so check their disks, pauses and round trips below.'
      : 'Check that a majority of the nodes is running.';
  return [
    ...(leader ? [] : [`The cluster has no leader, so access cannot be granted or revoked. ${electionAdvice}`]),
    ...(warnings ?? []).map(toSentence),
    ...lost.map(node => `Node ${node.id} is unreachable. ${advice}`),
    ...degraded.map(node => toSentence(node.problem)),
    ...full.map(node => `The disk of node ${node.node_id} is nearly full. Free disk space on that node.`),
    ...silent.map(node => `The disk usage of node ${node.id} is unknown. List all nodes in the profile's endpoints.`),
  ];
}

/** Returns the health warnings, most severe first. */
function alarmsOf(status, each) {
  const versions = new Set(status.nodes.map(node => node.version).filter(Boolean));
  return [
    ...nodeAlarms(status, each),
    ...timeAlarms(status),
    ...status.nodes.flatMap(node => certificateAlarm(`Node ${node.id}'s`, node.certificate_expires_ms)),
    ...certificateAlarm('The CA', status.ca_expires_ms),
    ...(status.certificates ?? []).flatMap(({ name, expires_ms }) =>
      certificateAlarm(`The offline operator ${plain(name)}'s`, expires_ms),
    ),
    ...(versions.size > 1 ? ['The nodes run different versions. Finish the upgrade.'] : []),
  ];
}

/** `isComplete`: the exposures and the probe results have arrived. Until then, an empty list of alarms proves nothing. */
function Alarms({ of: alarms, isComplete }) {
  if (alarms.length > 0)
    return html`<div role="status"><ul class="alarms">${alarms.map(alarm => html`<li key=${alarm}>${prose(alarm)}</li>`)}</ul></div>`;
  if (!isComplete) return html`<p class="soft" role="status">Checking exposures and probes …</p>`;
  return html`<p class="well" role="status"><${Icon} name="check" />All is well</p>`;
}

// ---- Figures

const Figure = ({ value, children }) => html`<div><dt>${children}</dt><dd>${value}</dd></div>`;

function Figures({ status, points }) {
  const sessions = points.reduce((sum, point) => sum + (point.sessions ?? 0), 0);
  return html`
    <dl class="figures">
      <${Figure} value=${(status.live_grants ?? 0).toLocaleString('en')}>active or requested grants<//>
      <${Figure} value=${sessions.toLocaleString('en')}>open connections<//>
      <${Latency} />
    </dl>`;
}

/** Shows the latency of the latest revocations of the last hour, from their BARRIER_COMPLETED records. */
function Latency() {
  const { response } = useQuery('Audit/Query', RECENT_BARRIERS, { eachMs: LATENCY_EACH_MS });
  const isRecent = ({ barrier }) => barrier.done_ms > now() - HOUR;
  const confirmed = (response?.records ?? []).map(record => record.readable).filter(isRecent);
  const took = confirmed.map(({ barrier }) => barrier.done_ms - barrier.time_ms).sort((a, b) => a - b);
  if (took.length === 0) return html`<${Figure} value="–">no revocation in the last hour<//>`;
  return html`
    <${Figure} value="${took[Math.floor((took.length - 1) / 2)]} ms">
      median revocation latency in the last hour, until each point confirmed or its lease expired (maximum: ${took.at(-1)} ms)
    <//>`;
}

// ---- Nodes and points

const Dot = ({ isHealthy }) => html`<span class="dot ${isHealthy ? '' : 'open'}"></span>`;

const latencyOf = us => `${(us / 1000).toFixed(us < 10_000 ? 2 : 0)} ms`;

/** Returns a node's measurements as facts. A node of 0.5.0 reports none. */
function measurementsOf(node) {
  if (!node.log_index && !node.lag_entries) return [];
  return [
    ['Lag', node.lag_entries ? count(node.lag_entries, 'entry', 'entries') : 'none'],
    ['Disk sync', node.sync_us && latencyOf(node.sync_us)],
    ['Longest pause', `${node.pause_ms ?? 0} ms`],
    ['Round trip', node.round_trip_us && latencyOf(node.round_trip_us)],
  ];
}

const spaceOf = bytes =>
  bytes >= 1e9 ? `${Math.round(bytes / 1e9).toLocaleString('en')} GB free` : `${Math.round(bytes / 1e6)} MB free`;

const Nodes = ({ status, each, out }) => html`
  <section>
    <h2>Nodes</h2>
    <ul class="tiles">${status.nodes.map(
      node => html`
      <${Node} key=${node.id} node=${node} each=${each} out=${out} isLeader=${!out && node.id === status.leader_id}
        isPreferred=${status.preference?.nodes?.some(({ id }) => id === node.id)} />`,
    )}</ul>
  </section>`;

/** `node` is the node as a peer reports it, and `each` has the nodes' own reports. The outage `out` takes precedence over both. */
function Node({ node, each, out, isLeader, isPreferred }) {
  const own = each[node.id];
  const isReached = isResponding(node) && (!out || (out.endpoint && !out.away.some(away => away.id === node.id)));
  const facts = [
    ['Link', html`<${Dot} isHealthy=${isReached} />${!isReached ? 'Unreachable' : out ? 'Responding' : 'Connected'}`],
    ...(out ? [] : measurementsOf(node)),
    ['Disk', own?.disk_free_bytes && spaceOf(own.disk_free_bytes)],
    ['Role', node.role !== 'voter' && node.role],
    ['Address', plain(node.address)],
    ['Version', node.version],
    ['Certificate', node.certificate_expires_ms && `until ${date(node.certificate_expires_ms)}`],
  ];
  return html`
    <li class="card"><h3>Node ${node.id} ${isLeader && html`<${Badge} tone="accent">Leader<//>`} ${isPreferred && html`<${Badge}>Preferred<//>`} ${!out && isReached && node.problem && html`<${Badge} tone="open">Degraded<//>`}</h3><${Facts} of=${facts} /></li>`;
}

/** Groups enforcement points by scope, as [[scope, points]]. */
function byScope(points) {
  const scopes = new Map();
  for (const point of points) {
    const scope = list((point.scope ?? []).map(plain));
    scopes.set(scope, [...(scopes.get(scope) ?? []), point]);
  }
  return [...scopes].sort(([a], [b]) => (a < b ? -1 : 1));
}

function Points({ points }) {
  const [first, more] = useFirst(points, 'enforcement point');
  return html`
    <section>
      <h2>Enforcement points</h2>
      ${points.length === 0 && html`<p class="soft">No enforcement point is registered, so grants are not enforced.</p>`}
      ${byScope(first).map(
        ([scope, members]) => html`
        <h3 class="scope">${scope}</h3>
        <ul class="rows">${members.map(point => html`<${Point} key=${point.instance} point=${point} />`)}</ul>`,
      )}
      ${more}
    </section>`;
}

const Point = ({ point }) => html`
  <li>
    <span class="row-main"><${Dot} isHealthy=${!point.absent_since_ms && !point.synchronizing} /><b>${shown(point.id)}</b></span>
    <span class="soft">${count(point.sessions ?? 0, 'open connection')}</span>
    <span class="soft">${point.absent_since_ms ? `absent since ${moment(point.absent_since_ms)}` : `${point.synchronizing ? 'synchronizing ' : ''}since ${moment(point.registered_ms)}`}</span>
  </li>`;
