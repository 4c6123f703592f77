//! Points on a sphere, and their scores in a sorted set. A score interleaves 26 bits of longitude and of latitude, so
//! each cell of a coarser grid is a range of scores.

use std::ops::Range;

use crate::error::{Result, fail};

const BITS: u32 = 26;
const CELLS: f64 = (1 << BITS) as f64;
/// The limit of the Web Mercator projection.
const LATITUDE_MAX: f64 = 85.051_128_78;
const EARTH_METERS: f64 = 6_372_797.560_856;

#[derive(Clone, Copy, Default)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

/// A point on the eastern or northern limit has one more bit.
fn interleave(column: u64, row: u64) -> u64 {
    (0..=BITS).map(|bit| (2 * ((column >> bit) & 1) + ((row >> bit) & 1)) << (2 * bit)).sum()
}

impl Point {
    pub(super) fn new(longitude: f64, latitude: f64) -> Result<Self> {
        match longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX {
            true => Ok(Self { longitude, latitude }),
            false => fail(format!("invalid longitude,latitude pair {longitude:.6},{latitude:.6}")),
        }
    }

    /// Returns the middle of a score's cell.
    pub(super) fn of_score(score: f64) -> Self {
        let middle = |bits: u64, limit: f64| {
            let cell: u64 = (0..32).map(|bit| ((bits >> (2 * bit)) & 1) << bit).sum();
            let edge = |cell: u64| -limit + cell as f64 / CELLS * (2.0 * limit);
            f64::midpoint(edge(cell), edge(cell + 1)).clamp(-limit, limit)
        };
        Self { longitude: middle((score as u64) >> 1, 180.0), latitude: middle(score as u64, LATITUDE_MAX) }
    }

    fn cell(self, latitude_max: f64) -> (u64, u64) {
        let index = |degrees: f64, limit: f64| ((degrees + limit) / (2.0 * limit) * CELLS) as u64;
        (index(self.longitude, 180.0), index(self.latitude, latitude_max))
    }

    pub(super) fn score(self) -> u64 {
        let (column, row) = self.cell(LATITUDE_MAX);
        interleave(column, row)
    }

    /// Returns the standard geohash. Its eleventh digit is beyond the stored precision.
    pub(super) fn geohash(self) -> String {
        let (column, row) = self.cell(90.0);
        let digits = (1..=10).map(|place| (interleave(column, row) >> (2 * BITS - 5 * place)) as usize % 32).chain([0]);
        digits.map(|digit| char::from(b"0123456789bcdefghjkmnpqrstuvwxyz"[digit])).collect()
    }

    /// Returns the great-circle distance in meters.
    pub(super) fn distance(self, other: Self) -> f64 {
        let half_sine = |from: f64, to: f64| ((to.to_radians() - from.to_radians()) / 2.0).sin();
        let (north, east) = (half_sine(self.latitude, other.latitude), half_sine(self.longitude, other.longitude));
        let haversine =
            north * north + self.latitude.to_radians().cos() * other.latitude.to_radians().cos() * east * east;
        2.0 * EARTH_METERS * haversine.sqrt().min(1.0).asin()
    }
}

/// A circle or a box, by the meters from its center to its edges.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) east: f64,
    pub(super) north: f64,
    pub(super) is_box: bool,
}

impl Shape {
    pub(super) fn contains(self, center: Point, point: Point) -> bool {
        let corner = Point { latitude: point.latitude, ..center };
        match self.is_box {
            true => center.distance(corner) <= self.north && corner.distance(point) <= self.east,
            false => center.distance(point) <= self.east,
        }
    }

    /// Returns disjoint ranges of scores that include the shape: the center's cell and its neighbors, in the finest
    /// grid whose cells reach from the center to the edges.
    pub(super) fn cover(self, center: Point) -> Vec<Range<u64>> {
        let north = (self.north / EARTH_METERS).to_degrees();
        let narrowest = (center.latitude.abs() + north).min(LATITUDE_MAX).to_radians().cos();
        let half_angle = (self.east / EARTH_METERS / 2.0).min(std::f64::consts::FRAC_PI_2);
        let east = 2.0 * (half_angle.sin() / narrowest).min(1.0).asin().to_degrees();
        let level = ((360.0 / east).min(2.0 * LATITUDE_MAX / north).log2() as u32).min(BITS);
        let ((column, row), shift, count) = (center.cell(LATITUDE_MAX), BITS - level, 1_u64 << level);
        let mut ranges = Vec::new();
        for right in [0, 1, count - 1] {
            for up in [0, 1, count - 1] {
                let cell = interleave(((column >> shift) + right) % count, ((row >> shift) + up) % count);
                let range = cell << (2 * shift)..(cell + 1) << (2 * shift);
                if !ranges.contains(&range) {
                    ranges.push(range);
                }
            }
        }
        // The points on the limits are in no cell.
        ranges.push(1 << (2 * BITS)..4 << (2 * BITS));
        ranges
    }
}
