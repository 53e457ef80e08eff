// The Cluster page: findings, nodes, enforcement points and revocation latency. The nodes determine the findings (lapse.v1.Finding).

import { html, useEffect, useState } from './preact.js';
import { callNode, outage } from './api.js';
import { useQuery } from './data.js';
import { useValue } from './observable.js';
import { endpoints } from './outage.js';
import { AdminRoles, useRoleExpiries } from './admin_roles.js';
import { count, list, plain, prose, shown } from './text.js';
import { date, duration, moment, now } from './time.js';
import { Badge, Facts, Failure, Icon, Loading, PageHead, useFirst } from './ui.js';

const STATUS_EACH_MS = 3000,
  LATENCY_EACH_MS = 60_000,
  HOUR = 3600_000;
const OUT = 'The cluster is unavailable. The data on this page may be out of date.';
const RECENT_BARRIERS = { filter: { types: [17] }, descending: true, page_size: 1000 }; // lapse.v1.EVENT_BARRIER_COMPLETED
const POINTS = [
  'EVENT_POINT_REGISTERED',
  'EVENT_POINT_ACTIVATED',
  'EVENT_POINT_FENCED',
  'EVENT_POINT_ENDED',
  'EVENT_SESSION_STARTED',
  'EVENT_SESSION_ENDED',
  'EVENT_EXPOSURE_OPENED',
  'EVENT_EXPOSURE_RESOLVED',
];

export function Cluster() {
  const { response: first, error } = useQuery('Cluster/Status', {}, { eachMs: STATUS_EACH_MS });
  const { response, error: pointsError } = useQuery(
    'Enforcement/ListPoints',
    {},
    { list: 'points', after: POINTS, eachMs: STATUS_EACH_MS },
  );
  const polled = useEachNode(),
    each = polled ?? {};
  const expiries = useRoleExpiries(),
    out = useValue(outage);
  // A node without a quorum observes the healthy nodes as faulty, so its view must wait for the poll of all nodes.
  if (!first || (!polled && !out && !hasQuorum(first)))
    return html`<${PageHead} title="Cluster" />${error ? html`<${Failure} error=${error} />` : html`<${Loading} />`}`;
  const responses = out
    ? [first]
    : Object.values({ ...each, [first.node_id]: first }).filter(
        other => other.cluster === first.cluster && other.epoch === first.epoch,
      );
  const [status] = responses.sort(byView);
  const points = response?.points ?? [];
  const warnings = [
    ...(error ? [`The cluster status could not be read: ${plain(error.message)}`] : []),
    ...unreadNodeAlarms(status, each),
  ];
  const findings = out
    ? [asWarning(OUT)]
    : [
        ...findingsOf(withOwnFindings(status, responses)),
        ...warnings.map(asWarning),
        ...(isConfirmedLeader(status) ? [] : [localView(status)]),
      ];
  return html`
    <${PageHead} title="Cluster" lead=${plain(status.cluster)} />
    <${Findings} of=${findings} />
    <${Figures} status=${status} points=${points} />
    <${Nodes} status=${status} each=${out ? {} : each} out=${out} />
    ${response && html`<${Points} points=${points} isStale=${Boolean(out || pointsError)} />`}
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

/** Returns the status that each node reports about its own log and disk, by node ID. Nodes that do not respond are omitted. Returns null before the first poll completes. */
function useEachNode() {
  const [each, setEach] = useState(null);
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

// --- The selection of a view, which follows the rules of client/cli/cluster_view.h -----------------------------------

const MINORITY_REMEDY =
  "The other nodes have a quorum. Restore this node's connections: docs/operations/alerts.md#lapsenodenotready";
const hasQuorum = status => Boolean(status.leader_id) && !status.verdict?.startsWith('unavailable:');
const isConfirmedLeader = status => hasQuorum(status) && status.leader_id === status.node_id;
const countReached = ({ nodes = [] }) => nodes.filter(node => node.role === 'voter' && isResponding(node)).length;

/** Sorts the status that describes the cluster best first. */
const byView = (a, b) =>
  hasQuorum(b) - hasQuorum(a) ||
  (hasQuorum(a) && b.term - a.term) ||
  isConfirmedLeader(b) - isConfirmedLeader(a) ||
  countReached(b) - countReached(a) ||
  a.node_id - b.node_id;

const localView = status => ({
  severity: 'notice',
  text: `No leader with a quorum has responded, so this is only the view of node ${status.node_id}, and the state of any node that it cannot reach is unknown.`,
});

/** Returns `status` with the findings that the members that it cannot reach report about themselves. */
function withOwnFindings(status, responses) {
  const { findings = [], nodes } = status;
  const own = responses
    .filter(other => nodes.some(node => node.id === other.node_id && !isResponding(node)))
    .flatMap(other => (other.findings ?? []).filter(finding => finding.culprit === `node ${other.node_id}`))
    .filter(({ name, culprit }) => !findings.some(known => known.name === name && known.culprit === culprit))
    .map(finding =>
      finding.name === 'no_quorum' && hasQuorum(status) ? { ...finding, remedy: MINORITY_REMEDY } : finding,
    );
  return { ...status, findings: [...findings, ...own] };
}

// --- Findings --------------------------------------------------------------------------------------------------------

const SEVERITIES = { critical: 'Critical', warning: 'Warning', notice: 'Notice' };
const toSentence = text => `${text[0].toUpperCase()}${text.slice(1)}.`;
const asWarning = text => ({ severity: 'warning', text });
const isResponding = node => node.link !== 'unreachable' && node.condition !== 'unresponsive';

/** Returns the findings as [{severity, text, remedy}]. */
const findingsOf = ({ findings = [] }) => findings.map(finding => ({ ...finding, text: toSentence(finding.summary) }));

/** Returns a warning for each running node that this console cannot query. */
function unreadNodeAlarms({ nodes }, each) {
  const hasPolled = Object.keys(each).length > 0; // All nodes are polled together, so one response means that the poll is complete.
  return nodes
    .filter(node => hasPolled && isResponding(node) && !each[node.id])
    .map(node => `The disk usage of node ${node.id} is unknown. List all nodes in the profile's endpoints.`);
}

