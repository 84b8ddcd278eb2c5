// Highlighted records and schemas.
import { splitHidden } from '../lib/hidden';
import { textOf, type Token } from '../lib/syntax/token';
import { Visible } from './Visible';

/** Longer texts are not highlighted. */
const TOKENS_MAX = 30_000;

export function Tokens({ tokens, multiline }: { tokens: Token[]; multiline?: boolean }) {
  return tokens.map(({ kind, text }, index) =>
    kind === 'plain' && splitHidden(text, multiline).length === 1 ? (
      text
    ) : (
      <span key={index} className={`token-${kind}`}>
        <Visible text={text} multiline={multiline} />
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
