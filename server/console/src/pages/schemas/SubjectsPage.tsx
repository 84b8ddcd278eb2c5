// The subjects of the registry. Only the rows on screen load their latest version.
import { useState, type ReactNode } from 'react';
import { Link } from 'react-router';
import { useSession } from '../../api/session';
import { Button, Card, Empty, Loaded, LocalTable, PageHeader, SearchBox } from '../../components';
import type { Column } from '../../components';
import { NONE } from '../../lib/format';
import { links, useUrlState } from '../../lib/url';
import { Visible } from '../records/Code';
import { TYPES, useRegistry, useVersion, type Version } from './api';
import { Compatibility } from './Compatibility';
import { SchemaDialog } from './SchemaDialog';
import './schemas.css';

function Latest({ subject, show }: { subject: string; show: (version: Version) => ReactNode }) {
  const { data, isPending } = useVersion(subject, 'latest');
  return data ? show(data) : isPending ? null : NONE;
}

const latest = (show: (version: Version) => ReactNode) => (subject: string) => (
  <Latest subject={subject} show={show} />
);

const COLUMNS: Column<string>[] = [
  {
    header: 'Subject',
    value: (subject) => subject,
    cell: (subject) => (
      <Link className="name" to={links.subject(subject)}>
        <Visible text={subject} />
      </Link>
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
  const query = useRegistry<string[]>('/subjects');
  const register = !useSession().read_only && (
    <Button variant="primary" icon="plus" onClick={() => setRegistering(true)}>
      Register schema
    </Button>
  );
  const empty = q ? (
    <Empty icon="search" title="No subjects match" />
  ) : (
    <Empty icon="schema" title="No schemas">
      Serializers register theirs with this setting:
      <pre className="code">schema.registry.url={window.location.origin}/registry</pre>
    </Empty>
  );
  return (
    <>
      <PageHeader title="Schemas" actions={register} />
      <div className="toolbar">
        <SearchBox label="Search subjects" value={q} onChange={setQ} />
        <Compatibility />
      </div>
      <Card flush>
        <Loaded query={query}>
          {(subjects) => (
            <LocalTable
              key={q}
              label="Subjects"
              columns={COLUMNS}
              rows={subjects.filter((subject) => subject.toLowerCase().includes(q.toLowerCase()))}
              rowKey={(subject) => subject}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
      {isRegistering && <SchemaDialog onClose={() => setRegistering(false)} />}
    </>
  );
}
