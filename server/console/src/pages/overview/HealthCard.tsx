// The verdict of `jangbu cluster health`, with the reason and remedy of each finding.
import { currentData, useApi } from '../../api/hooks';
import type { Health, HealthFinding, HealthStatus } from '../../api/types';
import { Badge, Card, Icon, Loaded, Prose, type IconName, type Tone } from '../../components';
import { formatLabel, formatNumber, plural, sentence } from '../../lib/format';
import './health.css';

const LOOKS: Record<HealthStatus, { title: string; tone: Tone; icon: IconName }> = {
  ok: { title: 'The cluster is healthy', tone: 'ok', icon: 'ok' },
  notice: { title: 'The cluster is healthy', tone: 'ok', icon: 'ok' },
  unknown: { title: 'The health of the cluster is unknown', tone: 'neutral', icon: 'info' },
  warning: { title: 'The cluster needs attention', tone: 'warning', icon: 'warning' },
  critical: { title: 'The cluster is in a critical state', tone: 'danger', icon: 'error' },
};

const ORDER: HealthStatus[] = ['critical', 'warning', 'notice', 'unknown'];

function Finding({ check, finding }: { check: string; finding: HealthFinding }) {
  const { status, partitions, remedy } = finding;
  const more = finding.partition_count - partitions.length;
  return (
    <li>
      <Badge tone={status === 'notice' ? 'info' : LOOKS[status].tone}>{formatLabel(status)}</Badge>
      <div>
        <p>
          <b>{formatLabel(check.replace('under_', 'under-'))}.</b>{' '}
          <Prose text={sentence(finding.reason)} />
        </p>
        {partitions.length > 0 && (
          <p className="muted mono">
            {partitions.join(', ')}
            {more > 0 && ` and ${formatNumber(more)} more`}
          </p>
        )}
        {remedy && (
          <p className="muted">
            <Prose text={sentence(remedy)} />
          </p>
        )}
      </div>
    </li>
  );
}

function Verdict({ health }: { health: Health }) {
  const { title, tone, icon } = LOOKS[health.status];
  const passed = health.checks.filter((check) => check.status === 'ok').length;
  const findings = ORDER.flatMap((status) =>
    health.checks.flatMap(({ name, findings }) =>
      findings
        .filter((finding) => finding.status === status)
        .map((finding, at) => (
          <Finding key={`${status} ${name} ${at}`} check={name} finding={finding} />
        )),
    ),
  );
  return (
    <div className="health">
      <div className="row">
        <span className={`health-icon tone-${tone}`}>
          <Icon name={icon} size={18} />
        </span>
        <h2 className="grow">{title}</h2>
        <span className="muted optional">
          {passed} of {plural(health.checks.length, 'check')} without findings
        </span>
      </div>
      {findings.length > 0 && <ul>{findings}</ul>}
    </div>
  );
}

export function HealthCard() {
  const query = useApi<Health>('/cluster/health');
  return (
    <Card flush title={query.isError && !currentData(query) ? 'Health' : undefined}>
      <Loaded query={query}>{(health) => <Verdict health={health} />}</Loaded>
    </Card>
  );
}
