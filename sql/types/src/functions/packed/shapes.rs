//! Constructors, conversions and accessors for geometric types.

use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::functions::float::{add, divide, multiply, subtract};
use crate::guard;
use crate::packed::geometry::{Point, Shape, greatest, least, same};
use crate::packed::plane::{distance, is_zero, line_at, slope};

fn refuse(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn line(a: Point, b: Point) -> Result<Shape, SqlError> {
    if same(a, b) {
        Err(refuse("invalid line specification: must be two distinct points"))
    } else {
        Ok(Shape::Line(line_at(a, slope(a, b)?)?))
    }
}

fn bounding_box(shape: &Shape) -> Result<Shape, SqlError> {
    shape.bounds().map(|bounds| Shape::Box([bounds.high, bounds.low]))
}

/// Returns the box inscribed in a circle.
fn inner_box(center: Point, radius: f64) -> Result<Shape, SqlError> {
    let side = divide(radius, std::f64::consts::SQRT_2)?;
    let high = Point { x: add(center.x, side)?, y: add(center.y, side)? };
    Ok(Shape::Box([high, Point { x: subtract(center.x, side)?, y: subtract(center.y, side)? }]))
}

fn circle_around(shape: &Shape) -> Result<Shape, SqlError> {
    let center = shape.center()?;
    if let Shape::Box([high, _]) = shape {
        return Ok(Shape::Circle(center, distance(center, *high)?));
    }
    let corners = shape.corners();
    let sum = corners.iter().try_fold(0.0, |sum, corner| add(sum, distance(*corner, center)?))?;
    Ok(Shape::Circle(center, divide(sum, corners.len() as f64)?))
}

fn path_to_polygon(path: Shape) -> Result<Shape, SqlError> {
    match path {
        Shape::Path { closed: true, points } => Ok(Shape::Polygon(points)),
        _ => Err(refuse("open path cannot be converted to polygon")),
    }
}

fn polygon_of_circle(count: i32, circle: &Shape) -> Result<Shape, SqlError> {
    let (center, radius) = of_circle(circle);
    if is_zero(radius) {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot convert circle with radius zero to polygon",
        ));
    }
    if count < 2 {
        return Err(refuse("must request at least 2 points"));
    }
    guard::reserve(count as usize * 2 * size_of::<Point>());
    let step = 2.0 * std::f64::consts::PI / f64::from(count);
    let point = |at: i32| {
        guard::work(50);
        let angle = f64::from(at) * step;
        let x = subtract(center.x, multiply(radius, angle.cos())?)?;
        Ok(Point { x, y: add(center.y, multiply(radius, angle.sin())?)? })
    };
    (0..count).map(point).collect::<Result<_, SqlError>>().map(Shape::Polygon)
}

/// Returns a circle's center and radius.
fn of_circle(shape: &Shape) -> (Point, f64) {
    match shape {
        Shape::Circle(center, radius) => (*center, *radius),
        _ => (Point::default(), 0.0),
    }
}

fn box_width(shape: &Shape) -> Result<f64, SqlError> {
    shape.bounds().and_then(|bounds| subtract(bounds.high.x, bounds.low.x))
}

fn box_height(shape: &Shape) -> Result<f64, SqlError> {
    shape.bounds().and_then(|bounds| subtract(bounds.high.y, bounds.low.y))
}

fn diagonal(shape: &Shape) -> Result<Shape, SqlError> {
    shape.bounds().map(|bounds| Shape::Lseg([bounds.high, bounds.low]))
}

fn box_around(a: &Shape, b: &Shape) -> Result<Shape, SqlError> {
    let (a, b) = (a.bounds()?, b.bounds()?);
    let high = Point { x: greatest(a.high.x, b.high.x), y: greatest(a.high.y, b.high.y) };
    Ok(Shape::Box([high, Point { x: least(a.low.x, b.low.x), y: least(a.low.y, b.low.y) }]))
}

fn with_end(path: Shape, closed: bool) -> Shape {
    match path {
        Shape::Path { points, .. } => Shape::Path { closed, points },
        other => other,
    }
}

fn is_closed(path: &Shape) -> bool {
    matches!(path, Shape::Path { closed: true, .. })
}

/// Implements subscripts of `box` and `lseg`, which yield points.
fn point_of(shape: &Shape, at: i32) -> Option<Point> {
    let (Shape::Box(points) | Shape::Lseg(points)) = shape else { return None };
    points.get(usize::try_from(at).ok()?).copied()
}

/// Implements subscripts of `point` and `line`, which yield numbers.
fn number_of(shape: &Shape, at: i32) -> Option<f64> {
    match shape {
        Shape::Point(Point { x, y }) => [*x, *y].get(usize::try_from(at).ok()?).copied(),
        Shape::Line(numbers) => numbers.get(usize::try_from(at).ok()?).copied(),
        _ => None,
    }
}

