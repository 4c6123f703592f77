//! The text and binary formats of vectors: `[1,2,3]`, and `{1:0.5,3:2}/3` with indexes from 1 for `sparsevec`.

use super::{Vector, check_count, check_dimensions, check_element, data_exception, half, name, out_of_range};
use crate::error::{SqlError, SqlState};
use crate::io::float::print4;
use crate::io::{insufficient, invalid_syntax, is_space};
use crate::packed::malformed;
use crate::ty::TypeId;

/// Parses a value and returns its stored bytes.
pub(in crate::packed) fn parse(ty: TypeId, text: &str) -> Result<Vec<u8>, SqlError> {
    let mut parser = Parser { ty, text, rest: text };
    let (vector, junk) = match ty {
        TypeId::SPARSEVEC => (parser.sparse()?, "Junk after closing."),
        _ => (parser.dense()?, "Junk after closing right brace."),
    };
    if !parser.trimmed().is_empty() {
        return Err(parser.invalid().detail(junk));
    }
    check_dimensions(ty, vector.dimensions as i64)?;
    vector.check_indexes()?;
    vector.to_bytes()
}

struct Parser<'a> {
    ty: TypeId,
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn invalid(&self) -> SqlError {
        invalid_syntax(&name(self.ty), self.text)
    }

    fn trimmed(&self) -> &'a str {
        self.rest.trim_start_matches(|c: char| u8::try_from(c).is_ok_and(is_space))
    }

    fn eat(&mut self, symbol: char) -> bool {
        let rest = self.trimmed().strip_prefix(symbol);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Consumes the longest prefix of signs and of the bytes that `is_part` accepts.
    fn word(&mut self, is_part: fn(&u8) -> bool) -> &'a str {
        let rest = self.trimmed();
        let length = rest.bytes().take_while(|byte| is_part(byte) || matches!(byte, b'+' | b'-')).count();
        self.rest = &rest[length..];
        &rest[..length]
    }

    /// Parses an integer, which saturates.
    fn integer(&mut self) -> Result<i64, SqlError> {
        self.word(u8::is_ascii_digit).parse::<f64>().map(|number| number as i64).map_err(|_| self.invalid())
    }

    fn element(&mut self) -> Result<f32, SqlError> {
        let word = self.word(|byte| byte.is_ascii_alphanumeric() || *byte == b'.');
        let value: f32 = word.parse().map_err(|_| self.invalid())?;
        let is_not_zero =
            || word.bytes().take_while(|byte| !matches!(byte, b'e' | b'E')).any(|byte| matches!(byte, b'1'..=b'9'));
        let is_lost = match self.ty {
            TypeId::HALFVEC => half::rounded(value).is_infinite(),
            TypeId::SPARSEVEC => value.is_infinite() || value == 0.0,
            _ => value.is_infinite(),
        };
        if is_lost && is_not_zero() {
            return Err(out_of_range(self.ty, word));
        }
        check_element(self.ty, value).map(|()| value)
    }

    /// Parses a list between two brackets, calling `item` at the start of each item.
    fn list(
        &mut self,
        [open, close]: [char; 2],
        mut item: impl FnMut(&mut Self) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        if !self.eat(open) {
            return Err(self.invalid().detail(format!("Vector contents must start with \"{open}\".")));
        }
        let mut is_first = true;
        while !self.eat(close) {
            if !std::mem::take(&mut is_first) && !self.eat(',') {
                return Err(self.invalid());
            }
            item(self)?;
        }
        Ok(())
    }

    fn dense(&mut self) -> Result<Vector, SqlError> {
        let mut values = Vec::new();
        self.list(['[', ']'], |parser| {
            check_dimensions(parser.ty, values.len() as i64 + 1)?;
            parser.element().map(|value| values.push(value))
        })?;
        Ok(Vector::dense(self.ty, values))
    }

    fn sparse(&mut self) -> Result<Vector, SqlError> {
        let (mut entries, mut count) = (Vec::new(), 0);
        self.list(['{', '}'], |parser| {
            count += 1;
            check_count(count)?;
            // An index that does not fit is out of bounds for any vector.
            let index = u32::try_from(parser.integer()?.saturating_sub(1)).unwrap_or(u32::MAX);
            let value = if parser.eat(':') { parser.element()? } else { return Err(parser.invalid()) };
            entries.extend((value != 0.0).then_some((index, value)));
            Ok(())
        })?;
        if !self.eat('/') {
            return Err(self.invalid().detail("Unexpected end of input."));
        }
        entries.sort_by_key(|(index, _)| *index);
        let (indexes, values) = entries.into_iter().unzip();
        Ok(Vector { ty: self.ty, dimensions: self.integer()?.max(0) as usize, indexes, values })
    }
}

