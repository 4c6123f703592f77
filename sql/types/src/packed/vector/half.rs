//! IEEE 754 half precision. Every such number is exactly an `f32`, and is held as one.

/// 2^112, the ratio between the exponent biases of the two formats.
const BIAS: f32 = f32::from_bits((127 + 112) << 23);
const GREATEST: f32 = 65_504.0;
const EXPONENT_BITS: u16 = 0x7C00;

/// Rounds to the nearest half-precision number, with ties to even. The result is infinite on overflow.
pub(super) fn rounded(value: f32) -> f32 {
    // There are 10 bits of fraction, and the least exponent is -14.
    let exponent = (value.abs().to_bits() >> 23).max(127 - 14);
    let unit = f32::from_bits((exponent - 10) << 23);
    let rounded = (value / unit).round_ties_even() * unit;
    if rounded.abs() > GREATEST { f32::INFINITY.copysign(value) } else { rounded }
}

/// Returns the bits of a finite result of [`rounded`].
pub(super) fn to_bits(value: f32) -> u16 {
    (u16::from(value.is_sign_negative()) << 15) | ((value.abs() / BIAS).to_bits() >> 13) as u16
}

/// Converts the bits of a finite number.
#[inline]
pub(super) fn from_bits(bits: u16) -> f32 {
    f32::from_bits((u32::from(bits & 0x8000) << 16) | (u32::from(bits & 0x7FFF) << 13)) * BIAS
}

/// Converts any bits, including those of NaN and the infinities.
pub(super) fn from_any_bits(bits: u16) -> f32 {
    match bits & 0x7FFF {
        ..EXPONENT_BITS => from_bits(bits),
        EXPONENT_BITS => f32::INFINITY,
        _ => f32::NAN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_round_trips_and_midpoints_round_to_even() {
        for bits in 0..EXPONENT_BITS {
            let (value, next) = (from_bits(bits), from_bits(bits + 1));
            assert_eq!((to_bits(rounded(value)), to_bits(rounded(-value))), (bits, bits | 0x8000));
            assert_eq!(rounded(value.midpoint(next)), from_any_bits(bits + bits % 2));
        }
    }
}
