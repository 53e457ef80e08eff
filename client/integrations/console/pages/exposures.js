// Exposures: access that may still be usable although no grant allows it. The page lists the open exposures, the
// check-only points and the latest resolutions, and lets an operator attest an exposure.
// An empty list is shown only if the cluster has returned one.

import { html, useState } from './preact.js';
import { change, outage } from './api.js';
import { useQuery } from './data.js';
import { useValue } from './observable.js';
import { SessionList } from './preview.js';
import { readFirst, useRefreshed } from './refresh.js';
import { link } from './route.js';
import { hasRole, info } from './session.js';
import { people, person, shown } from './text.js';
import { moment } from './time.js';
import {
  Badge,
  Button,
  Command,
  Empty,
  Facts,
  Failure,
  Field,
  Loading,
  PageHead,
  notify,
  shellWord,
  useAction,
  useFirst,
} from './ui.js';

// The reason of an exposure can change without an event, so the list is also polled.
const REFRESH = { after: ['EVENT_EXPOSURE_OPENED', 'EVENT_EXPOSURE_RESOLVED'], eachMs: 10_000 };
const LATEST_RESOLUTIONS = { filter: { types: [71] }, descending: true, page_size: 20 }; // lapse.v1.EVENT_EXPOSURE_RESOLVED
const SUBJECTS_SHOWN = 8;
// The search for an absent point's sessions reads the newest records of at most this many grants.
const GRANTS_SEARCHED = 16,
  RECORDS_SEARCHED = 200;
const POINTS = { list: 'points', after: ['EVENT_POINT_ACTIVATED', 'EVENT_POINT_ENDED'], eachMs: 10_000 };

const KINDS = {
  EXPOSURE_SESSION: 'Session not terminated',
  EXPOSURE_CANCEL_REQUESTED: 'Cancellation only requested',
  EXPOSURE_TRUNCATED: 'Too many sessions to list',
  EXPOSURE_UNCONFIRMED: 'Revocation not confirmed',
  EXPOSURE_ABSENT: 'Enforcement point absent',
  EXPOSURE_RESTORE: 'Cluster restored',
  EXPOSURE_MERGED: 'Merged at a limit',
  EXPOSURE_CHECK_ONLY: 'Check-only point',
  EXPOSURE_OBSERVED: 'Only observed',
};

const RESOLUTIONS = {
  RESOLUTION_VERIFIED: 'Verified',
  RESOLUTION_ATTESTED: 'Attested',
  RESOLUTION_MAX_WORK: 'Attested by time limit',
  RESOLUTION_REPLACED: 'Replaced',
  RESOLUTION_INFERRED: 'Inferred from a reboot',
};

/** Returns {response, error} for the exposures that `request` selects. Sends no request unless `isWanted`. */
export const useExposures = (request, isWanted = true) =>
  useQuery(isWanted && 'Enforcement/ListExposures', request, { list: 'exposures', ...REFRESH });

/** Returns the number of open exposures for the side bar. */
export const useExposureCount = me =>
  useExposures({}, hasRole(me, 'operator', 'auditor')).response?.exposures.length ?? 0;

