//! Geometric operators. [`Shape`] implements the computations.

use crate::error::SqlError;
use crate::functions::declare::{f, functions};
use crate::functions::float::{add, subtract};
use crate::guard;
use crate::packed::geometry::{Bounds, Point, Shape, greatest, least, near, same};
use crate::packed::plane::{
    above, at_least, at_most, below, crossing, is_zero, lines_are_perpendicular, segments_meet, slope, slope_of_line,
    upright,
};

type Compare = fn(f64, f64) -> bool;

/// Boxes and circles compare by their area.
fn by_area(a: &Shape, b: &Shape, holds: Compare) -> Result<bool, SqlError> {
    Ok(holds(a.area()?.unwrap_or(0.0), b.area()?.unwrap_or(0.0)))
}

/// Segments compare by their length.
fn by_length(a: &Shape, b: &Shape, holds: Compare) -> Result<bool, SqlError> {
    Ok(holds(a.length()?, b.length()?))
}

/// Compares one edge of each shape's bounding box.
fn by_sides(
    a: &Shape,
    of_a: fn(Bounds) -> f64,
    holds: Compare,
    b: &Shape,
    of_b: fn(Bounds) -> f64,
) -> Result<bool, SqlError> {
    Ok(holds(of_a(a.bounds()?), of_b(b.bounds()?)))
}

fn left(bounds: Bounds) -> f64 {
    bounds.low.x
}

fn right(bounds: Bounds) -> f64 {
    bounds.high.x
}

fn top(bounds: Bounds) -> f64 {
    bounds.high.y
}

fn bottom(bounds: Bounds) -> f64 {
    bounds.low.y
}

fn different(a: f64, b: f64) -> bool {
    a != b && !near(a, b) && !(a - b).is_nan()
}

fn is_vertical(shape: &Shape) -> bool {
    match shape {
        Shape::Line([_, b, _]) => is_zero(*b),
        Shape::Lseg([a, b]) => near(a.x, b.x),
        _ => false,
    }
}

fn is_horizontal(shape: &Shape) -> bool {
    match shape {
        Shape::Line([a, _, _]) => is_zero(*a),
        Shape::Lseg([a, b]) => near(a.y, b.y),
        _ => false,
    }
}

fn are_parallel(a: &Shape, b: &Shape) -> Result<bool, SqlError> {
    match (a, b) {
        (Shape::Line(a), Shape::Line(b)) => Ok(crossing(*a, *b)?.is_none()),
        (Shape::Lseg([a, b]), Shape::Lseg([c, d])) => Ok(near(slope(*a, *b)?, slope(*c, *d)?)),
        _ => Ok(false),
    }
}

fn are_perpendicular(a: &Shape, b: &Shape) -> Result<bool, SqlError> {
    match (a, b) {
        (Shape::Line(a), Shape::Line(b)) => lines_are_perpendicular(*a, *b),
        (Shape::Lseg([a, b]), Shape::Lseg([c, d])) => Ok(near(slope(*a, *b)?, upright(*c, *d)?)),
        _ => Ok(false),
    }
}

fn moved(shape: Shape, by: Point, change: fn(f64, f64) -> Result<f64, SqlError>) -> Result<Shape, SqlError> {
    shape.map(|point| Ok(Point { x: change(point.x, by.x)?, y: change(point.y, by.y)? }))
}

fn common_point(a: &Shape, b: &Shape) -> Result<Option<Point>, SqlError> {
    match (a, b) {
        (Shape::Lseg(a), Shape::Lseg(b)) => segments_meet(*a, *b),
        (Shape::Line(a), Shape::Line(b)) => crossing(*a, *b),
        _ => Ok(None),
    }
}

fn common_box(a: &Shape, b: &Shape) -> Result<Option<Shape>, SqlError> {
    if !a.meets(b)? {
        return Ok(None);
    }
    let (a, b) = (a.bounds()?, b.bounds()?);
    let high = Point { x: least(a.high.x, b.high.x), y: least(a.high.y, b.high.y) };
    Ok(Some(Shape::Box([high, Point { x: greatest(a.low.x, b.low.x), y: greatest(a.low.y, b.low.y) }])))
}

