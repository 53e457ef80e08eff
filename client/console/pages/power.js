// Who has power over Lapse itself: for some hours by a grant, or standing, with an owner and an end.

import { html } from './preact.js';
import { useAnswer } from './data.js';
import { list, person, plain } from './text.js';
import { date, moment, now } from './time.js';
import { Badge, useFirst } from './ui.js';
import { ROLES } from './policy.js';

const WARN_MS = 21 * 24 * 3600_000, EACH_MS = 30_000;
const ACTIVE = { filter: { resource: `${ROLES}*`, states: ['ACTIVE'] } };

export function useTerms() {
  const { answer } = useAnswer('RoleExpiries/List', {}, { list: 'role_expiries', after: ['EVENT_ROLES_CHANGED'] });
  return answer?.role_expiries ?? [];
}

export const termAlarms = terms => terms.filter(term => term.kept_until_ms).map(term => (
  `${plain(term.member)} is past its end, and operator only because it is the last way in: another operator runs \`lapse cluster roles certify\`.`));

export function Power({ terms }) {
  const { answer } = useAnswer('Grants/List', ACTIVE, { list: 'grants', eachMs: EACH_MS });
  const [first, more] = useFirst([...terms].sort((a, b) => a.expires_ms - b.expires_ms), 'binding');
  return terms.length > 0 && html`
    <section>
      <h2>Who has power over Lapse</h2>
      <div class="table-frame" tabindex="0" role="region" aria-label="Approvers, operators and auditors">
        <table>
          <thead><tr><th>Who</th><th>Roles</th><th>Owner</th><th>Until</th></tr></thead>
          <tbody>
            ${(answer?.grants ?? []).map(grant => html`<${Temporary} key=${grant.id} grant=${grant} />`)}
            ${first.map(term => html`<${Standing} key=${term.member} term=${term} />`)}
          </tbody>
        </table>
      </div>
      ${more}
    </section>`;
}

const Temporary = ({ grant }) => html`
  <tr>
    <td><b>${person(grant.subject)}</b></td>
    <td>${plain(grant.resource.slice(ROLES.length))}</td>
    <td><span class="soft">by a grant</span></td>
    <td>${moment(grant.deadline_ms)}</td>
  </tr>`;

const Standing = ({ term }) => html`
  <tr>
    <td><b>${person(term.member)}</b></td>
    <td>${list(term.roles.map(plain))}</td>
    <td>${person(term.owner)}</td>
    <td>${date(term.expires_ms)} ${term.expires_ms - now() < WARN_MS && html`<${Badge}>${term.kept_until_ms ? 'over, but kept' : 'soon'}<//>`}</td>
  </tr>`;
