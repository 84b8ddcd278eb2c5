// A line chart over time. The legend shows the newest values, or those under the pointer.
import { useState, type PointerEvent } from 'react';
import { formatClock, NONE } from '../lib/format';
import { axisMax, nearest, segments, type Point } from '../lib/plot';

export interface Line {
  name: string;
  /** One for each time; null leaves a gap. */
  values: (number | null)[];
}

interface Props {
  label: string;
  /** Unix milliseconds, oldest first. */
  times: number[];
  /** At most three. */
  lines: Line[];
  format: (value: number) => string;
  /** The values are bytes. */
  binary?: boolean;
}

function Run({ points }: { points: Point[] }) {
  const line = `M${points.map(([x, y]) => `${x.toFixed(2)} ${y.toFixed(2)}`).join('L')}h0`;
  return (
    <>
      <path className="chart-area" d={`${line}V100H${points[0]?.[0] ?? 0}z`} />
      <path className="chart-line" d={line} />
    </>
  );
}

export function Chart({ label, times, lines, format, binary }: Props) {
  const [pointer, setPointer] = useState<number | null>(null);
  const first = times[0] ?? 0;
  const last = times.at(-1) ?? 0;
  if (last <= first) return <p className="chart-empty muted">Collecting samples…</p>;

  const xs = times.map((time) => ((time - first) / (last - first)) * 100);
  const top = axisMax(Math.max(...lines.flatMap((line) => line.values.map((v) => v ?? 0))), binary);
  const index = pointer === null ? times.length - 1 : nearest(xs, pointer);
  const show = (value: number | null | undefined) => (value == null ? NONE : format(value));
  const pointsOf = (line: Line) =>
    line.values.map((value, at): Point | null =>
      value === null ? null : [xs[at] ?? 0, 100 - (value / top) * 100],
    );
  const follow = (event: PointerEvent<SVGSVGElement>) => {
    const box = event.currentTarget.getBoundingClientRect();
    setPointer(((event.clientX - box.left) / box.width) * 100);
  };
  return (
    <figure className="chart">
      <figcaption>
        {lines.map((line, at) => (
          <span key={line.name}>
            <span className={`chart-key series-${at}`} />
            <span className="muted">{line.name}</span> <b>{show(line.values[index])}</b>
          </span>
        ))}
        {pointer !== null && <span className="muted">{formatClock(times[index] ?? last)}</span>}
      </figcaption>
      <div className="chart-y" aria-hidden="true">
        {[top, top / 2, 0].map((tick) => (
          <span key={tick}>{format(tick)}</span>
        ))}
      </div>
      <svg
        role="img"
        aria-label={`${label} from ${formatClock(first)} to ${formatClock(last)}`}
        viewBox="0 0 100 100"
        preserveAspectRatio="none"
        onPointerMove={follow}
        onPointerLeave={() => setPointer(null)}
      >
        <path className="chart-grid" d="M0 0H100M0 50H100M0 100H100" />
        {lines.map((line, at) => (
          <g key={line.name} className={`series-${at}`}>
            {segments(pointsOf(line)).map((points, run) => (
              <Run key={run} points={points} />
            ))}
          </g>
        ))}
        {pointer !== null && <path className="chart-cursor" d={`M${xs[index] ?? 0} 0V100`} />}
      </svg>
      <div className="chart-x" aria-hidden="true">
        <span>{formatClock(first)}</span>
        <span>{formatClock(last)}</span>
      </div>
    </figure>
  );
}
