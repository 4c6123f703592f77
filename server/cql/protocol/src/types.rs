//! CQL's data types.

use std::fmt;
use std::sync::Arc;

use crate::ast::{Name, TypeName};
use crate::error::Result;
use crate::frame::Writer;
use crate::invalid;
use crate::parser::quote;

/// The maximum of [`Type::weight`].
const WEIGHT_MAX: usize = 20_000;

#[derive(Clone, PartialEq, Debug)]
pub enum Type {
    Ascii,
    BigInt,
    Blob,
    Boolean,
    Counter,
    Date,
    Decimal,
    Double,
    Duration,
    Float,
    Inet,
    Int,
    SmallInt,
    Text,
    Time,
    Timestamp,
    TimeUuid,
    TinyInt,
    Uuid,
    VarInt,
    List(Arc<Type>),
    Set(Arc<Type>),
    Map(Arc<Type>, Arc<Type>),
    Tuple(Arc<[Type]>),
    User(Arc<UserType>),
}

#[derive(Clone, PartialEq, Debug)]
pub struct UserType {
    pub keyspace: String,
    pub name: String,
    pub field_names: Vec<String>,
    /// The keys of the fields in stored JSON, which do not change when a field is renamed.
    pub stored_names: Vec<String>,
    pub field_types: Vec<Type>,
}

/// The name and protocol ID of each native type. ID 0 is followed by a class name.
const NATIVE: [(Type, &str, u16); 21] = [
    (Type::Text, "text", 0x0D),
    (Type::Int, "int", 0x09),
    (Type::BigInt, "bigint", 0x02),
    (Type::Ascii, "ascii", 0x01),
    (Type::Blob, "blob", 0x03),
    (Type::Boolean, "boolean", 0x04),
    (Type::Counter, "counter", 0x05),
    (Type::Date, "date", 0x11),
    (Type::Decimal, "decimal", 0x06),
    (Type::Double, "double", 0x07),
    (Type::Duration, "duration", 0x00),
    (Type::Float, "float", 0x08),
    (Type::Inet, "inet", 0x10),
    (Type::SmallInt, "smallint", 0x13),
    (Type::Time, "time", 0x12),
    (Type::Timestamp, "timestamp", 0x0B),
    (Type::TimeUuid, "timeuuid", 0x0F),
    (Type::TinyInt, "tinyint", 0x14),
    (Type::Uuid, "uuid", 0x0C),
    (Type::VarInt, "varint", 0x0E),
    (Type::Text, "varchar", 0x0D),
];

impl Type {
    pub fn native(name: &str) -> Option<Self> {
        NATIVE.into_iter().find(|native| native.1 == name).map(|native| native.0)
    }

    fn native_name_and_id(&self) -> (&'static str, u16) {
        const TABLE: &[(Type, &str, u16)] = &NATIVE;
        TABLE.iter().find(|native| native.0 == *self).map(|native| (native.1, native.2)).expect("a native type")
    }

    /// Resolves a declared type. `user_type` looks up the names of user-defined types.
    pub fn resolve(name: &TypeName, user_type: &dyn Fn(&Name) -> Result<Type>) -> Result<Self> {
        let ty = Self::resolve_within(name, false, user_type)?;
        ty.check_size()?;
        Ok(ty)
    }

    fn resolve_within(name: &TypeName, is_frozen: bool, user_type: &dyn Fn(&Name) -> Result<Type>) -> Result<Self> {
        let part = |name: &TypeName, is_frozen: bool, is_key: bool| -> Result<Type> {
            let ty = Self::resolve_within(name, is_frozen, user_type)?;
            if ty == Self::Counter {
                invalid!("Counters are not allowed inside collections or tuples");
            } else if !is_frozen && name.is_multi_cell() {
                invalid!("Non-frozen collections and user types are not allowed inside collections: {ty}");
            } else if is_key && ty.contains(&|ty| *ty == Self::Duration) {
                invalid!("Durations are not allowed inside sets or as map keys");
            }
            Ok(ty)
        };
        Ok(match name {
            TypeName::Native(ty) => ty.clone(),
            TypeName::List(element) => Self::List(part(element, is_frozen, false)?.into()),
            TypeName::Set(element) => Self::Set(part(element, is_frozen, true)?.into()),
            TypeName::Map(key, value) => {
                Self::Map(part(key, is_frozen, true)?.into(), part(value, is_frozen, false)?.into())
            }
            TypeName::Tuple(fields) => {
                Self::Tuple(fields.iter().map(|field| part(field, true, false)).collect::<Result<_>>()?)
            }
            TypeName::User(name) => user_type(name)?,
            TypeName::Frozen(inner) if matches!(**inner, TypeName::Native(_)) => {
                invalid!("frozen<> is only allowed on collections, tuples, and user-defined types")
            }
            TypeName::Frozen(inner) => Self::resolve_within(inner, true, user_type)?,
        })
    }

