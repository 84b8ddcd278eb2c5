// Pauses, resumes, ends and deletes a link.
import { useState, type ReactNode } from 'react';
import { api, path } from '../../api/client';
import { useAction } from '../../api/hooks';
import type { Need } from '../../api/permissions';
import type { ClusterLink, LinkAction, LinkChanged } from '../../api/types';
import { ConfirmByName, GuardedButton, InlineError, Notices } from '../../components';
import { plural } from '../../lib/format';
import { NotProtected } from './NotProtected';
import { useObstacles } from './useObstacles';

const ALTER: Need = ['alter', 'cluster'];

type Ending = 'promote' | 'failover' | 'delete';

const LABELS: Record<Ending, string> = {
  promote: 'Promote',
  failover: 'Fail over',
  delete: 'Delete',
};

function consequence(ending: Ending, { lag_records: lag }: ClusterLink): ReactNode {
  if (ending === 'delete') return 'The topics are kept. Mirrors must be promoted first.';
  if (ending === 'promote') {
    return 'Stop the producers of the source first. The mirrors copy what is left, then become writable topics and never follow the source again.';
  }
  const known =
    lag === null ? 'The lag is unknown.' : `The last known lag is ${plural(lag, 'record')}.`;
  return `The mirrors become writable at once, without what they have not copied. ${known}`;
}

interface EndProps {
  link: ClusterLink;
  ending: Ending;
  action: (waive: string[]) => Promise<unknown>;
  onClose: () => void;
}

function EndDialog({ link, ending, action, onClose }: EndProps) {
  const { attempt, list } = useObstacles();
  return (
    <ConfirmByName
      title={`${LABELS[ending]} ${link.name}`}
      name={link.name}
      submit={LABELS[ending]}
      action={() => attempt(action)}
      onClose={onClose}
    >
      <p>{consequence(ending, link)}</p>
      {list.length > 0 ? list : ending !== 'delete' && <NotProtected link={link} />}
    </ConfirmByName>
  );
}

export function LinkActions({ link }: { link: ClusterLink }) {
  const url = path`/cluster/links/${link.name}`;
  const [ending, setEnding] = useState<Ending | null>(null);
  const [warnings, setWarnings] = useState<string[]>([]);
  const change = async (action: LinkAction, waive: string[] = []) =>
    setWarnings((await api.patch<LinkChanged>(url, { action, waive })).warnings);
  const isPaused = link.state === 'paused';
  const toggle = useAction(() => change(isPaused ? 'resume' : 'pause'));
  const endings: Ending[] =
    link.state === 'promoted' ? ['delete'] : ['promote', 'failover', 'delete'];
  return (
    <>
      <div className="row">
        {(isPaused || link.state === 'mirroring') && (
          <GuardedButton
            needs={ALTER}
            small
            icon={isPaused ? 'play' : 'pause'}
            busy={toggle.isPending}
            onClick={() => toggle.mutate()}
          >
            {isPaused ? 'Resume' : 'Pause'}
          </GuardedButton>
        )}
        {endings.map((each) => (
          <GuardedButton key={each} needs={ALTER} small onClick={() => setEnding(each)}>
            {LABELS[each]}
          </GuardedButton>
        ))}
      </div>
      <InlineError error={toggle.error} />
      <Notices tone="warning" texts={warnings} />
      {ending && (
        <EndDialog
          link={link}
          ending={ending}
          action={(waive) => (ending === 'delete' ? api.delete(url) : change(ending, waive))}
          onClose={() => setEnding(null)}
        />
      )}
    </>
  );
}
