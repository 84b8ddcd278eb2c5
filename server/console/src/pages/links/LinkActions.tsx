// Pauses, resumes, ends and deletes a link.
import { useState } from 'react';
import { api, path } from '../../api/client';
import { useAction } from '../../api/hooks';
import type { Need } from '../../api/permissions';
import type { ClusterLink, LinkChanged, LinkCut } from '../../api/types';
import {
  GuardedButton,
  InlineError,
  LocalTable,
  Name,
  Notices,
  type Column,
} from '../../components';
import { formatNumber } from '../../lib/format';
import { EndDialog, ENDINGS, type Ending } from './EndDialog';

const ALTER: Need = ['alter', 'cluster'];

const CUT_COLUMNS: Column<LinkCut>[] = [
  { header: 'Partition', cell: (row) => <Name text={`${row.topic}-${row.partition}`} /> },
  { header: 'Cut at offset', numeric: true, cell: (row) => formatNumber(row.offset) },
  {
    header: 'End of the source',
    numeric: true,
    optional: true,
    cell: (row) => formatNumber(row.source_end_offset),
  },
  {
    header: 'Not copied',
    numeric: true,
    sort: 'lost',
    value: (row) => row.not_copied,
    cell: (row) => formatNumber(row.not_copied),
  },
  { header: 'Aborted transactions', numeric: true, cell: (row) => formatNumber(row.aborted_count) },
];

export function LinkActions({ link }: { link: ClusterLink }) {
  const [ending, setEnding] = useState<Ending | null>(null);
  const [result, setResult] = useState<LinkChanged | null>(null);
  const isPaused = link.state === 'paused';
  const body = { action: isPaused ? 'resume' : 'pause' };
  const toggle = useAction(() => api.patch<LinkChanged>(path`/cluster/links/${link.name}`, body), {
    onSuccess: setResult,
  });
  const endings: Ending[] =
    link.state === 'promoted' ? ['delete'] : ['promote', 'failover', 'delete'];
  return (
    <>
      <div className="row">
        {!['promoting', 'promoted'].includes(link.state) && (
          <GuardedButton
            needs={ALTER}
            small
            icon={isPaused ? 'play' : 'pause'}
            busy={toggle.isPending}
            onClick={() => toggle.mutate()}
          >
            {isPaused ? 'Resume' : 'Pause'}
          </GuardedButton>
        )}
        {endings.map((each) => (
          <GuardedButton key={each} needs={ALTER} small onClick={() => setEnding(each)}>
            {ENDINGS[each]}
          </GuardedButton>
        ))}
      </div>
      <InlineError error={toggle.error} />
      <Notices tone="warning" texts={result?.warnings ?? []} />
      {result && result.cuts.length > 0 && (
        <LocalTable
          label={`Cuts of ${link.name}`}
          columns={CUT_COLUMNS}
          rows={result.cuts}
          rowKey={({ topic, partition }) => `${topic}-${partition}`}
        />
      )}
      {ending && (
        <EndDialog
          link={link}
          ending={ending}
          onChanged={setResult}
          onClose={() => setEnding(null)}
        />
      )}
    </>
  );
}
