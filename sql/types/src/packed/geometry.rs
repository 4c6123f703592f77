//! Representation, input and output of the geometric types.

use std::fmt::Write as _;

use crate::error::{SqlError, SqlState};
use crate::guard;
use crate::io::float;
use crate::io::invalid_syntax;
use crate::ty::TypeId;

use super::plane::{line_at, slope};

/// A point in the plane.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Point {
    /// The horizontal coordinate.
    pub x: f64,
    /// The vertical coordinate.
    pub y: f64,
}

/// Any value of a geometric type.
#[derive(Clone, PartialEq, Debug)]
pub enum Shape {
    /// `(x,y)`
    Point(Point),
    /// `[(x,y),(x,y)]`
    Lseg([Point; 2]),
    /// `(x,y),(x,y)`: the upper right and lower left corners.
    Box([Point; 2]),
    /// `{A,B,C}`: Ax + By + C = 0
    Line([f64; 3]),
    /// `<(x,y),r>`
    Circle(Point, f64),
    /// `((x,y),...)`, or `[(x,y),...]` when it is open.
    Path {
        /// Whether the last point connects to the first.
        closed: bool,
        /// The vertices, of which there is at least one.
        points: Vec<Point>,
    },
    /// `((x,y),...)`
    Polygon(Vec<Point>),
}

fn put(numbers: impl IntoIterator<Item = f64>, out: &mut Vec<u8>) {
    numbers.into_iter().for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
}

fn coordinates(points: &[Point]) -> impl Iterator<Item = f64> + '_ {
    points.iter().flat_map(|point| [point.x, point.y])
}

impl Shape {
    /// Returns the type of this shape.
    pub fn ty(&self) -> TypeId {
        match self {
            Self::Point(_) => TypeId::POINT,
            Self::Lseg(_) => TypeId::LSEG,
            Self::Box(_) => TypeId::BOX,
            Self::Line(_) => TypeId::LINE,
            Self::Circle(..) => TypeId::CIRCLE,
            Self::Path { .. } => TypeId::PATH,
            Self::Polygon(_) => TypeId::POLYGON,
        }
    }

    /// Creates a box from any two opposite corners.
    pub fn of_corners(a: Point, b: Point) -> Self {
        let low = Point { x: least(a.x, b.x), y: least(a.y, b.y) };
        Self::Box([Point { x: greatest(a.x, b.x), y: greatest(a.y, b.y) }, low])
    }

    /// Encodes the shape as the bytes of a packed datum.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Point(point) => put([point.x, point.y], &mut out),
            Self::Lseg(points) | Self::Box(points) => put(coordinates(points), &mut out),
            Self::Line(numbers) => put(*numbers, &mut out),
            Self::Circle(center, radius) => put([center.x, center.y, *radius], &mut out),
            Self::Path { closed, points } => {
                out.push(u8::from(*closed));
                put(coordinates(points), &mut out);
            }
            Self::Polygon(points) => put(coordinates(points), &mut out),
        }
        out
    }

    /// Decodes a packed datum. Returns `None` for invalid bytes.
    pub fn from_bytes(ty: TypeId, bytes: &[u8]) -> Option<Self> {
        let (closed, bytes) = match ty {
            TypeId::PATH => (*bytes.first()? == 1, &bytes[1..]),
            _ => (true, bytes),
        };
        let numbers: Vec<f64> =
            bytes.chunks_exact(8).map(|number| f64::from_be_bytes(number.try_into().unwrap_or_default())).collect();
        if numbers.len() * 8 != bytes.len() {
            return None;
        }
        let points = || numbers.chunks_exact(2).map(|pair| Point { x: pair[0], y: pair[1] }).collect::<Vec<_>>();
        Some(match (ty, &*numbers) {
            (TypeId::POINT, &[x, y]) => Self::Point(Point { x, y }),
            (TypeId::LSEG, [_, _, _, _]) => Self::Lseg(points().try_into().ok()?),
            (TypeId::BOX, [_, _, _, _]) => Self::Box(points().try_into().ok()?),
            (TypeId::LINE, &[a, b, c]) => Self::Line([a, b, c]),
            (TypeId::CIRCLE, &[x, y, radius]) => Self::Circle(Point { x, y }, radius),
            (TypeId::PATH, [_, _, ..]) if numbers.len().is_multiple_of(2) => Self::Path { closed, points: points() },
            (TypeId::POLYGON, [_, _, ..]) if numbers.len().is_multiple_of(2) => Self::Polygon(points()),
            _ => return None,
        })
    }
}

pub(super) fn is_valid(ty: TypeId, bytes: &[u8]) -> bool {
    Shape::from_bytes(ty, bytes).is_some()
}

/// A cursor over the unparsed text.
struct Reader<'a>(&'a str);

