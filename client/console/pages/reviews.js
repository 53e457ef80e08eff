// Access in an emergency begins at once, and somebody looks at it afterwards: what was done, and whether it was justified.

import { html, useMemo, useState } from './preact.js';
import { change } from './api.js';
import { useAnswer } from './data.js';
import { isNamed } from './policy.js';
import { link } from './route.js';
import { hasRole } from './session.js';
import { person, shown } from './text.js';
import { moment } from './time.js';
import { Badge, Button, Facts, Failure, Field, say, useAction } from './ui.js';

const CHANGES = ['EVENT_REVIEW_OPENED', 'EVENT_REVIEW_OVERDUE', 'EVENT_REVIEW_CLOSED'];

/** Those that this person may close: whoever took part in the grant looks at nothing. Undefined until they are known. */
export function useReviews(me, groups = []) {
  const { answer, error } = useAnswer(hasRole(me, 'approver') && 'Reviews/List', {}, { list: 'reviews', after: CHANGES });
  const names = text => (text ?? '').split(' ').filter(Boolean);
  const isForMe = review => {
    const tookPart = [review.requester, review.subject, review.responsible, ...names(review.approvers)].includes(me.name);
    return !tookPart && isNamed(names(review.reviewers), me, groups);
  };
  return useMemo(() => answer?.reviews.filter(isForMe) ?? (error && []), [answer, error, me, `${groups}`]);
}

/** `isOver`: it is closed. */
export function Review({ review, isOver }) {
  const [comment, setComment] = useState('');
  const close = (verdict, said) => async () => {
    await change('Reviews/Close', { grant_id: review.name, verdict, comment });
    say(said);
  };
  const justified = useAction(close('REVIEW_JUSTIFIED', 'Noted as justified'));
  const misused = useAction(close('REVIEW_MISUSED', 'Noted as misused'));
  const facts = [
    ['Began', moment(review.opened_ms)],
    [review.overdue ? 'Overdue since' : 'Look at it until', moment(review.due_ms)],
    ['What was done', html`<a href=${link('evidence', review.name)}>Evidence</a>`],
  ];
  return html`
    <div class="access-head">
      <h2><b>${person(review.requester)}</b> <span class="soft">had in an emergency</span>
        ${' '}<a href=${link('request', review.name)}>${shown(review.resource)}</a></h2>
      <${Badge}>${isOver ? 'Looked at' : 'To review'}<//>
    </div>
    <blockquote>${shown(review.justification)}</blockquote>
    <${Facts} of=${facts} />
    <div class="decision">
      <${Field} label="Comment" placeholder="What you have found" value=${comment} onValue=${setComment} disabled=${isOver} data-key="c" />
      <${Button} busy=${misused.busy} onClick=${misused.run} disabled=${isOver} data-key="d">Misused<//>
      <${Button} kind="primary" busy=${justified.busy} onClick=${justified.run} disabled=${isOver} data-key="a">Justified<//>
      <${Failure} error=${justified.error ?? misused.error} />
    </div>`;
}
