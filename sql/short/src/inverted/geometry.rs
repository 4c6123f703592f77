//! Tokens of points, boxes, polygons and circles: a *level* that bounds the size of the bounding box, the position of
//! its lower left corner on a Z-order curve, and its upper right corner.
//!
//! The curve interleaves the bits of both coordinates, so it needs no extent or resolution. The boxes of one level that
//! meet a window have their corners in a slightly larger rectangle, and a search seeks to wherever the curve enters it.

use cairn_sql_types::Datum;
use cairn_sql_types::packed::geometry::Shape;

use super::region::Location;
use super::tokens::{NULL, field, float_ordinal, ordinal_float};

/// The level of shapes without extent. The sides of level `n` are shorter than `4^(n - UNIT_LEVEL)`.
const POINT: u8 = 0;
const UNIT_LEVEL: i32 = 16;
const LEVEL_MAX: u8 = 67;

/// The token of a shape with a negative radius, or a coordinate that is NaN or beyond [`COORDINATE_MAX`]. Every search
/// returns it.
const UNBOUNDED: u8 = 0xfe;
const COORDINATE_MAX: f64 = 1e30;

/// The bits of a curve position that belong to x and to y.
const AXES: [u128; 2] = [u128::MAX / 3 * 2, u128::MAX / 3];

/// Returns more than the error of an operator on numbers of this size. The operators have a tolerance of 1e-6.
fn slack(number: f64) -> f64 {
    4e-6 + number.abs() * 1e-12
}

/// A rectangle, by the x and y of two corners.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rectangle {
    low: [f64; 2],
    high: [f64; 2],
}

impl Rectangle {
    const PLANE: Self = Self { low: [f64::NEG_INFINITY; 2], high: [f64::INFINITY; 2] };

    /// Returns the bounding box of a value, or `None` if it is [`UNBOUNDED`] or of another type.
    fn around(value: &Datum) -> Option<Self> {
        let Datum::Packed(ty, bytes) = value else { return None };
        let shape = Shape::from_bytes(*ty, bytes)?;
        let (points, radius) = match &shape {
            Shape::Point(point) => (std::slice::from_ref(point), 0.0),
            Shape::Box(corners) => (&corners[..], 0.0),
            Shape::Polygon(points) => (&points[..], 0.0),
            Shape::Circle(center, radius) if *radius >= 0.0 => (std::slice::from_ref(center), *radius),
            _ => return None,
        };
        let mut all = Self { low: Self::PLANE.high, high: Self::PLANE.low };
        for (axis, number) in points.iter().flat_map(|point| [(0, point.x), (1, point.y)]) {
            if number.is_nan() || number.abs() + radius > COORDINATE_MAX {
                return None;
            }
            all.low[axis] = all.low[axis].min(number - radius);
            all.high[axis] = all.high[axis].max(number + radius);
        }
        Some(all)
    }

    /// Returns the bounding box of a value, enlarged by the error of the operators.
    pub(super) fn window(value: &Datum) -> Option<Self> {
        let own = Self::around(value)?;
        let margin = own.low.into_iter().chain(own.high).map(slack).fold(0.0, f64::max);
        Some(Self { low: own.low.map(|low| low - margin), high: own.high.map(|high| high + margin) })
    }

    /// Returns the half-plane up to its upper edge on an axis.
    pub(super) fn below(self, axis: usize) -> Self {
        let mut half = Self::PLANE;
        half.high[axis] = self.high[axis];
        half
    }

    /// Returns the half-plane from its lower edge on an axis.
    pub(super) fn above(self, axis: usize) -> Self {
        let mut half = Self::PLANE;
        half.low[axis] = self.low[axis];
        half
    }

    /// Returns the bounding box in a token that has one, enlarged by the error that its size can cause.
    pub(super) fn of_token(token: &[u8]) -> Option<Self> {
        let (level, position) = place(token)?;
        let low = corner(position);
        let high = if level == POINT { low } else { [17, 25].map(|at| f64::from_be_bytes(field(token, at))) };
        Some(Self::enlarged(low, high, level))
    }

    /// Returns a rectangle that contains the boxes of a level whose positions share all but their last `bits` bits.
    pub(super) fn of_cell(level: u8, position: u128, bits: u32) -> Self {
        let mask = (1u128 << bits) - 1;
        Self::enlarged(corner(position & !mask), corner(position | mask).map(|high| high + side(level)), level)
    }

    fn enlarged(low: [f64; 2], high: [f64; 2], level: u8) -> Self {
        let margin = side(level) * 1e-12;
        Self { low: low.map(|low| low - margin), high: high.map(|high| high + margin) }
    }

    fn meets(&self, other: &Self) -> bool {
        (0..2).all(|axis| self.low[axis] <= other.high[axis] && other.low[axis] <= self.high[axis])
    }

    /// Returns less than the distance between a shape in this window and one in the other rectangle.
    pub(super) fn distance_bound(&self, other: &Self) -> f64 {
        let gap = |axis: usize| (self.low[axis] - other.high[axis]).max(other.low[axis] - self.high[axis]).max(0.0);
        gap(0).hypot(gap(1)) * (1.0 - 1e-12) - f64::MIN_POSITIVE
    }

