//! Type inference for CSV columns, by elimination: each sampled value rules out the formats that it does not match.

use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::io::{input, invalid_syntax, utf8};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::numeric::Numeric;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::excerpt;
use super::value::{DateTime, Order, fits_float, is_ipv4, is_large_integer, is_null_marker, number, parse_datetime};

/// The type and format in which a column's values are parsed.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Form {
    Text,
    Bool,
    /// With the decimal separator if one is known. Otherwise `1,234` is ambiguous, and only digits are accepted.
    Int8(Option<char>),
    /// With this decimal separator.
    Numeric(char),
    Float8(char),
    Date(Order),
    Timestamp(Order),
    Timestamptz(Order),
    /// The type from the query's column definition list.
    Given(Type),
}

impl Form {
    pub(super) fn ty(self) -> Type {
        Type::plain(match self {
            Form::Text => TypeId::TEXT,
            Form::Bool => TypeId::BOOL,
            Form::Int8(_) => TypeId::INT8,
            Form::Numeric(_) => TypeId::NUMERIC,
            Form::Float8(_) => TypeId::FLOAT8,
            Form::Date(_) => TypeId::DATE,
            Form::Timestamp(_) => TypeId::TIMESTAMP,
            Form::Timestamptz(_) => TypeId::TIMESTAMPTZ,
            Form::Given(ty) => return ty,
        })
    }

    /// Returns the form that reads this column as `ty`, its type in the union of several files.
    pub(super) fn widened(self, ty: Type) -> Self {
        let decimal = match self {
            Form::Int8(decimal) => Some(decimal.unwrap_or('.')),
            Form::Numeric(decimal) | Form::Float8(decimal) => Some(decimal),
            _ => None,
        };
        match (self, decimal, ty.id) {
            (_, _, TypeId::TEXT) => Form::Text,
            (_, Some(decimal), TypeId::NUMERIC) => Form::Numeric(decimal),
            (_, Some(decimal), TypeId::FLOAT8) => Form::Float8(decimal),
            (Form::Date(order), _, TypeId::TIMESTAMP) => Form::Timestamp(order),
            _ => self,
        }
    }

    /// Parses a field. `scratch` is a reusable buffer.
    pub(super) fn read(self, bytes: &[u8], context: &EvalContext<'_>, scratch: &mut String) -> Result<Datum, SqlError> {
        let text = utf8(bytes)?;
        let wrong = |name| invalid_syntax(name, text);
        let time = |name: &str, order| {
            parse_datetime(text, order).ok_or_else(|| {
                let message = format!("invalid input syntax for type {name}: \"{text}\"");
                SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
            })
        };
        Ok(match self {
            Form::Text => Datum::text(text),
            Form::Bool => Datum::Bool(boolean(text).ok_or_else(|| wrong("boolean"))?),
            Form::Int8(decimal) => {
                let parts = number(text, decimal.unwrap_or('.'), scratch);
                parts.filter(|parts| decimal.is_some() || !parts.grouped).ok_or_else(|| wrong("bigint"))?;
                Datum::Int8(scratch.parse().map_err(|_| wrong("bigint"))?)
            }
            Form::Numeric(decimal) => Datum::Numeric(match number(text, decimal, scratch) {
                Some(_) => Numeric::parse(scratch)?,
                None => match special(text).ok_or_else(|| wrong("numeric"))? {
                    f64::INFINITY => Numeric::Infinity,
                    f64::NEG_INFINITY => Numeric::NegInfinity,
                    _ => Numeric::NaN,
                },
            }),
            Form::Float8(decimal) => match special(text) {
                Some(value) => Datum::Float8(value),
                None => {
                    let parts = number(text, decimal, scratch).ok_or_else(|| wrong("double precision"))?;
                    let value: f64 = scratch.parse().map_err(|_| wrong("double precision"))?;
                    if is_large_integer(scratch, parts) || !value.is_normal() && !fits_float(scratch, parts) {
                        let message = format!("\"{text}\" is out of range for type double precision");
                        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
                    }
                    Datum::Float8(value)
                }
            },
            Form::Date(order) => match time("date", order)? {
                DateTime { days, time: None, .. } => Datum::Date(days),
                _ => return Err(wrong("date")),
            },
            Form::Timestamp(order) => match time("timestamp", order)? {
                datetime @ DateTime { zone: None, .. } => Datum::Timestamp(datetime.micros()),
                _ => return Err(wrong("timestamp")),
            },
            Form::Timestamptz(order) => match time("timestamp with time zone", order)? {
                datetime @ DateTime { zone: Some(_), .. } => Datum::Timestamptz(datetime.micros()),
                _ => return Err(wrong("timestamp with time zone")),
            },
            Form::Given(ty) => input(context, ty, text).and_then(|value| coerce_length(value, ty, false))?,
        })
    }
}

