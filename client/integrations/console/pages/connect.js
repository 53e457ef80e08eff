// The Connect dialog of an active grant.
//
// A shared console can create a password for a database. The password exists only in the state of the open dialog: it is never
// written to the browser's storage, a URL or a connection string.

import { html, useEffect, useState } from './preact.js';
import { useQuery } from './data.js';
import { EndedNote } from './grant_dialogs.js';
import { LockNote, useLocks } from './lock_status.js';
import { authenticatedFetch, errorOf, info, posted } from './session.js';
import { plain, shown } from './text.js';
import { moment } from './time.js';
import { Button, Choice, Command, Dialog, Facts, Failure, Field, Loading, shellWord, useAction } from './ui.js';

const CLIENTS = [
  ['psql', 'psql'],
  ['jdbc', 'JDBC, DBeaver, DataGrip'],
  ['other', 'pgAdmin and others'],
];

const defaultAction = grant => grant.actions.find(each => each !== 'connect') ?? grant.actions[0];

export function Connect({ grants: [grant], onClose }) {
  const { response, error } = useQuery('Enforcement/FindPoints', { grant_id: grant.id });
  const [password, setPassword] = useState(null); // {password, expires_ms}
  const lock = useLocks([grant]).get(grant.id);
  const addresses = [...new Set(response?.points?.map(point => point.address))];
  const others = addresses.filter(address => !address.startsWith('postgresql://'));
  const isDatabase = others.length < addresses.length || password !== null;
  if (grant.ended_ms || lock)
    return html`
      <${Dialog} title="How to connect" onClose=${onClose}>
        ${grant.ended_ms ? html`<${EndedNote} grant=${grant} />` : html`<${LockNote} lock=${lock} />`}
        <div class="buttons end"><${Button} onClick=${onClose}>Close<//></div>
      <//>`;
  return html`
    <${Dialog} title="How to connect" onClose=${onClose} ignoresBackdrop=${password !== null}>
      <${Failure} error=${error} />
      ${!response && !error && html`<${Loading} />`}
      ${
        isDatabase &&
        (info.get().can_log_out
          ? html`<${WithPassword} grant=${grant} password=${password} onPassword=${setPassword} />`
          : html`<${WithLapse} grant=${grant} />`)
      }
      ${others.length > 0 && html`<p>Connect to:</p>${others.map(address => html`<${Command} key=${address} text=${address} />`)}`}
      ${
        response &&
        !isDatabase &&
        html`
        <p>Use ${shown(grant.resource)} as usual. You have access until ${moment(grant.deadline_ms)}, and no further setup is required.</p>`
      }
      <div class="buttons end"><${Button} onClick=${onClose}>Close<//></div>
    <//>`;
}

function WithLapse({ grant }) {
  const command = `lapse connect ${shellWord(grant.resource)} --action ${shellWord(defaultAction(grant))}`;
  return html`
    <p>In a terminal, with <code>psql</code>:</p><${Command} text=${command} />
    <p>For DBeaver, DataGrip and others:</p><${Command} text=${`${command} --listen 5432`} />
    <p class="soft">You do not need a password or a server address. Open connections are terminated when your access ends.</p>`;
}

// --- With a password -------------------------------------------------------------------------------------------------

/** Calls POST /console/connect once. See client/integrations/console/connect.h. */
async function requestConnection(request) {
  const response = await authenticatedFetch('/console/connect', posted(request));
  if (!response.ok) throw await errorOf(response);
  return response.json();
}

/** Returns {settings} or {error}, or {} while loading. */
function useSettings(request) {
  const [view, setView] = useState({});
  useEffect(() => {
    let isCurrent = true;
    setView({});
    if (request.resource)
      requestConnection(request)
        .then(
          settings => ({ settings }),
          error => ({ error }),
        )
        .then(next => isCurrent && setView(next));
    return () => {
      isCurrent = false;
    };
  }, [request.resource, request.action]);
  return view;
}

function WithPassword({ grant, password, onPassword }) {
  const isSubtree = grant.resource.endsWith('*');
  const [resource, setResource] = useState(isSubtree ? '' : grant.resource);
  const [action, setAction] = useState(defaultAction(grant));
  const request = { grant_id: grant.id, resource, action };
  const { settings, error } = useSettings(request);
  return html`
    ${
      isSubtree &&
      html`
      <${Field} label="Database" class="mono" spellcheck="false" placeholder=${grant.resource.replace('*', 'orders')} value=${resource}
        onValue=${text => setResource(text.trim())} />`
    }
    ${
      grant.actions.length > 1 &&
      html`
      <${Choice} label="Action" options=${grant.actions.map(each => [each, plain(each)])} isChosen=${each => each === action} onValue=${setAction} />`
    }
    <${Failure} error=${error} />
    ${error?.code === 'failed_precondition' && html`<h3>On a machine with Lapse</h3><${WithLapse} grant=${grant} />`}
    ${resource && !settings && !error && html`<${Loading} />`}
    ${settings && html`<${Settings} settings=${settings} />`}
    ${(settings || password) && html`<${Password} request=${request} created=${password} onCreated=${onPassword} />`}`;
}

function Settings({ settings }) {
  const [client, setClient] = useState(CLIENTS[0][0]);
  const file = html`<code>${settings.ca_file}</code>`;
  const fields = [
    ['Host', settings.host],
    ['Port', settings.port],
    ['Database', settings.database],
    ['User', settings.user],
    ['SSL mode', 'verify-full'],
    ['Root certificate', settings.ca_file],
  ];
  return html`
    <h3>1. Save the CA certificate</h3>
    <p><a class="button" download=${settings.ca_file} href="data:application/x-pem-file,${encodeURIComponent(settings.ca_certificate)}">Download ${settings.ca_file}</a></p>
    <h3>2. Copy the connection settings</h3>
    <${Choice} label="Client" options=${CLIENTS} isChosen=${each => each === client} onValue=${setClient} />
    ${client === 'psql' && html`<${Command} text=${settings.psql} /><p class="soft">Run the command in the directory that contains ${file}.</p>`}
    ${client === 'jdbc' && html`<${Command} text=${settings.jdbc} /><p class="soft">Use this as the URL, and replace ${file} with the file's full path.</p>`}
    ${client === 'other' && html`<${Facts} of=${fields.map(([name, value]) => [name, html`<code>${plain(value)}</code>`])} />`}`;
}

function Password({ request, created, onCreated }) {
  const { run, busy, error } = useAction(async () =>
    onCreated(await requestConnection({ ...request, create_password: true })),
  );
  return html`
    <h3>3. Enter the password in your client</h3>
    ${
      created
        ? html`
      <${Command} text=${created.password} />
      <p class="soft">Copy the password now, because it is shown only once. It expires at ${moment(created.expires_ms)}.
        ${' '}If your access ends earlier or you log out, it becomes invalid and your connections are terminated.</p>`
        : html`
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="primary" busy=${busy} onClick=${run}>Show password<//><span class="soft">It is shown only once.</span></div>`
    }`;
}