    /// Returns the least and greatest position of the boxes of a level that meet this window.
    fn positions(&self, level: u8) -> (u128, u128) {
        let Self { low, high } = Self::enlarged(self.low.map(|low| low - side(level)), self.high, level);
        (curve_position(low), curve_position(high))
    }

    /// Returns the first token from this level on that can meet this window.
    pub(super) fn start(&self, level: u8) -> Vec<u8> {
        if level > LEVEL_MAX { vec![UNBOUNDED] } else { token_start(level, self.positions(level).0) }
    }

    pub(super) fn locate(&self, token: &[u8]) -> Location {
        let Some((level, position)) = place(token) else {
            return if token == [NULL] { Location::After } else { Location::Inside };
        };
        match next_position(position, self.positions(level)) {
            Some(next) if next > position => Location::Before(token_start(level, next)),
            Some(_) => Location::inside_if(level == POINT || Self::of_token(token).is_some_and(|own| self.meets(&own))),
            None => Location::Before(self.start(level + 1)),
        }
    }

    /// Estimates the fraction of the rows that meet this window. `share` gives that between two tokens.
    pub(super) fn fraction(&self, share: &dyn Fn(&[u8], &[u8]) -> f64) -> f64 {
        let last = if share(&[POINT + 1], &[UNBOUNDED]) > 0.0 { LEVEL_MAX } else { POINT };
        let of_level = |level: u8| {
            let share = |first, last: u128| share(&token_start(level, first), &token_start(level, last + 1));
            curve_share(self.positions(level), 6, &share)
        };
        (POINT..=last).map(of_level).sum()
    }
}

/// Returns more than the width and height of the boxes of a level.
fn side(level: u8) -> f64 {
    if level == POINT { 0.0 } else { f64::from_bits(((1023 + 2 * (i32::from(level) - UNIT_LEVEL)) as u64) << 52) }
}

pub(super) fn append_token(value: &Datum, out: &mut Vec<u8>) {
    let Some(Rectangle { low, high }) = Rectangle::around(value) else { return out.push(UNBOUNDED) };
    let size = (high[0] - low[0]).max(high[1] - low[1]);
    let level = (POINT..LEVEL_MAX).find(|level| size == 0.0 || size < side(*level)).unwrap_or(LEVEL_MAX);
    out.extend(token_start(level, curve_position(low)));
    if level != POINT {
        out.extend(high.into_iter().flat_map(|high| (high + 0.0).to_be_bytes()));
    }
}

pub(super) fn token_length(level: u8) -> usize {
    match level {
        POINT => 17,
        1..=LEVEL_MAX => 33,
        _ => 1,
    }
}

pub(super) fn token_start(level: u8, position: u128) -> Vec<u8> {
    [&[level][..], &position.to_be_bytes()].concat()
}

/// Returns the level and the position of a token that has them.
pub(super) fn place(token: &[u8]) -> Option<(u8, u128)> {
    (token[0] <= LEVEL_MAX).then(|| (token[0], u128::from_be_bytes(field(token, 1))))
}

/// For `n` from 0 to 6, alternating runs of `2^n` ones and zeros, starting with ones at the lowest bit.
const RUNS: [u128; 7] = {
    let (mut runs, mut at) = ([0u128; 7], 0usize);
    while at < 7 {
        runs[at] = u128::MAX / ((1u128 << (1u32 << at)) + 1);
        at += 1;
    }
    runs
};

fn curve_position(corner: [f64; 2]) -> u128 {
    let spread = |bits: u128, at: usize| (bits | (bits << (1u32 << at))) & RUNS[at];
    let [x, y] = corner.map(|number| (0..6).rev().fold(u128::from(float_ordinal(number)), spread));
    (x << 1) | y
}

fn corner(position: u128) -> [f64; 2] {
    let gather = |bits: u128, at: usize| (bits | (bits >> (1u32 << at))) & RUNS[at + 1];
    [position >> 1, position].map(|bits| ordinal_float((0..6).fold(bits & RUNS[0], gather) as u64))
}

/// Splits a rectangle, given by the positions of its corners, at the first bit in which they differ. The curve leaves
/// the first half before it enters the second.
fn halves((low, high): (u128, u128)) -> Option<[(u128, u128); 2]> {
    let bit = 1u128 << (low ^ high).checked_ilog2()?;
    let below = AXES[usize::from(AXES[0] & bit == 0)] & (bit - 1);
    Some([(low, (high & !bit) | below), ((low | bit) & !below, high)])
}

/// Returns the first position in a rectangle that is not below `position`.
fn next_position(position: u128, mut corners: (u128, u128)) -> Option<u128> {
    if AXES.iter().all(|axis| ((corners.0 & axis)..=(corners.1 & axis)).contains(&(position & axis))) {
        return Some(position);
    }
    if position > corners.1 {
        return None;
    }
    while position > corners.0 {
        let [first, second] = halves(corners)?;
        corners = if position <= first.1 { first } else { second };
    }
    Some(corners.0)
}

/// Sums `share` over pieces of the curve that cover a rectangle. It divides pieces with many rows up to `depth` times.
fn curve_share(corners: (u128, u128), depth: u32, share: &dyn Fn(u128, u128) -> f64) -> f64 {
    let whole = share(corners.0, corners.1);
    match halves(corners).filter(|_| depth > 0 && whole > 0.002) {
        Some(halves) => halves.into_iter().map(|half| curve_share(half, depth - 1, share)).sum(),
        None => whole,
    }
}
