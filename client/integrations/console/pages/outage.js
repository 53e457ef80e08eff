// Detects within two seconds that the cluster is unavailable, and shows a banner with the unreachable nodes and what still works.
//
//   each visible tab --a read that needs a quorum, twice a second--> response in time: no outage
//                                                                '-> late: queries each node separately --> `outage`
//
// The event stream cannot detect an outage, because it is just silent after a lost quorum, a frozen host or a network partition.

import { html } from './preact.js';
import { callNode, hasQuorum, outage } from './api.js';
import { reloadAll } from './live.js';
import { useValue } from './observable.js';
import { IN, hasRole, info, problem, state } from './session.js';
import { list, plain } from './text.js';
import { moment, now, pause } from './time.js';

// The banner appears after at most EACH_MS + LATE_MS + NODE_MS, unless responses are usually slow.
const EACH_MS = 500,
  LATE_MS = 400,
  NODE_MS = 700,
  USUAL_MS_MAX = 1000;

export const endpoints = () =>
  info
    .get()
    .endpoints.split(',')
    .map(endpoint => endpoint.trim());

/**
 * Returns {kind, away, endpoint}. `kind` is "console" or "nodes" if the console or all nodes do not respond, "quorum" if too few voters
 * respond, and otherwise "leader". `away` lists the voters that do not respond. `endpoint` is the most up-to-date node, if any responds.
 */
async function diagnose(timeoutMs) {
  const named = endpoints();
  const results = await Promise.allSettled(
    named.map(async endpoint => ({ endpoint, ...(await callNode(endpoint, 'Cluster/Status', { timeoutMs })) })),
  );
  const responses = results
    .filter(each => each.value)
    .map(each => each.value)
    .sort((a, b) => (b.revision ?? 0) - (a.revision ?? 0));
  if (responses.length === 0)
    return { kind: results.every(each => each.reason.isOfConsole) ? 'console' : 'nodes', away: [] };
  const [{ nodes = [], endpoint }] = responses;
  // If the profile does not list all nodes, rely on what a responding node reports about the others.
  const isHere = node =>
    responses.some(response => response.node_id === node.id) ||
    (named.length < nodes.length && node.link === 'connected');
  const voters = nodes.filter(node => node.role === 'voter'),
    away = voters.filter(node => !isHere(node));
  return { kind: away.length > 0 && away.length >= voters.length / 2 ? 'quorum' : 'leader', away, endpoint };
}

/** Sends one quorum check, and diagnoses the outage for as long as the response is late. Returns whether a quorum responded. */
async function checkQuorum(usualMs) {
  let hasResponded;
  const pending = hasQuorum().then(response => {
    hasResponded = response;
  });
  await Promise.race([pending, pause(Math.max(LATE_MS, 1.5 * usualMs))]);
  while (!hasResponded) {
    const found = await Promise.race([
      diagnose(Math.max(NODE_MS, 1.5 * usualMs)),
      pending.then(() => hasResponded || new Promise(() => {})),
    ]);
    if (hasResponded) break;
    const before = outage.get();
    outage.set({ ...found, sinceMs: before?.sinceMs ?? now() });
    // Reload the data, because a node can serve reads again.
    if (before && !before.endpoint && found.endpoint) reloadAll();
    if (hasResponded === false) return false;
    await Promise.race([pending, pause(EACH_MS)]);
  }
  return true;
}

export async function begin() {
  let usualMs = 0; // The slowest recent response time, so that a distant or busy cluster is not reported as unavailable.
  for (; ; await pause(EACH_MS)) {
    const isRefused =
      ['unauthenticated', 'permission_denied'].includes(problem.get()?.code) || info.get()?.roles?.length === 0;
    if (isRefused) outage.set(null);
    if (document.hidden || state.get() !== IN || !info.get() || isRefused) continue;
    const began = performance.now();
    if (!(await checkQuorum(usualMs))) continue;
    // The response that ends an outage is unusually slow, so it does not count towards the usual response time.
    const tookMs = performance.now() - began;
    usualMs = Math.min(Math.max(outage.get() ? Math.min(tookMs, LATE_MS) : tookMs, usualMs * 0.7), USUAL_MS_MAX);
    if (!outage.get()) continue;
    outage.set(null);
    // Reload everything, because data that was read during the outage came from a single node and may be stale.
    reloadAll();
  }
}

// --- The banner ------------------------------------------------------------------------------------------------------

const nodesOf = away =>
  `${away.length === 1 ? 'node' : 'nodes'} ${list(away.map(node => `${node.id} (${plain(node.address)})`))}`;
const describeUnreachable = away => `${nodesOf(away)} ${away.length === 1 ? 'is' : 'are'} unreachable`;

const STOPPED = 'Nothing can be requested, approved or revoked.';
const FAILS_CLOSED = 'Grants still expire on time, and enforcement points deny all access within seconds.';
const READS = 'You can still read the data of one node, which may be stale.',
  OLD = 'This page shows the last data that it received.';

/** Each returns [headline, explanation]. A failed node and a partition look the same, so only "quorum" mentions enforcement points. */
const MESSAGES = {
  quorum: ({ away }) => [`No quorum: ${describeUnreachable(away)}`, `${STOPPED} ${FAILS_CLOSED} ${READS}`],
  leader: ({ away }) => [
    `The cluster is unavailable${away.length > 0 ? `: ${describeUnreachable(away)}` : ''}`,
    `Most nodes respond, so they may be electing a leader or may be unable to reach each other. ${STOPPED} Grants still expire on time. ${READS}`,
  ],
  nodes: () => [
    `No node is responding: ${plain(endpoints().join(', '))}`,
    `The nodes are down, or the console cannot reach them. ${STOPPED} Grants still expire on time. ${OLD}`,
  ],
  console: () => [
    'The console is not responding',
    `The console has exited, or your network is down. The cluster may be healthy. ${OLD}`,
  ],
};

export function Outage() {
  const found = useValue(outage),
    me = useValue(info);
  if (!found) return null;
  const [headline, meaning] = MESSAGES[found.kind](found);
  const next =
    found.kind === 'console'
      ? !me.can_log_out && html`Restart the console: <code>lapse console</code>`
      : hasRole(me, 'operator')
        ? html`To diagnose the outage, run <code>lapse cluster status --stale</code>`
        : 'If this persists, contact an operator.';
  return html`
    <div class="outage" role="alert">
      <p><b>${headline}</b> <span>since ${moment(found.sinceMs)}</span></p>
      <p>${meaning} ${next}</p>
    </div>`;
}