impl Reader<'_> {
    fn skip_blanks(&mut self) {
        self.0 = self.0.trim_start_matches(|c: char| c.is_ascii_whitespace());
    }

    fn eat(&mut self, c: char) -> bool {
        self.skip_blanks();
        let rest = self.0.strip_prefix(c);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn next_is(&mut self, c: char) -> bool {
        self.skip_blanks();
        self.0.starts_with(c)
    }

    fn number(&mut self) -> Option<f64> {
        self.skip_blanks();
        let end = self.0.find(|c: char| !(c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.')));
        let (number, rest) = self.0.split_at(end.unwrap_or(self.0.len()));
        self.0 = rest;
        float::float8(number).ok()
    }

    /// `(x,y)` or `x,y`
    fn point(&mut self) -> Option<Point> {
        let enclosed = self.eat('(');
        let x = self.number()?;
        let y = self.eat(',').then(|| self.number())??;
        (!enclosed || self.eat(')')).then_some(Point { x, y })
    }

    /// Parses a list of points with optional delimiters, and also returns whether they were square brackets. If `count`
    /// is known, the commas between points are optional.
    fn points(&mut self, may_be_open: bool, count: Option<usize>) -> Option<(Vec<Point>, bool)> {
        let open = may_be_open && self.eat('[');
        let mut enclosed = open;
        if !open && self.next_is('(') {
            // The first parenthesis encloses the whole shape if another one follows directly, or if it is the only one.
            let mut ahead = Reader(&self.0[1..]);
            if ahead.next_is('(') || !self.0[1..].contains('(') {
                enclosed = self.eat('(');
            }
        }
        let mut points = vec![self.point()?];
        loop {
            let comma = self.eat(',');
            if !count.map_or(comma, |count| points.len() < count) {
                break;
            }
            guard::work(50);
            points.push(self.point()?);
        }
        let closed = !enclosed || self.eat(if open { ']' } else { ')' });
        (closed && self.is_done()).then_some((points, open))
    }

    /// Parses `A,B,C}`, which must end the text.
    fn line(&mut self) -> Option<[f64; 3]> {
        let a = self.number()?;
        let b = self.eat(',').then(|| self.number())??;
        let c = self.eat(',').then(|| self.number())??;
        (self.eat('}') && self.is_done()).then_some([a, b, c])
    }

    fn is_done(&mut self) -> bool {
        self.skip_blanks();
        self.0.is_empty()
    }
}

fn two(points: Vec<Point>) -> Option<[Point; 2]> {
    points.try_into().ok()
}

/// Parses a shape into its packed bytes.
pub(super) fn parse(ty: TypeId, text: &str) -> Result<Vec<u8>, SqlError> {
    let refuse = || {
        let numbers = text.split(|c: char| c.is_ascii_whitespace() || "()[]<>{},".contains(c));
        let errors = numbers.filter_map(|number| float::float8(number).err());
        errors
            .into_iter()
            .find(|error| error.state() == SqlState::NUMERIC_VALUE_OUT_OF_RANGE)
            .unwrap_or_else(|| invalid_syntax(&ty.sql_name(), text))
    };
    let mut reader = Reader(text);
    let shape = match ty {
        TypeId::POINT => reader.point().filter(|_| reader.is_done()).map(Shape::Point),
        TypeId::LSEG => reader.points(true, Some(2)).and_then(|(points, _)| two(points)).map(Shape::Lseg),
        TypeId::BOX => {
            reader.points(false, Some(2)).and_then(|(points, _)| two(points)).map(|[a, b]| Shape::of_corners(a, b))
        }
        TypeId::PATH => reader.points(true, None).map(|(points, open)| Shape::Path { closed: !open, points }),
        TypeId::POLYGON => reader.points(false, None).map(|(points, _)| Shape::Polygon(points)),
        TypeId::LINE => return parse_line(text).map(|line| Shape::Line(line).to_bytes()),
        _ => parse_circle(&mut reader),
    };
    shape.map(|shape| shape.to_bytes()).ok_or_else(refuse)
}

/// Parses a line given as `{A,B,C}` or as two points.
fn parse_line(text: &str) -> Result<[f64; 3], SqlError> {
    let refuse = |what: &str| {
        Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("invalid line specification: {what}")))
    };
    let mut reader = Reader(text);
    if reader.eat('{') {
        return match reader.line() {
            Some([a, b, _]) if a.abs() <= EPSILON && b.abs() <= EPSILON => refuse("A and B cannot both be zero"),
            Some(line) => Ok(line),
            None => Err(invalid_syntax("line", text)),
        };
    }
    match reader.points(true, Some(2)).and_then(|(points, _)| two(points)) {
        Some([a, b]) if same(a, b) => refuse("must be two distinct points"),
        Some([a, b]) => line_at(a, slope(a, b)?),
        None => Err(invalid_syntax("line", text)),
    }
}

/// `<(x,y),r>`, `((x,y),r)`, `(x,y),r`, `x,y,r`
fn parse_circle(reader: &mut Reader<'_>) -> Option<Shape> {
    let close = match () {
        () if reader.eat('<') => Some('>'),
        () if reader.next_is('(') && Reader(&reader.0[1..]).next_is('(') => reader.eat('(').then_some(')'),
        () => None,
    };
    let center = reader.point()?;
    let radius = reader.eat(',').then(|| reader.number())?.filter(|radius| radius.is_nan() || *radius >= 0.0)?;
    let closed = close.is_none_or(|close| reader.eat(close));
    (closed && reader.is_done()).then_some(Shape::Circle(center, radius))
}

