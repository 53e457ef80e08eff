// The AI agents page: tasks and workloads that the user is responsible for, each with a Stop button. Operators and auditors see all tasks.

import { html, useState } from './preact.js';
import { endAccess } from './api.js';
import { useGrants } from './data.js';
import { ExposureList, useExposures } from './exposures.js';
import { useValue } from './observable.js';
import { Receipts } from './receipts.js';
import { readFirst, useRefreshed } from './refresh.js';
import { go, link } from './route.js';
import { hasRole, info } from './session.js';
import { count, person, plain, shown } from './text.js';
import { ago, moment } from './time.js';
import {
  Badge,
  Button,
  Countdown,
  Empty,
  Facts,
  Failure,
  Loading,
  PageHead,
  Reason,
  Resource,
  STATES,
  useAction,
  useFirst,
} from './ui.js';

const PAGE = 250;
const LIVE = ['PENDING', 'APPROVED', 'ACTIVE'];
const END_LABELS = { TASK_EXPIRED: 'Expired', TASK_REVOKED: 'Stopped', TASK_COMPLETED: 'Completed' };
const REASON = 'stopped in the console';
const isActive = task => task.state === 'TASK_ACTIVE';

/** Returns the live grants that the user is responsible for. `grants` is null while they are loading. */
const useResponsibleGrants = me =>
  useGrants(
    { responsible: me.name, states: LIVE },
    grant => grant.responsible === me.name && LIVE.includes(grant.state),
  );

/** Returns the number of tasks and other grants that the user is currently responsible for. */
export function useAgentCount(me) {
  return new Set((useResponsibleGrants(me).grants ?? []).map(grant => grant.task_id || grant.id)).size;
}

