//! The keys of a block's rows.

use crate::leaf::StoredRows;

/// Sorted keys, searched by binary search.
#[derive(Debug)]
pub(super) enum Keys {
    /// Keys of equal length. Only the byte positions that differ between keys are stored per row.
    FixedLength { first: Vec<u8>, differing: Vec<usize>, bytes: Vec<u8>, rows: usize },
    /// Keys of varying length.
    VariableLength { ends: Vec<u32>, bytes: Vec<u8> },
}

impl Keys {
    pub(super) fn new(rows: &StoredRows) -> Self {
        Self::of(|| (0..rows.len()).map(|row| rows.key(row)))
    }

    fn of<'a, I: Iterator<Item = &'a [u8]>>(keys: impl Fn() -> I) -> Self {
        let first = keys().next().unwrap_or_default().to_vec();
        if first.is_empty() || keys().any(|key| key.len() != first.len()) {
            let mut bytes = Vec::with_capacity(keys().map(<[u8]>::len).sum());
            let end = |key: &[u8]| {
                bytes.extend_from_slice(key);
                bytes.len() as u32
            };
            let ends = keys().map(end).collect();
            return Keys::VariableLength { ends, bytes };
        }
        let mut differs = vec![false; first.len()];
        for key in keys() {
            differs.iter_mut().zip(key.iter().zip(&first)).for_each(|(differs, (one, other))| *differs |= one != other);
        }
        let differing: Vec<usize> = (0..first.len()).filter(|at| differs[*at]).collect();
        let rows = keys().count();
        let mut bytes = Vec::with_capacity(rows * differing.len());
        keys().for_each(|key| bytes.extend(differing.iter().map(|at| key[*at])));
        Keys::FixedLength { first, differing, bytes, rows }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Keys::FixedLength { rows, .. } => *rows,
            Keys::VariableLength { ends, .. } => ends.len(),
        }
    }

    /// Returns the position of the row with this key.
    pub(super) fn find(&self, key: &[u8]) -> Option<usize> {
        match self {
            Keys::FixedLength { first, differing, bytes, rows } => {
                let is_like = |at: usize| key[at] == first[at] || differing.contains(&at);
                if key.len() != first.len() || !(0..key.len()).all(is_like) {
                    return None;
                }
                let wanted: Vec<u8> = differing.iter().map(|at| key[*at]).collect();
                search(*rows, |row| bytes[row * wanted.len()..][..wanted.len()].cmp(&wanted))
            }
            Keys::VariableLength { ends, bytes } => search(ends.len(), |row| {
                let start = row.checked_sub(1).map_or(0, |before| ends[before] as usize);
                bytes[start..ends[row] as usize].cmp(key)
            }),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Keys::FixedLength { bytes, .. } => bytes.len(),
            Keys::VariableLength { ends, bytes } => bytes.len() + ends.len() * 4,
        }
    }
}

/// Returns the row for which `compare` gives `Equal`, by binary search.
fn search(rows: usize, compare: impl Fn(usize) -> std::cmp::Ordering) -> Option<usize> {
    let (mut low, mut high) = (0, rows);
    while low < high {
        let middle = low + (high - low) / 2;
        match compare(middle) {
            std::cmp::Ordering::Less => low = middle + 1,
            std::cmp::Ordering::Equal => return Some(middle),
            std::cmp::Ordering::Greater => high = middle,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_found_and_no_other() {
        let even: Vec<Vec<u8>> =
            (0..1000u32).map(|n| [0x80, 7, (n >> 10) as u8, (n / 4) as u8, 0, (n % 4) as u8].to_vec()).collect();
        let uneven: Vec<Vec<u8>> = (1..200u8).map(|n| vec![n; 1 + usize::from(n) % 3]).collect();
        for keys in [even, uneven, vec![vec![5, 5]], vec![vec![]]] {
            let packed = Keys::of(|| keys.iter().map(Vec::as_slice));
            assert_eq!(packed.len(), keys.len());
            assert!(packed.bytes() <= 4 * keys.len() + keys.concat().len());
            for (row, key) in keys.iter().enumerate() {
                assert_eq!(packed.find(key), Some(row));
                let more = [key, &[9][..]].concat();
                assert_eq!(packed.find(&more), keys.iter().position(|other| *other == more));
                for at in 0..key.len() {
                    let mut other = key.clone();
                    other[at] ^= 0x41;
                    assert_eq!(packed.find(&other), keys.iter().position(|key| *key == other));
                }
            }
        }
    }

    #[test]
    fn common_bytes_are_stored_once() {
        let keys: Vec<[u8; 8]> = (1_000_000..1_000_150u64).map(u64::to_be_bytes).collect();
        assert_eq!(Keys::of(|| keys.iter().map(<[u8; 8]>::as_slice)).bytes(), 150);
    }
}
