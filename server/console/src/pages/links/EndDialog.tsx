// Promotes, fails over or deletes the link that it shows, after a dry run. The node refuses if the link is another by then.
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { api, path } from '../../api/client';
import type { ClusterLink, LinkChanged } from '../../api/types';
import { Button, ConfirmByName, InlineError, Notices, Visible } from '../../components';
import { plural } from '../../lib/format';
import { NotProtected } from './NotProtected';
import { useObstacles } from './useObstacles';

const NAMED_MAX = 20;

export const ENDINGS = { promote: 'Promote', failover: 'Fail over', delete: 'Delete' };
export type Ending = keyof typeof ENDINGS;

function consequence(ending: Ending, { lag_records: lag }: ClusterLink): string {
  if (ending === 'delete') return 'The topics are kept. Mirrors must be promoted first.';
  if (ending === 'promote') {
    return 'Stop the producers of the source first. The mirrors copy what is left, then become writable topics and never follow the source again.';
  }
  const known =
    lag === null ? 'The lag is unknown.' : `The last known lag is ${plural(lag, 'record')}.`;
  return `The mirrors become writable at once, without what they have not copied. ${known}`;
}

function scope({ topics, source }: ClusterLink): string {
  const names = topics.slice(0, NAMED_MAX).map(({ name }) => name);
  if (topics.length > NAMED_MAX) names.push('…');
  return `${plural(topics.length, 'topic')} from ${source}${names.length > 0 ? ': ' : ''}${names.join(', ')}`;
}

interface Props {
  link: ClusterLink;
  ending: Ending;
  onChanged: (result: LinkChanged) => void;
  onClose: () => void;
}

export function EndDialog({ link, ending, onChanged, onClose }: Props) {
  const [opened] = useState(link);
  const url = path`/cluster/links/${opened.name}`;
  const { attempt, list, waive } = useObstacles();
  const send = (more: object) =>
    attempt(() => api.patch<LinkChanged>(url, { action: ending, waive, ...more }));
  const check = useQuery({
    queryKey: ['dry run', url, ending, waive],
    queryFn: () => send({ dry_run: true }),
    enabled: ending !== 'delete',
    staleTime: 'static',
    gcTime: 0,
  });
  const checked = check.isSuccess && !check.isFetching ? check.data : undefined;
  const shown = check.data?.link ?? opened;
  const { identity } = shown;
  return (
    <ConfirmByName
      title={`${ENDINGS[ending]} ${opened.name}`}
      name={opened.name}
      submit={ENDINGS[ending]}
      // A failover must not wait for a source that is lost.
      disabled={ending === 'promote' && !checked}
      action={() =>
        ending === 'delete' ? api.delete(url, { identity }) : send({ identity }).then(onChanged)
      }
      onClose={onClose}
    >
      <p>{consequence(ending, shown)}</p>
      <p className="muted name">
        <Visible text={scope(shown)} />
      </p>
      {list}
      {checked && <Notices tone="warning" texts={checked.warnings} />}
      {!checked && ending === 'failover' && <NotProtected link={shown} />}
      {!check.isFetching && <InlineError error={check.error} />}
      {ending !== 'delete' && (
        <div className="row">
          <span className="muted grow" role="status">
            {check.isFetching ? 'Checking the source…' : checked && 'The dry run has passed.'}
          </span>
          <Button small icon="refresh" busy={check.isFetching} onClick={() => void check.refetch()}>
            Check again
          </Button>
        </div>
      )}
    </ConfirmByName>
  );
}
