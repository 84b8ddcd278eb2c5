// A key or a value in full: decoded, as text, in hexadecimal or in Base64.
import { useMemo, useState } from 'react';
import type { Payload } from '../../api/types';
import { Alert, Badge, Button, Code, CopyButton, Segmented, Visible } from '../../components';
import { formatBytes } from '../../lib/format';
import { decodeBase64, hexBytes, hexDump } from '../../lib/syntax/hex';
import { formatJson } from '../../lib/syntax/json';
import { isNumberSize, readNumbers } from '../../lib/syntax/number';
import { textOf, type Token } from '../../lib/syntax/token';
import { formatXml } from '../../lib/syntax/xml';
import { payloadText, syntaxOf } from './api';

/** Bounds what is drawn. Copy and download take the whole payload. */
const CHARACTERS_MAX = 100_000;
const HEX_BYTES_MAX = 32_768;

const FORMATS: Record<Payload['format'], string> = {
  json: 'JSON',
  text: 'Text',
  xml: 'XML',
  avro: 'Avro',
  protobuf: 'Protobuf',
  json_schema: 'JSON Schema',
  xml_schema: 'XML Schema',
  binary: 'Binary',
};

const VIEWS = [
  { value: 'payload', label: 'Payload' },
  { value: 'formatted', label: 'Formatted' },
  { value: 'text', label: 'Text' },
  { value: 'number', label: 'Number' },
  { value: 'hex', label: 'Hex' },
  { value: 'base64', label: 'Base64' },
] as const;
type View = (typeof VIEWS)[number]['value'];

function hasView(payload: Payload, view: View): boolean {
  if (view === 'payload') return payload.connect_payload !== undefined;
  if (view === 'formatted') return ['json', 'xml'].includes(syntaxOf(payload));
  return view !== 'number' || isNumberSize(payload.size);
}

function firstView(payload: Payload): View {
  if (syntaxOf(payload) === 'binary') return hasView(payload, 'number') ? 'number' : 'hex';
  return VIEWS.find(({ value }) => hasView(payload, value))?.value ?? 'text';
}

function render(payload: Payload, view: View): { tokens: Token[]; copy: string; isCut: boolean } {
  const base64 = payload.base64 ?? '';
  if (view === 'payload') return render({ ...payload, data: payload.connect_payload }, 'formatted');
  if (view === 'number') {
    const numbers = readNumbers(decodeBase64(base64));
    const tokens = numbers.flatMap(({ type, text }, index): Token[] => [
      { kind: 'comment', text: (index ? '\n' : '') + type.padEnd(9) },
      { kind: 'number', text },
    ]);
    return { tokens, copy: numbers[0]?.text ?? '', isCut: false };
  }
  if (view === 'hex') {
    const bytes = decodeBase64(base64);
    const width = window.matchMedia('(max-width: 760px)').matches ? 8 : 16;
    const text = hexDump(bytes.subarray(0, HEX_BYTES_MAX), width);
    const copy = hexBytes(bytes, '');
    return { tokens: [{ kind: 'plain', text }], copy, isCut: bytes.length > HEX_BYTES_MAX };
  }
  const asText = () => new TextDecoder('utf-8', { ignoreBOM: true }).decode(decodeBase64(base64));
  const whole = view === 'formatted' ? payloadText(payload) : view === 'text' ? asText() : base64;
  const text = whole.slice(0, CHARACTERS_MAX);
  const isCut = text.length < whole.length;
  if (view !== 'formatted') return { tokens: [{ kind: 'plain', text }], copy: whole, isCut };
  const tokens = syntaxOf(payload) === 'xml' ? formatXml(text) : formatJson(text);
  return { tokens, copy: isCut ? whole : textOf(tokens), isCut };
}

function download(base64: string, name: string) {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(
    new Blob([decodeBase64(base64)], { type: 'application/octet-stream' }),
  );
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}

interface Props {
  label: string;
  /** Read with `raw=true`. */
  payload: Payload;
  fileName: string;
}

export function PayloadView({ label, payload, fileName }: Props) {
  const [view, setView] = useState(() => firstView(payload));
  const { tokens, copy, isCut } = useMemo(() => render(payload, view), [payload, view]);
  const noun = label.toLowerCase();
  return (
    <section className="payload">
      <div className="row">
        <h3>{label}</h3>
        <Badge>{payload.connect_payload ? 'Connect JSON' : FORMATS[payload.format]}</Badge>
        {payload.schema_id != null && <Badge tone="info">Schema {payload.schema_id}</Badge>}
        <span className="muted">{formatBytes(payload.size)}</span>
        <div className="row records-end">
          <Segmented
            label={`View of the ${noun}`}
            options={VIEWS.filter(({ value }) => hasView(payload, value))}
            value={view}
            onChange={setView}
          />
          <CopyButton text={copy} label={`Copy the ${noun}`} />
          <Button
            variant="ghost"
            small
            icon="download"
            aria-label={`Download the ${noun}`}
            onClick={() => download(payload.base64 ?? '', fileName)}
          />
        </div>
      </div>
      {payload.error && (
        <Alert tone="warning">
          Not decoded: <Visible text={payload.error} />
        </Alert>
      )}
      <Code label={label} tokens={tokens} nowrap={view === 'hex'} />
      {view === 'text' && copy.endsWith('\n') && <p className="hint">Ends with a line break.</p>}
      {isCut && <p className="hint">Only the start is shown. Copy or download it for the rest.</p>}
    </section>
  );
}
