// Control and bidirectional characters, which would hide or reorder a name or a record.

// The joiners U+200C and U+200D belong to emoji and to ordinary words of several scripts.
const HIDDEN = /((?![\u200c-\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/u;
const HIDDEN_IN_LINES = new RegExp(`(?![\\n\\t])${HIDDEN.source}`, 'u');
const ESCAPES: Record<string, string> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

function nameOf(character: string): string {
  const code = (character.codePointAt(0) ?? 0).toString(16).toUpperCase();
  return ESCAPES[character] ?? `U+${code.padStart(4, '0')}`;
}

/** Ordinary text at the even indexes, and the name of a hidden character at each odd one. */
export function splitHidden(text: string, multiline = false): string[] {
  const parts = text.split(multiline ? HIDDEN_IN_LINES : HIDDEN);
  return parts.map((part, index) => (index % 2 === 0 ? part : nameOf(part)));
}

/** For places that cannot hold markup, such as the title of the window. */
export const escapeHidden = (text: string) => splitHidden(text).join('');
