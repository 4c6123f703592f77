//! Square root, logarithms, exponential and power for `numeric`. Result scales follow PostgreSQL. Intermediate values
//! are big integers with guard digits, so that the last displayed digit is correct.

use num_bigint::{BigInt, Sign};

use super::arith::{SIGNIFICANT_DIGITS_MIN, result_scale};
use super::big::{big_digits, big_pow10, divide_rounded};
use super::{Numeric, division_by_zero, overflow};
use crate::error::{SqlError, SqlState};

/// The number of guard digits.
const GUARD: u32 = 12;

/// log10(e)
const LOG10_E: f64 = std::f64::consts::LOG10_E;
/// ln(10)
const LN_10: f64 = std::f64::consts::LN_10;

/// A fixed-point number: `value / 10^places`.
#[derive(Clone)]
struct Fixed {
    value: BigInt,
    places: u32,
}

impl Fixed {
    /// Converts a finite number to `places` fractional digits, truncating any others.
    fn of(coefficient: impl Into<BigInt>, scale: u16, places: u32) -> Self {
        let value = coefficient.into();
        let scale = u32::from(scale);
        let value = match places >= scale {
            true => value * big_pow10(places - scale),
            false => value / big_pow10(scale - places),
        };
        Self { value, places }
    }

    fn one(places: u32) -> Self {
        Self { value: big_pow10(places), places }
    }

    fn mul(&self, other: &Self) -> Self {
        Self { value: &self.value * &other.value / big_pow10(other.places), places: self.places }
    }

    fn div(&self, other: &Self) -> Self {
        Self { value: &self.value * big_pow10(other.places) / &other.value, places: self.places }
    }

    fn sqrt(&self) -> Self {
        Self { value: (&self.value * big_pow10(self.places)).sqrt(), places: self.places }
    }

    /// Rounds to a `numeric` with the given scale.
    fn finish(&self, scale: u16) -> Result<Numeric, SqlError> {
        let scale = u32::from(scale);
        let rounded = match self.places >= scale {
            true => divide_rounded(&self.value, &big_pow10(self.places - scale)),
            false => &self.value * big_pow10(scale - self.places),
        };
        Numeric::from_big(rounded, scale)
    }
}

/// Returns the square root of coefficient / 10^scale, rounded once to the scale `wanted`.
fn root(coefficient: BigInt, scale: u16, wanted: u16) -> Result<Numeric, SqlError> {
    let places = u32::from(wanted.max(scale)) + 1;
    Fixed::of(coefficient, scale, places).sqrt().finish(wanted)
}

/// Computes ln(x) for x > 0, using x = m^8 with m near 1 and ln m = 2 artanh((m - 1) / (m + 1)).
fn ln_fixed(x: &Fixed) -> Fixed {
    let places = x.places;
    let one = Fixed::one(places);
    let root = x.sqrt().sqrt().sqrt();
    let ratio =
        Fixed { value: &root.value - &one.value, places }.div(&Fixed { value: &root.value + &one.value, places });
    let square = ratio.mul(&ratio);
    let mut power = ratio.clone();
    let mut sum = ratio.value;
    for odd in (3u32..).step_by(2) {
        power = power.mul(&square);
        if power.value.sign() == Sign::NoSign {
            break;
        }
        sum += &power.value / odd;
    }
    Fixed { value: sum * 16, places }
}

/// Computes the natural logarithm to `places` fractional digits.
fn ln_number(number: &Numeric, places: u32) -> Fixed {
    let (Some((coefficient, scale)), Some(exponent)) = (number.to_big(), number.exponent()) else {
        return Fixed { value: BigInt::from(0), places };
    };
    let inner = places + GUARD;
    // Write the number as mantissa * 10^exponent with 1 <= mantissa < 10. Values from 0.9 to 1 are left unscaled.
    let near_one = exponent == -1 && number.leading_fraction() >= 9;
    let exponent = if near_one { 0 } else { exponent };
    let scale = i32::from(scale) + exponent;
    let value = match u32::try_from(scale) {
        Ok(scale) if scale <= inner => coefficient * big_pow10(inner - scale),
        Ok(scale) => coefficient / big_pow10(scale - inner),
        Err(_) => coefficient * big_pow10(inner + scale.unsigned_abs()),
    };
    let mantissa = Fixed { value, places: inner };
    let mut sum = ln_fixed(&mantissa).value;
    if exponent != 0 {
        sum += ln_fixed(&Fixed::of(10, 0, inner)).value * exponent;
    }
    Fixed { value: sum / big_pow10(GUARD), places }
}

