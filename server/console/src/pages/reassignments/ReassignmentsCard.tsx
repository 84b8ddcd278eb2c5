// The partitions that are moving.
import { useState } from 'react';
import { Link } from 'react-router';
import { api, path } from '../../api/client';
import { usePaged } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { Reassignment } from '../../api/types';
import { Card, FormDialog, GuardedButton, Meter, PagedTable, type Column } from '../../components';
import { formatPercent, NONE } from '../../lib/format';
import { links } from '../../lib/url';

const COLUMNS: Column<Reassignment>[] = [
  {
    header: 'Partition',
    cell: (row) => (
      <Link className="name" to={links.topic(row.topic, 'partitions')}>
        {row.topic}-{row.partition}
      </Link>
    ),
  },
  { header: 'Replicas', optional: true, cell: (row) => row.replicas.join(', ') },
  { header: 'Adding', cell: (row) => row.adding.join(', ') || NONE },
  { header: 'Removing', cell: (row) => row.removing.join(', ') || NONE },
  {
    header: 'Progress',
    cell: ({ progress }) =>
      progress === null ? (
        NONE
      ) : (
        <div className="usage">
          <Meter value={progress} label="Copied" />
          {formatPercent(progress)}
        </div>
      ),
  },
];

export function ReassignmentsCard() {
  const paged = usePaged<Reassignment>('/reassignments', {});
  const [chosen, setChosen] = useState<Reassignment | null>(null);
  const cancel: Column<Reassignment> = {
    header: 'Actions',
    actions: true,
    cell: (row) => (
      <GuardedButton
        needs={['alter', 'cluster']}
        variant="ghost"
        small
        icon="close"
        aria-label={`Cancel the reassignment of ${row.topic}-${row.partition}`}
        onClick={() => setChosen(row)}
      />
    ),
  };
  return (
    <Card title="Reassignments" flush>
      <PagedTable
        paged={paged}
        label="Reassignments"
        columns={useSession().read_only ? COLUMNS : [...COLUMNS, cancel]}
        rowKey={(row) => `${row.topic} ${row.partition}`}
        empty={<p className="card-body muted">No partition is being reassigned.</p>}
      />
      {chosen && (
        <FormDialog
          title={`Cancel the reassignment of ${chosen.topic}-${chosen.partition}`}
          submit="Return to the former replicas"
          success="Cancelled the reassignment"
          danger
          action={() =>
            api.delete(path`/reassignments/${chosen.topic}/${chosen.partition}`, {
              expected_topic_id: chosen.topic_id,
              expected_replicas: chosen.target_replicas.join(),
            })
          }
          onClose={() => setChosen(null)}
        >
          <p>
            Its target is {chosen.target_replicas.join(', ')}. The new replicas delete what they
            have copied.
          </p>
        </FormDialog>
      )}
    </Card>
  );
}
