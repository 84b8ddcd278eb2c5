// Untrusted text on the page: highlighted, with control and bidirectional characters made visible.
import type { ReactNode } from 'react';
import { textOf, type Token } from './format/token';
import './code.css';

// The joiners U+200C and U+200D belong to emoji and to ordinary words of several scripts.
const HIDDEN = /((?![\u200c-\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/u;
/** Longer texts are not highlighted. */
const TOKENS_MAX = 30_000;
const ESCAPES: Record<string, string> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

function nameOf(character: string): string {
  const code = (character.codePointAt(0) ?? 0).toString(16).toUpperCase();
  return ESCAPES[character] ?? `U+${code.padStart(4, '0')}`;
}

function reveal(text: string, multiline: boolean): ReactNode {
  if (!HIDDEN.test(text)) return text;
  return text.split(HIDDEN).map((part, index) =>
    index % 2 === 0 || (multiline && (part === '\n' || part === '\t')) ? (
      part
    ) : (
      <span key={index} className="control">
        {nameOf(part)}
      </span>
    ),
  );
}

export function Visible({ text }: { text: string }) {
  return reveal(text, false);
}

export function Tokens({ tokens, multiline = false }: { tokens: Token[]; multiline?: boolean }) {
  return tokens.map(({ kind, text }, index) =>
    kind === 'plain' && !HIDDEN.test(multiline ? text.replace(/[\n\t]/g, '') : text) ? (
      text
    ) : (
      <span key={index} className={`token-${kind}`}>
        {reveal(text, multiline)}
      </span>
    ),
  );
}

export function Code(props: { label: string; tokens: Token[]; nowrap?: boolean }) {
  const className = props.nowrap ? 'code source fixed' : 'code source';
  const tokens: Token[] =
    props.tokens.length > TOKENS_MAX
      ? [{ kind: 'plain', text: textOf(props.tokens) }]
      : props.tokens;
  return (
    <pre className={className} role="group" aria-label={props.label} tabIndex={0}>
      <Tokens tokens={tokens} multiline />
    </pre>
  );
}
