// Sends a share group's dead letters back: those that a dry run has counted.
import { useQueries } from '@tanstack/react-query';
import { useState } from 'react';
import { api, path } from '../../api/client';
import { usePreview } from '../../api/hooks';
import type { Redrive, Redriven, TopicSummary } from '../../api/types';
import { Alert, Checkbox, Field, FormDialog, Loaded, Notices, toast } from '../../components';
import { formatNumber, plural } from '../../lib/format';

const topicsOf = (plan?: Redriven) => [...new Set(plan?.partitions.map(({ topic }) => topic))];

function useMirrors(topics: string[]): string[] {
  const queries = topics.map((topic) => {
    const url = path`/topics/${topic}`;
    return { queryKey: [url, {}], queryFn: () => api.get<TopicSummary>(url) };
  });
  return useQueries({ queries }).flatMap(({ data }) => (data?.mirror ? [data.name] : []));
}

/** Everything about a run but its count, as sentences that fit the preview and the result. */
function remarks(run: Redriven) {
  const say = (count: number | undefined, noun: string, what: string) =>
    count ? [`${plural(count, noun)} ${what}.`] : [];
  const warnings = [
    ...say(
      run.forged,
      'letter',
      'skipped for good as forged: different from the original, or for a topic that the group does not read',
    ),
    ...say(run.source_gone, 'letter', 'skipped for good because the source is gone'),
    ...say(
      run.unverified,
      'letter',
      'sent unverified: whoever may write to the dead-letter topic could have forged that',
    ),
    ...say(
      run.finished,
      'record',
      'repeated without having failed, because too many separate records were parked',
    ),
  ];
  const notes = [
    ...say(run.duplicates, 'duplicate', 'skipped'),
    ...say(run.other_records, 'record', 'skipped as not being a dead letter of this group'),
  ];
  if (warnings.length + notes.length === 0) return null;
  return (
    <>
      <Notices tone="warning" texts={warnings} />
      <Notices tone="info" texts={notes} />
    </>
  );
}

function Preview({ plan }: { plan: Redriven }) {
  const topics = topicsOf(plan);
  return (
    <>
      <Alert>
        {!plan.complete && 'At least '}
        {plural(plan.redriven, 'record')} to redrive
        {topics.length > 0 && `, from ${topics.join(', ')}`}.
        {plan.dead_letter_topic !== null && ` Dead-letter topic: ${plan.dead_letter_topic}.`}
        {Boolean(plan.parked) && ` Parked: ${formatNumber(plan.parked)}.`}
      </Alert>
      {remarks(plan)}
    </>
  );
}

const summary = ({ redriven, complete }: Redriven) =>
  `Redrove ${plural(redriven, 'record')}${complete ? '' : '; redrive again to continue'}`;

/** A run that was not clean stays on screen. */
function outcome(run: Redriven) {
  const shown = remarks(run);
  if (!shown && run.complete) return null;
  return (
    <>
      <p>{summary(run)}.</p>
      {shown}
    </>
  );
}

export function RedriveDialog({ group, onClose }: { group: string; onClose: () => void }) {
  const [onlyGroup, setOnlyGroup] = useState(false);
  const [limit, setLimit] = useState('');
  const options: Redrive = { only_group: onlyGroup, limit: limit ? Number(limit) : null };
  const url = path`/groups/${group}/redrive`;
  const run = (more: Redrive) => api.post<Redriven>(url, { ...options, ...more });
  const { query, shown, confirm } = usePreview([url, options], () => run({ dry_run: true }));
  const targets = onlyGroup ? [] : topicsOf(shown);
  const mirrors = useMirrors(targets);
  const isRefused = mirrors.length > 0 && mirrors.length === targets.length;
  return (
    <FormDialog
      title="Redrive dead letters"
      submit="Redrive"
      disabled={isRefused || !shown || (shown.complete && shown.redriven === 0)}
      action={() => confirm(run({ expected_scope: shown?.scope }))}
      outcome={outcome}
      onSuccess={(done) => {
        if (!outcome(done)) toast(summary(done));
      }}
      onClose={onClose}
    >
      <Checkbox label="Deliver to this group only" value={onlyGroup} onChange={setOnlyGroup} />
      <p className="muted">
        {onlyGroup
          ? 'The group receives the original records again. Nothing is appended.'
          : 'Dead letters are appended to their topics, so every group that reads them receives them again. Parked records go to this group only.'}
      </p>
      <Field label="Limit" hint="The most records to redrive. By default, all.">
        <input
          type="number"
          min={1}
          value={limit}
          onChange={(event) => setLimit(event.target.value)}
        />
      </Field>
      <Loaded query={query}>{(plan) => <Preview plan={plan} />}</Loaded>
      {mirrors.length > 0 && (
        <Alert tone="warning">
          Records cannot be appended to a mirror: {mirrors.join(', ')}. Promote the link first.
        </Alert>
      )}
    </FormDialog>
  );
}
