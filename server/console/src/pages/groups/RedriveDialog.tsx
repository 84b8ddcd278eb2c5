// Sends a share group's dead letters back, after a dry run has shown where they go.
import { useQueries, useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { api, path } from '../../api/client';
import type { Redrive, Redriven, TopicSummary } from '../../api/types';
import { Alert, Checkbox, Field, FormDialog, Loaded, toast } from '../../components';
import { plural } from '../../lib/format';

const topicsOf = (plan?: Redriven) => [...new Set(plan?.partitions.map(({ topic }) => topic))];

function useMirrors(topics: string[]): string[] {
  const queries = topics.map((topic) => {
    const url = path`/topics/${topic}`;
    return { queryKey: [url, {}], queryFn: () => api.get<TopicSummary>(url) };
  });
  return useQueries({ queries }).flatMap(({ data }) => (data?.mirror ? [data.name] : []));
}

function Preview({ plan }: { plan: Redriven }) {
  const topics = topicsOf(plan);
  return (
    <Alert>
      {!plan.complete && 'At least '}
      {plural(plan.redriven, 'record')} to redrive
      {topics.length > 0 && `, from ${topics.join(', ')}`}.
      {plan.source_gone > 0 && ` ${plural(plan.source_gone, 'letter')} without a source to skip.`}
    </Alert>
  );
}

function report({ redriven, complete }: Redriven) {
  toast(`Redrove ${plural(redriven, 'record')}${complete ? '' : '; redrive again to continue'}`);
}

export function RedriveDialog({ group, onClose }: { group: string; onClose: () => void }) {
  const [onlyGroup, setOnlyGroup] = useState(false);
  const [limit, setLimit] = useState('');
  const run = (options: Redrive) =>
    api.post<Redriven>(path`/groups/${group}/redrive`, { only_group: onlyGroup, ...options });
  const preview = useQuery({
    queryKey: ['redrive', group, onlyGroup],
    queryFn: () => run({ dry_run: true }),
    refetchOnWindowFocus: false,
    gcTime: 0,
  });
  const targets = onlyGroup ? [] : topicsOf(preview.data);
  const mirrors = useMirrors(targets);
  const isRefused = mirrors.length > 0 && mirrors.length === targets.length;
  return (
    <FormDialog
      title="Redrive dead letters"
      submit="Redrive"
      disabled={
        isRefused || !preview.data || (preview.data.complete && preview.data.redriven === 0)
      }
      action={() => run({ limit: limit ? Number(limit) : null })}
      onSuccess={report}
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
      <Loaded query={preview}>{(plan) => <Preview plan={plan} />}</Loaded>
      {mirrors.length > 0 && (
        <Alert tone="warning">
          Records cannot be appended to a mirror: {mirrors.join(', ')}. Promote the link first.
        </Alert>
      )}
    </FormDialog>
  );
}
