// Cluster links, with the state and lag of each mirror.
import { useState } from 'react';
import { Link } from 'react-router';
import { useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { ClusterLink, ClusterLinks, MirrorTopic } from '../../api/types';
import {
  Badge,
  Card,
  Empty,
  GuardedButton,
  Loaded,
  LocalTable,
  Name,
  Notices,
  PageHeader,
  Stat,
  Stats,
  Prose,
  Visible,
  type Column,
  type Tone,
} from '../../components';
import { formatDuration, formatLabel, formatNumber, sentence } from '../../lib/format';
import { links } from '../../lib/url';
import { CreateLink } from './CreateLink';
import { LinkActions } from './LinkActions';
import { NotProtected } from './NotProtected';

const TONES: Record<string, Tone> = {
  mirroring: 'ok',
  paused: 'warning',
  disconnected: 'danger',
  failed: 'danger',
  adopting: 'info',
  promoting: 'info',
};

const COLUMNS: Column<MirrorTopic>[] = [
  {
    header: 'Topic',
    sort: 'name',
    value: (row) => row.name,
    cell: ({ name }) => (
      <Link to={links.topic(name)}>
        <Name text={name} />
      </Link>
    ),
  },
  {
    header: 'State',
    sort: 'state',
    value: (row) => row.state,
    cell: ({ state }) => <Badge tone={TONES[state]}>{formatLabel(state)}</Badge>,
  },
  { header: 'Partitions', numeric: true, optional: true, cell: (row) => row.partitions },
  {
    header: 'Lag',
    numeric: true,
    sort: 'lag',
    value: (row) => row.lag_records,
    cell: (row) => formatNumber(row.lag_records),
  },
  { header: 'Behind by', numeric: true, optional: true, cell: (row) => formatDuration(row.lag_ms) },
  { header: 'Problem', cell: (row) => <Prose text={sentence(row.problem ?? '')} /> },
];

/** How old this cluster's copy of each part is. */
function Checked({ link }: { link: ClusterLink }) {
  const ages = Object.entries(link.checked_ms).map(
    ([part, ms]) =>
      `${part.replace('acls', 'ACLs')} ${ms === null ? 'never' : `${formatDuration(ms)} ago`}`,
  );
  return ages.length > 0 && <p className="hint">Last checked: {ages.join(', ')}</p>;
}

function LinkCard({ link }: { link: ClusterLink }) {
  const isPromoted = link.state === 'promoted';
  return (
    <Card title={link.name} actions={<Visible text={link.source} />}>
      <div className="stack">
        <Stats>
          <Stat label="State" value={formatLabel(link.state)} tone={TONES[link.state]} />
          <Stat
            label={isPromoted ? 'Records not copied' : 'Lag in records'}
            value={link.lag_records === null ? 'Unknown' : formatNumber(link.lag_records)}
            tone={isPromoted && link.lag_records !== 0 ? 'warning' : undefined}
          />
          {!isPromoted && <Stat label="Behind by" value={formatDuration(link.lag_ms)} />}
        </Stats>
        <Checked link={link} />
        {!useSession().read_only && <LinkActions link={link} />}
        <NotProtected link={link} />
        <LocalTable
          label={`Topics of ${link.name}`}
          columns={COLUMNS}
          rows={link.topics}
          rowKey={({ name }) => name}
          empty={<Empty icon="topic" title="The link mirrors no topic yet" />}
        />
      </div>
    </Card>
  );
}

export function LinksPage() {
  const [creating, setCreating] = useState(false);
  const [warnings, setWarnings] = useState<string[]>([]);
  const create = !useSession().read_only && (
    <GuardedButton
      needs={['alter', 'cluster']}
      variant="primary"
      icon="plus"
      onClick={() => setCreating(true)}
    >
      Create link
    </GuardedButton>
  );
  const empty = (
    <Card>
      <Empty icon="copy" title="No cluster links">
        A link mirrors another cluster with the same offsets.
      </Empty>
    </Card>
  );
  return (
    <>
      <PageHeader title="Cluster links" actions={create} />
      <Notices tone="warning" texts={warnings} />
      {creating && <CreateLink onCreated={setWarnings} onClose={() => setCreating(false)} />}
      <Loaded query={useApi<ClusterLinks>('/cluster/links')}>
        {({ links: all }) =>
          all.length === 0 ? empty : all.map((link) => <LinkCard key={link.name} link={link} />)
        }
      </Loaded>
    </>
  );
}