export function Exposures() {
  const { response, error } = useExposures({ include_check_only: true }),
    isOut = useValue(outage);
  const exposures = [...(response?.exposures ?? [])].sort((a, b) => a.id - b.id);
  const isCheckOnly = exposure => exposure.kind === 'EXPOSURE_CHECK_ONLY';
  return html`
    <${PageHead} title="Exposures" lead="Access that may still be usable although no grant allows it." />
    ${error ? html`<${Failure} error=${error} />` : !response && html`<${Loading} />`}
    ${
      response &&
      !error &&
      !isOut &&
      exposures.length === 0 &&
      html`
      <${Empty} icon="check" title="No exposure is open">The cluster has no record of access that outlasts its grant.<//>`
    }
    <${ExposureList} exposures=${exposures.filter(exposure => !isCheckOnly(exposure))} />
    <${CheckOnlyPoints} exposures=${exposures.filter(isCheckOnly)} />
    ${response && html`<${Resolutions} />`}`;
}

const CheckOnlyPoints = ({ exposures }) =>
  exposures.length > 0 &&
  html`
  <section>
    <h2>Check-only points</h2>
    <p class="soft">These points cannot terminate sessions, so a revocation in their scope exits with code 7. Verify at the resource that the access has ended.</p>
    <${ExposureList} exposures=${exposures} />
  </section>`;

const isAbsent = exposure => exposure.kind === 'EXPOSURE_ABSENT';

/** Shows complete exposures, or the summaries that a barrier has. With `grantId`, it lists only the sessions of that grant. */
export function ExposureList({ exposures, grantId }) {
  const [first, more] = useFirst(exposures, 'exposure');
  const needsPoints = hasRole(useValue(info), 'operator', 'auditor') && first.some(isAbsent);
  const points = useQuery(needsPoints && 'Enforcement/ListPoints', {}, POINTS).response?.points ?? [];
  const hasRestarted = exposure =>
    isAbsent(exposure) && points.some(point => point.id === exposure.point && !point.absent_since_ms && !point.fenced);
  return (
    exposures.length > 0 &&
    html`
    <ul class="cards exposures">${first.map(
      exposure =>
        html`<${Exposure} key=${exposure.id} exposure=${exposure} grantId=${grantId} hasRestarted=${hasRestarted(exposure)} />`,
    )}</ul>${more}`
  );
}

/**
 * Returns {sessions, isComplete} with the sessions of an absent point that have no recorded end. The cluster lists only the sessions
 * of registered points, so they come from the audit log.
 */
async function readLostSessions(exposure, grantId, signal) {
  const ids = grantId ? [grantId] : (exposure.grants?.map(grant => grant.grant_id) ?? ['']);
  const toMs = Math.max(exposure.since_ms, exposure.until_ms ?? 0) + 1;
  const sessions = [];
  let isComplete = ids.length <= GRANTS_SEARCHED;
  for (const id of ids.slice(0, GRANTS_SEARCHED)) {
    const filter = { grant_id: id, types: ['EVENT_SESSION_STARTED', 'EVENT_SESSION_ENDED'], to_ms: toMs };
    const { entries, hasMore } = await readFirst(
      'Audit/Query',
      { filter, descending: true },
      'records',
      RECORDS_SEARCHED,
      signal,
    );
    const newest = new Map(entries.toReversed().map(({ readable }) => [readable.session.id, readable]));
    for (const { type, session } of newest.values())
      if (type === 'EVENT_SESSION_STARTED' && session.point === exposure.point) sessions.push(session);
    isComplete &&= !hasMore;
  }
  return { sessions, isComplete };
}

function LostSessions({ exposure, grantId }) {
  const { content, error } = useRefreshed(signal => readLostSessions(exposure, grantId, signal), {
    key: `${exposure.id} ${grantId}`,
  });
  if (error)
    return html`<p class="remedy soft">The sessions of this point could not be read: ${shown(error.message)}</p>`;
  if (!content || (content.isComplete && content.sessions.length === 0)) return null;
  return html`
    <div class="ends">
      <h3>Sessions to check</h3>
      <${SessionList} sessions=${content.sessions} />
      ${!content.isComplete && html`<p class="soft">There may be others. The evidence of each grant lists all of its sessions.</p>`}
    </div>`;
}

const nameOf = exposure => shown(exposure.point ?? exposure.principal);

function subjectsOf({ kind, session, grants = [], widened, after_revision }) {
  if (session?.subject) return person(session.subject);
  if (after_revision && kind !== 'EXPOSURE_OBSERVED') return 'the users who had a grant for these resources';
  if (widened) return 'any user of these resources';
  const subjects = [...new Set(grants.map(grant => grant.subject))],
    omitted = subjects.length - SUBJECTS_SHOWN;
  return subjects.length > 0 && [people(subjects.slice(0, SUBJECTS_SHOWN)), omitted > 0 && ` and ${omitted} more`];
}

function evidenceFor({ kind, session, revision }) {
  if (session?.abandoned || kind === 'EXPOSURE_RESTORE' || kind === 'EXPOSURE_MERGED')
    return 'No enforcement point can resolve this exposure.';
  if (kind === 'EXPOSURE_OBSERVED') return 'Start the agent again, and let it and its proxy enforce.';
  const isRegistered = !revision || kind === 'EXPOSURE_UNCONFIRMED';
  return isRegistered
    ? 'The enforcement point resolves this exposure when it has verified the termination.'
    : 'Restart the enforcement point at the same location, so that it can verify the termination.';
}

const RESTARTED = `The enforcement point has restarted, but has not verified the termination. An agent first waits until each program
  with earlier sessions has reconnected, so restart the program that its log reports as disconnected. Otherwise, check the point's log
  for scan errors, and check that its location is unchanged.`;

function Exposure({ exposure, grantId, hasRestarted }) {
  const { id, kind, session, grants = [] } = exposure,
    me = useValue(info),
    isObserving = kind === 'EXPOSURE_OBSERVED' && exposure.point && !exposure.revision;
  const facts = [
    ['Since', moment(exposure.since_ms)],
    ['Resources', shown(session?.resource ?? exposure.scope)],
    ['Subjects', subjectsOf(exposure)],
    ['Session', session?.description && shown(session.description)],
    [
      'Grants',
      grants.length === 1
        ? html`<a href=${link('request', grants[0].grant_id)}>${grants[0].grant_id}</a>`
        : grants.length > 0 && grants.length,
    ],
    [
      'Locations',
      exposure.locations &&
        exposure.locations
          .trim()
          .split('\n')
          .map(line => html`<p>${shown(line)}</p>`),
    ],
    ['Attested automatically', kind !== 'EXPOSURE_CHECK_ONLY' && exposure.attest_ms && moment(exposure.attest_ms)],
  ];
  return html`
    <li class="card">
      <div class="access-head">
        <h2><b>${nameOf(exposure)}</b> <span class="soft">exposure ${id}</span></h2><${Badge} tone="open">${hasRestarted ? 'Restarted, not verified' : (KINDS[kind] ?? kind)}<//>
      </div>
      <p class="why">${shown(exposure.reason)}</p>
      <${Facts} of=${facts} />
      ${isAbsent(exposure) && html`<${LostSessions} exposure=${exposure} grantId=${grantId} />`}
      ${isObserving && html`<p class="remedy">This exposure is resolved when the proxy and the agent enforce.</p>`}
      ${
        kind !== 'EXPOSURE_CHECK_ONLY' &&
        !isObserving &&
        html`
        <p class="remedy">${hasRestarted ? RESTARTED : evidenceFor(exposure)} After checking at the resource that the access has ended, an operator can attest it:</p>
        <${Command} text=${`lapse exposures resolve ${shellWord(String(id))} --reason TEXT`} />
        ${hasRole(me, 'operator') && html`<${Attestation} id=${id} />`}`
      }
    </li>`;
}

function Attestation({ id }) {
  const [reason, setReason] = useState('');
  const { run, busy, error } = useAction(async () => {
    await change('Enforcement/ResolveExposure', { id, reason: reason.trim() });
    notify(`Attested exposure ${id}`);
  });
  return html`
    <form class="decision" onSubmit=${run}>
      <${Field} label="Reason" required placeholder="How you verified that the access has ended" value=${reason} onValue=${setReason} />
      <${Button} type="submit" busy=${busy}>Attest<//>
      <${Failure} error=${error} />
    </form>`;
}

function Resolutions() {
  const { response, error } = useQuery('Audit/Query', LATEST_RESOLUTIONS, {
    list: 'records',
    most: LATEST_RESOLUTIONS.page_size,
    ...REFRESH,
  });
  const events = (response?.records ?? []).map(record => record.readable);
  return (
    (error || events.length > 0) &&
    html`
    <section>
      <h2>Latest resolutions</h2>
      <${Failure} error=${error} />
      <ul class="rows">${events.map(event => html`<${Resolution} key=${event.revision} ...${event} />`)}</ul>
    </section>`
  );
}

/** Only a verified termination is green. An attestation is a statement, and names its author. */
const Resolution = ({ exposure, actor, time_ms }) => html`
  <li>
    <span class="row-main">
      <b>${nameOf(exposure)}</b> <span class="soft">exposure ${exposure.id}, ${moment(time_ms)}:</span> ${shown(exposure.resolution_reason)}
    </span>
    <${Badge} tone=${exposure.resolution === 'RESOLUTION_VERIFIED' ? 'good' : 'plain'}>
      ${RESOLUTIONS[exposure.resolution] ?? exposure.resolution}${exposure.resolution === 'RESOLUTION_ATTESTED' && html`${' '}by ${person(actor)}`}
    <//>
  </li>`;
