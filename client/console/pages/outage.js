// Finds out within two seconds that the cluster decides nothing, and says so: who is away, and what still works.
//
//   each tab that is looked at --a read that needs a quorum, twice a second--> answered: all is well
//                                                                          '-> late: asks each node by itself --> `outage`
//
// The stream of events can't tell: a node without a quorum, a machine that stands still and a cut cable are all just silent.

import { html } from './preact.js';
import { callNode, hasQuorum, outage } from './api.js';
import { askAnew } from './live.js';
import { useValue } from './observable.js';
import { IN, hasRole, info, problem, state } from './session.js';
import { list, plain } from './text.js';
import { moment, now, pause } from './time.js';

// The banner is there after EACH_MS + LATE_MS + NODE_MS at the latest, unless answers usually take long here.
const EACH_MS = 500, LATE_MS = 400, NODE_MS = 700, USUAL_MS_MAX = 1000;

export const endpoints = () => info.get().endpoints.split(',').map(endpoint => endpoint.trim());

/**
 * {kind, away, endpoint}. `kind`: "console" or "nodes": none of them answers; "quorum": too few voters do; "leader": enough do.
 * `away`: voters that don't answer. `endpoint`: of the node that knows most, if one answers.
 */
async function diagnose(timeoutMs) {
  const named = endpoints();
  const asked = await Promise.allSettled(named.map(async endpoint => ({ endpoint, ...await callNode(endpoint, 'Cluster/Status', { timeoutMs }) })));
  const answers = asked.filter(each => each.value).map(each => each.value).sort((a, b) => (b.revision ?? 0) - (a.revision ?? 0));
  if (answers.length === 0) return { kind: asked.every(each => each.reason.isOfConsole) ? 'console' : 'nodes', away: [] };
  const [{ nodes = [], endpoint }] = answers;
  // Where the profile doesn't name all nodes, the word of one that answers has to do for the others.
  const isHere = node => answers.some(answer => answer.node_id === node.id) || (named.length < nodes.length && node.link === 'connected');
  const voters = nodes.filter(node => node.role === 'voter'), away = voters.filter(node => !isHere(node));
  return { kind: away.length > 0 && away.length >= voters.length / 2 ? 'quorum' : 'leader', away, endpoint };
}

/** One question for a quorum. For as long as it is late, asks why. Returns whether it was answered. */
async function pulse(usualMs) {
  let isAnswered;
  const asked = hasQuorum().then(answer => { isAnswered = answer; });
  await Promise.race([asked, pause(Math.max(LATE_MS, 1.5 * usualMs))]);
  while (!isAnswered) {
    const found = await Promise.race([diagnose(Math.max(NODE_MS, 1.5 * usualMs)), asked.then(() => isAnswered || new Promise(() => {}))]);
    if (isAnswered) break;
    const before = outage.get();
    outage.set({ ...found, sinceMs: before?.sinceMs ?? now() });
    if (before && !before.endpoint && found.endpoint) askAnew(); // there is something to read again
    if (isAnswered === false) return false;
    await Promise.race([asked, pause(EACH_MS)]);
  }
  return true;
}

export async function begin() {
  let usualMs = 0; // the slowest answer of late: a far or busy cluster isn't a silent one
  for (;; await pause(EACH_MS)) {
    const isRefused = problem.get()?.code === 'unauthenticated' || info.get()?.roles?.length === 0;
    if (isRefused) outage.set(null);
    if (document.hidden || state.get() !== IN || !info.get() || isRefused) continue;
    const began = performance.now();
    if (!await pulse(usualMs)) continue;
    const tookMs = performance.now() - began; // what ends an outage says little about the usual
    usualMs = Math.min(Math.max(outage.get() ? Math.min(tookMs, LATE_MS) : tookMs, usualMs * 0.7), USUAL_MS_MAX);
    if (!outage.get()) continue;
    outage.set(null);
    askAnew(); // what was read meanwhile was one node's word
  }
}

// ---- The banner

const nodesOf = away => `${away.length === 1 ? 'node' : 'nodes'} ${list(away.map(node => `${node.id} (${plain(node.address)})`))}`;
const areAway = away => `${nodesOf(away)} ${away.length === 1 ? 'is' : 'are'} away`;

const STOPPED = 'Nothing can be requested, approved or revoked.';
const FAILS_CLOSED = 'Grants still end on time, and enforcement points deny everybody within seconds.';
const READS = 'You can still read what one node knows.', OLD = 'This page shows the last that it heard.';

/** [headline, what it means]. From here nobody can tell a dead node from a cut cable, so only "quorum" speaks of enforcement points. */
const WORDS = {
  quorum: ({ away }) => [`No quorum: ${areAway(away)}`, `${STOPPED} ${FAILS_CLOSED} ${READS}`],
  leader: ({ away }) => [`The cluster decides nothing${away.length > 0 ? `: ${areAway(away)}` : ''}`,
    `Most nodes answer, so they may be electing a leader, or can't reach each other. ${STOPPED} Grants still end on time. ${READS}`],
  nodes: () => [`No node answers: ${plain(endpoints().join(', '))}`,
    `The nodes are down, or the network between the console and them. ${STOPPED} Grants still end on time. ${OLD}`],
  console: () => ['The console doesn\'t answer', `It has ended, or your network is down. The cluster may be well. ${OLD}`],
};

export function Outage() {
  const found = useValue(outage), me = useValue(info);
  if (!found) return null;
  const [headline, meaning] = WORDS[found.kind](found);
  const next = found.kind === 'console' ? !me.can_log_out && html`Start it again: <code>lapse console</code>`
    : hasRole(me, 'operator') ? html`Begin with <code>lapse cluster status --stale</code>` : 'If it lasts, tell an operator.';
  return html`
    <div class="outage" role="alert">
      <p><b>${headline}</b> <span>since ${moment(found.sinceMs)}</span></p>
      <p>${meaning} ${next}</p>
    </div>`;
}
