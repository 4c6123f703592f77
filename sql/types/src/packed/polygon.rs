//! Polygon containment, and helpers for the vertices, edges and bounding boxes of shapes.

use crate::functions::float::{add, divide, multiply, subtract};
use crate::guard;

use super::geometry::{Bounds, Point, greatest, least, same};
use super::plane::{Checked, Segment, above, at_least, at_most, below, is_on_segment, is_zero, segments_meet};

pub(super) fn bounds_hold(outer: Bounds, inner: Bounds) -> bool {
    at_least(outer.high.x, inner.high.x)
        && at_most(outer.low.x, inner.low.x)
        && at_least(outer.high.y, inner.high.y)
        && at_most(outer.low.y, inner.low.y)
}

pub(super) fn bounds_meet(a: Bounds, b: Bounds) -> bool {
    at_most(a.low.x, b.high.x) && at_most(b.low.x, a.high.x) && at_most(a.low.y, b.high.y) && at_most(b.low.y, a.high.y)
}

/// Returns the bounding box of the points.
pub(super) fn around(points: &[Point]) -> Bounds {
    let fold = |pick: fn(&Point) -> f64, better: fn(f64, f64) -> f64| {
        points.iter().map(pick).reduce(better).unwrap_or(f64::NAN)
    };
    Bounds {
        low: Point { x: fold(|p| p.x, least), y: fold(|p| p.y, least) },
        high: Point { x: fold(|p| p.x, greatest), y: fold(|p| p.y, greatest) },
    }
}

/// Returns the segments between consecutive points. For a closed shape, the closing segment comes first.
pub(super) fn edges(points: &[Point], closed: bool) -> impl Iterator<Item = Segment> + '_ {
    guard::work(points.len() * 50);
    let joint = points.first().zip(points.last()).filter(|_| closed).map(|(first, last)| [*last, *first]);
    joint.into_iter().chain(points.windows(2).map(|pair| [pair[0], pair[1]]))
}

pub(super) fn any(edges: impl IntoIterator<Item = Segment>, meets: impl Fn(Segment) -> Checked<bool>) -> Checked<bool> {
    for edge in edges {
        if meets(edge)? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn middle([a, b]: [Point; 2]) -> Checked<Point> {
    Ok(Point { x: divide(add(a.x, b.x)?, 2.0)?, y: divide(add(a.y, b.y)?, 2.0)? })
}

/// How an edge crosses the ray that extends to the right from the test point.
#[derive(Clone, Copy, PartialEq)]
enum Way {
    /// 2 for an upward crossing, -2 for a downward one, 1 or -1 if the edge starts or ends on the ray, and otherwise 0.
    Turns(i32),
    /// The edge passes through the test point.
    Through,
}

fn way(to: Point, from: Point) -> Checked<Way> {
    let through_unless = |passes: bool| if passes { Way::Turns(0) } else { Way::Through };
    if is_zero(to.y) {
        return Ok(match () {
            () if is_zero(to.x) => Way::Through,
            () if above(to.x, 0.0) && is_zero(from.y) => through_unless(above(from.x, 0.0)),
            () if above(to.x, 0.0) => Way::Turns(if below(from.y, 0.0) { 1 } else { -1 }),
            () if is_zero(from.y) => through_unless(below(from.x, 0.0)),
            () => Way::Turns(0),
        });
    }
    let up = above(to.y, 0.0);
    let direction = if up { 1 } else { -1 };
    if is_zero(from.y) {
        return Ok(Way::Turns(if below(from.x, 0.0) { 0 } else { direction }));
    }
    let goes_on = |number: f64| if up { above(number, 0.0) } else { below(number, 0.0) };
    if goes_on(from.y) {
        return Ok(Way::Turns(0));
    }
    if at_least(to.x, 0.0) && above(from.x, 0.0) {
        return Ok(Way::Turns(2 * direction));
    }
    if below(to.x, 0.0) && at_most(from.x, 0.0) {
        return Ok(Way::Turns(0));
    }
    let side = subtract(multiply(subtract(to.x, from.x)?, to.y)?, multiply(subtract(to.y, from.y)?, to.x)?)?;
    Ok(match () {
        () if is_zero(side) => Way::Through,
        () if goes_on(side) => Way::Turns(0),
        () => Way::Turns(2 * direction),
    })
}

/// Returns whether a point is inside a polygon or on its boundary.
pub(super) fn encloses(points: &[Point], point: Point) -> Checked<bool> {
    guard::work(points.len() * 10);
    let Some(first) = points.first() else { return Ok(false) };
    let seen = |other: Point| -> Checked<Point> {
        Ok(Point { x: subtract(other.x, point.x)?, y: subtract(other.y, point.y)? })
    };
    let (start, mut turns) = (seen(*first)?, 0);
    let mut from = start;
    for next in points[1..].iter().map(|point| seen(*point)).chain([Ok(start)]) {
        let next = next?;
        match way(next, from)? {
            Way::Through => return Ok(true),
            Way::Turns(by) => turns += by,
        }
        from = next;
    }
    Ok(turns != 0)
}

/// Returns whether a segment is inside a polygon, considering only the edges from index `from` on.
fn holds_segment(points: &[Point], segment: Segment, from: usize) -> Checked<bool> {
    guard::check_stack()?;
    let [a, b] = segment;
    let mut crossed = false;
    for at in from..points.len() {
        let edge = [points[at.checked_sub(1).unwrap_or(points.len() - 1)], points[at]];
        let within = if is_on_segment(edge, a)? {
            if is_on_segment(edge, b)? {
                return Ok(true);
            }
            holds_touching(points, segment, edge, at + 1)?
        } else if is_on_segment(edge, b)? {
            holds_touching(points, [b, a], edge, at + 1)?
        } else if let Some(point) = segments_meet(segment, edge)? {
            crossed = true;
            holds_segment(points, [a, point], at + 1)? && holds_segment(points, [b, point], at + 1)?
        } else {
            true
        };
        if !within {
            return Ok(false);
        }
    }
    if crossed { Ok(true) } else { encloses(points, middle(segment)?) }
}

/// Like [`holds_segment`], for a segment that starts on `edge`. The part that lies along that edge is ignored.
fn holds_touching(points: &[Point], segment: Segment, edge: Segment, from: usize) -> Checked<bool> {
    let [a, b] = segment;
    let ends = match () {
        () if same(a, edge[0]) => &edge[1..],
        () if same(a, edge[1]) => &edge[..1],
        () => &edge[..],
    };
    for end in ends {
        if is_on_segment(segment, *end)? {
            return holds_segment(points, [b, *end], from);
        }
    }
    Ok(true)
}

pub(super) fn polygon_holds(outer: &[Point], inner: &[Point]) -> Checked<bool> {
    if !bounds_hold(around(outer), around(inner)) {
        return Ok(false);
    }
    for edge in edges(inner, true) {
        if !holds_segment(outer, edge, 0)? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn polygons_meet(a: &[Point], b: &[Point]) -> Checked<bool> {
    Ok(bounds_meet(around(a), around(b))
        && (any(edges(a, true), |one| any(edges(b, true), |other| Ok(segments_meet(one, other)?.is_some())))?
            || encloses(b, a[0])?
            || encloses(a, b[0])?))
}
