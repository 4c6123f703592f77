//! Geometry of points, segments and lines. Each function performs the same floating-point operations as PostgreSQL, so
//! that rounding, infinities, NaN and overflow errors match.

use super::geometry::{EPSILON, Point, greater, near, same};
use crate::error::SqlError;
use crate::functions::float::{add, divide, multiply, overflow, subtract, underflow};
use crate::guard;

pub(crate) type Segment = [Point; 2];
pub(crate) type Line = [f64; 3];
/// A distance, and the closest point at that distance.
pub(crate) type Nearest = (f64, Point);
pub(crate) type Checked<T> = Result<T, SqlError>;

/// Returns whether a < b by more than `EPSILON`.
pub(crate) fn below(a: f64, b: f64) -> bool {
    a + EPSILON < b
}

pub(crate) fn above(a: f64, b: f64) -> bool {
    a > b + EPSILON
}

pub(crate) fn at_most(a: f64, b: f64) -> bool {
    a <= b + EPSILON
}

pub(crate) fn at_least(a: f64, b: f64) -> bool {
    a + EPSILON >= b
}

pub(crate) fn is_zero(a: f64) -> bool {
    a.abs() <= EPSILON
}

/// Returns the closer of two candidates, or the first if they are equally close.
pub(crate) fn nearer(a: Nearest, b: Nearest) -> Nearest {
    if greater(a.0, b.0) { b } else { a }
}

pub(crate) fn hypotenuse(x: f64, y: f64) -> Checked<f64> {
    if x.is_infinite() || y.is_infinite() {
        return Ok(f64::INFINITY);
    }
    if x.is_nan() || y.is_nan() {
        return Ok(f64::NAN);
    }
    let (long, short) = (x.abs().max(y.abs()), x.abs().min(y.abs()));
    if short == 0.0 {
        return Ok(long);
    }
    let ratio = short / long;
    match long * (1.0 + ratio * ratio).sqrt() {
        f64::INFINITY => Err(overflow()),
        0.0 => Err(underflow()),
        length => Ok(length),
    }
}

pub(crate) fn distance(a: Point, b: Point) -> Checked<f64> {
    guard::work(10);
    hypotenuse(subtract(a.x, b.x)?, subtract(a.y, b.y)?)
}

/// Returns the slope between two points, which is infinite if they are vertically aligned.
pub(crate) fn slope(a: Point, b: Point) -> Checked<f64> {
    match () {
        () if near(a.x, b.x) => Ok(f64::INFINITY),
        () if near(a.y, b.y) => Ok(0.0),
        () => divide(subtract(a.y, b.y)?, subtract(a.x, b.x)?),
    }
}

/// Returns the slope of a line perpendicular to the segment between two points.
pub(crate) fn upright(a: Point, b: Point) -> Checked<f64> {
    match () {
        () if near(a.x, b.x) => Ok(0.0),
        () if near(a.y, b.y) => Ok(f64::INFINITY),
        () => divide(subtract(a.x, b.x)?, subtract(b.y, a.y)?),
    }
}

pub(crate) fn slope_of_line([a, b, _]: Line) -> Checked<f64> {
    match () {
        () if is_zero(a) => Ok(0.0),
        () if is_zero(b) => Ok(f64::INFINITY),
        () => divide(a, -b),
    }
}

/// Returns the line through a point with the given slope.
pub(crate) fn line_at(point: Point, slope: f64) -> Checked<Line> {
    Ok(match slope {
        f64::INFINITY | f64::NEG_INFINITY => [-1.0, 0.0, point.x],
        0.0 => [0.0, -1.0, point.y],
        slope => [slope, -1.0, without_sign_of_zero(subtract(point.y, multiply(slope, point.x)?)?)],
    })
}

fn without_sign_of_zero(number: f64) -> f64 {
    if number == 0.0 { 0.0 } else { number }
}

/// Returns the intersection of two lines, or `None` if they are parallel.
pub(crate) fn crossing(one: Line, other: Line) -> Checked<Option<Point>> {
    // Order the lines so that the divisor is not zero.
    let (first, second) = match (is_zero(one[1]), is_zero(other[1])) {
        (false, _) => (one, other),
        (true, false) => (other, one),
        (true, true) => return Ok(None),
    };
    let ([a, b, c], [d, e, f]) = (first, second);
    if near(d, multiply(a, divide(e, b)?)?) {
        return Ok(None);
    }
    let x = divide(subtract(multiply(b, f)?, multiply(e, c)?)?, subtract(multiply(a, e)?, multiply(d, b)?)?)?;
    let y = divide(-add(multiply(a, x)?, c)?, b)?;
    Ok(Some(Point { x: without_sign_of_zero(x), y: without_sign_of_zero(y) }))
}