    /// Refuses a type whose description or values would be too large or too deep to process.
    pub fn check_size(&self) -> Result<()> {
        if self.weight() > WEIGHT_MAX {
            invalid!("The type is too large or nested too deeply");
        }
        Ok(())
    }

    /// Counts the component types. Each level of nesting adds a half, which bounds the depth. A map's key counts more,
    /// because JSON escapes it again.
    fn weight(&self) -> usize {
        let parts = match self {
            Self::List(element) | Self::Set(element) => element.weight(),
            Self::Map(key, value) => 4 * key.weight() + value.weight(),
            _ => self.fields().iter().fold(0, |sum, field| if sum > WEIGHT_MAX { sum } else { sum + field.weight() }),
        };
        1 + parts + parts / 2
    }

    /// Returns whether this type or any of its components satisfies `test`.
    pub fn contains(&self, test: &dyn Fn(&Type) -> bool) -> bool {
        test(self)
            || match self {
                Self::List(element) | Self::Set(element) => element.contains(test),
                Self::Map(key, value) => key.contains(test) || value.contains(test),
                _ => self.fields().iter().any(|field| field.contains(test)),
            }
    }

    /// Returns the field types of a tuple or a user-defined type.
    pub fn fields(&self) -> &[Type] {
        match self {
            Self::Tuple(fields) => fields,
            Self::User(user) => &user.field_types,
            _ => &[],
        }
    }

    pub fn is_collection(&self) -> bool {
        matches!(self, Self::List(_) | Self::Set(_) | Self::Map(..))
    }

    pub fn is_native(&self) -> bool {
        !self.is_collection() && !matches!(self, Self::Tuple(_) | Self::User(_))
    }

    /// Returns the size of a fixed-width integer type.
    pub fn integer_bytes(&self) -> Option<usize> {
        match self {
            Self::TinyInt => Some(1),
            Self::SmallInt => Some(2),
            Self::Int => Some(4),
            Self::BigInt | Self::Counter => Some(8),
            _ => None,
        }
    }

    pub fn is_number(&self) -> bool {
        self.integer_bytes().is_some() || matches!(self, Self::Float | Self::Double | Self::Decimal | Self::VarInt)
    }

    /// Returns the name with `frozen<>` around it, unless the type is native.
    pub fn frozen_name(&self) -> String {
        if self.is_native() { self.to_string() } else { format!("frozen<{self}>") }
    }

    /// Appends the description of the type in result metadata.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::List(element) | Self::Set(element) => {
                out.put_short(if matches!(self, Self::List(_)) { 0x20 } else { 0x22 });
                element.encode(out);
            }
            Self::Map(key, value) => {
                out.put_short(0x21);
                key.encode(out);
                value.encode(out);
            }
            Self::User(user) => {
                out.put_short(0x30);
                out.put_string(&user.keyspace);
                out.put_string(&user.name);
                out.put_short(user.field_types.len() as u16);
                for (name, ty) in user.field_names.iter().zip(&user.field_types) {
                    out.put_string(name);
                    ty.encode(out);
                }
            }
            Self::Tuple(fields) => {
                out.put_short(0x31);
                out.put_short(fields.len() as u16);
                fields.iter().for_each(|field| field.encode(out));
            }
            native => {
                out.put_short(native.native_name_and_id().1);
                if *native == Self::Duration {
                    out.put_string("org.apache.cassandra.db.marshal.DurationType");
                }
            }
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::List(element) => write!(out, "list<{}>", element.frozen_name()),
            Self::Set(element) => write!(out, "set<{}>", element.frozen_name()),
            Self::Map(key, value) => write!(out, "map<{}, {}>", key.frozen_name(), value.frozen_name()),
            Self::Tuple(fields) => {
                write!(out, "tuple<{}>", fields.iter().map(Self::frozen_name).collect::<Vec<_>>().join(", "))
            }
            Self::User(user) => out.write_str(&quote(&user.name)),
            native => out.write_str(native.native_name_and_id().0),
        }
    }
}
