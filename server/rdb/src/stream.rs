//! Streams. Their entries are stored in listpacks, relative to the first entry of each.
//!
//! An ID has the milliseconds in its upper half, and the sequence number in its lower half.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use bytes::Bytes;

use crate::input::Input;
use crate::packed::Packed;
use crate::{Error, Result, TRUNCATED, ensure, parse, read, tag};

const DELETED: u8 = 1;
const SHARES_FIELDS: u8 = 2;
const MALFORMED: &str = "a stream is inconsistent";

/// A stream.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stream {
    /// Ascending IDs, each with alternating fields and values.
    pub entries: Vec<(u128, Vec<Bytes>)>,
    /// The greatest ID that was ever added.
    pub last_id: u128,
    /// The greatest ID that `XDEL` has removed.
    pub max_deleted_id: u128,
    /// The number of entries that were ever added.
    pub entries_added: i64,
    /// The consumer groups.
    pub groups: Vec<Group>,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// Its name.
    pub name: Bytes,
    /// The last entry that was delivered.
    pub last_id: u128,
    /// The number of entries that the group has read, or -1 if it is unknown.
    pub entries_read: i64,
    /// Its consumers.
    pub consumers: Vec<Consumer>,
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct Consumer {
    /// Its name.
    pub name: Bytes,
    /// Its last activity in Unix milliseconds.
    pub seen_at: i64,
    /// The entries that it has not acknowledged.
    pub pending: Vec<Pending>,
}

/// An entry that was delivered but not acknowledged.
#[derive(Clone, Debug, PartialEq)]
pub struct Pending {
    /// The entry, which may have been deleted.
    pub id: u128,
    /// The last delivery in Unix milliseconds.
    pub delivered_at: i64,
    /// The number of deliveries.
    pub deliveries: i64,
}

fn join(milliseconds: u64, sequence: u64) -> u128 {
    (u128::from(milliseconds) << 64) | u128::from(sequence)
}

pub(crate) fn split(id: u128) -> [u64; 2] {
    [(id >> 64) as u64, id as u64]
}

fn id(input: &mut Input<impl Read>) -> Result<u128> {
    Ok(join(input.length()?, input.length()?))
}

pub(crate) fn read(input: &mut Input<impl Read>, tag: u8) -> Result<Stream> {
    let mut stream = Stream::default();
    input.counted(|input| read_node(input, &mut stream.entries))?;
    let count = input.length()? as i64;
    (stream.last_id, stream.entries_added) = (id(input)?, count);
    if tag >= tag::STREAM_2 {
        (_, stream.max_deleted_id, stream.entries_added) = (id(input)?, id(input)?, input.length()? as i64);
    }
    stream.groups = input.counted(|input| read_group(input, tag))?;
    // The first version has no counters, so they start from the entries that remain.
    for group in stream.groups.iter_mut().filter(|_| tag == tag::STREAM_1) {
        group.entries_read = stream.entries.partition_point(|(id, _)| *id <= group.last_id) as i64;
    }
    let names: BTreeSet<&Bytes> = stream.groups.iter().map(|group| &group.name).collect();
    ensure(names.len() == stream.groups.len(), MALFORMED)?;
    ensure(count == stream.entries.len() as i64 && count <= stream.entries_added, MALFORMED)?;
    let greatest = stream.entries.last().map_or(0, |(id, _)| *id).max(stream.max_deleted_id);
    ensure(greatest <= stream.last_id, MALFORMED).map(|()| stream)
}

fn take<'a>(elements: &mut &'a [Bytes], count: usize) -> Result<&'a [Bytes]> {
    elements.split_off(..count).ok_or(TRUNCATED)
}

fn number<T: std::str::FromStr>(elements: &mut &[Bytes]) -> Result<T> {
    parse(&take(elements, 1)?[0])
}

fn read_node(input: &mut Input<impl Read>, entries: &mut Vec<(u128, Vec<Bytes>)>) -> Result<()> {
    let base = <[u8; 16]>::try_from(&input.string()?[..]).map_err(|_| Error::Damaged(MALFORMED))?;
    let ([milliseconds, sequence], elements) =
        (split(u128::from_be_bytes(base)), read::packed(input, Packed::listpack)?);
    let rest = &mut &elements[..];
    let (_entry_counts, field_count) = (take(rest, 2)?, number(rest)?);
    let (shared, _terminator) = (take(rest, field_count)?, take(rest, 1)?);
    while !rest.is_empty() {
        let flags: u8 = number(rest)?;
        let id = join(milliseconds.wrapping_add_signed(number(rest)?), sequence.wrapping_add_signed(number(rest)?));
        let fields: Vec<Bytes> = if flags & SHARES_FIELDS == 0 {
            let count: u32 = number(rest)?;
            take(rest, 2 * count as usize)?.to_vec()
        } else {
            shared.iter().try_for_each(|field| input.budget.charge(field.len() as u64))?;
            shared.iter().zip(take(rest, shared.len())?).flat_map(|(field, value)| [field, value]).cloned().collect()
        };
        let _element_count = take(rest, 1)?;
        if flags & DELETED == 0 {
            ensure(!fields.is_empty() && id > entries.last().map_or(0, |(id, _)| *id), MALFORMED)?;
            entries.push((id, fields));
        }
    }
    Ok(())
}

fn read_group(input: &mut Input<impl Read>, tag: u8) -> Result<Group> {
    let (name, last_id) = (input.string()?, id(input)?);
    let entries_read = if tag >= tag::STREAM_2 { input.length()? as i64 } else { -1 };
    let mut unassigned = BTreeMap::new();
    input.counted(|input| {
        input.budget.charge(size_of::<Pending>() as u64)?;
        let (id, delivered_at) = (u128::from_be_bytes(input.array()?), i64::from_le_bytes(input.array()?));
        let pending = Pending { id, delivered_at, deliveries: input.length()? as i64 };
        ensure(id > 0 && unassigned.insert(id, pending).is_none(), MALFORMED)
    })?;
    let consumers = input.counted(|input| {
        let (name, seen_at) = (input.string()?, i64::from_le_bytes(input.array()?));
        if tag >= tag::STREAM_3 {
            let _active_at = input.array::<8>()?;
        }
        let pending = input.counted(|input| {
            unassigned.remove(&u128::from_be_bytes(input.array()?)).ok_or(Error::Damaged(MALFORMED))
        })?;
        Ok(Consumer { name, seen_at, pending })
    })?;
    ensure(unassigned.is_empty() && entries_read >= -1, MALFORMED)?;
    Ok(Group { name, last_id, entries_read, consumers })
}