/// Returns the shortest text of an element that round-trips.
pub(super) fn element_text(value: f32) -> String {
    let mut text = Vec::new();
    print4(value, 1, &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// Appends the text of a stored value.
pub(in crate::packed) fn show(ty: TypeId, bytes: &[u8], out: &mut Vec<u8>) {
    let (vector, is_sparse) = (Vector::decoded(ty, bytes), ty == TypeId::SPARSEVEC);
    out.push(if is_sparse { b'{' } else { b'[' });
    for (at, value) in vector.values.iter().enumerate() {
        out.extend((at > 0).then_some(b','));
        if let Some(index) = vector.indexes.get(at) {
            crate::io::int::print(i64::from(*index) + 1, out);
            out.push(b':');
        }
        print4(*value, 1, out);
    }
    match is_sparse {
        true => out.extend(format!("}}/{}", vector.dimensions).bytes()),
        false => out.push(b']'),
    }
}

/// Appends the binary form of a stored value. A dense vector has its dimensions and a zero (16 bits each), and its
/// elements. A sparse one has its dimensions, its number of elements and a zero (32 bits each), its indexes and its
/// elements.
pub(in crate::packed) fn send(ty: TypeId, bytes: &[u8], out: &mut Vec<u8>) {
    let Vector { dimensions, indexes, values, .. } = Vector::decoded(ty, bytes);
    let header: &[u32] = match ty {
        TypeId::SPARSEVEC => &[dimensions as u32, indexes.len() as u32, 0],
        _ => &[(dimensions as u32) << 16],
    };
    out.extend(header.iter().chain(&indexes).flat_map(|word| word.to_be_bytes()));
    match ty {
        TypeId::HALFVEC => out.extend(values.iter().flat_map(|value| half::to_bits(*value).to_be_bytes())),
        _ => out.extend(values.iter().flat_map(|value| value.to_be_bytes())),
    }
}

/// Removes `count` items of `N` bytes from the front of a message.
fn take<const N: usize, T>(message: &mut &[u8], count: usize, read: fn([u8; N]) -> T) -> Result<Vec<T>, SqlError> {
    let bytes = message.split_off(..count * N).ok_or_else(insufficient)?;
    Ok(bytes.as_chunks().0.iter().map(|item| read(*item)).collect())
}

/// Decodes the binary form and returns the stored bytes.
pub(in crate::packed) fn receive(ty: TypeId, mut message: &[u8]) -> Result<Vec<u8>, SqlError> {
    let is_sparse = ty == TypeId::SPARSEVEC;
    let header = match is_sparse {
        true => take(&mut message, 3, i32::from_be_bytes)?,
        false => take(&mut message, 2, |bytes| i32::from(i16::from_be_bytes(bytes)))?,
    };
    let (dimensions, count, unused) = (header[0], header[usize::from(is_sparse)], header[header.len() - 1]);
    check_dimensions(ty, dimensions.into())?;
    let count =
        usize::try_from(count).map_err(|_| data_exception("sparsevec cannot have negative number of elements"))?;
    check_count(count)?;
    if count > dimensions as usize {
        let message = "sparsevec cannot have more elements than dimensions";
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if unused != 0 {
        return Err(data_exception(format!("expected unused to be 0, not {unused}")));
    }
    let indexes = take(&mut message, if is_sparse { count } else { 0 }, u32::from_be_bytes)?;
    let values = match ty {
        TypeId::HALFVEC => take(&mut message, count, |bytes| half::from_any_bits(u16::from_be_bytes(bytes)))?,
        _ => take(&mut message, count, f32::from_be_bytes)?,
    };
    let vector = Vector { ty, dimensions: dimensions as usize, indexes, values };
    vector.check_indexes()?;
    if is_sparse && vector.values.contains(&0.0) {
        return Err(data_exception("binary representation of sparsevec cannot contain zero values"));
    }
    let bytes = vector.to_bytes()?;
    if message.is_empty() { Ok(bytes) } else { Err(malformed()) }
}
