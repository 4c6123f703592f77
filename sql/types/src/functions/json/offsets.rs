//! The offsets that are stored with a long `jsonb` value, and the extraction that uses them.
//!
//! A *mark* gives the position of one member of an object or array. Marks are at least [`STRIDE`] bytes apart, so a
//! lookup is a binary search and a short walk. A container's last mark has its number of members and its end. A
//! container without marks is walked from its start.

use super::contain::exists;
use super::get::as_text;
use super::tree::Reader;
use crate::{Datum, SqlError, SqlState};

/// The least distance of two marks, and the least length of a container that has marks.
const STRIDE: usize = 256;
/// The most levels of containers that have marks. It bounds the size of the offsets.
const DEPTH_MAX: usize = 8;

/// The position of a container, the number of a member from 0, and the position of that member; each a `u32`.
type StoredMark = [u8; 12];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Mark {
    container: usize,
    number: usize,
    at: usize,
}

impl Mark {
    fn parse(stored: &StoredMark) -> Self {
        let field = |index: usize| u32::from_le_bytes(stored.as_chunks().0[index]) as usize;
        Self { container: field(0), number: field(1), at: field(2) }
    }
}

/// Returns canonical text followed by its marks.
pub(crate) fn with_offsets(text: &[u8]) -> Vec<u8> {
    // The latest mark of each open container, and the number of its current member.
    let (mut open, mut depth, mut marks, mut at) = (Vec::<(Mark, usize)>::new(), 0_usize, Vec::new(), 0);
    while let Some(byte) = text.get(at) {
        at += 1;
        match byte {
            b'"' => {
                while let Some(byte) = text.get(at).filter(|byte| **byte != b'"') {
                    at += 1 + usize::from(*byte == b'\\');
                }
                at += 1;
            }
            b'{' | b'[' => {
                depth += 1;
                open.extend((depth <= DEPTH_MAX).then_some((Mark { container: at - 1, number: 0, at }, 0)));
            }
            b',' if depth <= DEPTH_MAX => {
                let Some((latest, number)) = open.last_mut() else { continue };
                *number += 1;
                if at - latest.at >= STRIDE {
                    marks.push(std::mem::replace(latest, Mark { number: *number, at, ..*latest }));
                }
            }
            b'}' | b']' => {
                let closed = open.pop_if(|_| depth <= DEPTH_MAX);
                depth = depth.saturating_sub(1);
                if let Some((latest, number)) = closed.filter(|(latest, _)| at - latest.container >= STRIDE) {
                    marks.extend([latest, Mark { number: number + 1, at, ..latest }]);
                }
            }
            _ => {}
        }
    }
    marks.sort_unstable();
    let fields = marks.iter().flat_map(|mark| [mark.container, mark.number, mark.at]);
    let mut image = Vec::with_capacity(text.len() + marks.len() * size_of::<StoredMark>());
    image.extend_from_slice(text);
    image.extend(fields.flat_map(|field| (field as u32).to_le_bytes()));
    image
}

/// What an extraction returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Extracted {
    /// The value, as `->` and `#>` do.
    Jsonb,
    /// Its text, as `->>` and `#>>` do.
    Text,
    /// Whether the last step exists, as `?` does.
    Exists,
}

/// A `jsonb` value with its marks, if it has any. Its parts are identified by their positions in the text.
pub struct Document<'a> {
    text: &'a str,
    marks: &'a [StoredMark],
}

type Found = Result<Option<usize>, SqlError>;

fn damaged() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "stored jsonb value is damaged")
}

impl<'a> Document<'a> {
    /// Takes the stored text and offsets.
    pub fn new(text: &'a [u8], offsets: &'a [u8]) -> Result<Self, SqlError> {
        Ok(Self { text: std::str::from_utf8(text).map_err(|_| damaged())?, marks: offsets.as_chunks().0 })
    }

    /// Follows the right operands of a chain of operators: keys, positions and paths.
    pub fn extract(&self, steps: &[Datum], result: Extracted) -> Result<Datum, SqlError> {
        let (mut at, followed) = (0, steps.len() - usize::from(result == Extracted::Exists));
        for step in &steps[..followed] {
            let Some(next) = self.step(at, step)? else { return Ok(Datum::Null) };
            at = next;
        }
        Ok(match (result, steps.last()) {
            (Extracted::Jsonb, _) => Datum::text(self.value(at)?),
            (Extracted::Text, _) => as_text(self.value(at)?)?.map_or(Datum::Null, |text| Datum::text(&*text)),
            (_, Some(Datum::Text(key))) if self.first(at) == Some(b'{') => Datum::Bool(self.member(at, key)?.is_some()),
            (_, Some(Datum::Text(key))) => Datum::Bool(exists(self.value(at)?, key)?),
            (Extracted::Exists, _) => Datum::Null,
        })
    }

