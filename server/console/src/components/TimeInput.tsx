// A date and time, to the millisecond, in the browser's zone, which is shown beside it.
import { useId, useState, type ComponentProps } from 'react';
import { formatZone } from '../lib/format';
import { fromLocalInput } from '../lib/time';

export function TimeInput(props: ComponentProps<'input'> & { value: string }) {
  const id = useId();
  const [now] = useState(Date.now);
  const described = [id, props['aria-describedby']].filter(Boolean).join(' ');
  return (
    <span className="time-input">
      <input type="datetime-local" step={0.001} {...props} aria-describedby={described} />
      <span id={id} className="muted nowrap">
        {formatZone(fromLocalInput(props.value) ?? now)}
      </span>
    </span>
  );
}
