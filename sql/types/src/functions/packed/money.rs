//! `money`.

use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::functions::int::{division_by_zero, out_of_range};
use crate::numeric::Numeric;

use super::args::Cents;

fn money_out_of_range() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "money out of range")
}

/// Converts a float number of cents to `money`, rounding half to even like C's `rint`.
fn of_double(cents: f64) -> Result<Cents, SqlError> {
    let cents = cents.round_ties_even();
    if cents.is_nan() || cents.abs() >= 9_223_372_036_854_775_807.0 {
        return Err(money_out_of_range());
    }
    Ok(Cents(cents as i64))
}

fn times(cents: Cents, factor: i64) -> Result<Cents, SqlError> {
    cents.0.checked_mul(factor).map(Cents).ok_or_else(money_out_of_range)
}

fn divided(cents: Cents, divisor: i64) -> Result<Cents, SqlError> {
    match divisor {
        0 => Err(division_by_zero()),
        _ => cents.0.checked_div(divisor).map(Cents).ok_or_else(money_out_of_range),
    }
}

fn divided_by_double(cents: Cents, divisor: f64) -> Result<Cents, SqlError> {
    if divisor == 0.0 { Err(division_by_zero()) } else { of_double(cents.0 as f64 / divisor) }
}

fn ratio(a: Cents, b: Cents) -> Result<f64, SqlError> {
    if b.0 == 0 { Err(division_by_zero()) } else { Ok(a.0 as f64 / b.0 as f64) }
}

fn of_numeric(value: Numeric) -> Result<Cents, SqlError> {
    value.checked_mul(Numeric::integer(100))?.to_i64().map(Cents)
}