fn boolean(text: &str) -> Option<bool> {
    let text = text.trim();
    match text.eq_ignore_ascii_case("true") {
        true => Some(true),
        false => text.eq_ignore_ascii_case("false").then_some(false),
    }
}

/// Parses the common spellings of NaN and infinity.
fn special(text: &str) -> Option<f64> {
    match text.trim().to_ascii_lowercase().as_str() {
        "nan" => Some(f64::NAN),
        "inf" | "infinity" => Some(f64::INFINITY),
        "-inf" | "-infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// The evidence that a column is numeric under one decimal separator.
#[derive(Clone, Copy, Debug)]
struct Numbers {
    decimal: char,
    possible: bool,
    /// Some value has a decimal or thousands separator.
    separated: bool,
    fraction: bool,
    exponent: bool,
    /// Some integer exceeds 64 bits.
    large: bool,
    /// `float8` would round some value.
    needs_numeric: bool,
}

impl Numbers {
    const fn new(decimal: char) -> Self {
        Self {
            decimal,
            possible: true,
            separated: false,
            fraction: false,
            exponent: false,
            large: false,
            needs_numeric: false,
        }
    }

    fn see(&mut self, text: &str, scratch: &mut String) {
        if !self.possible {
            return;
        }
        let Some(parts) = number(text, self.decimal, scratch) else {
            self.possible = special(text).is_some();
            self.exponent = true;
            return;
        };
        self.separated |= parts.grouped || parts.fraction;
        self.fraction |= parts.fraction;
        self.exponent |= parts.exponent;
        self.large |= !parts.fraction && !parts.exponent && scratch.parse::<i64>().is_err();
        self.needs_numeric = self.needs_numeric || !fits_float(scratch, parts);
    }

    /// Returns the narrowest numeric form. `is_known` means that an option or another column determined the decimal
    /// separator.
    fn form(&self, is_known: bool) -> Form {
        if self.exponent && !self.needs_numeric {
            Form::Float8(self.decimal)
        } else if self.exponent || self.fraction || self.large {
            Form::Numeric(self.decimal)
        } else {
            Form::Int8((is_known || self.separated).then_some(self.decimal))
        }
    }
}

/// The evidence about a column's type from the sampled values.
#[derive(Clone, Debug)]
pub(super) struct Evidence {
    values: u64,
    /// Some value has a digit, so not all are NaN or infinity.
    digits: bool,
    numbers: [Numbers; 2],
    boolean: bool,
    orders: [(Order, bool); 3],
    /// Whether values with and without a time of day were seen.
    times: (bool, bool),
    zones: (bool, bool),
    /// Every value is an IPv4 address.
    addresses: bool,
    /// The first number with a point or a comma, or else the first with another separator.
    number: Option<String>,
    /// The first date in which day and month are ambiguous.
    date: Option<String>,
    /// The number of values that are numbers or dates. `others` counts the rest, and `odd` is the first of those.
    typed: u64,
    others: u64,
    odd: Option<String>,
}

/// With more non-conforming values than this, a column is ordinary text and causes no notice.
const ODD_MAX: u64 = 10;

impl Default for Evidence {
    fn default() -> Self {
        Self {
            values: 0,
            digits: false,
            numbers: [Numbers::new('.'), Numbers::new(',')],
            boolean: true,
            orders: [(Order::Ymd, true), (Order::Dmy, true), (Order::Mdy, true)],
            times: (false, false),
            zones: (false, false),
            addresses: true,
            number: None,
            date: None,
            typed: 0,
            others: 0,
            odd: None,
        }
    }
}

/// The file's decimal separator and date order, from the options or from other columns.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Conventions {
    pub(super) decimal: Option<char>,
    pub(super) order: Option<Order>,
    /// `decimal` comes from the option, so no column may use the other separator.
    pub(super) decimal_is_option: bool,
    /// `order` comes from the option.
    pub(super) order_is_option: bool,
}

/// The broad type of a column, for comparing the first line with the rest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Text,
    Bool,
    Number,
    Date,
}