functions! {
    9000101 cairn_part(POINT, INT4) -> FLOAT8 = f!(|a: Shape, at: i32| number_of(&a, at));
    9000102 cairn_part(LINE, INT4) -> FLOAT8 = f!(|a: Shape, at: i32| number_of(&a, at));
    9000103 cairn_part(LSEG, INT4) -> POINT = f!(|a: Shape, at: i32| point_of(&a, at));
    9000104 cairn_part(BOX, INT4) -> POINT = f!(|a: Shape, at: i32| point_of(&a, at));
    1440 point(FLOAT8, FLOAT8) -> POINT = f!(|x: f64, y: f64| Point { x, y });
    1416 point(CIRCLE) -> POINT = f!(|a: Shape| a.center());
    1532 point(LSEG) -> POINT = f!(|a: Shape| a.center());
    1534 point(BOX) -> POINT = f!(|a: Shape| a.center());
    1540 point(POLYGON) -> POINT = f!(|a: Shape| a.center());
    225 lseg_center(LSEG) -> POINT = f!(|a: Shape| a.center());
    227 poly_center(POLYGON) -> POINT = f!(|a: Shape| a.center());
    138 box_center(BOX) -> POINT = f!(|a: Shape| a.center());
    1472 circle_center(CIRCLE) -> POINT = f!(|a: Shape| a.center());
    1542 center(BOX) -> POINT = f!(|a: Shape| a.center());
    1543 center(CIRCLE) -> POINT = f!(|a: Shape| a.center());
    993 lseg(POINT, POINT) -> LSEG = f!(|a: Point, b: Point| Shape::Lseg([a, b]));
    1541 lseg(BOX) -> LSEG = f!(|a: Shape| diagonal(&a));
    981 diagonal(BOX) -> LSEG = f!(|a: Shape| diagonal(&a));
    1421 box(POINT, POINT) -> BOX = f!(|a: Point, b: Point| Shape::of_corners(a, b));
    4091 box(POINT) -> BOX = f!(|a: Point| Shape::of_corners(a, a));
    1446 box(POLYGON) -> BOX = f!(|a: Shape| bounding_box(&a));
    1480 box(CIRCLE) -> BOX = f!(|a: Shape| {
        let (center, radius) = of_circle(&a);
        inner_box(center, radius)
    });
    1493 line(POINT, POINT) -> LINE = f!(|a: Point, b: Point| line(a, b));
    1473 circle(POINT, FLOAT8) -> CIRCLE = f!(|center: Point, radius: f64| Shape::Circle(center, radius));
    1474 circle(POLYGON) -> CIRCLE = f!(|a: Shape| circle_around(&a));
    1479 circle(BOX) -> CIRCLE = f!(|a: Shape| circle_around(&a));
    1447 path(POLYGON) -> PATH = f!(|a: Shape| Shape::Path { closed: true, points: a.corners() });
    1448 polygon(BOX) -> POLYGON = f!(|a: Shape| Shape::Polygon(a.corners()));
    1449 polygon(PATH) -> POLYGON = f!(|a: Shape| path_to_polygon(a));
    1475 polygon(INT4, CIRCLE) -> POLYGON = f!(|count: i32, a: Shape| polygon_of_circle(count, &a));
    1544 polygon(CIRCLE) -> POLYGON = f!(|a: Shape| polygon_of_circle(12, &a));
    1430 isclosed(PATH) -> BOOL = f!(|a: Shape| is_closed(&a));
    1431 isopen(PATH) -> BOOL = f!(|a: Shape| !is_closed(&a));
    1433 pclose(PATH) -> PATH = f!(|a: Shape| with_end(a, true));
    1434 popen(PATH) -> PATH = f!(|a: Shape| with_end(a, false));
    1432 path_npoints(PATH) -> INT4 = f!(|a: Shape| a.corners().len() as i32);
    1445 poly_npoints(POLYGON) -> INT4 = f!(|a: Shape| a.corners().len() as i32);
    1545 npoints(PATH) -> INT4 = f!(|a: Shape| a.corners().len() as i32);
    1556 npoints(POLYGON) -> INT4 = f!(|a: Shape| a.corners().len() as i32);
    975 area(BOX) -> FLOAT8 = f!(|a: Shape| a.area());
    979 area(PATH) -> FLOAT8 = f!(|a: Shape| a.area());
    1468 area(CIRCLE) -> FLOAT8 = f!(|a: Shape| a.area());
    976 width(BOX) -> FLOAT8 = f!(|a: Shape| box_width(&a));
    977 height(BOX) -> FLOAT8 = f!(|a: Shape| box_height(&a));
    1469 diameter(CIRCLE) -> FLOAT8 = f!(|a: Shape| multiply(of_circle(&a).1, 2.0));
    1470 radius(CIRCLE) -> FLOAT8 = f!(|a: Shape| of_circle(&a).1);
    987 path_length(PATH) -> FLOAT8 = f!(|a: Shape| a.length());
    1487 lseg_length(LSEG) -> FLOAT8 = f!(|a: Shape| a.length());
    1530 length(LSEG) -> FLOAT8 = f!(|a: Shape| a.length());
    1531 length(PATH) -> FLOAT8 = f!(|a: Shape| a.length());
    992 slope(POINT, POINT) -> FLOAT8 = f!(|a: Point, b: Point| slope(a, b));
    4067 bound_box(BOX, BOX) -> BOX = f!(|a: Shape, b: Shape| box_around(&a, &b));
}