    fn step(&self, mut at: usize, step: &Datum) -> Found {
        match (step, self.first(at)) {
            (Datum::Null, _) => Ok(None),
            (Datum::Text(key), Some(b'{')) => self.member(at, key),
            (Datum::Int4(position), Some(b'[')) => self.element(at, *position),
            (Datum::Text(_), _) | (Datum::Int4(_), Some(b'{')) => Ok(None),
            // PostgreSQL stores a scalar as an array of one element.
            (Datum::Int4(position), _) => Ok(matches!(position, 0 | -1).then_some(at)),
            (Datum::Array(path), _) => {
                for step in &path.elements {
                    let next = match (step, self.first(at)) {
                        (Datum::Text(key), Some(b'{')) => self.member(at, key)?,
                        (Datum::Text(key), Some(b'[')) => {
                            key.trim_start().parse().map_or(Ok(None), |position| self.element(at, position))?
                        }
                        _ => None,
                    };
                    let Some(next) = next else { return Ok(None) };
                    at = next;
                }
                Ok(Some(at))
            }
            _ => Err(SqlError::internal("step of a jsonb extraction has the wrong type")),
        }
    }

    fn first(&self, at: usize) -> Option<u8> {
        self.text.as_bytes().get(at).copied()
    }

    fn reader(&self, at: usize) -> Result<Reader<'a>, SqlError> {
        if self.text.is_char_boundary(at) { Ok(Reader::starting_at(self.text, at)) } else { Err(damaged()) }
    }

    fn marks_of(&self, container: usize) -> &'a [StoredMark] {
        let rest = &self.marks[self.marks.partition_point(|own| Mark::parse(own).container < container)..];
        &rest[..rest.partition_point(|own| Mark::parse(own).container == container)]
    }

    fn value(&self, at: usize) -> Result<&'a str, SqlError> {
        match self.marks_of(at).last() {
            Some(last) => self.text.get(at..Mark::parse(last).at).ok_or_else(damaged),
            None => self.reader(at)?.skip(),
        }
    }

    fn member(&self, object: usize, key: &str) -> Found {
        let (marks, mut start, mut count) = (self.marks_of(object), object + 1, usize::MAX);
        if let Some((_, members)) = marks.split_last() {
            let (mut low, mut high) = (0, members.len());
            while low < high {
                let middle = usize::midpoint(low, high);
                let name = self.reader(Mark::parse(&members[middle]).at)?.string()?;
                // Keys are sorted by their length first.
                (low, high) = if (name.len(), &*name) <= (key.len(), key) { (middle + 1, high) } else { (low, middle) };
            }
            let Some(before) = low.checked_sub(1).map(|at| Mark::parse(&marks[at])) else { return Ok(None) };
            (start, count) = (before.at, Mark::parse(&marks[low]).number.saturating_sub(before.number));
        }
        let mut reader = self.reader(start)?;
        while count > 0 && !reader.eat(b'}') {
            let name = reader.string()?;
            reader.expect(b':')?;
            if name == key {
                return Ok(Some(reader.position()));
            }
            count -= 1;
            // The last value before a mark can have any length, so it is not walked.
            if count > 0 {
                reader.skip()?;
                reader.eat(b',');
            }
        }
        Ok(None)
    }

    fn element(&self, array: usize, position: i32) -> Found {
        let marks = self.marks_of(array);
        let count = match marks.last() {
            Some(last) => Mark::parse(last).number,
            None if position < 0 => super::get::length(&self.text[array..])? as usize,
            None => usize::MAX,
        };
        let number = usize::try_from(position).ok().or_else(|| count.checked_sub(position.unsigned_abs() as usize));
        let Some(number) = number.filter(|number| *number < count) else { return Ok(None) };
        let earlier = &marks[..marks.partition_point(|own| Mark::parse(own).number <= number)];
        let from = earlier.last().map_or(Mark { container: array, number: 0, at: array + 1 }, Mark::parse);
        let mut reader = self.reader(from.at)?;
        for _ in from.number..number {
            if reader.peek() == Some(b']') {
                break;
            }
            reader.skip()?;
            reader.eat(b',');
        }
        Ok((reader.peek() != Some(b']')).then(|| reader.position()))
    }
}
