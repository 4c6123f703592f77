//! The types of pgvector: `vector` (single precision), `halfvec` (half precision) and `sparsevec`.
//!
//! The stored bytes sort as the values do, which is by their elements and then by their number of dimensions:
//!
//! ```text
//!  vector, halfvec   each element, 4 or 2 bytes: its IEEE 754 bits, with the sign bit flipped if it is positive and
//!                    all bits flipped if it is negative
//!  sparsevec         for each element that is not zero, a position code (u32) and the element as in `vector`;
//!                    then twice the number of dimensions (u32)
//! ```
//! The position code of index `i` is `2i + 1` for a negative element and `!i` for a positive one. Elements are finite.
//! A negative zero is stored as zero, because equal values must have equal bytes.

mod distance;
mod half;
mod io;

pub use distance::Metric;
pub(super) use io::{parse, receive, send, show};

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::ty::TypeId;

/// The most dimensions of a dense vector, and the most non-zero elements of a sparse one.
const ELEMENTS_MAX: usize = 16_000;
/// The most dimensions of a sparse vector.
const SPARSE_DIMENSIONS_MAX: usize = 1_000_000_000;

const SIGN: u32 = 1 << 31;

/// Returns whether the type is `vector`, `halfvec` or `sparsevec`.
pub const fn is_vector(ty: TypeId) -> bool {
    matches!(ty, TypeId::VECTOR | TypeId::HALFVEC | TypeId::SPARSEVEC)
}

/// A decoded value of any of the three types.
#[derive(Clone, Debug)]
pub struct Vector {
    pub(crate) ty: TypeId,
    pub(crate) dimensions: usize,
    /// For `sparsevec`, the ascending index of each value, counted from 0.
    pub(crate) indexes: Vec<u32>,
    pub(crate) values: Vec<f32>,
}

impl Vector {
    /// Creates a buffer for [`Self::read`].
    pub fn empty(ty: TypeId) -> Self {
        Self::dense(ty, Vec::new())
    }

    pub(crate) fn dense(ty: TypeId, values: Vec<f32>) -> Self {
        Self { ty, dimensions: values.len(), indexes: Vec::new(), values }
    }

    pub(crate) fn decoded(ty: TypeId, bytes: &[u8]) -> Self {
        let mut vector = Self::empty(ty);
        vector.read(bytes);
        vector
    }

    /// Returns the elements of a stored `vector` or `halfvec`.
    #[doc(hidden)]
    pub fn elements(ty: TypeId, bytes: &[u8]) -> Vec<f32> {
        Self::decoded(ty, bytes).values
    }

    /// Replaces the contents by a stored value of the same type.
    pub fn read(&mut self, bytes: &[u8]) {
        self.values.clear();
        self.indexes.clear();
        let element = |code: &[u8; 4]| f32::from_bits(unflipped(u32::from_be_bytes(*code)));
        let words = bytes.as_chunks::<4>().0;
        match self.ty {
            TypeId::VECTOR => self.values.extend(words.iter().map(element)),
            TypeId::HALFVEC => {
                let bits = |code: &[u8; 2]| (unflipped(u32::from(u16::from_be_bytes(*code)) << 16) >> 16) as u16;
                self.values.extend(bytes.as_chunks().0.iter().map(|code| half::from_bits(bits(code))));
            }
            _ => {
                for [position, value] in words.as_chunks::<2>().0 {
                    let position = u32::from_be_bytes(*position);
                    self.indexes.push(if position < SIGN { position / 2 } else { !position });
                    self.values.push(element(value));
                }
            }
        }
        self.dimensions = dimensions(self.ty, bytes);
    }

    /// Validates the vector and returns its stored bytes. The elements of a `halfvec` are rounded.
    fn to_bytes(&self) -> Result<Vec<u8>, SqlError> {
        check_dimensions(self.ty, self.dimensions as i64)?;
        self.values.iter().try_for_each(|value| check_element(self.ty, *value))?;
        let mut bytes = Vec::with_capacity(4 * (self.values.len() + self.indexes.len() + 1));
        // Adding zero turns a negative zero into zero.
        let code = |value: f32| flipped((value + 0.0).to_bits()).to_be_bytes();
        match self.ty {
            TypeId::VECTOR => self.values.iter().for_each(|value| bytes.extend(code(*value))),
            TypeId::HALFVEC => {
                for value in &self.values {
                    let rounded = half::rounded(*value) + 0.0;
                    if rounded.is_infinite() {
                        return Err(out_of_range(self.ty, &io::element_text(*value)));
                    }
                    bytes.extend(&flipped(u32::from(half::to_bits(rounded)) << 16).to_be_bytes()[..2]);
                }
            }
            _ => {
                for (index, value) in self.entries().filter(|(_, value)| *value != 0.0) {
                    bytes.extend((if value < 0.0 { 2 * index + 1 } else { !index }).to_be_bytes());
                    bytes.extend(code(value));
                }
                check_count(bytes.len() / 8)?;
                bytes.extend((2 * self.dimensions as u32).to_be_bytes());
            }
        }
        Ok(bytes)
    }

    pub(crate) fn to_datum(&self) -> Result<Datum, SqlError> {
        Ok(super::packed(self.ty, self.to_bytes()?))
    }

    /// Returns the index and value of each element of a sparse vector.
    fn entries(&self) -> impl Iterator<Item = (u32, f32)> {
        self.indexes.iter().copied().zip(self.values.iter().copied())
    }

