// One group: its lag over time and by partition, and its members.
import { useState } from 'react';
import { Link, useNavigate } from 'react-router';
import { api, path } from '../../api/client';
import { currentData, useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { Group } from '../../api/types';
import {
  Alert,
  Card,
  Chart,
  ConfirmByName,
  GuardedButton,
  Loaded,
  Name,
  PageHeader,
  Permitted,
  Stat,
  Stats,
  Visible,
  Warnings,
} from '../../components';
import { formatCompact, formatLabel, formatNumber, plural } from '../../lib/format';
import { links, useName } from '../../lib/url';
import { DeadLettersCard } from './DeadLettersCard';
import { Findings, formatSeconds } from './Findings';
import { GroupState } from './GroupTable';
import { MembersCard } from './MembersCard';
import { OffsetFile } from './OffsetFile';
import { OffsetsCard } from './OffsetsCard';
import { ResetDialog } from './ResetDialog';
import { describeTrend } from './trend';
import './groups.css';

function WaitingLetters({ offsets }: Pick<Group, 'offsets'>) {
  const waiting = offsets.reduce((sum, row) => sum + (row.waiting_dead_letters ?? 0), 0);
  return (
    <Stat
      label="Waiting dead letters"
      value={formatNumber(waiting)}
      tone={waiting > 0 ? 'warning' : undefined}
    />
  );
}

function GroupDetails({ group }: { group: Group }) {
  const { trend, offsets, members } = group;
  const topics = new Set(offsets.map(({ topic }) => topic)).size;
  const isShare = group.protocol === 'share';
  const total = isShare ? 'Backlog' : 'Total lag';
  return (
    <>
      {group.link !== null && (
        <Alert tone="info">
          <b>This group is read-only.</b> Its offsets come from another cluster until the link{' '}
          <Link to={links.clusterLinks}>
            <Name text={group.link} />
          </Link>{' '}
          is promoted or failed over.
        </Alert>
      )}
      <Warnings warnings={group.warnings} />
      <Findings findings={group.findings} />
      <Stats>
        <Stat label={total} value={formatNumber(group.lag)} hint={describeTrend(trend)} />
        <Stat
          label={isShare ? 'Oldest record' : 'Lag in time'}
          value={formatSeconds(group.lag_seconds)}
          hint={
            group.commit_age_seconds !== null &&
            `Last commit ${formatSeconds(group.commit_age_seconds)} ago`
          }
        />
        {isShare && <WaitingLetters offsets={offsets} />}
        <Stat label="Members" value={formatNumber(members.length)} />
        {!isShare && (
          <Stat
            label="Partitions"
            value={formatNumber(offsets.length)}
            hint={plural(topics, 'topic')}
          />
        )}
        <Stat
          label="Protocol"
          value={formatLabel(group.protocol)}
          hint={group.assignor && <Visible text={group.assignor} />}
        />
        <Stat label="Coordinator" value={`Broker ${group.coordinator}`} />
      </Stats>
      {isShare && (
        <Permitted needs={['describe_configs', 'group', group.id]}>
          <DeadLettersCard group={group.id} isMirrored={group.link !== null} />
        </Permitted>
      )}
      <Card title={isShare ? 'Backlog trend' : 'Lag trend'}>
        <Chart
          label={total}
          times={trend.map(({ time_ms }) => time_ms)}
          lines={[{ name: total, values: trend.map(({ lag }) => lag) }]}
          format={formatCompact}
        />
      </Card>
      <OffsetsCard group={group} />
      <MembersCard members={members} />
    </>
  );
}

function DeleteDialog({ group, onClose }: { group: Group; onClose: () => void }) {
  const navigate = useNavigate();
  const isShare = group.protocol === 'share';
  const isActive = group.members.length > 0;
  // Members commit until they have left; from then on, the dialog keeps what it shows.
  const [shown, setShown] = useState(group);
  if (shown.members.length > 0 && shown !== group) setShown(group);
  const topics = new Set(shown.offsets.flatMap((row) => (row.committed === null ? [] : row.topic)));
  return (
    <ConfirmByName
      title="Delete group"
      name={group.id}
      submit="Delete group"
      success="Group deleted"
      disabled={isActive}
      action={() => api.delete(path`/groups/${group.id}`, { expected_revision: shown.revision })}
      onSuccess={() => void navigate(links.groups)}
      onClose={onClose}
    >
      <p>
        This deletes the {isShare ? 'delivery state' : 'committed offsets'} in{' '}
        {plural(topics.size, 'topic')}. A consumer that joins later starts where its{' '}
        <code>{isShare && 'share.'}auto.offset.reset</code> says.
      </p>
      {isActive && <Alert tone="warning">Stop the consumers of this group first.</Alert>}
    </ConfirmByName>
  );
}

export function GroupPage() {
  const id = useName();
  const query = useApi<Group>(path`/groups/${id}`);
  const [dialog, setDialog] = useState<'reset' | 'delete' | null>(null);
  const close = () => setDialog(null);
  const group = currentData(query);
  const actions = !useSession().read_only && group && !group.link && (
    <>
      <GuardedButton
        needs={['read', 'group', id]}
        icon="refresh"
        onClick={() => setDialog('reset')}
      >
        Reset offsets
      </GuardedButton>
      <GuardedButton
        needs={['delete', 'group', id]}
        icon="trash"
        onClick={() => setDialog('delete')}
      >
        Delete
      </GuardedButton>
    </>
  );
  return (
    <>
      <PageHeader
        title={id}
        parent={{ label: 'Consumer groups', to: links.groups }}
        badges={group && <GroupState state={group.state} />}
        actions={
          <>
            <Permitted needs={['describe_configs', 'group', id]}>
              <Link className="button default" to={links.groupConfigs(id)}>
                Configs
              </Link>
            </Permitted>
            {group && <OffsetFile group={group} />}
            {actions}
          </>
        }
      />
      <Loaded query={query}>{(data) => <GroupDetails group={data} />}</Loaded>
      {group && dialog === 'reset' && <ResetDialog group={group} onClose={close} />}
      {group && dialog === 'delete' && <DeleteDialog group={group} onClose={close} />}
    </>
  );
}
