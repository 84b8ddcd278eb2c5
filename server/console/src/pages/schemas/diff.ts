// A line diff of two schema versions, with long unchanged runs folded.

import { diffArrays } from 'diff';

export type DiffLine =
  { kind: 'same' | 'added' | 'removed'; text: string } | { kind: 'folded'; count: number };

const CONTEXT_LINES = 4;
/** Beyond this many changed lines, the versions are shown as one removal and one addition. */
const EDITS_MAX = 2000;

export function diffLines(before: string, after: string): DiffLine[] {
  const [old, current] = [before, after].map((text) => text.trimEnd().split(/\r?\n/)) as [
    string[],
    string[],
  ];
  const changes = diffArrays(old, current, { maxEditLength: EDITS_MAX }) ?? [
    { value: old, added: false, removed: true },
    { value: current, added: true, removed: false },
  ];
  return changes.flatMap(({ value, added, removed }, index): DiffLine[] => {
    const kind = added ? 'added' : removed ? 'removed' : 'same';
    const lines = value.map((text): DiffLine => ({ kind, text }));
    const head = index === 0 ? 0 : CONTEXT_LINES;
    const tail = index === changes.length - 1 ? 0 : CONTEXT_LINES;
    const count = lines.length - head - tail;
    if (kind !== 'same' || count <= CONTEXT_LINES * 2) return lines;
    return [...lines.slice(0, head), { kind: 'folded', count }, ...lines.slice(head + count)];
  });
}
