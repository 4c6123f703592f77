//! The reader of baked files.
//!
//! The target bakes generated spaces and reads them back. An intact file must return exactly what was written. A
//! corrupted one must return the same or fail. A forged one, whose checksums are valid, may return anything in key
//! order, but must not panic or hang.

mod forge;

use std::collections::BTreeMap;
use std::collections::btree_map::Iter;
use std::ops::Bound;

use arbitrary::{Result, Unstructured};
use cairn_baked::{BakedFile, Writer};
use cairn_engine_api::{Cursor, Direction, Engine, EngineCode, EngineError, Entry, KeyRange, SpaceId, Timestamp};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const CODE: EngineCode = EngineCode(1);
/// The number of kinds of values that [`value`] generates.
const STYLES: u8 = 8;

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;
type OwnedEntry = (Vec<u8>, Vec<u8>);

/// Runs one input.
pub fn run(bytes: &[u8]) {
    // An error means only that the input has ended.
    let _ = check(&mut Unstructured::new(bytes));
}

fn check(input: &mut Unstructured<'_>) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(input.arbitrary()?);
    let (mut writer, mut spaces) = (Writer::new(Vec::new()).expect("a header"), Vec::new());
    for number in 0..input.int_in_range(1..=2)? {
        let (space, (widths, entries)) = (SpaceId::new(CODE, number), generate(input, &mut rng)?);
        writer.add_space(space, widths.as_deref(), &mut Source(entries.iter()), &mut || {}).expect("a space");
        spaces.push((space, entries));
    }
    let file = writer.finish().expect("a footer");
    assert!(read(file.clone(), &spaces, &mut rng, true), "the intact file was refused");
    for _ in 0..4 {
        let mut changed = file.clone();
        let is_forged = input.arbitrary::<u8>()? % 4 > 0;
        match is_forged {
            true => forge::forge(input, &mut changed)?,
            false => _ = super::damage::corrupt(input, &mut changed, &file)?,
        }
        read(changed, &spaces, &mut rng, !is_forged);
    }
    Ok(())
}

struct Source<'a>(Iter<'a, Vec<u8>, Vec<u8>>);

impl Cursor for Source<'_> {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        Ok(self.0.next().map(|(key, value)| Entry { key, value }))
    }
}

/// Returns the column widths and the entries of a space.
fn generate(input: &mut Unstructured<'_>, rng: &mut StdRng) -> Result<(Option<Vec<u8>>, Entries)> {
    let count = *input.choose(&[1, 0, 2, 7, 7, 40, 40, 40, 150, 150, 300, 300, 4097_u64])?;
    let mut columns: Vec<(u8, u8, f64)> = Vec::new();
    for _ in 0..input.int_in_range(0..=if count > 300 { 1 } else { 9 })? {
        let (width, nulls) = (*input.choose(&[0, 0, 0, 1, 2, 4, 8, 8, 16])?, *input.choose(&[0.0, 0.0, 0.3, 1.0])?);
        columns.push((width, input.int_in_range(0..=STYLES - 1)?, nulls));
    }
    // Keys of the maximum length fill a group with 32 entries.
    let padding = if count == 4097 || input.arbitrary::<u8>()? < 240 { 0 } else { 8184 };
    let (has_widths, malformed) = (input.arbitrary::<u8>()? % 4 > 0, *input.choose(&[0.0, 0.0, 0.0, 0.3])?);
    let mut entries = Entries::new();
    for number in 0..count {
        let mut key = (number * 300 + u64::from(rng.random::<bool>())).to_be_bytes().to_vec();
        key.resize(if number == 0 { 0 } else { 8 + padding }, 7);
        let cell = |&(width, style, nulls): &(u8, u8, f64)| {
            (width, (!rng.random_bool(nulls)).then(|| value(width.into(), style, number, rng)))
        };
        let mut row = row(&columns.iter().map(cell).collect::<Vec<_>>());
        if rng.random_bool(malformed) {
            row.truncate(rng.random_range(0..row.len()));
        }
        entries.insert(key, row);
    }
    Ok((has_widths.then(|| columns.iter().map(|(width, ..)| *width).collect()), entries))
}

fn one_of<T: Copy>(choices: &[T], rng: &mut StdRng) -> T {
    choices[rng.random_range(0..choices.len())]
}