export function Agents({ path }) {
  const me = useValue(info),
    [, id] = path;
  const seesAll = id || hasRole(me, 'operator', 'auditor');
  const [most, setMost] = useState(PAGE);
  // Only operators and auditors receive task events, and not every use has an event, so the list is also polled.
  const { content: response, error } = useRefreshed(
    signal => readFirst('Tasks/List', { prefix: id, mine: !seesAll }, 'tasks', most, signal),
    { key: `${id} ${seesAll}`, version: most, eachMs: 3000, isOutdatedBy: event => event.task || event.grant?.task_id },
  );
  const others = (useResponsibleGrants(me).grants ?? []).filter(grant => !id && !grant.task_id);
  const tasks = (response?.entries ?? [])
    .filter(task => seesAll || [task.responsible, task.requester].includes(me.name))
    .reverse();
  const [firstTasks, moreTasks] = useFirst(tasks, 'task'),
    [firstOthers, moreOthers] = useFirst(others, 'grant');
  return html`
    <${PageHead} title="AI agents" lead="Tasks and workloads that you are responsible for. Stopping a task revokes all grants of its AI agent and helpers." />
    <${Failure} error=${error} />
    ${!response && !error && html`<${Loading} />`}
    ${
      response?.hasMore &&
      html`
      <p class="unusual"><b>Only the oldest ${count(most, 'task')} are loaded.</b> To find the grants of one AI agent, <a href=${link('revoke')}>search for its name</a>.</p>
      <div class="buttons"><${Button} onClick=${() => setMost(2 * most)}>Load newer tasks<//></div>`
    }
    ${
      response &&
      tasks.length + others.length === 0 &&
      (id
        ? html`<${Empty} icon="agents" title="Task not found">The task ended long ago, or you may not view it. Search for <a href=${link('evidence', id)}>its timeline</a> in the audit log.<//>`
        : html`<${Empty} icon="agents" title="You have no AI agent tasks">A task appears here when an AI agent receives access on your behalf.<//>`)
    }
    ${
      tasks.length > 0 &&
      html`
      <section class="first"><h2 class="visually-hidden">Tasks</h2>
        <ul class="cards">${firstTasks.map(task => html`<${Task} key=${task.id} task=${task} me=${me} isOpen=${Boolean(id)} />`)}</ul>${moreTasks}</section>`
    }
    ${
      others.length > 0 &&
      html`
      <section><h2>Other workloads that you are responsible for</h2>
        <ul class="cards">${firstOthers.map(grant => html`<${Workload} key=${grant.id} grant=${grant} />`)}</ul>${moreOthers}</section>`
    }`;
}

const spent = (task, name) =>
  task.budget[name] > 0 && `${(task[name] ?? 0).toLocaleString('en')} of ${task.budget[name].toLocaleString('en')}`;

function Task({ task, me, isOpen }) {
  const [isStopped, setStopped] = useState(false),
    [shows, setShows] = useState(isOpen);
  const { run, busy, error } = useAction(async () => {
    await endAccess('Grants/Revoke', { grant_id: task.id, reason: REASON });
    setStopped(true);
  });
  const isRunning = isActive(task) && !isStopped;
  const mayStop = hasRole(me, 'operator') || [task.responsible, task.requester].includes(me.name);
  const last = task.refusals?.at(-1);
  const facts = [
    ['Responsible', task.responsible ? person(task.responsible) : 'none'],
    ['Started', ago(task.started_ms)],
    ['Uses', spent(task, 'uses')],
    ['Helpers', spent(task, 'helpers')],
    ['Requests', spent(task, 'requests')],
    ['Refused', last && html`${count(task.refused, 'time')}, most recently for ${shown(last.resource)}`],
    [
      'Ended',
      task.ended_ms > 0 && html`${moment(task.ended_ms)}${task.ended_by && html` by ${person(task.ended_by)}`}`,
    ],
  ];
  return html`
    <li class="card">
      <div class="access-head">
        <h3><a href=${link('agents', task.id)}>${shown(task.agent)}</a></h3>
        ${isRunning ? html`<${Countdown} until=${task.deadline_ms} />` : html`<${Badge}>${END_LABELS[task.state] ?? 'Stopped'}<//>`}
      </div>
      <blockquote tabindex="0">${shown(task.description)}</blockquote>
      <${Facts} of=${facts} />
      <details class="history" open=${shows} onToggle=${event => setShows(event.target.open)}>
        <summary>Requests of this task</summary>${shows && html`<${TaskRequests} id=${task.id} />`}
      </details>
      ${!isRunning && html`<${Outcome} task=${task} wasRevoked=${isStopped || task.barrier_id > 0} isBrief=${!isOpen} />`}
      <${Failure} error=${error} />
      <div class="buttons">
        ${isRunning && mayStop && html`<${Button} kind="danger" busy=${busy} onClick=${run} aria-label="Stop the task of ${plain(task.agent)}">Stop<//>`}
        <a class="button quiet" href=${link('evidence', task.id)}>Full timeline</a>
      </div>
    </li>`;
}

/** Shows whether the sessions of an ended task are terminated. A task that has expired or was completed has no receipts. */
function Outcome({ task, wasRevoked, isBrief }) {
  const exposures = html`<${TaskExposures} id=${task.id} />`;
  return wasRevoked
    ? html`<${Receipts} query=${{ grant_id: task.id }} isBrief=${isBrief} ifMissing=${exposures} />`
    : exposures;
}

function TaskExposures({ id }) {
  const { response } = useExposures({ selector: { grant_id: id } });
  return html`<${ExposureList} exposures=${response?.exposures ?? []} />`;
}

function TaskRequests({ id }) {
  const { grants, error } = useGrants({ task_id: id }, grant => grant.task_id === id);
  const [first, more] = useFirst(grants ?? [], 'grant');
  if (!grants) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  return html`
    <ul class="rows">${first.map(
      grant => html`
      <li key=${grant.id}>
        <span class="row-main"><${Resource} grant=${grant} /></span>
        <span class="soft">${person(grant.subject)}</span><${Badge}>${grant.needs_manual_approval && grant.state === 'PENDING' ? 'Needs manual approval' : STATES[grant.state]}<//>
      </li>`,
    )}</ul>${more}`;
}

function Workload({ grant }) {
  const isPending = grant.state === 'PENDING';
  const { run, busy, error } = useAction(async () => {
    await endAccess(isPending ? 'Grants/Cancel' : 'Grants/Revoke', { grant_id: grant.id, reason: REASON });
    // Open the Revoke page, which shows the enforcement points that have confirmed.
    if (!isPending) go('revoke', grant.id);
  });
  return html`
    <li class="card">
      <div class="access-head">
        <h3><b>${person(grant.subject)}</b> <${Resource} grant=${grant} /></h3>
        ${grant.state === 'ACTIVE' ? html`<${Countdown} until=${grant.deadline_ms} />` : html`<${Badge}>${STATES[grant.state]}<//>`}
      </div>
      <${Reason} grant=${grant} />
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="danger" busy=${busy} onClick=${run} aria-label="Stop ${plain(grant.subject)} on ${plain(grant.resource)}">Stop<//></div>
    </li>`;
}
