//! Row contents for the recovery workload.

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;

/// Returns the texts of rows 0, 1, 2, ..., each of 80 random hexadecimal digits.
pub(super) fn bodies(seed: u64) -> impl Iterator<Item = String> {
    let mut rng = SimRng::new(seed);
    std::iter::repeat_with(move || (0..5).map(|_| format!("{:016x}", rng.next_u64())).collect())
}