function Findings({ of: findings }) {
  const problems = findings.filter(finding => finding.severity !== 'notice'),
    notices = findings.filter(finding => finding.severity === 'notice');
  return html`
    <div role="status">
      ${
        problems.length === 0 &&
        html`<p class="well"><${Icon} name="check" />All is well${notices.length > 0 && `, with ${count(notices.length, 'notice')}`}</p>`
      }
      ${findings.length > 0 && html`<ul class="alarms">${[...problems, ...notices].map(finding => html`<${Finding} ...${finding} />`)}</ul>`}
    </div>`;
}

const Finding = ({ severity, text, remedy }) => html`
  <li class=${severity === 'notice' ? 'notice' : ''}>
    <b>${SEVERITIES[severity] ?? plain(severity)}:</b> ${prose(text)}
    ${remedy && html`<p class="small">${prose(remedy)}</p>`}
  </li>`;

// --- Figures ---------------------------------------------------------------------------------------------------------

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
  const { response } = useQuery('Audit/Query', RECENT_BARRIERS, {
    list: 'records',
    most: RECENT_BARRIERS.page_size,
    eachMs: LATENCY_EACH_MS,
  });
  const isRecent = ({ barrier }) => barrier.done_ms > now() - HOUR;
  const confirmed = (response?.records ?? []).map(record => record.readable).filter(isRecent);
  const took = confirmed.map(({ barrier }) => barrier.done_ms - barrier.time_ms).sort((a, b) => a - b);
  if (took.length === 0) return html`<${Figure} value="–">no revocation in the last hour<//>`;
  return html`
    <${Figure} value="${took[Math.floor((took.length - 1) / 2)]} ms">
      median revocation latency in the last hour, until each point confirmed or its lease expired (maximum: ${took.at(-1)} ms)
    <//>`;
}

// --- Nodes and points ------------------------------------------------------------------------------------------------

const Dot = ({ isHealthy }) => html`<span class="dot ${isHealthy ? '' : 'open'}"></span>`;

const latencyOf = us => `${(us / 1000).toFixed(us < 10_000 ? 2 : 0)} ms`;

/** Returns a node's measurements as facts, if it has reported any. */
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

const isServing = point => point.state === 'connected' && !point.problem && !point.fenced;

/** `isStale`: the list could not be refreshed, so its states are unknown. Points that do not serve are never omitted for others. */
function Points({ points, isStale }) {
  const [first, more] = useFirst(
    [...points].sort((a, b) => isServing(a) - isServing(b)),
    'enforcement point',
  );
  return html`
    <section>
      <h2>Enforcement points</h2>
      ${points.length === 0 && html`<p class="soft">No enforcement point is registered, so grants are not enforced.</p>`}
      ${byScope(first).map(
        ([scope, members]) => html`
        <h3 class="scope">${scope}</h3>
        <ul class="rows points">${members.map(point => html`<${Point} key=${point.instance} point=${point} isStale=${isStale} />`)}</ul>`,
      )}
      ${more}
    </section>`;
}

function describeState({ absent_since_ms: absentMs, fenced, state, synchronizing, problem }) {
  if (absentMs) return `absent since ${moment(absentMs)}`;
  if (fenced) return 'fenced';
  if (state === 'connected' && problem) return 'cannot serve';
  return plain(state ?? (synchronizing ? 'synchronizing' : 'unknown'));
}

function Point({ point, isStale }) {
  const isHealthy = !isStale && isServing(point);
  const facts = [
    count(point.sessions ?? 0, 'open connection'),
    point.node_id && `node ${point.node_id}`,
    point.last_contact_ms && `last contact ${duration(Math.max(now() - point.last_contact_ms, 0))} ago`,
  ];
  return html`
    <li>
      <span class="row-main"><${Dot} isHealthy=${isHealthy} /><b>${shown(point.id)}</b></span>
      <${Badge} tone=${isHealthy ? 'plain' : 'open'}>${isStale ? 'unknown' : describeState(point)}<//>
      ${point.observed && html`<${Badge} tone="open">${point.observes ? 'observes' : 'proxy observes'}<//>`}
      <span class="soft">${facts.filter(Boolean).join(', ')}</span>
      ${point.observed && html`<p class="small">No grant is needed for ${shown(point.observed)}.</p>`}
      ${point.state === 'connected' && point.problem && html`<p class="small">${shown(point.problem)}</p>`}
    </li>`;
}
