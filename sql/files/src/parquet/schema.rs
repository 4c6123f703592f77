//! The mapping from Parquet types to PostgreSQL types.

use cairn_sql_parser::Notice;
use cairn_sql_types::numeric::numeric_modifier;
use cairn_sql_types::{Type, TypeId};
use parquet::basic::{ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::schema::types::{SchemaDescriptor, Type as Node};

use crate::column_names::identifiers;

/// A top-level column of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FileColumn {
    pub(super) name: String,
    pub(super) ty: Type,
    pub(super) shape: Shape,
}

/// The storage structure of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shape {
    /// One value per row: the index of the leaf column, and its type.
    Plain(usize, Leaf),
    /// A list per row: the index and type of the leaf column, and the definition level of an empty list.
    List(usize, Leaf, i16),
    /// An unsupported type, described for error messages: a structure, a map or a nested list.
    Nested(&'static str),
}

/// The logical type of a leaf column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Leaf {
    /// Parquet's null type.
    Null,
    /// This and the following numeric types need only their physical representation.
    Bool,
    Int2,
    Int4,
    Int8,
    Unsigned4,
    Unsigned8,
    Float4,
    Float8,
    Float2,
    /// A decimal with this scale.
    Decimal(u16),
    Date,
    Time(Unit),
    /// A timestamp, and whether it is adjusted to UTC.
    Timestamp(Unit, bool),
    Text,
    Json,
    Bytea,
    Uuid,
    Interval,
    /// Arrow's duration: a count of this unit.
    Duration(Unit),
    /// Arrow's 64-bit date: milliseconds since 1970.
    DateMillis,
}

/// The unit of a time, timestamp or duration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unit {
    Second,
    Milli,
    Micro,
    Nano,
}

/// Returns the columns of a file.
pub(super) fn columns(schema: &SchemaDescriptor, notices: &mut Vec<Notice>) -> Vec<FileColumn> {
    let mut leaf = 0;
    let column = |node: &std::sync::Arc<Node>| {
        let first = leaf;
        leaf += leaves(node);
        let shape = shape(node, first);
        FileColumn { name: node.name().to_owned(), ty: column_type(shape, node), shape }
    };
    let mut columns: Vec<FileColumn> = schema.root_schema().get_fields().iter().map(column).collect();
    let (names, truncated) = identifiers(columns.iter().map(|column| column.name.as_str()));
    notices.extend(truncated);
    for (column, name) in columns.iter_mut().zip(names) {
        column.name = name;
    }
    columns
}

/// Returns the SQL type of a top-level field.
pub(super) fn column_type(shape: Shape, node: &Node) -> Type {
    match shape {
        Shape::Plain(_, leaf) => leaf_type(leaf, node),
        Shape::List(_, leaf, _) => Type::plain(leaf_type(leaf, node).id.array().unwrap_or(TypeId::TEXT)),
        Shape::Nested(_) => Type::plain(TypeId::JSONB),
    }
}

fn leaves(node: &Node) -> usize {
    if node.is_primitive() { 1 } else { node.get_fields().iter().map(|field| leaves(field)).sum() }
}

fn is_repeated(node: &Node) -> bool {
    let about = node.get_basic_info();
    about.has_repetition() && about.repetition() == Repetition::REPEATED
}

fn shape(node: &Node, first: usize) -> Shape {
    if node.is_primitive() {
        let leaf = leaf(node);
        return if is_repeated(node) { Shape::List(first, leaf, 0) } else { Shape::Plain(first, leaf) };
    }
    let about = node.get_basic_info();
    let is_list =
        matches!(about.logical_type_ref(), Some(LogicalType::List)) || about.converted_type() == ConvertedType::LIST;
    let is_map = matches!(about.logical_type_ref(), Some(LogicalType::Map))
        || matches!(about.converted_type(), ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE);
    let [repeated] = node.get_fields() else { return Shape::Nested("a structure") };
    if is_map {
        return Shape::Nested("a map");
    }
    if !is_list || !is_repeated(repeated) || is_repeated(node) {
        return Shape::Nested("a structure");
    }
    // Old writers have no group between the list and its elements.
    let element = match repeated.is_primitive() {
        true => repeated,
        false => match repeated.get_fields() {
            [element] if element.is_primitive() && !is_repeated(element) => element,
            _ => return Shape::Nested("a list of lists or structures"),
        },
    };
    Shape::List(first, leaf(element), i16::from(node.is_optional()))
}

