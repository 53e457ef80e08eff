// How the end of access reaches the enforcement points, each by its name.
//
// The cluster keeps a receipt of each point, with the time at which it confirmed. So the page asks for them again and again until
// all are there, and shows the cluster's times: they are as exact if the page was slow, opened later, or the leader died meanwhile.

import { html, useEffect, useState } from './preact.js';
import { call, outage } from './api.js';
import { useValue } from './observable.js';
import { count, shown } from './text.js';
import { pause } from './time.js';
import { Badge, Failure, Icon, Loading } from './ui.js';

const AGAIN_MS = 120;
const FEW = 12; // points that can be looked at together: they stay in their places

/** [its word, how several are counted, their number in the barrier]. Only the first is a point's own word that all has ended. */
const LEVELS = {
  RECEIPT_ENFORCED: ['Ended', 'confirmed', 'enforced'],
  RECEIPT_RECEIVED: ['Denies', 'can only deny', 'received'],
  RECEIPT_FAILED: ['Could not end a connection', 'failed', 'failed'],
  RECEIPT_LAPSED: ['Waited out', 'waited out', 'lapsed'],
  RECEIPT_LEFT: ['Had left', 'had left', 'left'],
};

/** The barrier's newest answer, until it is done. */
function useBarrier(question) {
  const [view, setView] = useState({}), isOut = Boolean(useValue(outage));
  useEffect(() => {
    const abort = new AbortController();
    const follow = async () => {
      for (let done = false; !done && !abort.signal.aborted;) {
        const answer = await call('Enforcement/GetBarrier', question, abort);
        setView({ answer });
        done = answer.barrier?.done ?? !answer.barrier;
        await pause(AGAIN_MS);
      }
    };
    follow().catch(error => error.name === 'AbortError' || setView(before => ({ ...before, error })));
    return () => abort.abort();
  }, [JSON.stringify(question), isOut]);
  return view;
}

const milliseconds = ms => (ms < 10_000 ? `${ms.toLocaleString('en')} ms` : `${(ms / 1000).toFixed(1)} s`);
const settled = barrier => Object.values(LEVELS).reduce((sum, [, , name]) => sum + (barrier[name] ?? 0), 0);

/** "2 of 3 enforcement points confirmed, 1 waited out" */
function tally(barrier) {
  const others = Object.values(LEVELS).slice(1).filter(([, , name]) => barrier[name]).map(([, words, name]) => `${barrier[name]} ${words}`);
  return [`${barrier.enforced ?? 0} of ${count(barrier.points, 'enforcement point')} confirmed`, ...others].join(', ');
}

/** `question`: {barrier: ID}, or {grant_id} for the newest revocation of a grant. */
export function Receipts({ question }) {
  const { answer, error } = useBarrier(question);
  if (!answer) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  const { barrier, receipts = [], omitted } = answer;
  if (!barrier?.points) return html`<${Unguarded} isUntracked=${barrier?.untracked} />`;
  if (receipts.length <= FEW) receipts.sort((a, b) => (a.point < b.point ? -1 : 1));
  return html`
    <div class="receipts">
      <${barrier.done ? Done : UnderWay} barrier=${barrier} receipts=${receipts} />
      <progress max=${barrier.points} value=${settled(barrier)} aria-label="Answered or waited out" />
      <ul>${receipts.map(receipt => html`
        <${One} key=${receipt.instance} receipt=${receipt} since=${barrier.time_ms} />`)}</ul>
      ${omitted > 0 && html`<p class="soft">and ${omitted.toLocaleString('en')} more</p>`}
      <${Failure} error=${error} />
    </div>`;
}

const Unguarded = ({ isUntracked }) => html`
  <div class="receipts">
    <h3 role="status">Nobody has confirmed it</h3>
    <p class="soft">The cluster allows it no more. ${isUntracked ? 'Too many revocations were under way to keep the receipts of this one.'
    : 'No enforcement point guards this, so nothing is known of what was open.'}</p>
  </div>`;

const UnderWay = ({ barrier }) => html`
  <h3 role="status">${tally(barrier)}</h3>
  <p class="soft">Access is revoked already. Who doesn't answer is waited out.</p>`;

function Done({ barrier, receipts }) {
  const lastMs = Math.max(barrier.done_ms, ...receipts.map(receipt => receipt.time_ms ?? 0));
  const goesOn = (barrier.not_ended ?? 0) + (barrier.failed ?? 0), hasEnded = goesOn === 0 && !barrier.lapsed;
  return html`
    <h3 role="status">${hasEnded ? 'Access has ended everywhere in' : 'Nobody is let in any more after'} ${milliseconds(lastMs - barrier.time_ms)}</h3>
    <p class="soft">${tally(barrier)}.
      ${barrier.lapsed > 0 && ' A point that was waited out has said nothing: its lease is over, so it denies by itself.'}
      ${goesOn > 0 && html` <b>What was open before may go on at ${count(goesOn, 'point')}.</b>`}</p>`;
}

/** How long a silent point is waited for: then it denies by itself. */
const remaining = leftMs => (leftMs ? `at most ${(leftMs / 1000).toFixed(1)} s more` : 'any moment now');

function One({ receipt, since }) {
  const waits = !LEVELS[receipt.level], [text] = LEVELS[receipt.level] ?? ['Waiting'];
  const tone = receipt.not_ended || receipt.level === 'RECEIPT_FAILED' ? 'open' : receipt.level === 'RECEIPT_ENFORCED' ? 'good' : 'plain';
  return html`
    <li>
      <span class="step-mark ${tone}" aria-hidden="true">${!waits && html`<${Icon} name=${tone === 'good' ? 'check' : 'dash'} />`}</span>
      <b>${shown(receipt.point)}</b>
      <span class="soft">${receipt.reason ? shown(receipt.reason) : receipt.not_ended && 'what was open may go on'}</span>
      <${Badge} tone=${tone}>${text}<//>
      <span class="took">${waits ? remaining(receipt.left_ms) : milliseconds(Math.max(0, receipt.time_ms - since))}</span>
    </li>`;
}