/// An ambiguous value, and a hint about the option that resolves it.
#[derive(Debug)]
pub(super) struct Ambiguity {
    pub(super) value: String,
    pub(super) readings: &'static str,
    pub(super) hint: &'static str,
}

impl Evidence {
    /// Adds a value that is not NULL.
    pub(super) fn see(&mut self, text: &str, scratch: &mut String) {
        // A column that has had only `NaN` so far is text, but becomes numeric with its first number.
        let was_text = self.values > 0 && self.is_text() && !self.numbers.iter().any(|numbers| numbers.possible);
        self.values += 1;
        if !was_text {
            self.narrow(text, scratch);
        }
        if !self.is_text() {
            self.typed += 1;
        } else if self.others <= ODD_MAX {
            self.note_odd(text, scratch);
        }
    }

    /// Classifies a value of a text column as typed or as an outlier.
    fn note_odd(&mut self, text: &str, scratch: &mut String) {
        let is_number = ['.', ','].iter().any(|decimal| number(text, *decimal, scratch).is_some());
        if is_number || [Order::Ymd, Order::Dmy, Order::Mdy].iter().any(|order| parse_datetime(text, *order).is_some())
        {
            self.typed += 1;
            return;
        }
        // A marker such as `NA` counts once, however many values are missing.
        if self.odd.as_deref() == Some(text) && is_null_marker(text) {
            return;
        }
        // A code with leading zeros shows that the column really is text.
        self.others += if text.starts_with('0') { ODD_MAX + 1 } else { 1 };
        self.odd.get_or_insert_with(|| text.to_owned());
    }

    /// Returns the first outlier if only a few outliers make the column text.
    fn odd(&self) -> Option<&str> {
        let few = self.others <= ODD_MAX && self.typed >= 2 * self.others;
        self.odd.as_deref().filter(|_| self.is_text() && few)
    }

    fn narrow(&mut self, text: &str, scratch: &mut String) {
        self.digits |= text.bytes().any(|byte| byte.is_ascii_digit());
        self.boolean = self.boolean && boolean(text).is_some();
        self.addresses = self.addresses && is_ipv4(text);
        self.numbers.iter_mut().for_each(|numbers| numbers.see(text, scratch));
        let is_separated = self.numbers.iter().any(|numbers| numbers.possible && numbers.separated);
        let has_mark = |text: &str| text.contains(['.', ',']);
        if is_separated && self.number.as_deref().is_none_or(|known| !has_mark(known) && has_mark(text)) {
            self.number = Some(text.to_owned());
        }
        let mut readings = [None; 3];
        for ((order, possible), reading) in self.orders.iter_mut().zip(&mut readings).filter(|(order, _)| order.1) {
            *reading = parse_datetime(text, *order);
            *possible = reading.is_some();
        }
        if let [_, Some(one), Some(other)] = readings
            && one != other
        {
            self.date.get_or_insert_with(|| text.to_owned());
        }
        if let Some(datetime) = readings.into_iter().flatten().next() {
            self.times.0 |= datetime.time.is_some();
            self.times.1 |= datetime.time.is_none();
            self.zones.0 |= datetime.zone.is_some();
            self.zones.1 |= datetime.zone.is_none();
        }
    }

    /// Returns whether text is the only possible type.
    fn is_text(&self) -> bool {
        let numbers = self.digits && self.numbers.iter().any(|numbers| numbers.possible);
        self.values == 0 || !numbers && !self.boolean && !self.orders.iter().any(|(_, possible)| *possible)
    }

    pub(super) fn kind(&self) -> Kind {
        if self.is_text() || self.addresses {
            Kind::Text
        } else if self.boolean {
            Kind::Bool
        } else if self.digits && self.numbers.iter().any(|numbers| numbers.possible) {
            Kind::Number
        } else {
            Kind::Date
        }
    }

    /// Returns whether the column has numbers that `float8` would round.
    pub(super) fn needs_numeric(&self) -> bool {
        self.numbers.iter().any(|numbers| numbers.possible && numbers.needs_numeric)
    }