/// Computes e^x by halving x until the Taylor series converges quickly, then squaring the result. `whole` estimates the
/// result's digits before the point.
fn exp_fixed(x: &Fixed, places: u32, whole: u32) -> Fixed {
    const HALVINGS: u32 = 16;
    // Each squaring doubles the relative error.
    let inner = places + 3 * GUARD + whole;
    let scaled = match inner >= x.places {
        true => &x.value * big_pow10(inner - x.places),
        false => &x.value / big_pow10(x.places - inner),
    };
    let x = Fixed { value: scaled >> HALVINGS, places: inner };
    let mut term = Fixed::one(inner);
    let mut sum = term.value.clone();
    for n in 1u32.. {
        term = Fixed { value: term.mul(&x).value / n, places: inner };
        if term.value.sign() == Sign::NoSign || term.value == BigInt::from(-1) {
            break;
        }
        sum += &term.value;
    }
    let mut result = Fixed { value: sum, places: inner };
    for _ in 0..HALVINGS {
        result = result.mul(&result);
    }
    result
}

impl Numeric {
    /// Returns the mantissa of the number's scientific notation, as an `f64`.
    fn mantissa(&self) -> f64 {
        let (Some((coefficient, _)), Some(_)) = (self.to_big(), self.exponent()) else { return 1.0 };
        let spare = big_digits(coefficient.magnitude()).saturating_sub(17) as u32;
        let leading = u64::try_from(coefficient.magnitude() / big_pow10(spare).magnitude()).unwrap_or(1).max(1);
        leading as f64 / 10f64.powi(leading.ilog10() as i32)
    }

    /// Returns the first significant digit.
    fn leading_fraction(&self) -> u32 {
        let (_, mut digit) = self.leading_digit();
        while digit >= 10 {
            digit /= 10;
        }
        digit
    }

    /// Implements `sqrt(a)`. Fails with 2201F for a negative number.
    pub fn sqrt(self) -> Result<Self, SqlError> {
        if self.is_negative() {
            return Err(root_of_negative());
        }
        let Some((coefficient, scale)) = self.to_big() else { return Ok(self) };
        let (weight, _) = self.leading_digit();
        let root_weight = (weight + 1) * 4 / 2 - 1;
        let wanted = result_scale(SIGNIFICANT_DIGITS_MIN - root_weight, i32::from(scale));
        root(coefficient, scale, wanted)
    }

    /// Returns the square root at the input's scale, as standard deviations require.
    pub(crate) fn sqrt_of_same_scale(self) -> Result<Self, SqlError> {
        match self.to_big() {
            Some((coefficient, scale)) if !self.is_negative() => root(coefficient, scale, scale),
            _ => self.sqrt(),
        }
    }

    /// `exp(a)`
    pub fn exp(self) -> Result<Self, SqlError> {
        let Some((coefficient, scale)) = self.to_big() else {
            return Ok(if matches!(self, Self::NegInfinity) { Self::ZERO } else { self });
        };
        let weight = self.to_f64() * LOG10_E;
        let wanted = result_scale(SIGNIFICANT_DIGITS_MIN - weight.clamp(-2000.0, 2000.0) as i32, i32::from(scale));
        exp_to_scale(&Fixed::of(coefficient, scale, u32::from(scale)), weight, wanted)
    }

    /// Estimates the decimal exponent of ln(a), like PostgreSQL's `estimate_ln_dweight`.
    fn ln_weight(&self) -> i32 {
        let tenth = |n: i128| Self::Finite { coefficient: n, scale: 1 };
        if *self >= tenth(9) && *self <= tenth(11) {
            let distance = self.clone().checked_sub(Self::ONE).unwrap_or(Self::ZERO);
            return distance.exponent().unwrap_or(0);
        }
        let Some(exponent) = self.exponent() else { return 0 };
        // Use the mantissa and exponent, because the value itself may not fit in an `f64`.
        let ln = self.mantissa().ln() + f64::from(exponent) * LN_10;
        ln.abs().log10() as i32
    }

    /// Implements `ln(a)`. Fails with 2201E unless the argument is positive.
    pub fn ln(self) -> Result<Self, SqlError> {
        self.check_logarithm()?;
        let Some(scale) = self.scale() else { return Ok(self) };
        let wanted = result_scale(SIGNIFICANT_DIGITS_MIN - self.ln_weight(), i32::from(scale));
        ln_number(&self, u32::from(wanted) + GUARD).finish(wanted)
    }