/// Returns the point on `on` that is closest to `to`, or NULL if there is no unique one.
fn closest(to: &Shape, on: &Shape) -> Result<Option<Point>, SqlError> {
    let parallel = match (to, on) {
        (Shape::Lseg([a, b]), Shape::Lseg([c, d])) => slope(*a, *b)? == slope(*c, *d)?,
        (Shape::Line(line), Shape::Lseg([a, b])) => slope(*a, *b)? == slope_of_line(*line)?,
        _ => false,
    };
    if parallel {
        return Ok(None);
    }
    Ok(on.nearest(to)?.filter(|(distance, _)| !distance.is_nan()).map(|(_, point)| point))
}

/// Concatenates two paths. Returns NULL unless both are open.
fn joined(a: Shape, b: Shape) -> Option<Shape> {
    match (a, b) {
        (Shape::Path { closed: false, mut points }, Shape::Path { closed: false, points: more }) => {
            guard::reserve_result((points.len() + more.len()) * size_of::<Point>());
            points.extend(more);
            Some(Shape::Path { closed: false, points })
        }
        _ => None,
    }
}

functions! {
    115 box_above_eq(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, bottom, at_least, &b, top));
    116 box_below_eq(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, top, at_most, &b, bottom));
    125 box_overlap(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    126 box_ge(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, at_least));
    127 box_gt(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, above));
    128 box_eq(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, near));
    129 box_lt(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, below));
    130 box_le(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, at_most));
    131 point_above(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| above(a.y, b.y));
    132 point_left(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| below(a.x, b.x));
    133 point_right(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| above(a.x, b.x));
    134 point_below(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| below(a.y, b.y));
    135 point_eq(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| same(a, b));
    136 on_pb(POINT, BOX) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    137 on_ppath(POINT, PATH) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    186 box_same(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| a.is_same(&b));
    187 box_contain(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| a.contains(&b));
    188 box_left(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, right, below, &b, left));
    189 box_overleft(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, right, at_most, &b, right));
    190 box_overright(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, left, at_least, &b, left));
    191 box_right(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, left, above, &b, right));
    192 box_contained(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    193 box_contain_pt(BOX, POINT) -> BOOL = f!(|a: Shape, b: Shape| a.contains(&b));
    239 line_distance(LINE, LINE) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    277 inter_sl(LSEG, LINE) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    278 inter_lb(LINE, BOX) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    339 poly_same(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| a.is_same(&b));
    340 poly_contain(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| a.contains(&b));
    341 poly_left(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, right, |a, b| a < b, &b, left));
    342 poly_overleft(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, right, |a, b| a <= b, &b, right));
    343 poly_overright(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, left, |a, b| a >= b, &b, left));
    344 poly_right(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, left, |a, b| a > b, &b, right));
    345 poly_contained(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    346 poly_overlap(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    357 dist_bp(BOX, POINT) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    361 lseg_distance(LSEG, LSEG) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    362 lseg_interpt(LSEG, LSEG) -> POINT = f!(|a: Shape, b: Shape| common_point(&a, &b));
    363 dist_ps(POINT, LSEG) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    364 dist_pb(POINT, BOX) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    365 dist_sb(LSEG, BOX) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    366 close_ps(POINT, LSEG) -> POINT = f!(|a: Shape, b: Shape| closest(&a, &b));
    367 close_pb(POINT, BOX) -> POINT = f!(|a: Shape, b: Shape| closest(&a, &b));
    368 close_sb(LSEG, BOX) -> POINT = f!(|a: Shape, b: Shape| closest(&a, &b));
    369 on_ps(POINT, LSEG) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    370 path_distance(PATH, PATH) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    371 dist_ppath(POINT, PATH) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    372 on_sb(LSEG, BOX) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    373 inter_sb(LSEG, BOX) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    380 dist_sp(LSEG, POINT) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    381 dist_bs(BOX, LSEG) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    421 dist_pathp(PATH, POINT) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    702 dist_lp(LINE, POINT) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    704 dist_ls(LINE, LSEG) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    725 dist_pl(POINT, LINE) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    727 dist_sl(LSEG, LINE) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    728 dist_cpoly(CIRCLE, POLYGON) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    729 poly_distance(POLYGON, POLYGON) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    785 dist_polyc(POLYGON, CIRCLE) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    959 on_pl(POINT, LINE) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    960 on_sl(LSEG, LINE) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    961 close_pl(POINT, LINE) -> POINT = f!(|a: Shape, b: Shape| closest(&a, &b));
    973 path_inter(PATH, PATH) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    978 box_distance(BOX, BOX) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    980 box_intersect(BOX, BOX) -> BOX = f!(|a: Shape, b: Shape| common_box(&a, &b));
    982 path_n_lt(PATH, PATH) -> BOOL = f!(|a: Shape, b: Shape| a.corners().len() < b.corners().len());
    983 path_n_gt(PATH, PATH) -> BOOL = f!(|a: Shape, b: Shape| a.corners().len() > b.corners().len());
    984 path_n_eq(PATH, PATH) -> BOOL = f!(|a: Shape, b: Shape| a.corners().len() == b.corners().len());
    985 path_n_le(PATH, PATH) -> BOOL = f!(|a: Shape, b: Shape| a.corners().len() <= b.corners().len());
    986 path_n_ge(PATH, PATH) -> BOOL = f!(|a: Shape, b: Shape| a.corners().len() >= b.corners().len());
    988 point_ne(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| !same(a, b));
    989 point_vert(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| near(a.x, b.x));
    990 point_horiz(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| near(a.y, b.y));
    991 point_distance(POINT, POINT) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    994 lseg_intersect(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    995 lseg_parallel(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| are_parallel(&a, &b));
    996 lseg_perp(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| are_perpendicular(&a, &b));
    997 lseg_vertical(LSEG) -> BOOL = f!(|a: Shape| is_vertical(&a));
    998 lseg_horizontal(LSEG) -> BOOL = f!(|a: Shape| is_horizontal(&a));
    999 lseg_eq(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| a.is_same(&b));
    1146 circle_add_pt(CIRCLE, POINT) -> CIRCLE = f!(|a: Shape, by: Point| moved(a, by, add));
    1147 circle_sub_pt(CIRCLE, POINT) -> CIRCLE = f!(|a: Shape, by: Point| moved(a, by, subtract));
    1148 circle_mul_pt(CIRCLE, POINT) -> CIRCLE = f!(|a: Shape, by: Point| a.scaled(by, false));
    1149 circle_div_pt(CIRCLE, POINT) -> CIRCLE = f!(|a: Shape, by: Point| a.scaled(by, true));
    1406 isvertical(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| near(a.x, b.x));
    1407 ishorizontal(POINT, POINT) -> BOOL = f!(|a: Point, b: Point| near(a.y, b.y));
    1408 isparallel(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| are_parallel(&a, &b));
    1409 isperp(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| are_perpendicular(&a, &b));
    1410 isvertical(LSEG) -> BOOL = f!(|a: Shape| is_vertical(&a));
    1411 ishorizontal(LSEG) -> BOOL = f!(|a: Shape| is_horizontal(&a));
    1412 isparallel(LINE, LINE) -> BOOL = f!(|a: Shape, b: Shape| are_parallel(&a, &b));
    1413 isperp(LINE, LINE) -> BOOL = f!(|a: Shape, b: Shape| are_perpendicular(&a, &b));
    1414 isvertical(LINE) -> BOOL = f!(|a: Shape| is_vertical(&a));
    1415 ishorizontal(LINE) -> BOOL = f!(|a: Shape| is_horizontal(&a));
    1422 box_add(BOX, POINT) -> BOX = f!(|a: Shape, by: Point| moved(a, by, add));
    1423 box_sub(BOX, POINT) -> BOX = f!(|a: Shape, by: Point| moved(a, by, subtract));
    1424 box_mul(BOX, POINT) -> BOX = f!(|a: Shape, by: Point| a.scaled(by, false));
    1425 box_div(BOX, POINT) -> BOX = f!(|a: Shape, by: Point| a.scaled(by, true));
    1426 path_contain_pt(PATH, POINT) -> BOOL = f!(|a: Shape, b: Shape| a.contains(&b));
    1428 poly_contain_pt(POLYGON, POINT) -> BOOL = f!(|a: Shape, b: Shape| a.contains(&b));
    1429 pt_contained_poly(POINT, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    1435 path_add(PATH, PATH) -> PATH = f!(|a: Shape, b: Shape| joined(a, b));
    1436 path_add_pt(PATH, POINT) -> PATH = f!(|a: Shape, by: Point| moved(a, by, add));
    1437 path_sub_pt(PATH, POINT) -> PATH = f!(|a: Shape, by: Point| moved(a, by, subtract));
    1438 path_mul_pt(PATH, POINT) -> PATH = f!(|a: Shape, by: Point| a.scaled(by, false));
    1439 path_div_pt(PATH, POINT) -> PATH = f!(|a: Shape, by: Point| a.scaled(by, true));
    1441 point_add(POINT, POINT) -> POINT = f!(|a: Shape, by: Point| moved(a, by, add));
    1442 point_sub(POINT, POINT) -> POINT = f!(|a: Shape, by: Point| moved(a, by, subtract));
    1443 point_mul(POINT, POINT) -> POINT = f!(|a: Shape, by: Point| a.scaled(by, false));
    1444 point_div(POINT, POINT) -> POINT = f!(|a: Shape, by: Point| a.scaled(by, true));
    1452 circle_same(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| a.is_same(&b));
    1453 circle_contain(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| a.contains(&b));
    1454 circle_left(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, right, below, &b, left));
    1455 circle_overleft(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, right, at_most, &b, right));
    1456 circle_overright(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, left, at_least, &b, left));
    1457 circle_right(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, left, above, &b, right));
    1458 circle_contained(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    1459 circle_overlap(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    1460 circle_below(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, top, below, &b, bottom));
    1461 circle_above(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, bottom, above, &b, top));
    1462 circle_eq(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, near));
    1463 circle_ne(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, different));
    1464 circle_lt(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, below));
    1465 circle_gt(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, above));
    1466 circle_le(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, at_most));
    1467 circle_ge(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_area(&a, &b, at_least));
    1471 circle_distance(CIRCLE, CIRCLE) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    1476 dist_pc(POINT, CIRCLE) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    1477 circle_contain_pt(CIRCLE, POINT) -> BOOL = f!(|a: Shape, b: Shape| a.contains(&b));
    1478 pt_contained_circle(POINT, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| b.contains(&a));
    1482 lseg_ne(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| a.is_same(&b).map(|same| !same));
    1483 lseg_lt(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| by_length(&a, &b, below));
    1484 lseg_le(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| by_length(&a, &b, at_most));
    1485 lseg_gt(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| by_length(&a, &b, above));
    1486 lseg_ge(LSEG, LSEG) -> BOOL = f!(|a: Shape, b: Shape| by_length(&a, &b, at_least));
    1488 close_ls(LINE, LSEG) -> POINT = f!(|a: Shape, b: Shape| closest(&a, &b));
    1489 close_lseg(LSEG, LSEG) -> POINT = f!(|a: Shape, b: Shape| closest(&a, &b));
    1492 line_eq(LINE, LINE) -> BOOL = f!(|a: Shape, b: Shape| a.is_same(&b));
    1494 line_interpt(LINE, LINE) -> POINT = f!(|a: Shape, b: Shape| common_point(&a, &b));
    1495 line_intersect(LINE, LINE) -> BOOL = f!(|a: Shape, b: Shape| a.meets(&b));
    1496 line_parallel(LINE, LINE) -> BOOL = f!(|a: Shape, b: Shape| are_parallel(&a, &b));
    1497 line_perp(LINE, LINE) -> BOOL = f!(|a: Shape, b: Shape| are_perpendicular(&a, &b));
    1498 line_vertical(LINE) -> BOOL = f!(|a: Shape| is_vertical(&a));
    1499 line_horizontal(LINE) -> BOOL = f!(|a: Shape| is_horizontal(&a));
    2562 box_below(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, top, below, &b, bottom));
    2563 box_overbelow(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, top, at_most, &b, top));
    2564 box_overabove(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, bottom, at_least, &b, bottom));
    2565 box_above(BOX, BOX) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, bottom, above, &b, top));
    2566 poly_below(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, top, |a, b| a < b, &b, bottom));
    2567 poly_overbelow(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, top, |a, b| a <= b, &b, top));
    2568 poly_overabove(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, bottom, |a, b| a >= b, &b, bottom));
    2569 poly_above(POLYGON, POLYGON) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, bottom, |a, b| a > b, &b, top));
    2587 circle_overbelow(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, top, at_most, &b, top));
    2588 circle_overabove(CIRCLE, CIRCLE) -> BOOL = f!(|a: Shape, b: Shape| by_sides(&a, bottom, at_least, &b, bottom));
    3275 dist_ppoly(POINT, POLYGON) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    3290 dist_cpoint(CIRCLE, POINT) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
    3292 dist_polyp(POLYGON, POINT) -> FLOAT8 = f!(|a: Shape, b: Shape| a.distance(&b));
}
