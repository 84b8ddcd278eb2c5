// What a failover of a link would not preserve.
import type { ClusterLink } from '../../api/types';
import { Notices } from '../../components';

export function NotProtected({ link }: { link: ClusterLink }) {
  const of = (severity: string) =>
    link.not_protected.filter((it) => it.severity === severity).map((it) => it.detail);
  return (
    <>
      <Notices tone="warning" texts={of('warning')} />
      <Notices tone="info" texts={of('notice')} />
    </>
  );
}
