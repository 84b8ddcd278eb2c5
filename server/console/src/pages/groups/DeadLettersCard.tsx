// Where a share group's dead letters go, why some wait, and their redrive.
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { Link } from 'react-router';
import { api, path } from '../../api/client';
import { currentData, useApi } from '../../api/hooks';
import { useAllows, type Need } from '../../api/permissions';
import { useSession } from '../../api/session';
import type { DeadLetters, Redriven } from '../../api/types';
import { Alert, Card, GuardedButton, Loaded, Name, Prose, Warnings } from '../../components';
import { formatNumber, plural, sentence } from '../../lib/format';
import { links } from '../../lib/url';
import { RedriveDialog } from './RedriveDialog';

const COUNTED_MAX = 10_000;

function Destination({ group, letters }: { group: string; letters: DeadLetters }) {
  if (letters.topic === null) {
    return (
      <p className="muted">
        A record that fails is parked, and a redrive returns it until retention deletes it. To keep
        it longer, set <code>errors.deadletterqueue.topic.name</code> in the{' '}
        <Link to={`${links.groupConfigs(group)}?q=deadletter`}>group&apos;s configs</Link>.
      </p>
    );
  }
  return (
    <div className="stack">
      <div className="row">
        <span className="muted">Topic</span>
        <Link to={links.topic(letters.topic)}>
          <Name text={letters.topic} />
        </Link>
      </div>
      <Warnings warnings={letters.warnings} />
      {letters.obstacles.map(({ records, reason, remedy }) => (
        <Alert key={remedy} tone="warning">
          <b>{plural(records, 'dead letter')} waiting.</b>{' '}
          <Prose text={`${sentence(reason)}. Remedy: ${remedy}`} />
        </Alert>
      ))}
    </div>
  );
}

/** What a redrive would send. Counting reads the dead letters, so it is bounded, and not repeated while the page is open. */
function Redrivable({ group }: { group: string }) {
  const { data } = useQuery({
    queryKey: ['redrivable', group],
    queryFn: () =>
      api.post<Redriven>(path`/groups/${group}/redrive`, { dry_run: true, limit: COUNTED_MAX }),
    refetchOnWindowFocus: false,
  });
  if (!data) return null;
  const more = !data.complete || data.redriven >= COUNTED_MAX ? ' or more' : '';
  return (
    <span className="muted">
      Waiting for a redrive: {formatNumber(data.redriven)}
      {more}
    </span>
  );
}

export function DeadLettersCard({ group, isMirrored }: { group: string; isMirrored: boolean }) {
  const query = useApi<DeadLetters>(path`/groups/${group}/dead-letters`);
  const [redriving, setRedriving] = useState(false);
  const letters = currentData(query);
  const needs: Need = letters?.topic ? ['read', 'topic', letters.topic] : ['read', 'group', group];
  const isAllowed = useAllows(needs);
  const action = !useSession().read_only && !isMirrored && letters && (
    <>
      {isAllowed && <Redrivable group={group} />}
      <GuardedButton needs={needs} small onClick={() => setRedriving(true)}>
        Redrive
      </GuardedButton>
    </>
  );
  return (
    <Card title="Dead letters" actions={action}>
      <Loaded query={query}>{(found) => <Destination group={group} letters={found} />}</Loaded>
      {redriving && <RedriveDialog group={group} onClose={() => setRedriving(false)} />}
    </Card>
  );
}
