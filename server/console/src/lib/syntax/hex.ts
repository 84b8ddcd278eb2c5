// Bytes as hexadecimal text.

export function decodeBase64(text: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}

export function hexBytes(bytes: Uint8Array, separator = ' '): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(separator);
}

/** Lines of a position, `width` bytes in hexadecimal, and the same bytes as ASCII. */
export function hexDump(bytes: Uint8Array, width = 16): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += width) {
    const row = bytes.subarray(at, at + width);
    const ascii = Array.from(row, (byte) =>
      byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.',
    );
    const position = at.toString(16).padStart(6, '0');
    lines.push(`${position}  ${hexBytes(row).padEnd(width * 3 - 1)}  ${ascii.join('')}`);
  }
  return lines.join('\n');
}
