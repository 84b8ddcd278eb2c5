// What a failover of a link would not preserve.
import type { ClusterLink } from '../../api/types';
import { Notices } from '../../components';

export function NotProtected({ link }: { link: ClusterLink }) {
  const of = (severity: string) =>
    link.not_protected.filter((it) => it.severity === severity).map((it) => it.detail);
  // A node of an earlier release reports problems alone.
  const warnings = [...new Set([...link.problems, ...of('warning')])];
  return (
    <>
      <Notices tone="warning" texts={warnings} />
      <Notices tone="info" texts={of('notice')} />
    </>
  );
}
