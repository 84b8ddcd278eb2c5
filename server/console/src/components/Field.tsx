// Form controls. Plain input, select and textarea elements are styled by base.css.
import { cloneElement, useEffect, useEffectEvent, useId, useState } from 'react';
import type { ReactElement, ReactNode } from 'react';
import { Icon } from './Icon';

const SEARCH_DELAY_MS = 150;
/** With more partitions, the number is typed. */
const PARTITION_OPTIONS_MAX = 200;

interface FieldProps {
  label: string;
  hint?: ReactNode;
  error?: string | null;
  /** One input, select or textarea. */
  children: ReactElement<Record<string, unknown>>;
}

export function Field({ label, hint, error, children }: FieldProps) {
  const id = useId();
  const note = error ?? hint;
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      {cloneElement(children, {
        id,
        'aria-describedby': note ? `${id}-note` : undefined,
        'aria-invalid': error ? true : undefined,
      })}
      {note && (
        <p id={`${id}-note`} className={error ? 'hint text-danger' : 'hint'}>
          {note}
        </p>
      )}
    </div>
  );
}

interface ControlProps<T> {
  label: string;
  value: T;
  onChange: (value: T) => void;
}

export function Checkbox({ label, value, onChange }: ControlProps<boolean>) {
  return (
    <label className="checkbox">
      <input type="checkbox" checked={value} onChange={(event) => onChange(event.target.checked)} />
      {label}
    </label>
  );
}

/** Reports its text after a pause in typing. The `/` key focuses it. */
export function SearchBox({ label, value, onChange }: ControlProps<string>) {
  const [draft, setDraft] = useState<string | null>(null);
  if (draft === value) setDraft(null);
  const report = useEffectEvent(onChange);
  useEffect(() => {
    if (draft === null) return;
    const timer = setTimeout(() => report(draft), SEARCH_DELAY_MS);
    return () => clearTimeout(timer);
  }, [draft]);
  return (
    <div className="search">
      <Icon name="search" />
      <input
        type="search"
        aria-label={label}
        aria-keyshortcuts="/"
        placeholder={label}
        spellCheck={false}
        autoCapitalize="none"
        value={draft ?? value}
        onChange={(event) => setDraft(event.target.value)}
      />
    </div>
  );
}

interface PartitionProps extends Omit<ControlProps<string>, 'label'> {
  partitions: number[];
  disabled?: boolean;
}

/** One partition, or the empty string for all. */
export function PartitionPicker({ partitions, onChange, ...rest }: PartitionProps) {
  const control = {
    ...rest,
    'aria-label': 'Partition',
    onChange: (event: { target: { value: string } }) => onChange(event.target.value),
  };
  if (partitions.length > PARTITION_OPTIONS_MAX) {
    const range = { min: partitions[0], max: partitions.at(-1) };
    return (
      <input
        type="number"
        className="partition"
        placeholder="All partitions"
        {...range}
        {...control}
      />
    );
  }
  // A link may name several partitions, or one that does not exist.
  const options = new Set([...partitions.map(String), rest.value].filter(Boolean));
  return (
    <select {...control}>
      <option value="">All partitions</option>
      {[...options].map((each) => (
        <option key={each} value={each}>
          Partition {each}
        </option>
      ))}
    </select>
  );
}

interface SegmentedProps<T> extends ControlProps<T> {
  options: readonly { value: T; label: string }[];
}

/** One choice out of a few, as a row of buttons. */
export function Segmented<T extends string>(props: SegmentedProps<T>) {
  return (
    <div className="segmented" role="group" aria-label={props.label}>
      {props.options.map(({ value, label }) => (
        <button
          key={value}
          type="button"
          aria-pressed={value === props.value}
          onClick={() => props.onChange(value)}
        >
          {label}
        </button>
      ))}
    </div>
  );
}
