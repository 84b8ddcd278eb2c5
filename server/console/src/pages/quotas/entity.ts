// Client quotas as people read them.
import type { Quota } from '../../api/types';
import { formatBytes } from '../../lib/format';

const TYPES: Record<string, string> = { user: 'User', 'client-id': 'Client id', ip: 'Address' };

export const labelOfType = (type: string) => TYPES[type] ?? type;

/** The types and names of an entity, the user first. A null name is the default of its type. */
export const partsOf = ({ entity }: Pick<Quota, 'entity'>) =>
  Object.entries(entity).sort(([a], [b]) => b.localeCompare(a));

export const describeEntity = (quota: Quota) =>
  partsOf(quota)
    .map(([type, name]) =>
      name === null ? `Default ${labelOfType(type).toLowerCase()}` : `${labelOfType(type)} ${name}`,
    )
    .join(', ');

const BYTE_RATE = 'bytes per second, such as 10MB';
const perSecond = (bytes: number) => `${formatBytes(bytes)}/s`;

export const LIMITS = [
  { key: 'producer_byte_rate', label: 'Produce', unit: BYTE_RATE, format: perSecond },
  { key: 'consumer_byte_rate', label: 'Fetch', unit: BYTE_RATE, format: perSecond },
  {
    key: 'request_percentage',
    label: 'Request time',
    unit: 'percent of one thread',
    format: (percent: number) => `${percent}%`,
  },
  {
    key: 'controller_mutation_rate',
    label: 'Partition changes',
    unit: 'per second',
    format: (rate: number) => `${rate}/s`,
  },
  {
    key: 'connection_creation_rate',
    label: 'New connections',
    unit: 'per second',
    format: (rate: number) => `${rate}/s`,
  },
];

/** An address has only the limit on connections, and the other entities all the rest. */
export const limitsOf = (entity: Quota['entity']) =>
  LIMITS.filter(({ key }) => (key === 'connection_creation_rate') === 'ip' in entity);
