// The limits of users, client ids and addresses.
import { useState } from 'react';
import { api } from '../../api/client';
import { usePaged } from '../../api/hooks';
import type { Need } from '../../api/permissions';
import { useSession } from '../../api/session';
import type { Quota } from '../../api/types';
import {
  Card,
  Empty,
  FormDialog,
  GuardedButton,
  Name,
  Notices,
  PagedTable,
  PageHeader,
  Visible,
  type Column,
} from '../../components';
import { NONE } from '../../lib/format';
import { describeEntity, LIMITS } from './entity';
import { QuotaDialog } from './QuotaDialog';

const ALTER: Need = ['alter_configs', 'cluster'];

const COLUMNS: Column<Quota>[] = [
  {
    header: 'Applies to',
    cell: (row) => (
      <>
        <Name text={describeEntity(row)} />
        <Notices tone="warning" texts={row.warnings ?? []} />
      </>
    ),
  },
  ...LIMITS.map(({ key, label, format }, index) => ({
    header: label,
    numeric: true,
    optional: index > 1,
    cell: ({ limits: { [key]: limit } }: Quota) => (limit == null ? NONE : format(limit)),
  })),
];

function RemoveDialog({ quota, onClose }: { quota: Quota; onClose: () => void }) {
  const limits = Object.fromEntries(Object.keys(quota.limits).map((key) => [key, null]));
  const expected_limits = Object.fromEntries(
    LIMITS.map(({ key }) => [key, quota.limits[key] ?? null]),
  );
  return (
    <FormDialog
      title="Remove quota"
      submit="Remove"
      success="Removed the quota"
      danger
      action={() => api.patch('/quotas', { entity: quota.entity, limits, expected_limits })}
      onClose={onClose}
    >
      <p>
        <Visible text={describeEntity(quota)} /> gets the next more general quota, or none.
      </p>
    </FormDialog>
  );
}

export function QuotasPage() {
  const { read_only } = useSession();
  const paged = usePaged<Quota>('/quotas', {});
  const [dialog, setDialog] = useState<{ quota?: Quota; removes?: boolean } | null>(null);
  const close = () => setDialog(null);
  const actions: Column<Quota> = {
    header: 'Actions',
    actions: true,
    cell: (quota) =>
      [false, true].map((removes) => (
        <GuardedButton
          key={String(removes)}
          needs={ALTER}
          variant="ghost"
          small
          icon={removes ? 'trash' : 'edit'}
          aria-label={`${removes ? 'Remove' : 'Edit'} the quota of ${describeEntity(quota)}`}
          onClick={() => setDialog({ quota, removes })}
        />
      )),
  };
  const create = !read_only && (
    <GuardedButton needs={ALTER} variant="primary" icon="plus" onClick={() => setDialog({})}>
      Set quota
    </GuardedButton>
  );
  return (
    <>
      <PageHeader title="Quotas" description="The limits apply per broker." actions={create} />
      <Card flush>
        <PagedTable
          paged={paged}
          label="Quotas"
          columns={read_only ? COLUMNS : [...COLUMNS, actions]}
          rowKey={({ entity }) => JSON.stringify(entity)}
          empty={<Empty icon="filter" title="No quotas" />}
        />
      </Card>
      {dialog && !dialog.removes && <QuotaDialog quota={dialog.quota} onClose={close} />}
      {dialog?.quota && dialog.removes && <RemoveDialog quota={dialog.quota} onClose={close} />}
    </>
  );
}