/// Formats a shape. Returns `None` for invalid bytes.
pub(super) fn show(ty: TypeId, bytes: &[u8], digits: i32) -> Option<String> {
    let number = |value: f64| {
        let mut out = Vec::new();
        float::print8(value, digits, &mut out);
        String::from_utf8(out).unwrap_or_default()
    };
    let point = |point: &Point| format!("({},{})", number(point.x), number(point.y));
    let list = |points: &[Point]| {
        let mut text = String::new();
        for (at, one) in points.iter().enumerate() {
            write!(text, "{}{}", if at == 0 { "" } else { "," }, point(one)).expect("writing to memory cannot fail");
        }
        text
    };
    Some(match Shape::from_bytes(ty, bytes)? {
        Shape::Point(only) => point(&only),
        Shape::Lseg(points) => format!("[{}]", list(&points)),
        Shape::Box(points) => list(&points),
        Shape::Line([a, b, c]) => format!("{{{},{},{}}}", number(a), number(b), number(c)),
        Shape::Circle(center, radius) => format!("<{},{}>", point(&center), number(radius)),
        Shape::Path { closed: false, points } => format!("[{}]", list(&points)),
        Shape::Path { points, .. } | Shape::Polygon(points) => format!("({})", list(&points)),
    })
}

/// Appends the binary form of a path or polygon, which includes the number of points.
pub(super) fn send(ty: TypeId, bytes: &[u8], out: &mut Vec<u8>) {
    let (flag, points) = bytes.split_at(usize::from(ty == TypeId::PATH));
    out.extend_from_slice(flag);
    out.extend_from_slice(&((points.len() / 16) as i32).to_be_bytes());
    out.extend_from_slice(points);
}

/// Decodes the binary form. Returns `None` if it is invalid for the type.
pub(super) fn receive(ty: TypeId, bytes: &[u8]) -> Result<Option<Vec<u8>>, SqlError> {
    let packed = match ty {
        TypeId::PATH | TypeId::POLYGON => {
            let flags = usize::from(ty == TypeId::PATH);
            let (Some(flag), Some(points)) = (bytes.get(..flags), bytes.get(flags + 4..)) else { return Ok(None) };
            let count = bytes[flags..flags + 4].iter().fold(0usize, |sum, byte| sum << 8 | usize::from(*byte));
            if count == 0 || count.checked_mul(16) != Some(points.len()) {
                let message = format!("invalid number of points in external \"{}\" value", ty.sql_name());
                return Err(SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message));
            }
            [flag, points].concat()
        }
        _ => bytes.to_vec(),
    };
    Ok(match Shape::from_bytes(ty, &packed) {
        Some(Shape::Box([a, b])) => Some(Shape::of_corners(a, b).to_bytes()),
        Some(Shape::Circle(_, radius)) if radius < 0.0 => {
            return Err(SqlError::new(
                SqlState::INVALID_BINARY_REPRESENTATION,
                "invalid radius in external \"circle\" value",
            ));
        }
        shape => shape.map(|_| packed),
    })
}

/// Coordinates closer than this are equal, as in PostgreSQL.
pub const EPSILON: f64 = 1.0e-6;

/// Returns whether two points are equal within [`EPSILON`]. NaN equals itself.
pub fn same(a: Point, b: Point) -> bool {
    if [a.x, a.y, b.x, b.y].iter().any(|number| number.is_nan()) {
        let equal = |a: f64, b: f64| a == b || a.is_nan() && b.is_nan();
        return equal(a.x, b.x) && equal(a.y, b.y);
    }
    near(a.x, b.x) && near(a.y, b.y)
}

/// Returns whether two coordinates are equal within [`EPSILON`].
pub fn near(a: f64, b: f64) -> bool {
    a == b || (a - b).abs() <= EPSILON
}

/// Returns whether a > b, treating NaN as greater than every other value.
pub(crate) fn greater(a: f64, b: f64) -> bool {
    !b.is_nan() && (a.is_nan() || a > b)
}

pub(crate) fn greatest(a: f64, b: f64) -> f64 {
    if greater(a, b) { a } else { b }
}

pub(crate) fn least(a: f64, b: f64) -> f64 {
    if greater(b, a) { a } else { b }
}

/// A bounding box, on which the positional operators (left of, above and so on) are defined.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Lower left corner.
    pub low: Point,
    /// Upper right corner.
    pub high: Point,
}

impl Shape {
    /// Returns the shape's vertices. Lines and circles have none.
    pub fn corners(&self) -> Vec<Point> {
        match self {
            Self::Point(point) => vec![*point],
            Self::Lseg(points) => points.to_vec(),
            Self::Box([high, low]) => {
                vec![*low, Point { x: low.x, y: high.y }, *high, Point { x: high.x, y: low.y }]
            }
            Self::Path { points, .. } | Self::Polygon(points) => points.clone(),
            Self::Line(_) | Self::Circle(..) => Vec::new(),
        }
    }
}
