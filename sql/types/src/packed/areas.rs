//! Containment, intersection and distance for geometric shapes. Like [`plane`](super::plane), this module performs the
//! same floating-point operations as PostgreSQL.

use crate::functions::float::{add, divide, multiply, subtract};

use super::geometry::{Bounds, Point, Shape, least, near, same};
use super::plane::{
    Checked, Nearest, Segment, at_most, distance, hypotenuse, is_on_line, is_on_segment, line_to_line, line_to_point,
    nearer, segment_meets_line, segment_to_line, segment_to_point, segment_to_segment, segments_meet,
};
use super::polygon::{any, around, bounds_hold, bounds_meet, edges, encloses, middle, polygon_holds, polygons_meet};

fn box_edges([high, low]: [Point; 2]) -> [Segment; 4] {
    let (left, right) = (Point { x: low.x, y: high.y }, Point { x: high.x, y: low.y });
    [[low, left], [high, left], [low, right], [high, right]]
}

fn nearest(
    edges: impl IntoIterator<Item = Segment>,
    to: impl Fn(Segment) -> Checked<Nearest>,
) -> Checked<Option<Nearest>> {
    let mut best = None;
    for edge in edges {
        let next = to(edge)?;
        best = Some(best.map_or(next, |best| nearer(best, next)));
    }
    Ok(best)
}

fn box_holds([high, low]: [Point; 2], point: Point) -> bool {
    high.x >= point.x && low.x <= point.x && high.y >= point.y && low.y <= point.y
}

fn box_meets_segment(corners: [Point; 2], segment: Segment) -> Checked<bool> {
    let [high, low] = corners;
    if !bounds_meet(around(&segment), Bounds { low, high }) {
        return Ok(false);
    }
    if segment.iter().any(|end| box_holds(corners, *end)) {
        return Ok(true);
    }
    any(box_edges(corners), |edge| Ok(segments_meet(edge, segment)?.is_some()))
}

fn box_to_point(corners: [Point; 2], point: Point) -> Checked<Nearest> {
    if box_holds(corners, point) {
        return Ok((0.0, point));
    }
    let found = nearest(box_edges(corners), |edge| segment_to_point(edge, point))?;
    Ok(found.unwrap_or((f64::NAN, point)))
}

/// Returns the distance and the closest point. If the shapes intersect, that is the segment's point closest to the
/// box's center.
fn box_to_segment(corners: [Point; 2], segment: Segment) -> Checked<Nearest> {
    if box_meets_segment(corners, segment)? {
        return Ok((0.0, segment_to_point(segment, middle(corners)?)?.1));
    }
    let found = nearest(box_edges(corners), |edge| segment_to_segment(edge, segment))?;
    Ok(found.unwrap_or((f64::NAN, segment[0])))
}

/// Subtracts a radius from a distance, clamping the result at zero.
fn beyond(distance: f64, radius: f64) -> Checked<f64> {
    let left = subtract(distance, radius)?;
    Ok(if left < 0.0 { 0.0 } else { left })
}

impl Shape {
    /// Returns the bounding box. A line has none, and its bounds are NaN.
    pub(crate) fn bounds(&self) -> Checked<Bounds> {
        Ok(match self {
            Self::Circle(center, radius) => Bounds {
                low: Point { x: subtract(center.x, *radius)?, y: subtract(center.y, *radius)? },
                high: Point { x: add(center.x, *radius)?, y: add(center.y, *radius)? },
            },
            Self::Box([high, low]) => Bounds { low: *low, high: *high },
            _ => around(&self.corners()),
        })
    }

    /// Returns whether this shape contains all of `other`.
    pub(crate) fn contains(&self, other: &Self) -> Checked<bool> {
        match (self, other) {
            (Self::Box(corners), Self::Point(point)) => Ok(box_holds(*corners, *point)),
            (Self::Box(corners), Self::Lseg(ends)) => Ok(ends.iter().all(|end| box_holds(*corners, *end))),
            (Self::Box(_), Self::Box(_)) => Ok(bounds_hold(self.bounds()?, other.bounds()?)),
            (Self::Circle(center, radius), Self::Point(point)) => Ok(distance(*center, *point)? <= *radius),
            (Self::Circle(center, radius), Self::Circle(other, inner)) => {
                Ok(at_most(distance(*center, *other)?, subtract(*radius, *inner)?))
            }
            (Self::Polygon(points) | Self::Path { closed: true, points }, Self::Point(point)) => {
                encloses(points, *point)
            }
            (Self::Polygon(points), Self::Polygon(inner)) => polygon_holds(points, inner),
            (Self::Line(line), Self::Point(point)) => is_on_line(*line, *point),
            (Self::Line(line), Self::Lseg([a, b])) => Ok(is_on_line(*line, *a)? && is_on_line(*line, *b)?),
            (_, Self::Point(point)) => any(edges(&self.corners(), false), |edge| is_on_segment(edge, *point)),
            _ => Ok(false),
        }
    }