    /// Converts the vector to another of the three types.
    pub(crate) fn converted(self, ty: TypeId) -> Result<Self, SqlError> {
        check_dimensions(ty, self.dimensions as i64)?;
        Ok(match (self.ty == TypeId::SPARSEVEC, ty == TypeId::SPARSEVEC) {
            (false, true) => Self { ty, indexes: (0..self.dimensions as u32).collect(), ..self },
            (true, false) => {
                let mut values = vec![0.0; self.dimensions];
                self.entries().for_each(|(index, value)| values[index as usize] = value);
                Self::dense(ty, values)
            }
            _ => Self { ty, ..self },
        })
    }

    /// Rounds the result of an operation to the precision of the type. It is infinite on overflow.
    pub(crate) fn rounded(&self, value: f32) -> f32 {
        if self.ty == TypeId::HALFVEC { half::rounded(value) } else { value }
    }

    /// Fails with 22000 unless both vectors have the same number of dimensions.
    pub(crate) fn check_alike(&self, other: &Self) -> Result<(), SqlError> {
        match (self.dimensions, other.dimensions) {
            (a, b) if a == b => Ok(()),
            (a, b) => Err(data_exception(format!("different {} dimensions {a} and {b}", name(self.ty)))),
        }
    }

    fn check_indexes(&self) -> Result<(), SqlError> {
        let mut before = None;
        for index in self.indexes.iter().copied() {
            let problem = match before.replace(index) {
                _ if index as usize >= self.dimensions => "index out of bounds",
                Some(before) if index < before => "indices must be in ascending order",
                Some(before) if index == before => "indices must not contain duplicates",
                _ => continue,
            };
            return Err(data_exception(format!("sparsevec {problem}")));
        }
        Ok(())
    }
}

/// Maps the bits of a float to an integer of the same order.
#[inline]
fn flipped(bits: u32) -> u32 {
    bits ^ ((bits.cast_signed() >> 31).cast_unsigned() | SIGN)
}

#[inline]
fn unflipped(code: u32) -> u32 {
    code ^ ((!code.cast_signed() >> 31).cast_unsigned() | SIGN)
}

/// Returns the number of dimensions of a stored value.
pub(crate) fn dimensions(ty: TypeId, bytes: &[u8]) -> usize {
    match ty {
        TypeId::VECTOR => bytes.len() / 4,
        TypeId::HALFVEC => bytes.len() / 2,
        _ => bytes.last_chunk().map_or(0, |end| u32::from_be_bytes(*end) as usize / 2),
    }
}

/// Returns whether stored bytes have the shape of a value of the type.
pub(super) fn is_valid(ty: TypeId, bytes: &[u8]) -> bool {
    let is_whole = match ty {
        TypeId::VECTOR => bytes.len().is_multiple_of(4),
        TypeId::HALFVEC => bytes.len().is_multiple_of(2),
        _ => bytes.len() % 8 == 4 && Vector::decoded(ty, bytes).check_indexes().is_ok(),
    };
    is_whole && check_dimensions(ty, dimensions(ty, bytes) as i64).is_ok()
}

fn name(ty: TypeId) -> String {
    ty.internal_name().unwrap_or_default()
}

fn dimensions_max(ty: TypeId) -> usize {
    if ty == TypeId::SPARSEVEC { SPARSE_DIMENSIONS_MAX } else { ELEMENTS_MAX }
}

pub(crate) fn data_exception(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::of(b"22000"), message)
}

fn out_of_range(ty: TypeId, text: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("\"{text}\" is out of range for type {}", name(ty)))
}

pub(crate) fn check_dimensions(ty: TypeId, count: i64) -> Result<(), SqlError> {
    match dimensions_max(ty) {
        _ if count < 1 => Err(data_exception(format!("{} must have at least 1 dimension", name(ty)))),
        most if count > most as i64 => {
            let message = format!("{} cannot have more than {most} dimensions", name(ty));
            Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
        }
        _ => Ok(()),
    }
}

/// Checks the number of elements of a sparse vector.
fn check_count(count: usize) -> Result<(), SqlError> {
    if count <= ELEMENTS_MAX {
        return Ok(());
    }
    let message = format!("sparsevec cannot have more than {ELEMENTS_MAX} non-zero elements");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

fn check_element(ty: TypeId, value: f32) -> Result<(), SqlError> {
    match value {
        _ if value.is_finite() => Ok(()),
        _ if value.is_nan() => Err(data_exception(format!("NaN not allowed in {}", name(ty)))),
        _ => Err(data_exception(format!("infinite value not allowed in {}", name(ty)))),
    }
}

/// Checks a number of dimensions against a type modifier, unless that is negative.
pub(crate) fn check_modifier(dimensions: usize, modifier: i32) -> Result<(), SqlError> {
    match usize::try_from(modifier) {
        Ok(expected) if expected != dimensions => {
            Err(data_exception(format!("expected {expected} dimensions, not {dimensions}")))
        }
        _ => Ok(()),
    }
}

/// Returns the type modifier of `vector(n)`, which is n.
pub(crate) fn modifier(ty: TypeId, numbers: &[i32]) -> Result<i32, SqlError> {
    let message = match (numbers, dimensions_max(ty)) {
        ([count], _) if *count < 1 => format!("dimensions for type {} must be at least 1", name(ty)),
        ([count], most) if *count as usize > most => format!("dimensions for type {} cannot exceed {most}", name(ty)),
        ([count], _) => return Ok(*count),
        _ => "invalid type modifier".to_owned(),
    };
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
}