pub(crate) fn is_on_line([a, b, c]: Line, point: Point) -> Checked<bool> {
    Ok(is_zero(add(add(multiply(a, point.x)?, multiply(b, point.y)?)?, c)?))
}

pub(crate) fn is_on_segment([a, b]: Segment, point: Point) -> Checked<bool> {
    Ok(near(distance(point, a)? + distance(point, b)?, distance(a, b)?))
}

pub(crate) fn segment_meets_line(segment: Segment, line: Line) -> Checked<Option<Point>> {
    let [a, b] = segment;
    let Some(point) = crossing(line_at(a, slope(a, b)?)?, line)? else { return Ok(None) };
    if !is_on_segment(segment, point)? {
        return Ok(None);
    }
    Ok(Some([a, b].into_iter().find(|end| same(*end, point)).unwrap_or(point)))
}

pub(crate) fn segments_meet(one: Segment, other: Segment) -> Checked<Option<Point>> {
    let line = line_at(other[0], slope(other[0], other[1])?)?;
    match segment_meets_line(one, line)? {
        Some(point) if is_on_segment(other, point)? => Ok(Some(point)),
        _ => Ok(None),
    }
}

/// Returns the point on the line that is closest to `point`.
pub(crate) fn line_to_point(line: Line, point: Point) -> Checked<Nearest> {
    let [a, b, _] = line;
    let upright = match () {
        () if is_zero(a) => f64::INFINITY,
        () if is_zero(b) => 0.0,
        () => divide(b, a)?,
    };
    match crossing(line_at(point, upright)?, line)? {
        Some(foot) => Ok((distance(foot, point)?, foot)),
        None => Ok((f64::NAN, point)),
    }
}

/// Returns the point on the segment that is closest to `line`.
pub(crate) fn segment_to_line(segment: Segment, line: Line) -> Checked<Nearest> {
    if let Some(point) = segment_meets_line(segment, line)? {
        return Ok((0.0, point));
    }
    let [a, b] = segment;
    let (first, second) = (line_to_point(line, a)?.0, line_to_point(line, b)?.0);
    Ok(if first < second { (first, a) } else { (second, b) })
}

/// Returns the point on the segment that is closest to `point`.
pub(crate) fn segment_to_point(segment: Segment, point: Point) -> Checked<Nearest> {
    let line = line_at(point, upright(segment[0], segment[1])?)?;
    let nearest = segment_to_line(segment, line)?.1;
    Ok((distance(nearest, point)?, nearest))
}

/// Returns the point on `on` that is closest to `to`.
pub(crate) fn segment_to_segment(on: Segment, to: Segment) -> Checked<Nearest> {
    if let Some(point) = segments_meet(on, to)? {
        return Ok((0.0, point));
    }
    let mut nearest = nearer(segment_to_point(on, to[0])?, segment_to_point(on, to[1])?);
    for end in on {
        nearest = nearer(nearest, (segment_to_point(to, end)?.0, end));
    }
    Ok(nearest)
}

pub(crate) fn line_to_line(one: Line, other: Line) -> Checked<f64> {
    if crossing(one, other)?.is_some() {
        return Ok(0.0);
    }
    let measures = |at: usize| !is_zero(one[at]) && !one[at].is_nan() && !is_zero(other[at]) && !other[at].is_nan();
    let ratio = match (0..2).find(|at| measures(*at)) {
        Some(at) => divide(one[at], other[at])?,
        None => 1.0,
    };
    divide(subtract(one[2], multiply(ratio, other[2])?)?.abs(), hypotenuse(one[0], one[1])?)
}

pub(crate) fn same_line(one: Line, other: Line) -> Checked<bool> {
    if one.iter().chain(&other).any(|number| number.is_nan()) {
        return Ok(one.iter().zip(other).all(|(a, b)| *a == b || a.is_nan() && b.is_nan()));
    }
    let ratio = match (0..3).find(|at| !is_zero(other[*at])) {
        Some(at) => divide(one[at], other[at])?,
        None => 1.0,
    };
    for (a, b) in one.into_iter().zip(other) {
        if !near(a, multiply(ratio, b)?) {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn lines_are_perpendicular([a, b, _]: Line, [c, d, _]: Line) -> Checked<bool> {
    match () {
        () if is_zero(a) => Ok(is_zero(d)),
        () if is_zero(c) => Ok(is_zero(b)),
        () if is_zero(b) => Ok(is_zero(c)),
        () if is_zero(d) => Ok(is_zero(a)),
        () => Ok(near(divide(multiply(a, c)?, multiply(b, d)?)?, -1.0)),
    }
}
