// One line for each record. A row links to the record's drawer.
import { memo, type ReactNode } from 'react';
import { Link, useSearchParams } from 'react-router';
import { withParams } from '../../api/client';
import type { Payload, RecordView } from '../../api/types';
import { Table, Tokens, type Column } from '../../components';
import { formatTime } from '../../lib/format';
import { decodeBase64, hexBytes } from '../../lib/syntax/hex';
import { formatJson, jsonError } from '../../lib/syntax/json';
import { readNumbers } from '../../lib/syntax/number';
import type { Token } from '../../lib/syntax/token';
import { payloadText, PREVIEW_BYTES, recordId, syntaxOf } from './api';

/** Bytes carry no type, so a number is followed by its hexadecimal form. */
function binaryPreview(bytes: Uint8Array): Token[] {
  const [number] = readNumbers(bytes);
  if (!number) return [{ kind: 'comment', text: hexBytes(bytes) }];
  return [
    { kind: 'number', text: number.text },
    { kind: 'comment', text: ` (${hexBytes(bytes)})` },
  ];
}

function isCut({ connect_payload, truncated }: Payload) {
  return connect_payload ? jsonError(connect_payload) !== null : truncated;
}

function previewOf(payload: Payload): Token[] {
  const syntax = syntaxOf(payload);
  const text = payload.connect_payload ?? payloadText(payload).slice(0, PREVIEW_BYTES);
  if (syntax === 'json') return formatJson(text, 'line');
  if (syntax === 'binary') return binaryPreview(decodeBase64(text));
  return [{ kind: 'plain', text: syntax === 'xml' ? text.replace(/>\s+</g, '><') : text }];
}

const Preview = memo(function Preview({ payload }: { payload: Payload | null }) {
  if (!payload?.size) return <i className="muted">{payload ? 'empty' : 'null'}</i>;
  return (
    <code>
      <Tokens tokens={previewOf(payload)} />
      {isCut(payload) && '…'}
    </code>
  );
});

const RecordLink = memo(function RecordLink({ record }: { record: RecordView }) {
  const [params] = useSearchParams();
  return (
    <Link
      className="record-link"
      to={withParams('', { ...Object.fromEntries(params), record: recordId(record) })}
      aria-label={`Offset ${record.offset} of partition ${record.partition}`}
    >
      {record.offset}
    </Link>
  );
});

const COLUMNS: Column<RecordView>[] = [
  { header: 'Partition', className: 'record-partition', cell: (row) => row.partition },
  { header: 'Offset', className: 'record-offset', cell: (row) => <RecordLink record={row} /> },
  { header: 'Timestamp', className: 'record-time', cell: (row) => formatTime(row.timestamp, true) },
  { header: 'Key', className: 'record-key', cell: (row) => <Preview payload={row.key} /> },
  { header: 'Value', className: 'record-value', cell: (row) => <Preview payload={row.value} /> },
];

export function RecordTable({ records, empty }: { records: RecordView[]; empty: ReactNode }) {
  if (records.length === 0) return empty;
  return (
    <div className="records">
      <Table label="Records" columns={COLUMNS} rows={records} rowKey={recordId} />
    </div>
  );
}
