// One record in full. It is read by its position, so that a link to it works from anywhere.
import { Link } from 'react-router';
import { externalUrl } from '../../api/prefix';
import type { HeaderView, Payload, Records, RecordView } from '../../api/types';
import {
  CopyButton,
  Details,
  Dialog,
  Empty,
  Loaded,
  LocalTable,
  Visible,
  Warnings,
  type Column,
} from '../../components';
import { formatTime } from '../../lib/format';
import { decodeBase64, hexBytes } from '../../lib/syntax/hex';
import { links } from '../../lib/url';
import { payloadText, recordId, syntaxOf, useRecords, type Scope } from './api';
import { PayloadView } from './PayloadView';

const HEADER_CHARACTERS_MAX = 2000;
/** A longer key does not fit in a URL. */
const LINKED_KEY_BYTES_MAX = 2048;

function headerText(payload: Payload): string {
  const text = payloadText(payload);
  return syntaxOf(payload) === 'binary' ? hexBytes(decodeBase64(text)) : text;
}

function HeaderText({ text }: { text: string }) {
  return (
    <code className="exact">
      <Visible text={text.slice(0, HEADER_CHARACTERS_MAX)} />
      {text.length > HEADER_CHARACTERS_MAX && '…'}
    </code>
  );
}

const HEADER_COLUMNS: Column<HeaderView & { index: number }>[] = [
  { header: 'Name', cell: ({ key }) => <HeaderText text={key} /> },
  {
    header: 'Value',
    cell: ({ value }) =>
      value ? <HeaderText text={headerText(value)} /> : <i className="muted">null</i>,
  },
  {
    header: 'Actions',
    actions: true,
    cell: ({ value }) => value && <CopyButton text={headerText(value)} label="Copy the header" />,
  },
];

function historyLink(topic: string, key: Payload): string {
  const exact = key.format === 'text' ? { key: payloadText(key) } : { key_base64: key.base64 };
  return links.topic(topic, 'records', { view: 'key', ...exact });
}

function RecordDetails({ scope, record }: { scope: Scope; record: RecordView }) {
  const { topic } = scope;
  const { key, value, headers, timestamp } = record;
  const id = recordId(record);
  const link = links.topic(topic, 'records', { isolation: scope.params.isolation, record: id });
  const section = (label: string, payload: Payload | null, absent: string) =>
    payload ? (
      <PayloadView
        label={label}
        payload={payload}
        fileName={`${topic}-${id}.${label.toLowerCase()}`}
      />
    ) : (
      <section className="row">
        <h3>{label}</h3>
        <i className="muted">{absent}</i>
      </section>
    );
  const time = (
    <>
      {formatTime(timestamp, true)} <span className="muted">({timestamp})</span>
    </>
  );
  const share = (
    <span className="row">
      <Link to={link}>{`${topic}-${record.partition}@${record.offset}`}</Link>
      <CopyButton text={externalUrl(link)} label="Copy a link to this record" />
    </span>
  );
  return (
    <div className="stack">
      <Details
        items={[
          ['Link', share],
          ['Timestamp', time],
        ]}
      />
      {section('Key', key, 'null')}
      {key && key.size <= LINKED_KEY_BYTES_MAX && (
        <p>
          <Link to={historyLink(topic, key)}>History of this key</Link>
        </p>
      )}
      {section('Value', value, 'null (a tombstone)')}
      <section className={headers.length > 0 ? 'payload' : 'row'}>
        <h3>Headers</h3>
        {headers.length > 0 ? (
          <div className="card">
            <LocalTable
              label="Headers"
              columns={HEADER_COLUMNS}
              rows={headers.map((header, index) => ({ ...header, index }))}
              rowKey={({ index }) => index}
            />
          </div>
        ) : (
          <i className="muted">none</i>
        )}
      </section>
    </div>
  );
}

/** `id` is PARTITION-OFFSET. */
export function RecordDrawer(props: { scope: Scope; id: string; onClose: () => void }) {
  const { scope, id } = props;
  const [partition = '', offset = ''] = id.split('-');
  const params = { ...scope.params, partition, offset, limit: 1, raw: true };
  const query = useRecords<Records>(scope.topic, 'records', params);
  return (
    <Dialog
      title={`Partition ${partition}, offset ${offset}`}
      size="drawer"
      onClose={props.onClose}
    >
      <Loaded query={query}>
        {({ records: [record], warnings }) =>
          record && recordId(record) === id ? (
            <RecordDetails scope={scope} record={record} />
          ) : (
            <>
              <Warnings warnings={warnings} />
              <Empty icon="search" title="No record at this offset">
                Retention or compaction may have removed it, or it is not committed.
              </Empty>
            </>
          )
        }
      </Loaded>
    </Dialog>
  );
}
