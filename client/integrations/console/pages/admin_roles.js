// Lists the holders of admin roles: temporary roles from grants, and standing roles with an owner and an expiry.

import { html } from './preact.js';
import { useQuery } from './data.js';
import { list, person, plain } from './text.js';
import { date, moment, now } from './time.js';
import { Badge, useFirst } from './ui.js';
import { ROLES } from './policy.js';

const WARN_MS = 21 * 24 * 3600_000,
  EACH_MS = 30_000;
const ACTIVE = { filter: { resource: `${ROLES}*`, states: ['ACTIVE'] } };

export function useRoleExpiries() {
  const { response } = useQuery('RoleExpiries/List', {}, { list: 'role_expiries', after: ['EVENT_ROLES_CHANGED'] });
  return response?.role_expiries ?? [];
}

export function AdminRoles({ expiries }) {
  const { response } = useQuery('Grants/List', ACTIVE, { list: 'grants', eachMs: EACH_MS });
  const [first, more] = useFirst(
    [...expiries].sort((a, b) => a.expires_ms - b.expires_ms),
    'binding',
  );
  return (
    expiries.length > 0 &&
    html`
    <section>
      <h2>Admin roles</h2>
      <div class="table-frame" tabindex="0" role="region" aria-label="Approvers, operators and auditors">
        <table>
          <thead><tr><th>Member</th><th>Roles</th><th>Owner</th><th>Expires</th></tr></thead>
          <tbody>
            ${(response?.grants ?? []).map(grant => html`<${Temporary} key=${grant.id} grant=${grant} />`)}
            ${first.map(expiry => html`<${Standing} key=${expiry.member} expiry=${expiry} />`)}
          </tbody>
        </table>
      </div>
      ${more}
    </section>`
  );
}

const Temporary = ({ grant }) => html`
  <tr>
    <td><b>${person(grant.subject)}</b></td>
    <td>${plain(grant.resource.slice(ROLES.length))}</td>
    <td><span class="soft">temporary grant</span></td>
    <td>${moment(grant.deadline_ms)}</td>
  </tr>`;

const Standing = ({ expiry }) => html`
  <tr>
    <td><b>${person(expiry.member)}</b></td>
    <td>${list(expiry.roles.map(plain))}</td>
    <td>${person(expiry.owner)}</td>
    <td>${date(expiry.expires_ms)} ${expiry.expires_ms - now() < WARN_MS && html`<${Badge}>${expiry.kept_until_ms ? 'expired, but retained' : 'expires soon'}<//>`}</td>
  </tr>`;
