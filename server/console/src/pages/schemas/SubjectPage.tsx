// One subject: a version's schema, or its differences from another version.
import { useState } from 'react';
import { Link, useNavigate } from 'react-router';
import { ApiError, path, registry, withParams } from '../../api/client';
import { useSession } from '../../api/session';
import { Badge, Button, Card, Checkbox, ConfirmByName, CopyButton } from '../../components';
import { Details, Loaded, PageHeader } from '../../components';
import { links, useName, useUrlParams } from '../../lib/url';
import { Code, Visible } from '../records/Code';
import { formatSchema, TYPES, useRegistry, useVersion, type Version } from './api';
import { Compatibility } from './Compatibility';
import { SchemaDialog } from './SchemaDialog';
import { SchemaDiff } from './SchemaDiff';
import './schemas.css';

const ALREADY_SOFT_DELETED = ['40404', '40406'];

interface DeleteProps {
  subject: string;
  /** Without one, all versions are deleted. */
  version?: number;
  /** Where to go afterwards. */
  next: string;
  onClose: () => void;
}

function DeleteDialog({ subject, version, next, onClose }: DeleteProps) {
  const navigate = useNavigate();
  const [isPermanent, setPermanent] = useState(false);
  const url = path`/subjects/${subject}` + (version ? `/versions/${version}` : '');
  const title = version ? `Delete version ${version}` : 'Delete subject';
  const remove = async () => {
    await registry.delete(url).catch((error: unknown) => {
      if (!(error instanceof ApiError && ALREADY_SOFT_DELETED.includes(error.code))) throw error;
    });
    if (isPermanent) await registry.delete(url, { permanent: true });
  };
  return (
    <ConfirmByName
      title={title}
      name={subject}
      submit={title}
      success={version ? 'Version deleted' : 'Subject deleted'}
      action={remove}
      onSuccess={() => void navigate(next)}
      onClose={onClose}
    >
      <p>
        {isPermanent
          ? 'Records written with a removed schema can no longer be decoded, unless another subject has the same schema.'
          : 'A deleted version is hidden, but its id still resolves, so existing records stay readable.'}
      </p>
      <Checkbox label="Delete permanently" value={isPermanent} onChange={setPermanent} />
    </ConfirmByName>
  );
}

function VersionCard(props: { version: Version; compare: string | null; onDelete?: () => void }) {
  const { version, compare, onDelete } = props;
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
      <Badge>{TYPES[version.schemaType ?? 'AVRO']}</Badge>
      <Badge tone="info">Schema {version.id}</Badge>
      <CopyButton text={version.schema} label="Copy the schema" />
      {onDelete && (
        <Button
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

function VersionPicker({ versions, current }: { versions: number[]; current: string }) {
  const [params, update] = useUrlParams();
  const newestFirst = versions.toReversed();
  return (
    <>
      <select
        aria-label="Version"
        value={current}
        onChange={(event) => update({ version: event.target.value, compare: null })}
      >
        {newestFirst.map((version, index) => (
          <option key={version} value={version}>
            Version {version}
            {index === 0 && ' (latest)'}
          </option>
        ))}
      </select>
      <select
        aria-label="Compare with"
        disabled={versions.length < 2}
        value={params.get('compare') ?? ''}
        onChange={(event) => update({ compare: event.target.value || null })}
      >
        <option value="">No comparison</option>
        {newestFirst
          .filter((version) => String(version) !== current)
          .map((version) => (
            <option key={version} value={version}>
              Compare with version {version}
            </option>
          ))}
      </select>
    </>
  );
}

export function SubjectPage() {
  const subject = useName();
  const [params] = useUrlParams();
  const { read_only } = useSession();
  const [editing, setEditing] = useState<Version | null>(null);
  const [deleting, setDeleting] = useState<Pick<DeleteProps, 'version' | 'next'> | null>(null);
  const list = useRegistry<number[]>(path`/subjects/${subject}/versions`);
  const shown = useVersion(subject, params.get('version') ?? 'latest');
  const { data: version } = shown;
  const actions = version && (
    <>
      <Button
        variant="primary"
        icon={read_only ? 'check' : 'plus'}
        onClick={() => setEditing(version)}
      >
        {read_only ? 'Check a schema' : 'New version'}
      </Button>
      {!read_only && (
        <Button icon="trash" onClick={() => setDeleting({ next: links.schemas })}>
          Delete
        </Button>
      )}
    </>
  );
  return (
    <>
      <PageHeader
        title={subject}
        parent={{ label: 'Schemas', to: links.schemas }}
        actions={actions}
      />
      <Loaded query={list}>
        {(versions) => {
          const next = versions.length > 1 ? links.subject(subject) : links.schemas;
          const current = params.get('version') ?? String(version?.version ?? versions.at(-1));
          return (
            <>
              <div className="toolbar">
                <VersionPicker versions={versions} current={current} />
                <Compatibility subject={subject} />
              </div>
              <Loaded query={shown}>
                {(data) => (
                  <VersionCard
                    version={data}
                    compare={params.get('compare')}
                    onDelete={
                      read_only ? undefined : () => setDeleting({ version: data.version, next })
                    }
                  />
                )}
              </Loaded>
            </>
          );
        }}
      </Loaded>
      {editing && <SchemaDialog base={editing} onClose={() => setEditing(null)} />}
      {deleting && (
        <DeleteDialog subject={subject} {...deleting} onClose={() => setDeleting(null)} />
      )}
    </>
  );
}
