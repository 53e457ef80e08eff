// The dialogs in which a user connects with, extends and ends a grant.
//
// The frame of the page owns the open dialog. A card cannot own it, because the card disappears when its grant ends, and the user's
// input would be lost.

import { html, useLayoutEffect, useState } from './preact.js';
import { change } from './api.js';
import { useGrant } from './data.js';
import { observable, useValue } from './observable.js';
import { link, route } from './route.js';
import { info } from './session.js';
import { plain, plainPerson, shown } from './text.js';
import { moment } from './time.js';
import { Button, Choice, Dialog, Failure, Field, STATES, notify, useAction } from './ui.js';

/**
 * A lapse.v1.Grant.
 * @typedef {Record<string, any>} Grant
 * @typedef {{grant: Grant, onClose: () => void}} DialogProps
 */

const opened = observable(null); // {Component, grant}, or null if no dialog is open.
const close = () => opened.set(null);

/** @type {(Component: (props: DialogProps) => unknown, grant: Grant) => void} */
export const openDialog = (Component, grant) => opened.set({ Component, grant });

/** Shows the dialog of openDialog. */
export function GrantDialog() {
  const dialog = useValue(opened);
  useLayoutEffect(() => close, []);
  return dialog && html`<${WithCurrentGrant} key=${dialog.grant.id} ...${dialog} />`;
}

function WithCurrentGrant({ Component, grant: initial }) {
  const { grant = initial } = useGrant(initial.id);
  // Navigation closes the dialog, except after the end of the grant, when the page navigates by itself.
  useLayoutEffect(() => (grant.ended_ms ? undefined : route.listen(close)), [grant.ended_ms]);
  return html`<${Component} grant=${grant} onClose=${close} />`;
}

// --- Descriptions ----------------------------------------------------------------------------------------------------

/** @type {(grant: Grant) => boolean} */
export const isOwn = grant => grant.subject === info.get().name;

/** Returns "Your" or "dev2's". */
const ownerOf = grant => (isOwn(grant) ? 'Your' : `${plainPerson(grant.subject)}'s`);

/**
 * Describes the result of a request, and names its subject.
 * @param {Grant} grant
 * @returns {string}
 */
export function describeRequested(grant) {
  const [subject, has] = isOwn(grant) ? ['You', 'have'] : [plainPerson(grant.subject), 'has'];
  if (grant.state === 'ACTIVE') return `${subject} ${has} access until ${moment(grant.deadline_ms)}`;
  if (grant.state === 'APPROVED') return `${subject} will have access from ${moment(grant.not_before_ms)}`;
  if (grant.state !== 'PENDING') return `The grant has already ended (${STATES[grant.state].toLowerCase()})`;
  if (grant.extends) return `Extension requested${isOwn(grant) ? '' : ` for ${subject}`}`;
  return `Request sent. ${subject} will have access as soon as it is approved`;
}

/**
 * Returns the link to a form that requests the same access again.
 * @param {Grant} grant
 * @param {string} justification
 */
export const linkToRequestAgain = (grant, justification = grant.justification) =>
  link('request', {
    resource: grant.resource,
    actions: grant.actions.join(','),
    justification,
    ...(!isOwn(grant) && { subject: grant.subject }),
  });

/**
 * Reports that the grant of an open dialog has ended.
 * @param {{grant: Grant, children?: unknown}} props
 */
export const EndedNote = ({ grant, children }) => html`
  <p class="failure" role="alert">The grant for ${shown(grant.resource)} ended at ${moment(grant.ended_ms)}
    ${' '}(${STATES[grant.state].toLowerCase()}). ${children}</p>`;

/**
 * Warns that an extension does not continue the sessions of a bearer token, which is valid only for its own grant.
 * @param {{grant: Grant}} props
 */
export const TokenDeadline = ({ grant }) =>
  grant.token_sha256 &&
  html`
  <p class="unusual"><b>Sessions that use ${isOwn(grant) ? 'your' : 'the'} existing password or token still end at
    ${' '}${moment(Math.min(grant.deadline_ms, grant.token_until_ms ?? Infinity))}.</b>
    ${' '}To continue under the extension, connect again with a new one.</p>`;

// --- Extending -------------------------------------------------------------------------------------------------------

const MORE = [
  [15, '15 min'],
  [30, '30 min'],
  [60, '1 h'],
  [120, '2 h'],
].map(([minutes, text]) => [minutes * 60_000, text]);

