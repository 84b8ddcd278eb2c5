//! The `decimal` logical type: an unscaled two's complement integer, big endian, to and from text.

/// Conversion is quadratic in the digits. A decimal with more is treated as its underlying type.
const PRECISION_MAX: u32 = 1_000;
/// Enough for [`PRECISION_MAX`] digits.
const MAGNITUDE_BYTES_MAX: usize = 416;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Decimal {
    pub(super) precision: u32,
    pub(super) scale: u32,
}

impl Decimal {
    /// `None` if the parameters are invalid, or a `fixed` of `size` bytes cannot hold the digits.
    pub(super) fn new(precision: u64, scale: u64, size: Option<usize>) -> Option<Self> {
        let (precision, scale) = (u32::try_from(precision).ok()?, u32::try_from(scale).ok()?);
        let bits = f64::from(precision) * std::f64::consts::LOG2_10 + 1.0;
        let fits = size.is_none_or(|size| bits <= 8.0 * size as f64);
        ((1..=PRECISION_MAX).contains(&precision) && scale <= precision && fits)
            .then_some(Self { precision, scale })
    }

    /// Text such as `-12.50`; `None` if the number is beyond every supported precision.
    pub(super) fn format(self, bytes: &[u8]) -> Option<String> {
        let is_negative = bytes.first().is_some_and(|&byte| byte >= 0x80);
        let mut magnitude = bytes.to_vec();
        if is_negative {
            negate(&mut magnitude);
        }
        let mut rest = trim_zeros(&mut magnitude);
        if rest.len() > MAGNITUDE_BYTES_MAX {
            return None;
        }
        let scale = self.scale as usize;
        let mut reversed = Vec::new();
        while !rest.is_empty() || reversed.len() <= scale {
            reversed.push(char::from(b'0' + divide_by_ten(rest)));
            rest = trim_zeros(rest);
        }
        if scale > 0 {
            reversed.insert(scale, '.');
        }
        reversed.extend(is_negative.then_some('-'));
        Some(reversed.into_iter().rev().collect())
    }

    /// The shortest bytes for text such as `-12.5` or `1.25e3`. Nothing is rounded.
    pub(super) fn parse(self, text: &str) -> Result<Vec<u8>, String> {
        let Self { precision, scale } = self;
        let number = Digits::parse(text).ok_or("is not a decimal number")?;
        if number.significant.is_empty() {
            return Ok(vec![0]);
        }
        let zeros = usize::try_from(number.exponent + i64::from(scale))
            .map_err(|_| format!("has more than {scale} digits after the point"))?;
        if number.significant.len() + zeros > precision as usize {
            return Err(format!("has more than {} digits before the point", precision - scale));
        }
        let mut bytes = vec![0; (number.significant.len() + zeros) / 2 + 2];
        for digit in number.significant.bytes().chain(std::iter::repeat_n(b'0', zeros)) {
            append_digit(&mut bytes, digit - b'0');
        }
        if number.is_negative {
            negate(&mut bytes);
        }
        let padding = bytes.windows(2).take_while(|pair| pair[0] == sign_byte(pair[1])).count();
        Ok(bytes.split_off(padding))
    }
}

/// The byte that extends a two's complement integer that begins with `first`.
#[inline]
pub(super) fn sign_byte(first: u8) -> u8 {
    if first >= 0x80 { 0xff } else { 0 }
}

/// A number as `significant` times ten to the `exponent`.
#[derive(Debug)]
pub(super) struct Digits {
    is_negative: bool,
    /// Without leading or trailing zeros.
    pub(super) significant: String,
    exponent: i64,
}

impl Digits {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|c| c.is_ascii_digit()) {
            return None;
        }
        let trimmed = digits.trim_end_matches('0');
        let shift = i64::try_from(trimmed.len()).ok()? - i64::try_from(whole.len()).ok()?;
        Some(Self {
            is_negative: text.starts_with('-'),
            significant: trimmed.trim_start_matches('0').to_owned(),
            exponent: i64::from(exponent.parse::<i32>().ok()?) - shift,
        })
    }

    /// Its value, if that is an integer in range.
    pub(super) fn to_integer(&self) -> Option<i64> {
        if self.significant.is_empty() {
            return Some(0);
        }
        let factor = 10_i128.checked_pow(u32::try_from(self.exponent).ok()?)?;
        let magnitude = self.significant.parse::<i128>().ok()?.checked_mul(factor)?;
        i64::try_from(if self.is_negative { -magnitude } else { magnitude }).ok()
    }
}

fn trim_zeros(bytes: &mut [u8]) -> &mut [u8] {
    let zeros = bytes.iter().take_while(|&&byte| byte == 0).count();
    &mut bytes[zeros..]
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

/// Returns the remainder.
fn divide_by_ten(bytes: &mut [u8]) -> u8 {
    let mut remainder = 0;
    for byte in bytes {
        let dividend = u16::from_be_bytes([remainder, *byte]);
        [_, *byte] = (dividend / 10).to_be_bytes();
        [_, remainder] = (dividend % 10).to_be_bytes();
    }
    remainder
}

fn append_digit(bytes: &mut [u8], digit: u8) {
    let mut carry = digit;
    for byte in bytes.iter_mut().rev() {
        [carry, *byte] = (u16::from(*byte) * 10 + u16::from(carry)).to_be_bytes();
    }
}