    /// Returns whether the shapes intersect.
    pub(crate) fn meets(&self, other: &Self) -> Checked<bool> {
        match (self, other) {
            (Self::Line(a), Self::Line(b)) => Ok(super::plane::crossing(*a, *b)?.is_some()),
            (Self::Line(line), Self::Box([high, low])) => {
                let (left, right) = (Point { x: low.x, y: high.y }, Point { x: high.x, y: low.y });
                let edges = [[*low, left], [*high, left], [*high, right], [*low, right]];
                any(edges, |edge| Ok(segment_meets_line(edge, *line)?.is_some()))
            }
            (Self::Lseg(segment), Self::Line(line)) => Ok(segment_meets_line(*segment, *line)?.is_some()),
            (Self::Lseg(a), Self::Lseg(b)) => Ok(segments_meet(*a, *b)?.is_some()),
            (Self::Lseg(segment), Self::Box(corners)) => box_meets_segment(*corners, *segment),
            (Self::Box(_), Self::Box(_)) => Ok(bounds_meet(self.bounds()?, other.bounds()?)),
            (Self::Circle(a, r), Self::Circle(b, s)) => Ok(at_most(distance(*a, *b)?, add(*r, *s)?)),
            (Self::Polygon(a), Self::Polygon(b)) => polygons_meet(a, b),
            (Self::Path { closed, points }, Self::Path { closed: other_closed, points: others }) => {
                Ok(bounds_meet(around(points), around(others))
                    && any(edges(points, *closed), |a| {
                        any(edges(others, *other_closed), |b| Ok(segments_meet(a, b)?.is_some()))
                    })?)
            }
            _ => Ok(false),
        }
    }

    /// Returns the minimum distance or, for two boxes, the distance between their centers. Returns `None` for a path
    /// with one point, which has no segments.
    pub(crate) fn distance(&self, other: &Self) -> Checked<Option<f64>> {
        let found = match (self, other) {
            (Self::Point(a), Self::Point(b)) => distance(*a, *b)?,
            (Self::Circle(a, r), Self::Circle(b, s)) => beyond(distance(*a, *b)?, add(*r, *s)?)?,
            (Self::Circle(center, radius), shape) | (shape, Self::Circle(center, radius)) => {
                let to_center = Self::Point(*center).distance(shape)?;
                return to_center.map(|distance| beyond(distance, *radius)).transpose();
            }
            (Self::Box(a), Self::Box(b)) => distance(middle(*a)?, middle(*b)?)?,
            (Self::Line(a), Self::Line(b)) => line_to_line(*a, *b)?,
            (Self::Polygon(points), Self::Point(point)) | (Self::Point(point), Self::Polygon(points)) => {
                if encloses(points, *point)? {
                    return Ok(Some(0.0));
                }
                let joint = [points[0], points[points.len() - 1]];
                let all = std::iter::once(joint).chain(edges(points, false));
                return Ok(nearest(all, |edge| segment_to_point(edge, *point))?.map(|found| found.0));
            }
            (Self::Path { closed, points }, Self::Point(point))
            | (Self::Point(point), Self::Path { closed, points }) => {
                nearest(edges(points, *closed), |edge| segment_to_point(edge, *point))?.map_or(0.0, |found| found.0)
            }
            (Self::Polygon(a), Self::Polygon(b)) if polygons_meet(a, b)? => 0.0,
            (Self::Polygon(_), Self::Polygon(_)) | (Self::Path { .. }, Self::Path { .. }) => {
                let is_closed = |shape: &Self| !matches!(shape, Self::Path { closed: false, .. });
                let (points, others) = (self.corners(), other.corners());
                let mut best: Option<f64> = None;
                for one in edges(&points, is_closed(self)) {
                    for two in edges(&others, is_closed(other)) {
                        let found = segment_to_segment(one, two)?.0;
                        best = Some(best.map_or(found, |best| least(found, best)));
                    }
                }
                return Ok(best);
            }
            _ => {
                let found = self.nearest(other)?;
                let found = if found.is_none() { other.nearest(self)? } else { found };
                return Ok(found.map(|found| found.0));
            }
        };
        Ok(Some(found))
    }

    /// Returns the point of this shape that is closest to another shape, with its distance, or `None` if that is
    /// undefined.
    pub(crate) fn nearest(&self, to: &Self) -> Checked<Option<Nearest>> {
        Ok(Some(match (self, to) {
            (Self::Line(line), Self::Point(point)) => line_to_point(*line, *point)?,
            (Self::Lseg(segment), Self::Point(point)) => segment_to_point(*segment, *point)?,
            (Self::Lseg(segment), Self::Line(line)) => segment_to_line(*segment, *line)?,
            (Self::Lseg(segment), Self::Lseg(other)) => segment_to_segment(*segment, *other)?,
            (Self::Box(corners), Self::Point(point)) => box_to_point(*corners, *point)?,
            (Self::Box(corners), Self::Lseg(segment)) => box_to_segment(*corners, *segment)?,
            _ => return Ok(None),
        }))
    }

