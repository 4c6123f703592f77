//! `setseed`. A session that has called it draws the same `random()` values as PostgreSQL 15.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use cairn_sql_types::{Datum, SqlError, SqlState};

/// A session's xoroshiro128** generator (Blackman and Vigna, 2018), which is unused until it has a seed.
#[derive(Debug, Default)]
pub(crate) struct SeededRandom {
    is_seeded: AtomicBool,
    state: Mutex<[u64; 2]>,
}

impl SeededRandom {
    #[inline]
    pub(crate) fn is_seeded(&self) -> bool {
        self.is_seeded.load(Ordering::Relaxed)
    }

    /// Evaluates `setseed`.
    pub(super) fn set_seed(&self, args: &[Datum]) -> Result<Datum, SqlError> {
        let [Datum::Float8(seed)] = *args else { return Err(SqlError::internal("invalid arguments to setseed")) };
        if !(-1.0..=1.0).contains(&seed) {
            let message = format!("setseed parameter {seed} is out of allowed range [-1,1]");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let first = ((((1_i64 << 52) - 1) as f64 * seed) as i64).cast_unsigned().wrapping_add(SPLIT_MIX_STEP);
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) =
            [first, first.wrapping_add(SPLIT_MIX_STEP)].map(split_mix);
        self.is_seeded.store(true, Ordering::Relaxed);
        Ok(Datum::text(""))
    }

    /// Returns the next 64 bits, or `None` without a seed.
    #[inline]
    pub(super) fn next(&self) -> Option<u64> {
        self.is_seeded().then(|| {
            let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
            let (first, both) = (state[0], state[0] ^ state[1]);
            *state = [first.rotate_left(24) ^ both ^ (both << 16), both.rotate_left(37)];
            first.wrapping_mul(5).rotate_left(7).wrapping_mul(9)
        })
    }
}

/// The increment of SplitMix64's counter.
pub(super) const SPLIT_MIX_STEP: u64 = 0x9E37_79B9_7F4A_7C15;

/// Hashes a counter of SplitMix64 (Steele et al., 2014).
pub(super) fn split_mix(counter: u64) -> u64 {
    let mixed = (counter ^ (counter >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}
