// The configs of a topic, a group, a broker or the cluster, beside their defaults.
import { Fragment, useState } from 'react';
import { api } from '../../api/client';
import { useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { ConfigEntry, Configs } from '../../api/types';
import {
  Badge,
  Card,
  Checkbox,
  Empty,
  Field,
  GuardedButton,
  Loaded,
  LocalTable,
  LossDialog,
  SearchBox,
  Visible,
  type Column,
} from '../../components';
import { formatLabel, NONE, sentence } from '../../lib/format';
import { useListView, useUrlState } from '../../lib/url';
import { readable } from './values';
import './configs.css';

interface Props {
  title: string;
  url: string;
  /** The `source` of a value that is set on this resource. */
  level: ConfigEntry['source'];
  /** The topic or group whose ACLs apply. Those of the cluster apply to the other levels. */
  name?: string;
  topicId?: string;
}

/** Lets a line break after each period. */
function Dotted({ name }: { name: string }) {
  return name.split(/(?<=\.)/).map((part, index) => (
    <Fragment key={index}>
      {part}
      <wbr />
    </Fragment>
  ));
}

function Value({ name, value }: { name: string; value: string | null }) {
  const hint = readable(name, value);
  return (
    <>
      <code className="exact">
        <Visible text={value === '' ? '""' : (value ?? NONE)} />
      </code>
      {hint && <span className="muted nowrap"> ({hint})</span>}
    </>
  );
}

interface EditProps extends Omit<Props, 'title'> {
  entry: ConfigEntry;
  onClose: () => void;
}

function hintOf({ name, type }: ConfigEntry): string {
  if (name.endsWith('.ms')) return 'Milliseconds, or a duration such as 30s or 7d';
  return name.endsWith('.bytes') ? 'Bytes, or a size such as 1GiB' : `Type: ${type}`;
}

function EditConfig({ url, level, topicId, entry, onClose }: EditProps) {
  const { name } = entry;
  const [value, setValue] = useState(entry.value ?? '');
  const [restore, setRestore] = useState(false);
  const shown = restore ? (entry.default_value ?? '') : value;
  return (
    <LossDialog
      title={`Edit ${name}`}
      submit="Save"
      success={`Saved ${name}`}
      onClose={onClose}
      body={{
        configs: { [name]: restore ? null : value.trim() },
        expected_overrides: { [name]: entry.source === level ? entry.value : null },
        expected_topic_id: topicId,
      }}
      send={(body) => api.patch(url, body)}
    >
      {entry.documentation && <p className="muted">{sentence(entry.documentation)}</p>}
      <Field label="Value" hint={readable(name, shown.trim()) ?? hintOf(entry)}>
        <input
          className="mono"
          type={entry.sensitive ? 'password' : 'text'}
          value={shown}
          disabled={restore}
          autoComplete="off"
          spellCheck={false}
          onChange={(event) => setValue(event.target.value)}
        />
      </Field>
      <p>
        <span className="muted">Default:</span> <Value name={name} value={entry.default_value} />
      </p>
      {entry.source === level && (
        <Checkbox label="Restore the default" value={restore} onChange={setRestore} />
      )}
    </LossDialog>
  );
}

function columnsOf(level: Props['level']): Column<ConfigEntry>[] {
  return [
    {
      header: 'Name',
      className: 'config-name',
      cell: (row) => (
        <span className="name" title={row.documentation ?? undefined}>
          <Dotted name={row.name} />
        </span>
      ),
    },
    {
      header: 'Value',
      cell: (row) =>
        row.sensitive ? <Badge>Hidden</Badge> : <Value name={row.name} value={row.value} />,
    },
    {
      header: 'Default',
      optional: true,
      className: 'muted',
      cell: (row) => <Value name={row.name} value={row.default_value} />,
    },
    {
      header: 'Source',
      optional: true,
      cell: ({ source }) => (
        <Badge tone={source === level ? 'info' : 'neutral'}>{formatLabel(source)}</Badge>
      ),
    },
  ];
}

export function ConfigEditor({ title, url, level, name, topicId }: Props) {
  const { read_only } = useSession();
  const query = useApi<Configs>(url);
  const [search, setSearch] = useUrlState('q');
  const view = useListView();
  const [editing, setEditing] = useState<ConfigEntry | null>(null);
  const edit: Column<ConfigEntry> = {
    header: 'Actions',
    actions: true,
    cell: (row) =>
      !row.read_only && (
        <GuardedButton
          needs={[
            'alter_configs',
            level === 'topic' || level === 'group' ? level : 'cluster',
            name,
          ]}
          variant="ghost"
          small
          icon="edit"
          aria-label={`Edit ${row.name}`}
          onClick={() => setEditing(row)}
        />
      ),
  };
  // Overrides come first.
  const select = (configs: ConfigEntry[]) =>
    configs
      .filter(({ name }) => name.includes(search.trim().toLowerCase()))
      .sort((a, b) => Number(b.source === level) - Number(a.source === level));
  return (
    <Card
      title={title}
      flush
      actions={<SearchBox label="Search configs" value={search} onChange={setSearch} />}
    >
      <Loaded query={query}>
        {({ configs }) => (
          <LocalTable
            view={view}
            label={title}
            columns={read_only ? columnsOf(level) : [...columnsOf(level), edit]}
            rows={select(configs)}
            rowKey={({ name }) => name}
            empty={<Empty title="No config matches" icon="search" />}
          />
        )}
      </Loaded>
      {editing && (
        <EditConfig
          url={url}
          level={level}
          topicId={topicId}
          entry={editing}
          onClose={() => setEditing(null)}
        />
      )}
    </Card>
  );
}
