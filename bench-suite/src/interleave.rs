//! Interleaved measurement order, so that a slow period of the machine affects all subjects equally.
//!
//! A subject inherits the state that its predecessor left, such as pending disk discards or fragmented memory. With
//! simple rotation it would have the same predecessor in every round. The order therefore follows a design that
//! balances carry-over effects (E. J. Williams, 1949): a shifted zigzag, with each row followed by its reverse. Over `2
//! * subjects` rounds, each subject takes each position twice and follows every other subject equally often.

/// Returns the order of the subjects in a round: `order(4, 0)` is `[0, 1, 3, 2]`, and `order(4, 1)` is its reverse.
pub fn order(subjects: usize, round: usize) -> impl Iterator<Item = usize> {
    let backwards = !round.is_multiple_of(2);
    (0..subjects).map(move |place| {
        let place = if backwards { subjects - 1 - place } else { place };
        // 0, 1, -1, 2, -2, ...
        let zigzag = if place.is_multiple_of(2) { subjects - place / 2 } else { place.div_ceil(2) };
        (zigzag + round / 2) % subjects
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn positions_and_predecessors_are_balanced() {
        for subjects in 1..=9 {
            let (mut places, mut pairs) = (HashMap::new(), HashMap::new());
            for round in 0..2 * subjects {
                let row: Vec<usize> = order(subjects, round).collect();
                row.iter().enumerate().for_each(|at| *places.entry(at.0 * subjects + at.1).or_insert(0) += 1);
                row.windows(2).for_each(|pair| *pairs.entry([pair[0], pair[1]]).or_insert(0) += 1);
            }
            assert_eq!((places.len(), places.values().all(|times| *times == 2)), (subjects * subjects, true));
            assert_eq!((pairs.len(), pairs.values().all(|times| *times == 2)), (subjects * (subjects - 1), true));
        }
    }
}