fn leaf(node: &Node) -> Leaf {
    let about = node.get_basic_info();
    let physical = node.get_physical_type();
    let plain = match physical {
        Physical::BOOLEAN => Leaf::Bool,
        Physical::INT32 => Leaf::Int4,
        Physical::INT64 => Leaf::Int8,
        Physical::INT96 => Leaf::Timestamp(Unit::Nano, false),
        Physical::FLOAT => Leaf::Float4,
        Physical::DOUBLE => Leaf::Float8,
        Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Leaf::Bytea,
    };
    let unit = |unit: &TimeUnit| match unit {
        TimeUnit::MILLIS => Unit::Milli,
        TimeUnit::MICROS => Unit::Micro,
        TimeUnit::NANOS => Unit::Nano,
    };
    if let Some(logical) = about.logical_type_ref() {
        return match logical {
            LogicalType::Unknown => Leaf::Null,
            LogicalType::String | LogicalType::Enum => Leaf::Text,
            LogicalType::Json => Leaf::Json,
            LogicalType::Uuid => Leaf::Uuid,
            LogicalType::Float16 => Leaf::Float2,
            LogicalType::Date => Leaf::Date,
            LogicalType::Time(time) => Leaf::Time(unit(&time.unit)),
            LogicalType::Timestamp(time) => Leaf::Timestamp(unit(&time.unit), time.is_adjusted_to_u_t_c),
            LogicalType::Decimal(decimal) => Leaf::Decimal(u16::try_from(decimal.scale).unwrap_or(0)),
            LogicalType::Integer(int) => integer(int.bit_width, int.is_signed),
            _ => plain,
        };
    }
    match about.converted_type() {
        ConvertedType::UTF8 | ConvertedType::ENUM => Leaf::Text,
        ConvertedType::JSON => Leaf::Json,
        ConvertedType::DECIMAL => Leaf::Decimal(u16::try_from(node.get_scale()).unwrap_or(0)),
        ConvertedType::DATE => Leaf::Date,
        ConvertedType::TIME_MILLIS => Leaf::Time(Unit::Milli),
        ConvertedType::TIME_MICROS => Leaf::Time(Unit::Micro),
        // The legacy timestamp types are always adjusted to UTC.
        ConvertedType::TIMESTAMP_MILLIS => Leaf::Timestamp(Unit::Milli, true),
        ConvertedType::TIMESTAMP_MICROS => Leaf::Timestamp(Unit::Micro, true),
        ConvertedType::UINT_8 => integer(8, false),
        ConvertedType::UINT_16 => integer(16, false),
        ConvertedType::UINT_32 => integer(32, false),
        ConvertedType::UINT_64 => integer(64, false),
        ConvertedType::INT_8 => integer(8, true),
        ConvertedType::INT_16 => integer(16, true),
        ConvertedType::INTERVAL => Leaf::Interval,
        _ => plain,
    }
}

/// Returns the narrowest type that can represent all values.
fn integer(bits: i8, signed: bool) -> Leaf {
    match (bits, signed) {
        (..=8, _) | (..=16, true) => Leaf::Int2,
        (..=16, false) | (..=32, true) => Leaf::Int4,
        (..=32, false) => Leaf::Unsigned4,
        (_, true) => Leaf::Int8,
        (_, false) => Leaf::Unsigned8,
    }
}

fn leaf_type(leaf: Leaf, node: &Node) -> Type {
    Type::plain(match leaf {
        Leaf::Null | Leaf::Text => TypeId::TEXT,
        Leaf::Bool => TypeId::BOOL,
        Leaf::Int2 => TypeId::INT2,
        Leaf::Int4 => TypeId::INT4,
        Leaf::Int8 | Leaf::Unsigned4 => TypeId::INT8,
        Leaf::Unsigned8 => TypeId::NUMERIC,
        Leaf::Float2 | Leaf::Float4 => TypeId::FLOAT4,
        Leaf::Float8 => TypeId::FLOAT8,
        Leaf::Decimal(scale) => {
            let precision = if node.is_primitive() { node.get_precision() } else { 0 };
            let modifier = numeric_modifier(precision, scale.into()).unwrap_or(-1);
            return Type::new(TypeId::NUMERIC, modifier);
        }
        Leaf::Date | Leaf::DateMillis => TypeId::DATE,
        Leaf::Time(_) => TypeId::TIME,
        Leaf::Timestamp(_, false) => TypeId::TIMESTAMP,
        Leaf::Timestamp(_, true) => TypeId::TIMESTAMPTZ,
        Leaf::Json => TypeId::JSON,
        Leaf::Bytea => TypeId::BYTEA,
        Leaf::Uuid => TypeId::UUID,
        Leaf::Interval | Leaf::Duration(_) => TypeId::INTERVAL,
    })
}
