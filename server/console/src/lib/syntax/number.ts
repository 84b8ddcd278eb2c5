// Numbers as Kafka's Short, Integer, Long, Float and Double serializers write them: big-endian, without a type.

export const isNumberSize = (size: number) => [2, 4, 8].includes(size);

export interface Reading {
  type: string;
  text: string;
}

/** The shortest decimal that is the same 32-bit float. */
function shortFloat(value: number): number {
  const rounded = Array.from({ length: 9 }, (_, index) => Number(value.toPrecision(index + 1)));
  return rounded.find((each) => Math.fround(each) === value) ?? value;
}

/** The numbers that `bytes` may be, the likeliest first. */
export function readNumbers(bytes: Uint8Array): Reading[] {
  if (!isNumberSize(bytes.length)) return [];
  const bits = bytes.length * 8;
  const unsigned = bytes.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
  const integer = { type: `int${bits}`, text: String(BigInt.asIntN(bits, unsigned)) };
  if (bits === 16) return [integer];
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  const value = bits === 32 ? shortFloat(view.getFloat32(0)) : view.getFloat64(0);
  const float = { type: `float${bits}`, text: String(value) };
  // As integers these are about 4.6e18 in size, far from counters, timestamps and Snowflake ids.
  const isDouble = bits === 64 && Math.abs(value) > 1e-9 && Math.abs(value) < 1e15;
  return isDouble ? [float, integer] : [integer, float];
}

/** A decimal integer in Base64; null if it is none or does not fit. */
export function encodeInteger(text: string, bits: number): string | null {
  if (!/^-?\d{1,19}$/.test(text) || BigInt.asIntN(bits, BigInt(text)) !== BigInt(text)) return null;
  const view = new DataView(new ArrayBuffer(8));
  view.setBigInt64(0, BigInt(text));
  return btoa(String.fromCharCode(...new Uint8Array(view.buffer, 8 - bits / 8)));
}