/// Spells out a number below 1000 in English.
fn words(value: u64) -> String {
    const SMALL: [&str; 20] = [
        "zero",
        "one",
        "two",
        "three",
        "four",
        "five",
        "six",
        "seven",
        "eight",
        "nine",
        "ten",
        "eleven",
        "twelve",
        "thirteen",
        "fourteen",
        "fifteen",
        "sixteen",
        "seventeen",
        "eighteen",
        "nineteen",
    ];
    const TENS: [&str; 10] = ["", "", "twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];
    let below_hundred = |value: u64| match (value / 10, value % 10) {
        (0 | 1, _) => SMALL[value as usize].to_owned(),
        (tens, 0) => TENS[tens as usize].to_owned(),
        (tens, ones) => format!("{} {}", TENS[tens as usize], SMALL[ones as usize]),
    };
    match (value / 100, value % 100) {
        (0, rest) => below_hundred(rest),
        (hundreds, 0) => format!("{} hundred", SMALL[hundreds as usize]),
        (hundreds, rest @ 1..20) => format!("{} hundred and {}", SMALL[hundreds as usize], below_hundred(rest)),
        (hundreds, rest) => format!("{} hundred {}", SMALL[hundreds as usize], below_hundred(rest)),
    }
}

fn in_words(cents: Cents) -> String {
    const GROUPS: [&str; 6] = ["quadrillion", "trillion", "billion", "million", "thousand", ""];
    let (dollars, cent) = (cents.0.unsigned_abs() / 100, cents.0.unsigned_abs() % 100);
    let mut text = String::new();
    for (at, name) in GROUPS.iter().enumerate() {
        let group = dollars / 1000u64.pow(5 - at as u32) % 1000;
        if group > 0 {
            text += &words(group);
            text += if name.is_empty() { "" } else { " " };
            text += name;
            text += if name.is_empty() { "" } else { " " };
        }
    }
    if text.is_empty() {
        text += "zero";
    }
    text += if dollars == 1 { " dollar and " } else { " dollars and " };
    text += &words(cent);
    text += if cent == 1 { " cent" } else { " cents" };
    if cents.0 < 0 {
        text.insert_str(0, "minus ");
    }
    text[..1].to_uppercase() + &text[1..]
}

functions! {
    935 cash_words(MONEY) -> TEXT = f!(|value: Cents| in_words(value));
    894 cash_pl(MONEY, MONEY) -> MONEY = f!(|a: Cents, b: Cents| a.0.checked_add(b.0).map(Cents).ok_or_else(money_out_of_range));
    895 cash_mi(MONEY, MONEY) -> MONEY = f!(|a: Cents, b: Cents| a.0.checked_sub(b.0).map(Cents).ok_or_else(money_out_of_range));
    3822 cash_div_cash(MONEY, MONEY) -> FLOAT8 = f!(|a: Cents, b: Cents| ratio(a, b));
    896 cash_mul_flt8(MONEY, FLOAT8) -> MONEY = f!(|a: Cents, b: f64| of_double(a.0 as f64 * b));
    919 flt8_mul_cash(FLOAT8, MONEY) -> MONEY = f!(|b: f64, a: Cents| of_double(a.0 as f64 * b));
    897 cash_div_flt8(MONEY, FLOAT8) -> MONEY = f!(|a: Cents, b: f64| divided_by_double(a, b));
    846 cash_mul_flt4(MONEY, FLOAT4) -> MONEY = f!(|a: Cents, b: f32| of_double(a.0 as f64 * f64::from(b)));
    848 flt4_mul_cash(FLOAT4, MONEY) -> MONEY = f!(|b: f32, a: Cents| of_double(a.0 as f64 * f64::from(b)));
    847 cash_div_flt4(MONEY, FLOAT4) -> MONEY = f!(|a: Cents, b: f32| divided_by_double(a, f64::from(b)));
    3344 cash_mul_int8(MONEY, INT8) -> MONEY = f!(|a: Cents, b: i64| times(a, b));
    3399 int8_mul_cash(INT8, MONEY) -> MONEY = f!(|b: i64, a: Cents| times(a, b));
    3345 cash_div_int8(MONEY, INT8) -> MONEY = f!(|a: Cents, b: i64| divided(a, b));
    864 cash_mul_int4(MONEY, INT4) -> MONEY = f!(|a: Cents, b: i32| times(a, b.into()));
    862 int4_mul_cash(INT4, MONEY) -> MONEY = f!(|b: i32, a: Cents| times(a, b.into()));
    865 cash_div_int4(MONEY, INT4) -> MONEY = f!(|a: Cents, b: i32| divided(a, b.into()));
    866 cash_mul_int2(MONEY, INT2) -> MONEY = f!(|a: Cents, b: i16| times(a, b.into()));
    863 int2_mul_cash(INT2, MONEY) -> MONEY = f!(|b: i16, a: Cents| times(a, b.into()));
    867 cash_div_int2(MONEY, INT2) -> MONEY = f!(|a: Cents, b: i16| divided(a, b.into()));
    3811 money(INT4) -> MONEY [stable] = f!(|a: i32| Cents(i64::from(a) * 100));
    3812 money(INT8) -> MONEY [stable] = f!(|a: i64| a.checked_mul(100).map(Cents).ok_or_else(out_of_range::<i64>));
    3823 numeric(MONEY) -> NUMERIC [stable] = f!(|a: Cents| Numeric::new(a.0.into(), 2));
    3824 money(NUMERIC) -> MONEY [stable] = f!(|a: Numeric| of_numeric(a));
}

#[cfg(test)]
mod tests {
    use super::{Cents, in_words};

    /// The expected strings are PostgreSQL's, including their spacing.
    #[test]
    fn amounts_are_written_as_postgresql_does() {
        for (cents, words) in [
            (0, "Zero dollars and zero cents"),
            (-101, "Minus one dollar and one cent"),
            (100_000_000, "One million  dollars and zero cents"),
            (111_230, "One thousand one hundred and twelve dollars and thirty cents"),
            (102_030_040, "One million twenty thousand three hundred dollars and forty cents"),
            (
                i64::MIN,
                "Minus ninety two quadrillion two hundred thirty three trillion seven hundred twenty billion three hundred sixty eight million five hundred forty seven thousand seven hundred fifty eight dollars and eight cents",
            ),
        ] {
            assert_eq!(in_words(Cents(cents)), words);
        }
    }
}