    /// Returns the file's decimal separator if this column determines it.
    pub(super) fn decimal(&self, delimiter: Option<u8>) -> Option<char> {
        let [point, comma] = &self.numbers;
        match (point.possible, comma.possible) {
            _ if self.kind() != Kind::Number => None,
            // In a comma-separated file, `123.456.789` is more likely an identifier than a sign of decimal commas.
            (false, true) if !comma.fraction && delimiter == Some(b',') => None,
            (true, false) if point.separated => Some('.'),
            (false, true) if comma.separated => Some(','),
            _ => None,
        }
    }

    /// Returns the date order if this column determines whether the day or the month comes first.
    pub(super) fn order(&self) -> Option<Order> {
        match self.orders {
            [(_, false), (_, true), (_, false)] => Some(Order::Dmy),
            [(_, false), (_, false), (_, true)] => Some(Order::Mdy),
            _ => None,
        }
    }

    /// Returns the form that matches all values. `delimiter` hints at the locale: files with `;` often use decimal
    /// commas.
    pub(super) fn form(&self, conventions: Conventions, delimiter: Option<u8>) -> Result<Form, Ambiguity> {
        match self.kind() {
            Kind::Text => Ok(Form::Text),
            Kind::Bool => Ok(Form::Bool),
            Kind::Number => self.number_form(conventions, delimiter),
            Kind::Date => self.date_form(conventions),
        }
    }

    /// Returns the text of a notice, without the column's name, if `form` is not the only plausible reading.
    pub(super) fn assumption(&self, form: Form, conventions: Conventions, delimiter: Option<u8>) -> Option<String> {
        if let Some(odd) = self.odd() {
            return Some(format!("is text because of values like \"{}\"", excerpt(odd)));
        }
        if let Form::Date(order) | Form::Timestamp(order) | Form::Timestamptz(order) = form {
            let first = if order == Order::Dmy { "day" } else { "month" };
            let differs = conventions.order_is_option && order != Order::Ymd && conventions.order != Some(order);
            return differs.then(|| format!("does not match the option \"dates\" and is read with the {first} first"));
        }
        let value = excerpt(self.number.as_deref().filter(|_| self.kind() == Kind::Number)?);
        let decimal = match form {
            Form::Int8(Some(decimal)) | Form::Numeric(decimal) | Form::Float8(decimal) => decimal,
            _ => return Some(format!("is text because values like \"{value}\" do not match the option \"decimal\"")),
        };
        let reading = match self.with_decimal(decimal).fraction {
            _ if conventions.decimal_is_option && value.contains(['.', ',']) => return None,
            // Telephone numbers, identifiers and lists of numbers look the same.
            false => "integers with thousands separators",
            true if decimal == ',' && (delimiter == Some(b',') || conventions.decimal != Some(',')) => {
                "numbers with a decimal comma"
            }
            true => return None,
        };
        Some(format!("has values like \"{value}\", which are read as {reading}; all_text => true keeps the text"))
    }

    fn with_decimal(&self, decimal: char) -> &Numbers {
        &self.numbers[usize::from(decimal == ',')]
    }

    fn number_form(&self, conventions: Conventions, delimiter: Option<u8>) -> Result<Form, Ambiguity> {
        match conventions.decimal.map(|decimal| self.with_decimal(decimal)) {
            Some(numbers) if numbers.possible => return Ok(numbers.form(true)),
            Some(_) if conventions.decimal_is_option => return Ok(Form::Text),
            _ => {}
        }
        let [point, comma] = &self.numbers;
        if !point.possible {
            return Ok(comma.form(false));
        }
        let value = self.number.as_deref().unwrap_or_default();
        // Spaces and apostrophes mean the same with either decimal separator.
        let is_ambiguous = match value.contains('.') {
            true => delimiter == Some(b';'),
            false => value.contains(',') && delimiter != Some(b','),
        };
        match comma.possible && is_ambiguous {
            false => Ok(point.form(false)),
            true => Err(Ambiguity {
                value: value.to_owned(),
                readings: "with a decimal separator or a thousands separator",
                hint: "Specify the decimal separator: decimal => ',' or decimal => '.'.",
            }),
        }
    }