/** @param {DialogProps} props */
export function Extend({ grant, onClose }) {
  const [duration_ms, setDuration] = useState(MORE[1][0]);
  const [justification, setWhy] = useState('');
  const { run, busy, error } = useAction(async () => {
    const response = await change('Grants/Request', { extends: grant.id, duration_ms, justification });
    notify(describeRequested(response.grant));
    onClose();
  });
  const hasEnded = Boolean(grant.ended_ms);
  return html`
    <${Dialog} title="Extend access" onClose=${onClose}>
      ${
        hasEnded
          ? html`<${EndedNote} grant=${grant}>It can no longer be extended, but you can request the access again with this reason.<//>`
          : html`
        <p>Extend ${isOwn(grant) ? 'your' : ownerOf(grant)} access to ${shown(grant.resource)} beyond ${moment(grant.deadline_ms)}. An extension is approved like any other request.</p>
        <${TokenDeadline} grant=${grant} />`
      }
      <form onSubmit=${run}>
        ${!hasEnded && html`<${Choice} label="Additional time" options=${MORE} isChosen=${ms => ms === duration_ms} onValue=${setDuration} />`}
        <${Field} label="Reason" placeholder="Why you need more time" as="textarea" rows="2" required value=${justification} onValue=${setWhy} />
        <${Failure} error=${!hasEnded && error} />
        <div class="buttons end">
          <${Button} onClick=${onClose}>Cancel<//>
          ${
            hasEnded
              ? html`<a class="button primary" href=${linkToRequestAgain(grant, justification || undefined)} onClick=${onClose}>Request again</a>`
              : html`<${Button} kind="primary" type="submit" busy=${busy}>Request extension<//>`
          }
        </div>
      </form>
    <//>`;
}

// --- Ending ----------------------------------------------------------------------------------------------------------

/**
 * Returns the label of the button that ends a grant.
 * @param {Grant} grant
 */
export const finishLabel = grant => (!grant.activated_ms ? 'Withdraw' : isOwn(grant) ? "I'm done" : 'End access');

/** Returns [title, effect, result] for the Finish dialog. */
function describeFinish(grant) {
  const owner = ownerOf(grant),
    resource = plain(grant.resource);
  if (grant.activated_ms)
    return [
      isOwn(grant) ? 'Are you done?' : `End ${owner} access?`,
      `${owner} access to ${resource} will end now, and ${isOwn(grant) ? 'your' : 'their'} open sessions there will be terminated.`,
      `Done. ${owner} grant for ${resource} has ended`,
    ];
  if (grant.extends)
    return [
      'Withdraw this extension?',
      `${owner} access to ${resource} will not be extended. It continues until its current deadline.`,
      `Withdrawn: the extension for ${resource}`,
    ];
  return [
    'Withdraw this request?',
    `${isOwn(grant) ? 'You' : plainPerson(grant.subject)} will not get access to ${resource}.`,
    `Withdrawn: the request for ${resource}`,
  ];
}

/**
 * Completes an active grant, or withdraws a request or a grant that has not started.
 * @param {DialogProps} props
 */
export function Finish({ grant, onClose }) {
  // The dialog acts on the state that it described first, so that an approval cannot turn a withdrawal into the end of all access.
  const [described] = useState(grant);
  const [title, effect, result] = describeFinish(described);
  const { run, busy, error } = useAction(async () => {
    const [method, reason] = described.activated_ms
      ? ['Grants/Complete', 'done']
      : ['Grants/Cancel', 'no longer needed'];
    await change(method, { grant_id: grant.id, reason });
    notify(result);
    onClose();
  });
  const hasStarted = grant.activated_ms && !described.activated_ms;
  if (!busy && (grant.ended_ms || hasStarted))
    return html`
      <${Dialog} title=${title} onClose=${onClose}>
        ${
          grant.ended_ms
            ? html`<${EndedNote} grant=${grant} />`
            : html`<p class="failure" role="alert">The access has started in the meantime, so the request can no longer be withdrawn.</p>`
        }
        <div class="buttons end"><${Button} onClick=${onClose}>Close<//></div>
      <//>`;
  return html`
    <${Dialog} title=${title} onClose=${onClose}>
      <p>${effect}</p>
      <${Failure} error=${error} />
      <div class="buttons end">
        <${Button} onClick=${onClose}>Keep it<//>
        <${Button} kind="primary" busy=${busy} onClick=${run}>${finishLabel(described)}<//>
      </div>
    <//>`;
}
