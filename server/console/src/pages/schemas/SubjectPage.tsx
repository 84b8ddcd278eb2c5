// One subject: a version's schema, or its differences from another version.
import { useState } from 'react';
import { Link } from 'react-router';
import { path, withParams } from '../../api/client';
import { currentData } from '../../api/hooks';
import { onSubject, useDenial } from '../../api/permissions';
import { useSession } from '../../api/session';
import {
  Badge,
  Button,
  Card,
  Code,
  CopyButton,
  Details,
  GuardedButton,
  Loaded,
  PageHeader,
  Visible,
} from '../../components';
import { links, useName, useUrlParams } from '../../lib/url';
import { formatSchema, TYPES, useListing, useVersion, type Listed, type Version } from './api';
import { Compatibility } from './Compatibility';
import { DeleteDialog, type Deletion } from './DeleteDialog';
import { SchemaDialog } from './SchemaDialog';
import { SchemaDiff } from './SchemaDiff';
import './schemas.css';

const PARENT = { label: 'Schemas', to: links.schemas };
const DELETED = <Badge tone="warning">Deleted</Badge>;

const latestOf = (versions: Listed<number>[]) =>
  versions.findLast((each) => !each.isDeleted)?.value;

interface VersionProps {
  version: Version;
  isDeleted: boolean;
  compare: string | null;
  onDelete?: () => void;
}

function VersionCard({ version, isDeleted, compare, onDelete }: VersionProps) {
  const references = version.references?.map(({ name, subject, version }) => (
    <p key={name}>
      <Visible text={name} />:{' '}
      <Link to={withParams(links.subject(subject), { version })}>
        <Visible text={subject} />, version {version}
      </Link>
    </p>
  ));
  const actions = (
    <>
      {isDeleted && DELETED}
      <Badge>{TYPES[version.schemaType ?? 'AVRO']}</Badge>
      <Badge tone="info">Schema {version.id}</Badge>
      <CopyButton text={version.schema} label="Copy the schema" />
      {onDelete && (
        <GuardedButton
          needs={onSubject('delete', version.subject)}
          variant="ghost"
          small
          icon="trash"
          aria-label="Delete this version"
          onClick={onDelete}
        />
      )}
    </>
  );
  return (
    <Card title={`Version ${version.version}`} actions={actions}>
      <div className="stack">
        {references && references.length > 0 && <Details items={[['References', references]]} />}
        {compare ? (
          <SchemaDiff version={version} other={compare} />
        ) : (
          <Code label="Schema text" tokens={formatSchema(version)} />
        )}
      </div>
    </Card>
  );
}

function VersionPicker({ versions, current }: { versions: Listed<number>[]; current: string }) {
  const [params, update] = useUrlParams();
  const latest = latestOf(versions);
  const options = (prefix: string, except?: string) =>
    versions
      .filter(({ value }) => String(value) !== except)
      .toReversed()
      .map(({ value, isDeleted }) => (
        <option key={value} value={value}>
          {prefix} {value}
          {isDeleted ? ' (deleted)' : value === latest && ' (latest)'}
        </option>
      ));
  return (
    <>
      <select
        aria-label="Version"
        value={current}
        onChange={(event) => update({ version: event.target.value, compare: null })}
      >
        {options('Version')}
      </select>
      <select
        aria-label="Compare with"
        disabled={versions.length < 2}
        value={params.get('compare') ?? ''}
        onChange={(event) => update({ compare: event.target.value || null })}
      >
        <option value="">No comparison</option>
        {options('Compare with version', current)}
      </select>
    </>
  );
}

function Subject({ subject, versions }: { subject: string; versions: Listed<number>[] }) {
  const [params] = useUrlParams();
  const { read_only } = useSession();
  const onlyChecks = useDenial(onSubject('write', subject)) !== null || read_only;
  const [editing, setEditing] = useState<Version | null>(null);
  const [deleting, setDeleting] = useState<Deletion | null>(null);
  const latest = latestOf(versions);
  const current = params.get('version') ?? String(latest ?? versions.at(-1)?.value);
  const isDeleted = versions.some((each) => each.isDeleted && String(each.value) === current);
  const shown = useVersion(subject, current);
  const newest = useVersion(subject, versions.at(-1)?.value ?? current).data;
  const next = versions.length > 1 ? links.subject(subject) : links.schemas;
  const actions = (
    <>
      <Button
        variant="primary"
        icon={onlyChecks ? 'check' : 'plus'}
        disabled={!shown.data}
        onClick={() => setEditing(shown.data ?? null)}
      >
        {onlyChecks ? 'Check a schema' : 'New version'}
      </Button>
      {!read_only && (
        <GuardedButton
          needs={onSubject('delete', subject)}
          icon="trash"
          disabled={!newest}
          onClick={() =>
            newest && setDeleting({ expected: newest, isDeleted: !latest, next: links.schemas })
          }
        >
          {latest ? 'Delete' : 'Delete permanently'}
        </GuardedButton>
      )}
    </>
  );
  return (
    <>
      <PageHeader title={subject} parent={PARENT} badges={!latest && DELETED} actions={actions} />
      <div className="toolbar">
        <VersionPicker versions={versions} current={current} />
        <Compatibility subject={subject} />
      </div>
      <Loaded query={shown}>
        {(data) => (
          <VersionCard
            version={data}
            isDeleted={isDeleted}
            compare={params.get('compare')}
            onDelete={
              read_only
                ? undefined
                : () => setDeleting({ version: data.version, expected: data, isDeleted, next })
            }
          />
        )}
      </Loaded>
      {editing && <SchemaDialog base={editing} onClose={() => setEditing(null)} />}
      {deleting && (
        <DeleteDialog subject={subject} {...deleting} onClose={() => setDeleting(null)} />
      )}
    </>
  );
}

export function SubjectPage() {
  const subject = useName();
  const list = useListing<number>(path`/subjects/${subject}/versions`);
  return (
    <>
      {!currentData(list) && <PageHeader title={subject} parent={PARENT} />}
      <Loaded query={list}>
        {(versions) => <Subject subject={subject} versions={versions} />}
      </Loaded>
    </>
  );
}
