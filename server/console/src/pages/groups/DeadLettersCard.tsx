// Where a share group's dead letters go, why some wait, and their redrive.
import { useState } from 'react';
import { Link } from 'react-router';
import { path } from '../../api/client';
import { currentData, useApi } from '../../api/hooks';
import { useSession } from '../../api/session';
import type { DeadLetters } from '../../api/types';
import { Alert, Card, GuardedButton, Loaded, Name, Visible, Warnings } from '../../components';
import { plural, sentence } from '../../lib/format';
import { links } from '../../lib/url';
import { RedriveDialog } from './RedriveDialog';

function Destination({ group, letters }: { group: string; letters: DeadLetters }) {
  if (letters.topic === null) {
    return (
      <p className="muted">
        A record that fails too often is dropped. To keep it, set{' '}
        <code>errors.deadletterqueue.topic.name</code> in the{' '}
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
          <Visible text={`${sentence(reason)}. Remedy: ${remedy}`} />
        </Alert>
      ))}
    </div>
  );
}

export function DeadLettersCard({ group }: { group: string }) {
  const query = useApi<DeadLetters>(path`/groups/${group}/dead-letters`);
  const [redriving, setRedriving] = useState(false);
  const topic = currentData(query)?.topic;
  const action = !useSession().read_only && topic && (
    <GuardedButton needs={['read', 'topic', topic]} small onClick={() => setRedriving(true)}>
      Redrive
    </GuardedButton>
  );
  return (
    <Card title="Dead letters" actions={action}>
      <Loaded query={query}>{(letters) => <Destination group={group} letters={letters} />}</Loaded>
      {redriving && <RedriveDialog group={group} onClose={() => setRedriving(false)} />}
    </Card>
  );
}