    /// Returns the center. For a polygon, this is the mean of its vertices.
    pub(crate) fn center(&self) -> Checked<Point> {
        match self {
            Self::Point(point) | Self::Circle(point, _) => Ok(*point),
            Self::Box(corners) | Self::Lseg(corners) => middle(*corners),
            _ => {
                let corners = self.corners();
                let mut sum = Point::default();
                for corner in &corners {
                    sum = Point { x: add(sum.x, corner.x)?, y: add(sum.y, corner.y)? };
                }
                let count = corners.len() as f64;
                Ok(Point { x: divide(sum.x, count)?, y: divide(sum.y, count)? })
            }
        }
    }

    /// Returns the area, or `None` for an open path.
    pub(crate) fn area(&self) -> Checked<Option<f64>> {
        Ok(match self {
            Self::Circle(_, radius) => Some(multiply(multiply(*radius, *radius)?, std::f64::consts::PI)?),
            Self::Box([high, low]) => Some(multiply(subtract(high.x, low.x)?, subtract(high.y, low.y)?)?),
            Self::Path { closed: true, points } => {
                let (mut doubled, count) = (0.0, points.len());
                for (at, point) in points.iter().enumerate() {
                    let next = points[(at + 1) % count];
                    doubled = subtract(add(doubled, multiply(point.x, next.y)?)?, multiply(point.y, next.x)?)?;
                }
                Some(divide(doubled.abs(), 2.0)?)
            }
            _ => None,
        })
    }

    /// Returns the length of a segment or path.
    pub(crate) fn length(&self) -> Checked<f64> {
        let closed = matches!(self, Self::Path { closed: true, .. });
        edges(&self.corners(), closed).try_fold(0.0, |sum, [a, b]| add(sum, distance(a, b)?))
    }

    /// Applies a function to every point of the shape.
    pub(crate) fn map(self, change: impl Fn(Point) -> Checked<Point>) -> Checked<Self> {
        let all = |points: Vec<Point>| points.into_iter().map(&change).collect::<Checked<Vec<_>>>();
        Ok(match self {
            Self::Point(point) => Self::Point(change(point)?),
            Self::Lseg([a, b]) => Self::Lseg([change(a)?, change(b)?]),
            Self::Box([a, b]) => Self::Box([change(a)?, change(b)?]),
            Self::Line(line) => Self::Line(line),
            Self::Circle(center, radius) => Self::Circle(change(center)?, radius),
            Self::Path { closed, points } => Self::Path { closed, points: all(points)? },
            Self::Polygon(points) => Self::Polygon(all(points)?),
        })
    }

    /// Scales and rotates the shape by multiplying or dividing its points as complex numbers.
    pub(crate) fn scaled(self, by: Point, divided: bool) -> Checked<Self> {
        let square = if divided { add(multiply(by.x, by.x)?, multiply(by.y, by.y)?)? } else { 1.0 };
        let change = |p: Point| {
            if divided {
                let x = divide(add(multiply(p.x, by.x)?, multiply(p.y, by.y)?)?, square)?;
                return Ok(Point { x, y: divide(subtract(multiply(p.y, by.x)?, multiply(p.x, by.y)?)?, square)? });
            }
            let x = subtract(multiply(p.x, by.x)?, multiply(p.y, by.y)?)?;
            Ok(Point { x, y: add(multiply(p.x, by.y)?, multiply(p.y, by.x)?)? })
        };
        Ok(match self.map(change)? {
            Self::Box([a, b]) => Self::of_corners(a, b),
            Self::Circle(center, radius) => {
                let length = hypotenuse(by.x, by.y)?;
                Self::Circle(center, if divided { divide(radius, length)? } else { multiply(radius, length)? })
            }
            other => other,
        })
    }

    /// Returns whether the shapes are the same, within `EPSILON`.
    pub(crate) fn is_same(&self, other: &Self) -> Checked<bool> {
        Ok(match (self, other) {
            (Self::Line(a), Self::Line(b)) => super::plane::same_line(*a, *b)?,
            (Self::Circle(a, r), Self::Circle(b, s)) => same(*a, *b) && (near(*r, *s) || r.is_nan() && s.is_nan()),
            (Self::Polygon(a), Self::Polygon(b)) => {
                // The vertices must match in cyclic order, from any starting vertex and in either direction.
                let count = a.len();
                let matches =
                    |from: usize, step: usize| (0..count).all(|at| same(a[at], b[(from + at * step) % count]));
                count == b.len() && (0..count).any(|from| matches(from, 1) || matches(from, count - 1))
            }
            _ => self.corners().iter().zip(other.corners()).all(|(a, b)| same(*a, b)),
        })
    }
}
