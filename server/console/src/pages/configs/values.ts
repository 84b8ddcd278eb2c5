// Config values as people read and type them.
import { formatBytes, formatDuration } from '../../lib/format';

/** Of a long and of a double. */
const LARGEST = ['9223372036854775807', '1.7976931348623157E308'];

/** A duration or size in a readable unit, or null if that would add nothing. */
export function readable(name: string, value: string | null): string | null {
  if (value !== null && LARGEST.includes(value)) return 'unlimited';
  const unit = /\.(ms|bytes)$/.exec(name)?.[1];
  if (!unit || value === null || !/^-?\d+$/.test(value)) return null;
  if (value === '-1' && name.includes('retention')) return 'unlimited';
  if (Number(value) < 1024 && !(unit === 'ms' && Number(value) >= 1000)) return null;
  return (unit === 'ms' ? formatDuration : formatBytes)(Number(value));
}

/** Reads NAME=VALUE lines; blank lines and # comments are skipped. */
export function parseConfigs(text: string): Record<string, string> {
  const configs = new Map<string, string>();
  const lines = text.split('\n').map((each) => each.trim());
  for (const [index, line] of lines.entries()) {
    if (!line || line.startsWith('#')) continue;
    const at = line.indexOf('=');
    if (at < 1) throw new Error(`line ${index + 1} of the configs is not NAME=VALUE`);
    const name = line.slice(0, at).trim();
    if (configs.has(name)) throw new Error(`${name} is set twice`);
    configs.set(name, line.slice(at + 1).trim());
  }
  return Object.fromEntries(configs);
}