    /// `log(a)`: base 10.
    pub fn log10(self) -> Result<Self, SqlError> {
        Self::integer(10).log(self)
    }

    /// Implements `log(base, a)`. Fails with 2201E unless both arguments are positive, and with 22012 for base 1.
    pub fn log(self, number: Self) -> Result<Self, SqlError> {
        if self.is_nan() || number.is_nan() {
            return Ok(Self::NaN);
        }
        self.check_logarithm()?;
        number.check_logarithm()?;
        let (Some(base_scale), Some(scale)) = (self.scale(), number.scale()) else {
            return Ok(match (&self, &number) {
                (Self::Infinity, Self::Infinity) => Self::NaN,
                (Self::Infinity, _) => Self::ZERO,
                _ => Self::Infinity,
            });
        };
        let (base_weight, weight) = (self.ln_weight(), number.ln_weight());
        let wanted = SIGNIFICANT_DIGITS_MIN - (weight - base_weight);
        let wanted = result_scale(wanted, i32::from(base_scale.max(scale)));
        let places = u32::from(wanted) + base_weight.unsigned_abs() + weight.unsigned_abs() + 2 * GUARD;
        let base = ln_number(&self, places);
        if base.value.sign() == Sign::NoSign {
            return Err(division_by_zero());
        }
        ln_number(&number, places).div(&base).finish(wanted)
    }

    fn check_logarithm(&self) -> Result<(), SqlError> {
        let refuse = |what| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, what));
        match self {
            _ if self.is_negative() => refuse("cannot take logarithm of a negative number"),
            _ if self.is_zero() => refuse("cannot take logarithm of zero"),
            _ => Ok(()),
        }
    }

    /// Implements `power(a, b)`. Fails with 2201F for zero to a negative power, or a negative number to a non-integer
    /// power.
    pub fn power(self, exponent: Self) -> Result<Self, SqlError> {
        if self.scale().is_none() || exponent.scale().is_none() {
            return power_of_special(self, exponent);
        }
        check_power(&self, &exponent)?;
        if let Some(whole) = exponent.clone().into_whole_i64().and_then(|n| i32::try_from(n).ok()) {
            return power_whole(self, whole);
        }
        if self.is_zero() {
            return Ok(Self::Finite { coefficient: 0, scale: SIGNIFICANT_DIGITS_MIN as u16 });
        }
        let negative = self.is_negative() && is_odd(&exponent);
        let result = power_real(self.abs(), exponent)?;
        Ok(if negative { result.negate() } else { result })
    }
}

fn root_of_negative() -> SqlError {
    let message = "cannot take square root of a negative number";
    SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message)
}

/// Computes e^x at the scale `wanted`. `weight` estimates the result's digits before the point.
fn exp_to_scale(x: &Fixed, weight: f64, wanted: u16) -> Result<Numeric, SqlError> {
    /// PostgreSQL's bound of x: e^6000 has 2606 digits.
    const WEIGHT_MAX: f64 = 6000.0 * LOG10_E;
    if weight >= WEIGHT_MAX {
        return Err(overflow());
    }
    if weight < -1100.0 {
        return Ok(Numeric::Finite { coefficient: 0, scale: wanted });
    }
    exp_fixed(x, u32::from(wanted), weight.max(0.0) as u32 + 2).finish(wanted)
}

/// Computes a^b as e^(b ln a), for a > 0.
fn power_real(base: Numeric, exponent: Numeric) -> Result<Numeric, SqlError> {
    let (Some(base_scale), Some((coefficient, scale))) = (base.scale(), exponent.to_big()) else {
        return Ok(Numeric::NaN);
    };
    let ln_estimate = ln_number(&base, 40).finish(20)?.to_f64();
    let weight = (ln_estimate * exponent.to_f64() * LOG10_E).clamp(-5000.0, 5000.0);
    let scales = i32::from(base_scale.max(scale));
    let wanted = result_scale(SIGNIFICANT_DIGITS_MIN - weight as i32, scales);
    // The product needs as many fractional digits as the result has in total, so ln needs additional digits for the
    // exponent's magnitude.
    let whole = weight.max(0.0) as u32;
    let places = u32::from(wanted) + whole + 40 + GUARD + exponent.exponent().unwrap_or(0).max(0) as u32;
    let ln = ln_number(&base, places);
    let product = Fixed { value: ln.value * coefficient, places: places + u32::from(scale) };
    exp_to_scale(&product, weight, wanted)
}

