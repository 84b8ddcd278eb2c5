// The arithmetic of a line chart.

/** A round top for an axis with a tick at its middle. `binary` rounds within KiB, MiB and so on. */
export function axisMax(largest: number, binary = false): number {
  if (!(largest > 0)) return 2;
  const unit = binary ? 1024 ** Math.max(Math.floor(Math.log2(largest) / 10), 0) : 1;
  const power = 10 ** Math.floor(Math.log10(largest / unit));
  const step = [2, 3, 4, 6, 8].find((each) => each * power * unit >= largest) ?? 10;
  const top = step * power;
  return unit * (binary && top >= 1000 ? 1024 : top);
}

export type Point = readonly [x: number, y: number];

/** Splits points at missing values, so that a gap is not drawn as data. */
export function segments(points: readonly (Point | null)[]): Point[][] {
  const runs: Point[][] = [[]];
  for (const point of points) {
    if (point) runs.at(-1)?.push(point);
    else runs.push([]);
  }
  return runs.filter((run) => run.length > 0);
}

/** The index of the value that is closest to `target`. */
export function nearest(values: readonly number[], target: number): number {
  const distances = values.map((value) => Math.abs(value - target));
  return distances.indexOf(Math.min(...distances));
}
