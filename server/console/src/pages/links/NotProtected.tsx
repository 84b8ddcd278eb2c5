// What a failover of a link would not preserve.
import type { ClusterLink, LinkFinding } from '../../api/types';
import { Notices } from '../../components';

export function describeFinding({ detail, remedy, waived }: LinkFinding): string {
  if (waived) return `${detail} (waived)`;
  return remedy ? `${detail}. Remedy: ${remedy}` : detail;
}

export function NotProtected({ link }: { link: ClusterLink }) {
  const of = (severity: string) =>
    link.not_protected.filter((it) => it.severity === severity).map(describeFinding);
  return (
    <>
      <Notices tone="warning" texts={of('warning')} />
      <Notices tone="info" texts={of('notice')} />
    </>
  );
}
