import { useState } from 'react';
import { api } from '../../api/client';
import { useApi, usePaged } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { SecurityState, StoredAcl } from '../../api/types';
import {
  Badge,
  Button,
  Card,
  ConfirmByName,
  Details,
  Empty,
  GuardedButton,
  Loaded,
  Name,
  Notices,
  PageHeader,
  PagedTable,
  SearchBox,
  Visible,
  type Column,
} from '../../components';
import { formatLabel } from '../../lib/format';
import { useUrlState } from '../../lib/url';
import { CreateAcl } from './CreateAcl';

const COLUMNS: Column<StoredAcl>[] = [
  {
    header: 'Principal',
    cell: (acl) => (
      <>
        <Name text={acl.principal} />
        <Notices tone="warning" texts={acl.warnings ?? []} />
      </>
    ),
  },
  {
    header: 'Operation',
    cell: (acl) => (
      <span className="row">
        <Badge tone={acl.permission === 'allow' ? 'ok' : 'danger'}>
          {formatLabel(acl.permission)}
        </Badge>
        {formatLabel(acl.operation)}
      </span>
    ),
  },
  {
    header: 'Resource',
    cell: (acl) => (
      <span className="row">
        <span className="muted">{formatLabel(acl.resource_type)}</span>
        <code className="exact">
          <Visible text={acl.resource_name} />
        </code>
        {acl.pattern === 'prefixed' && <Badge>Prefix</Badge>}
      </span>
    ),
  },
  {
    header: 'Host',
    optional: true,
    cell: (acl) => (
      <code>
        <Visible text={acl.host} />
      </code>
    ),
  },
];

function AclList({ principal, onShowAll }: { principal: string; onShowAll: () => void }) {
  const { read_only } = useSession();
  const [search, setSearch] = useUrlState('q');
  const [deleting, setDeleting] = useState<StoredAcl | null>(null);
  const paged = usePaged<StoredAcl>('/acls', {
    q: search.trim() || null,
    applies_to: principal || null,
  });
  const actions: Column<StoredAcl> = {
    header: 'Actions',
    actions: true,
    cell: (acl) => (
      <GuardedButton
        needs={['alter', 'cluster']}
        variant="ghost"
        small
        icon="trash"
        aria-label="Delete ACL"
        onClick={() => setDeleting(acl)}
      />
    ),
  };
  return (
    <>
      <div className="toolbar">
        <SearchBox label="Search ACLs" value={search} onChange={setSearch} />
        {principal && (
          <>
            <Name text={`Only those that apply to ${principal}`} />
            <Button small icon="close" onClick={onShowAll}>
              Show all
            </Button>
          </>
        )}
      </div>
      <Card flush>
        <PagedTable
          paged={paged}
          label="ACLs"
          columns={read_only ? COLUMNS : [...COLUMNS, actions]}
          rowKey={(acl) => JSON.stringify(acl)}
          empty={
            <Empty title={search || principal ? 'No ACL matches' : 'No ACLs'} icon="shield">
              An ACL allows or denies a principal one operation on a resource. Super users need
              none.
            </Empty>
          }
        />
      </Card>
      {deleting && (
        <ConfirmByName
          title="Delete ACL"
          name={deleting.principal}
          submit="Delete"
          success="Deleted the ACL"
          action={() => api.delete('/acls', { ...deleting, warnings: undefined })}
          onClose={() => setDeleting(null)}
        >
          <Details items={COLUMNS.map(({ header, cell }) => [header, cell(deleting)])} />
        </ConfirmByName>
      )}
    </>
  );
}

export function AclsPage() {
  const { read_only } = useSession();
  const [principal, setPrincipal] = useUrlState('principal');
  const [creating, setCreating] = useState(false);
  const security = useApi<SecurityState>('/security', {}, { refresh: false });
  return (
    <>
      <PageHeader
        title="ACLs"
        actions={
          security.data?.authorization &&
          !read_only && (
            <GuardedButton
              needs={['alter', 'cluster']}
              variant="primary"
              icon="plus"
              onClick={() => setCreating(true)}
            >
              Create ACL
            </GuardedButton>
          )
        }
      />
      <Loaded query={security}>
        {({ authorization }) =>
          authorization ? (
            <AclList principal={principal} onShowAll={() => setPrincipal('')} />
          ) : (
            <Card>
              <Empty title="Authorization is off" icon="shield">
                Every client may do everything. Start the nodes with <code>--authorize</code> to
                enforce ACLs.
              </Empty>
            </Card>
          )
        }
      </Loaded>
      {creating && <CreateAcl principal={principal} onClose={() => setCreating(false)} />}
    </>
  );
}
