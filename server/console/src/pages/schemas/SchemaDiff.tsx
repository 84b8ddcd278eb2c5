// The changes between two versions of a subject.
import { useMemo } from 'react';
import { Empty, Loaded, Tokens } from '../../components';
import { plural } from '../../lib/format';
import { textOf } from '../../lib/syntax/token';
import { formatSchema, useVersion, type Version } from './api';
import { diffLines, type DiffLine } from './diff';

function comparable(version: Version): string {
  const references = (version.references ?? []).map(
    (each) => `Reference ${each.name}: ${each.subject}, version ${each.version}`,
  );
  return [...references, textOf(formatSchema(version))].join('\n');
}

function Line({ line }: { line: DiffLine }) {
  if (line.kind === 'folded') {
    return <span className="diff-folded">{plural(line.count, 'unchanged line')}</span>;
  }
  const [Tag, sign] = (
    { same: ['span', ' '], added: ['ins', '+'], removed: ['del', '-'] } as const
  )[line.kind];
  return (
    <Tag>
      <Tokens tokens={[{ kind: 'plain', text: `${sign} ${line.text}` }]} multiline />
    </Tag>
  );
}

function Lines({ before, after }: { before: Version; after: Version }) {
  const lines = useMemo(() => diffLines(comparable(before), comparable(after)), [before, after]);
  if (!lines.some(({ kind }) => kind === 'added' || kind === 'removed')) {
    return <Empty icon="check" title="The two versions have the same text" />;
  }
  return (
    <pre className="code source diff" role="group" aria-label="Changes" tabIndex={0}>
      {lines.map((line, index) => (
        <Line key={index} line={line} />
      ))}
    </pre>
  );
}

/** Always reads from the older version to the newer. */
export function SchemaDiff({ version, other }: { version: Version; other: string }) {
  const query = useVersion(version.subject, other);
  return (
    <Loaded query={query}>
      {(data) => {
        const [before, after] = data.version < version.version ? [data, version] : [version, data];
        return (
          <>
            <p className="muted">
              Changes from version {before.version} to version {after.version}
            </p>
            <Lines before={before} after={after} />
          </>
        );
      }}
    </Loaded>
  );
}