/// Returns a value. Each style favours one encoding.
fn value(width: usize, style: u8, row: u64, rng: &mut StdRng) -> Vec<u8> {
    let number: i64 = match style {
        0 => row as i64 * 1000 - 5000,
        1 => row as i64 / 16 * 977,
        2 => rng.random::<i64>() >> rng.random_range(0..64_u32),
        3 => one_of(&[i64::MIN, i64::MAX, 0, -1, 127, 128, -128, -129], rng),
        4 => (f64::from(rng.random_range(-9999..9999_i32)) / 100.0).to_bits().cast_signed(),
        5 => one_of(&[0.0, -0.0, 1.5, f64::NAN, f64::INFINITY], rng).to_bits().cast_signed(),
        _ => rng.random_range(0..4),
    };
    let bytes = i128::from(number).to_le_bytes();
    match (width, style) {
        (0, 0..=3) => {
            let fits = |length: &u32| matches!(i128::from(number) >> (8 * length - 1), 0 | -1);
            let length = if number == 0 { 0 } else { (1..8).find(fits).unwrap_or(8) };
            [&[one_of(&[1_u8, 2], rng)][..], &bytes[..length as usize]].concat()
        }
        (0, 7) if row < 40 => vec![number as u8; one_of(&[0, 1023, 1024, 65_535, 65_536, 70_000], rng)],
        (0, _) => number.to_string().into_bytes(),
        _ => bytes[..width].to_vec(),
    }
}

/// Encodes a row as docs/formats/row.md specifies.
fn row(cells: &[(u8, Option<Vec<u8>>)]) -> Vec<u8> {
    let (mut nulls, mut fixed, mut ends, mut data) = (vec![0; cells.len().div_ceil(8)], vec![], vec![], vec![]);
    for (column, (width, cell)) in cells.iter().enumerate() {
        nulls[column / 8] |= u8::from(cell.is_none()) << (column % 8);
        let bytes = cell.clone().unwrap_or_else(|| vec![0; usize::from(*width)]);
        if *width > 0 {
            fixed.extend(bytes);
        } else {
            data.extend(bytes);
            ends.push((data.len() as u32).to_le_bytes());
        }
    }
    let (has_nulls, is_wide) = (cells.iter().any(|(_, cell)| cell.is_none()), data.len() > 65_535);
    let header = cells.len() as u16 | (u16::from(is_wide) << 14) | (u16::from(has_nulls) << 15);
    let ends = ends.iter().flat_map(|end| &end[..if is_wide { 4 } else { 2 }]).copied().collect();
    [header.to_le_bytes().to_vec(), if has_nulls { nulls } else { Vec::new() }, fixed, ends, data].concat()
}

/// Reads all spaces with scans and lookups, and returns whether no call failed. With `is_genuine`, every result must
/// equal what was written.
fn read(file: Vec<u8>, spaces: &[(SpaceId, Entries)], rng: &mut StdRng, is_genuine: bool) -> bool {
    let Ok(file) = BakedFile::from_bytes(file) else { return false };
    let (engine, mut succeeded) = (file.engine(CODE), true);
    for (space, entries) in spaces {
        assert!(engine.stats(Some(*space)).rows == entries.len() as u64 || !is_genuine);
        let keys: Vec<&Vec<u8>> = entries.keys().collect();
        for round in 0..6 {
            // The last row of a full group and the first of the next one are frequent bounds.
            let mut pick = || {
                let index: usize =
                    if rng.random() { rng.random_range(0..=keys.len()) } else { rng.random_range(4095..4097) };
                let key = keys.get(index).or(keys.get(index % 50)).map_or(&[1_u8][..], |key| key.as_slice());
                let key = &key[..if rng.random_bool(0.8) { key.len() } else { key.len().min(7) }];
                (key, one_of(&[Bound::Included(key), Bound::Excluded(key), Bound::Unbounded], rng))
            };
            let ((key, start), (_, end)) = (pick(), pick());
            let range = if round < 2 { KeyRange::ALL } else { KeyRange { start, end } };
            let direction = if round % 2 == 0 { Direction::Forward } else { Direction::Backward };
            match scan(&*engine, *space, range, direction) {
                Ok(found) if is_genuine => {
                    let expected = entries.iter().filter(|(key, _)| range.contains(key));
                    assert!(expected.eq(found.iter().map(|(key, value)| (key, value))), "{range:?} {direction:?}");
                }
                Ok(found) => assert!(found.is_sorted_by(|a, b| a.0 < b.0), "the keys are not in order"),
                Err(_) => succeeded = false,
            }
            let mut out = vec![9];
            match engine.get(*space, key, Timestamp::MAX, &mut out) {
                Ok(is_found) => {
                    assert!(is_found.then_some(&out[1..]) == entries.get(key).map(Vec::as_slice) || !is_genuine);
                }
                Err(error) => {
                    assert!(matches!(error, EngineError::Corrupt(_) | EngineError::NoSuchSpace(_)) && out == [9]);
                    succeeded = false;
                }
            }
        }
    }
    succeeded
}

/// Returns the entries of a range in ascending order.
fn scan(
    engine: &dyn Engine,
    space: SpaceId,
    range: KeyRange<'_>,
    direction: Direction,
) -> Result<Vec<OwnedEntry>, EngineError> {
    let (mut cursor, mut found) = (engine.scan(space, range, Timestamp::MAX, direction)?, Vec::new());
    while let Some(entry) = cursor.next()? {
        found.push((entry.key.to_vec(), entry.value.to_vec()));
    }
    if direction == Direction::Backward {
        found.reverse();
    }
    Ok(found)
}
