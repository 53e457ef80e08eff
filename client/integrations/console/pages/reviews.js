// Reviews of break-glass access. Such access starts immediately, and a reviewer later decides whether it was justified.

import { html, useMemo, useState } from './preact.js';
import { change } from './api.js';
import { useQuery } from './data.js';
import { isNamed } from './policy.js';
import { link } from './route.js';
import { hasRole } from './session.js';
import { person, shown } from './text.js';
import { moment } from './time.js';
import { Badge, Button, Facts, Failure, Field, notify, useAction } from './ui.js';

const CHANGES = ['EVENT_REVIEW_OPENED', 'EVENT_REVIEW_OVERDUE', 'EVENT_REVIEW_CLOSED'];

/** Returns the reviews that the user may close, or undefined while loading. A participant in a grant cannot review it. */
export function useReviews(me, groups = []) {
  const { response, error } = useQuery(
    hasRole(me, 'approver') && 'Reviews/List',
    {},
    { list: 'reviews', after: CHANGES },
  );
  const names = text => (text ?? '').split(' ').filter(Boolean);
  const isForMe = review => {
    const tookPart = [review.requester, review.subject, review.responsible, ...names(review.approvers)].includes(
      me.name,
    );
    return !tookPart && isNamed(names(review.reviewers), me, groups);
  };
  return useMemo(() => response?.reviews.filter(isForMe) ?? (error && []), [response, error, me, `${groups}`]);
}

/** `isOver` is true if the review is closed. */
export function Review({ review, isOver }) {
  const [comment, setComment] = useState('');
  const close = (verdict, notice) => async () => {
    await change('Reviews/Close', { grant_id: review.name, verdict, comment });
    notify(notice);
  };
  const justified = useAction(close('REVIEW_JUSTIFIED', 'Recorded as justified'));
  const misused = useAction(close('REVIEW_MISUSED', 'Recorded as misused'));
  const facts = [
    ['Started', moment(review.opened_ms)],
    [review.overdue ? 'Overdue since' : 'Review due', moment(review.due_ms)],
    ['Activity', html`<a href=${link('evidence', review.name)}>Evidence</a>`],
  ];
  return html`
    <div class="access-head">
      <h2><b>${person(review.requester)}</b> <span class="soft">had break-glass access to</span>
        ${' '}<a href=${link('request', review.name)}>${shown(review.resource)}</a></h2>
      <${Badge}>${isOver ? 'Reviewed' : 'To review'}<//>
    </div>
    <blockquote tabindex="0">${shown(review.justification)}</blockquote>
    <${Facts} of=${facts} />
    <div class="decision">
      <${Field} label="Comment" placeholder="Your findings" value=${comment} onValue=${setComment} disabled=${isOver} data-key="c" />
      <${Button} busy=${misused.busy} onClick=${misused.run} disabled=${isOver} data-key="d">Misused<//>
      <${Button} kind="primary" busy=${justified.busy} onClick=${justified.run} disabled=${isOver} data-key="a">Justified<//>
      <${Failure} error=${justified.error ?? misused.error} />
    </div>`;
}