/// Computes a^n by repeated squaring, keeping the result's digits plus guard digits.
fn power_whole(base: Numeric, exponent: i32) -> Result<Numeric, SqlError> {
    /// The base-10 logarithm of the smallest magnitude that overflows a `numeric`.
    const WEIGHT_END: f64 = 131_072.0;
    let Some((coefficient, scale)) = base.to_big() else { return Ok(Numeric::NaN) };
    let wanted = result_scale(SIGNIFICANT_DIGITS_MIN, i32::from(scale));
    match exponent {
        0 => return Numeric::ONE.padded(wanted),
        1 => return base.round(i32::from(wanted)),
        _ if base.is_zero() => return Ok(Numeric::Finite { coefficient: 0, scale: wanted }),
        _ => {}
    }
    let log = base.clone().abs().mantissa().log10() + f64::from(base.exponent().unwrap_or(0));
    let weight = log * f64::from(exponent);
    if weight > WEIGHT_END {
        return Err(overflow());
    }
    if weight + 1.0 < -f64::from(wanted) {
        return Ok(Numeric::Finite { coefficient: 0, scale: wanted });
    }
    let kept = (f64::from(wanted) + weight + 1.0) as u64 + 40;
    // value = mantissa * 10^power
    let multiply = |a: &(BigInt, i64), b: &(BigInt, i64)| {
        let (product, power) = (&a.0 * &b.0, a.1 + b.1);
        let digits = (product.bits() as f64 * std::f64::consts::LOG10_2) as u64;
        match digits > kept {
            true => (product / big_pow10((digits - kept) as u32), power + (digits - kept) as i64),
            false => (product, power),
        }
    };
    let mut square = (coefficient, -i64::from(scale));
    let mut result = (BigInt::from(1), 0i64);
    let mut bits = exponent.unsigned_abs();
    loop {
        if bits & 1 == 1 {
            result = multiply(&result, &square);
        }
        bits >>= 1;
        if bits == 0 {
            break;
        }
        square = multiply(&square, &square);
    }
    let (mantissa, power) = match exponent < 0 {
        false => result,
        true => (big_pow10(2 * kept as u32) / result.0, -result.1 - 2 * kept as i64),
    };
    match power >= 0 {
        true => Fixed { value: mantissa * big_pow10(power as u32), places: 0 }.finish(wanted),
        false => Fixed { value: mantissa, places: power.unsigned_abs() as u32 }.finish(wanted),
    }
}

fn is_whole(number: &Numeric) -> bool {
    number.is_infinite() || number.clone().min_scale() == Some(0)
}

fn is_odd(number: &Numeric) -> bool {
    match number.clone().trim_scale() {
        Numeric::Finite { coefficient, scale: 0 } => coefficient % 2 != 0,
        Numeric::Big(number) => number.scale == 0 && number.coefficient.bit(0),
        _ => false,
    }
}

fn check_power(base: &Numeric, exponent: &Numeric) -> Result<(), SqlError> {
    let refuse = |what| Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, what));
    if base.is_zero() && exponent.is_negative() {
        return refuse("zero raised to a negative power is undefined");
    }
    if base.is_negative() && !is_whole(exponent) {
        return refuse("a negative number raised to a non-integer power yields a complex result");
    }
    Ok(())
}

/// Computes a power in which an operand is NaN or infinite, by the rules of POSIX pow(3).
fn power_of_special(base: Numeric, exponent: Numeric) -> Result<Numeric, SqlError> {
    use Numeric::{Infinity, NaN, NegInfinity};
    if exponent.is_zero() || base == Numeric::ONE {
        return Ok(Numeric::ONE);
    }
    if base.is_nan() || exponent.is_nan() {
        return Ok(NaN);
    }
    check_power(&base, &exponent)?;
    if exponent.is_infinite() {
        let grows = match base.abs().cmp(&Numeric::ONE) {
            std::cmp::Ordering::Equal => return Ok(Numeric::ONE),
            std::cmp::Ordering::Greater => exponent == Infinity,
            std::cmp::Ordering::Less => exponent == NegInfinity,
        };
        return Ok(if grows { Infinity } else { Numeric::ZERO });
    }
    Ok(match exponent.is_negative() {
        true => Numeric::ZERO,
        false if base == NegInfinity && is_odd(&exponent) => NegInfinity,
        false => Infinity,
    })
}
