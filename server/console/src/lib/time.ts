// Times in datetime-local inputs.
import { localParts } from './format';

/** The value of a datetime-local input for Unix milliseconds in a URL; empty if there are none. */
export function toLocalInput(ms: string | null): string {
  if (!ms || !/^\d{1,14}$/.test(ms)) return '';
  const fraction = Number(ms) % 1000 ? `.${ms.padStart(3, '0').slice(-3)}` : '';
  return localParts(new Date(Number(ms))).join('T') + fraction;
}

/** Unix milliseconds, or null for an empty input. Times before 1970 are special values in Kafka. */
export function fromLocalInput(text: string): number | null {
  const ms = new Date(text).getTime();
  return Number.isNaN(ms) ? null : Math.max(ms, 0);
}