    fn date_form(&self, conventions: Conventions) -> Result<Form, Ambiguity> {
        let mut orders = self.orders.iter().filter(|(_, possible)| *possible).map(|(order, _)| *order);
        let order = match (orders.next(), orders.next()) {
            (Some(order), None) => order,
            (Some(order), _) => match (&self.date, conventions.order.filter(|order| *order != Order::Ymd)) {
                (_, Some(order)) => order,
                (None, None) => order,
                (Some(value), None) => {
                    return Err(Ambiguity {
                        value: value.clone(),
                        readings: "with the day or the month first",
                        hint: "Specify the order: dates => 'dmy' or dates => 'mdy'.",
                    });
                }
            },
            (None, _) => return Ok(Form::Text),
        };
        Ok(match (self.times, self.zones) {
            ((false, _), _) => Form::Date(order),
            (_, (false, _)) => Form::Timestamp(order),
            (_, (true, false)) => Form::Timestamptz(order),
            // Only some values have a time zone.
            _ => Form::Text,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(values: &[&str], delimiter: u8) -> Result<Form, String> {
        let (mut evidence, mut scratch) = (Evidence::default(), String::new());
        values.iter().for_each(|value| evidence.see(value, &mut scratch));
        evidence.form(Conventions::default(), Some(delimiter)).map_err(|ambiguity| ambiguity.value)
    }

    #[test]
    fn all_values_decide_the_form() {
        for (values, expected) in [
            (vec![], Form::Text),
            (vec!["1", "-20"], Form::Int8(None)),
            (vec!["1", "99999999999999999999"], Form::Numeric('.')),
            (vec!["1", "2.50"], Form::Numeric('.')),
            (vec!["1", "2,50"], Form::Numeric(',')),
            (vec!["1.234", "2,5"], Form::Numeric(',')),
            (vec!["1", "2e5"], Form::Float8('.')),
            (vec!["1.5", "NaN"], Form::Float8('.')),
            (vec!["NaN", "1.5"], Form::Float8('.')),
            (vec!["nan", "inf"], Form::Text),
            (vec!["01067", "80331"], Form::Text),
            (vec!["true", "FALSE"], Form::Bool),
            (vec!["true", "1"], Form::Text),
            (vec!["2026-12-31"], Form::Date(Order::Ymd)),
            (vec!["01.02.2026"], Form::Date(Order::Dmy)),
            (vec!["01/02/2026", "31/12/2026"], Form::Date(Order::Dmy)),
            (vec!["01/02/2026", "12/31/2026"], Form::Date(Order::Mdy)),
            (vec!["12/31/2026", "31/12/2026"], Form::Text),
            (vec!["2026-12-31", "2026-12-31 10:00"], Form::Timestamp(Order::Ymd)),
            (vec!["2026-12-31T10:00Z"], Form::Timestamptz(Order::Ymd)),
            (vec!["2026-12-31T10:00Z", "2026-12-31 10:00"], Form::Text),
        ] {
            assert_eq!(form(&values, b','), Ok(expected), "{values:?}");
        }
    }

    #[test]
    fn a_few_outliers_are_reported() {
        let odd = |values: &[&str]| {
            let (mut evidence, mut scratch) = (Evidence::default(), String::new());
            values.iter().for_each(|value| evidence.see(value, &mut scratch));
            evidence.odd().map(str::to_owned)
        };
        assert_eq!(odd(&["1", "2", "3", "4.5", "Total"]).as_deref(), Some("Total"));
        assert_eq!(odd(&["$", "1", "2", "3", "4.5"]).as_deref(), Some("$"));
        assert_eq!(odd(&["a", "b", "1", "2", "3"]), None);
        assert_eq!(odd(&["80331", "80333", "80335", "80337", "01067"]), None);
        assert_eq!(odd(&["1", "2"]), None);
    }

    #[test]
    fn undecided_values_are_ambiguous() {
        assert_eq!(form(&["01/02/2026", "03/04/2026"], b','), Err("01/02/2026".to_owned()));
        assert_eq!(form(&["05/05/2026"], b','), Ok(Form::Date(Order::Dmy)));
        assert_eq!(form(&["1", "1.234"], b';'), Err("1.234".to_owned()));
        assert_eq!(form(&["1", "1.234"], b','), Ok(Form::Numeric('.')));
        assert_eq!(form(&["1,234"], b','), Ok(Form::Int8(Some('.'))));
        assert_eq!(form(&["1,234"], b'\t'), Err("1,234".to_owned()));
        assert_eq!(form(&["1 234"], b';'), Ok(Form::Int8(Some('.'))));
    }
}
