// Why a group needs attention, and the page that leads to the cause.
import { Link } from 'react-router';
import type { LagCause, LagFinding } from '../../api/types';
import { Alert, Badge, Visible, type Tone } from '../../components';
import { formatDuration, formatLabel, plural } from '../../lib/format';
import { links } from '../../lib/url';

const TONES: Record<LagCause, Tone> = {
  overtaken: 'danger',
  expiring: 'danger',
  stuck: 'warning',
  open_transaction: 'info',
};

export const formatSeconds = (seconds: number | null) =>
  seconds === 0 ? '0 s' : formatDuration(seconds && seconds * 1000);

export function FindingBadges({ findings }: { findings: LagFinding[] }) {
  return findings.map(({ cause, message }) => (
    <Badge key={cause} tone={TONES[cause]} title={message}>
      {formatLabel(cause)}
    </Badge>
  ));
}

function nextStep({ cause, topic, partition, offset }: LagFinding): [label: string, to: string] {
  switch (cause) {
    case 'overtaken':
      return ['Restore them from a backup', links.backups];
    case 'expiring':
      return ['Raise the retention', links.topic(topic, 'configs', { q: 'retention' })];
    case 'stuck':
      return ['Show the record', links.topic(topic, 'records', { partition, offset })];
    case 'open_transaction':
      return ['Show the transactions', links.transactions];
  }
}

export function Findings({ findings }: { findings: LagFinding[] }) {
  return findings.map((finding) => {
    const { cause, topic, partition, partitions, message } = finding;
    const others = partitions > 1 ? ` (and ${plural(partitions - 1, 'other partition')})` : '';
    const [label, to] = nextStep(finding);
    return (
      <Alert key={cause} tone={TONES[cause]}>
        <Visible text={`${topic}-${partition}${others}: ${message}.`} />{' '}
        <Link to={to}>{label}</Link>
      </Alert>
    );
  });
}
