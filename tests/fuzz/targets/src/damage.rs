//! Corruption of valid files: flipped bits, truncation and overwritten ranges.

use arbitrary::{Result, Unstructured};

/// One corruption. A position beyond the end of the file has no effect.
#[derive(Clone, Copy, Debug)]
enum Corruption {
    /// Bits of one byte are inverted.
    Flip { at: usize, mask: u8 },
    /// The file is truncated.
    Cut { at: usize },
    /// One byte value is appended repeatedly.
    Grow { bytes: usize, with: u8 },
    /// A range is filled with one byte value, like an erased or unwritten block.
    Fill { at: usize, bytes: usize, with: u8 },
    /// A range is copied from another offset of the same file, like a misdirected write.
    Move { from: usize, to: usize, bytes: usize },
    /// A range is copied from another file, from the same or a different offset.
    Splice { from: usize, to: usize, bytes: usize },
}

/// Corrupts `file`, possibly with ranges of `other`, a file of the same kind. Returns whether any byte changed.
pub(crate) fn corrupt(input: &mut Unstructured<'_>, file: &mut Vec<u8>, other: &[u8]) -> Result<bool> {
    let before = file.clone();
    for _ in 0..input.int_in_range(1..=3)? {
        let corruption = choose(input, file.len(), other.len())?;
        apply(corruption, file, other);
    }
    Ok(*file != before)
}

fn choose(input: &mut Unstructured<'_>, bytes: usize, other: usize) -> Result<Corruption> {
    let place = |input: &mut Unstructured<'_>, bytes: usize| input.int_in_range(0..=bytes.saturating_sub(1));
    // Real faults affect sectors and pages. Short ranges hit single fields.
    let length = |input: &mut Unstructured<'_>| Ok([1, 2, 4, 8, 16, 20, 64, 512, 4096, usize::MAX][place(input, 10)?]);
    Ok(match input.int_in_range(0..=7)? {
        0..=2 => Corruption::Flip { at: place(input, bytes)?, mask: 1 << input.int_in_range(0..=7)? },
        3 => Corruption::Cut { at: place(input, bytes)? },
        4 => Corruption::Grow { bytes: input.int_in_range(1..=600)?, with: input.arbitrary()? },
        5 => {
            Corruption::Fill { at: place(input, bytes)?, bytes: length(input)?, with: *input.choose(&[0, 0xFF, b'U'])? }
        }
        6 => Corruption::Move { from: place(input, bytes)?, to: place(input, bytes)?, bytes: length(input)? },
        _ => {
            let to = place(input, bytes)?;
            let from = if input.arbitrary()? { to } else { place(input, other)? };
            Corruption::Splice { from, to, bytes: length(input)? }
        }
    })
}

fn apply(corruption: Corruption, file: &mut Vec<u8>, other: &[u8]) {
    match corruption {
        Corruption::Flip { at, mask } => {
            if let Some(byte) = file.get_mut(at) {
                *byte ^= mask;
            }
        }
        Corruption::Cut { at } => file.truncate(at),
        Corruption::Grow { bytes, with } => file.resize(file.len() + bytes, with),
        Corruption::Fill { at, bytes, with } => {
            let end = at.saturating_add(bytes).min(file.len());
            file.get_mut(at..end).into_iter().flatten().for_each(|byte| *byte = with);
        }
        Corruption::Move { from, to, bytes } => {
            let piece = piece(file, from, bytes).to_vec();
            overwrite(file, to, &piece);
        }
        Corruption::Splice { from, to, bytes } => overwrite(file, to, piece(other, from, bytes)),
    }
}

fn piece(file: &[u8], from: usize, bytes: usize) -> &[u8] {
    let end = from.saturating_add(bytes).min(file.len());
    file.get(from..end).unwrap_or_default()
}

fn overwrite(file: &mut [u8], to: usize, piece: &[u8]) {
    let end = to.saturating_add(piece.len()).min(file.len());
    if let Some(room) = file.get_mut(to..end) {
        room.copy_from_slice(&piece[..room.len()]);
    }
}
