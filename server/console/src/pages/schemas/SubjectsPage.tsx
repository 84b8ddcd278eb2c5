// The subjects of the registry. Only the rows on screen load their latest version.
import { useState, type ReactNode } from 'react';
import { Link } from 'react-router';
import { externalUrl } from '../../api/prefix';
import { useSession } from '../../api/session';
import {
  Badge,
  Card,
  Checkbox,
  Empty,
  GuardedButton,
  Loaded,
  LocalTable,
  PageHeader,
  SearchBox,
  Visible,
  type Column,
} from '../../components';
import { NONE } from '../../lib/format';
import { links, useListView, useUrlState } from '../../lib/url';
import { TYPES, useListing, useVersion, type Listed, type Version } from './api';
import { Compatibility } from './Compatibility';
import { SchemaDialog } from './SchemaDialog';
import './schemas.css';

type Subject = Listed<string>;

function Latest({ subject, show }: { subject: Subject; show: (version: Version) => ReactNode }) {
  const { data, isPending } = useVersion(subject.value, 'latest', subject.isDeleted);
  return data ? show(data) : isPending ? null : NONE;
}

const latest = (show: (version: Version) => ReactNode) => (subject: Subject) => (
  <Latest subject={subject} show={show} />
);

const COLUMNS: Column<Subject>[] = [
  {
    header: 'Subject',
    sort: 'name',
    value: ({ value }) => value,
    cell: ({ value, isDeleted }) => (
      <div className="row">
        <Link className="name" to={links.subject(value)}>
          <Visible text={value} />
        </Link>
        {isDeleted && <Badge tone="warning">Deleted</Badge>}
      </div>
    ),
  },
  {
    header: 'Type',
    className: 'nowrap',
    cell: latest(({ schemaType = 'AVRO' }) => TYPES[schemaType]),
  },
  { header: 'Version', numeric: true, cell: latest(({ version }) => version) },
  { header: 'Schema id', numeric: true, optional: true, cell: latest(({ id }) => id) },
];

export function SubjectsPage() {
  const [q, setQ] = useUrlState('q');
  const [isRegistering, setRegistering] = useState(false);
  const [deleted, setDeleted] = useUrlState('deleted', 'false');
  const view = useListView();
  const query = useListing<string>('/subjects');
  const isShown = ({ value, isDeleted }: Subject) =>
    (!isDeleted || deleted === 'true') && value.toLowerCase().includes(q.trim().toLowerCase());
  const register = !useSession().read_only && (
    <GuardedButton
      needs={['write', 'topic']}
      variant="primary"
      icon="plus"
      onClick={() => setRegistering(true)}
    >
      Register schema
    </GuardedButton>
  );
  const empty = q ? (
    <Empty icon="search" title="No subjects match" />
  ) : (
    <Empty icon="schema" title="No schemas">
      Serializers register theirs with this setting:
      <pre className="code">schema.registry.url={externalUrl('/registry')}</pre>
    </Empty>
  );
  return (
    <>
      <PageHeader title="Schemas" actions={register} />
      <div className="toolbar">
        <SearchBox label="Search subjects" value={q} onChange={setQ} />
        <Checkbox
          label="Deleted subjects"
          value={deleted === 'true'}
          onChange={(on) => setDeleted(String(on))}
        />
        <Compatibility />
      </div>
      <Card flush>
        <Loaded query={query}>
          {(subjects) => (
            <LocalTable
              view={view}
              label="Subjects"
              columns={COLUMNS}
              rows={subjects.filter(isShown)}
              rowKey={({ value }) => value}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
      {isRegistering && <SchemaDialog onClose={() => setRegistering(false)} />}
    </>
  );
}
