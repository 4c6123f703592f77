//! The types of PL/pgSQL variables, including the fields of rows.

use std::sync::Arc;

use cairn_sql_types::{Record, Type, TypeId};

use super::VariableId;
use crate::tree::OutputColumn;

/// The name and type of a row's field.
pub type Field = (Arc<str>, Type);

/// The shapes that dynamic variables had when an expression or statement was bound.
pub type Dependencies = Vec<(VariableId, Arc<Shape>)>;

/// A type and, for a row or an array of rows, the row's fields.
#[derive(Debug, PartialEq, Eq)]
pub struct Shape {
    /// The type. For a domain, this is the base type annotated with the domain.
    pub ty: Type,
    /// The fields. Empty for a `record` whose fields are unknown.
    pub fields: Vec<Field>,
    /// The type OID of each field.
    pub field_types: Arc<[TypeId]>,
}

impl Shape {
    /// Creates a shape.
    pub fn new(ty: Type, mut fields: Vec<Field>) -> Arc<Self> {
        // The modifier of a `record` may have a meaning only for the binder that chose it.
        fields.iter_mut().filter(|(_, ty)| ty.id == TypeId::RECORD).for_each(|(_, ty)| ty.modifier = -1);
        Arc::new(Self { ty, field_types: fields.iter().map(|(_, ty)| ty.id).collect(), fields })
    }

    /// Returns the shape of a result row.
    pub fn of_columns(columns: &[OutputColumn]) -> Arc<Self> {
        Self::new(TypeId::RECORD.into(), columns.iter().map(|column| (column.name.clone(), column.ty)).collect())
    }

    /// Returns the shape of an anonymous row, whose fields are named `f1`, `f2` and so on.
    pub fn of_types(types: impl Iterator<Item = Type>) -> Arc<Self> {
        Self::new(
            TypeId::RECORD.into(),
            types.enumerate().map(|(at, ty)| (format!("f{}", at + 1).into(), ty)).collect(),
        )
    }

    /// Returns the shape of a row value that has no declared type.
    pub fn of_record(record: &Record) -> Arc<Self> {
        let fields = record.types.iter().enumerate().map(|(at, ty)| (record.field_name(at), Type::plain(*ty)));
        Self::new(TypeId::RECORD.into(), fields.collect())
    }

    /// Returns the shape of an array of this shape.
    pub fn array(&self) -> Arc<Self> {
        Self::new(self.ty.id.array().unwrap_or(self.ty.id).into(), self.fields.clone())
    }

    /// Returns the shape of an array's elements, or of its slices if `slice` is positive. `None` if it is no array.
    pub fn item(self: &Arc<Self>, slice: usize) -> Option<Arc<Self>> {
        let element = Type::new(self.ty.id.element()?, self.ty.modifier);
        Some(if slice > 0 { self.clone() } else { Self::new(element, self.fields.clone()) })
    }

    /// Returns whether this is `record` with unknown fields.
    #[inline]
    pub fn is_unknown_record(&self) -> bool {
        self.ty.id == TypeId::RECORD && self.fields.is_empty()
    }

    /// Returns whether a variable declared with this shape takes the shape of each value that is assigned to it.
    #[inline]
    pub fn is_dynamic(&self) -> bool {
        self.ty.id == TypeId::ANY || self.is_unknown_record()
    }
}

/// The shapes of all variables of one call.
#[derive(Debug)]
pub struct Shapes<'a> {
    /// The declared shapes.
    pub declared: &'a [Arc<Shape>],
    /// The shapes of the dynamic variables that have been assigned.
    assigned: Vec<Option<Arc<Shape>>>,
}

impl<'a> Shapes<'a> {
    /// Creates the shapes of a call that has not assigned anything.
    pub fn new(declared: &'a [Arc<Shape>]) -> Self {
        Self { declared, assigned: Vec::new() }
    }

    /// Returns a variable's current shape.
    #[inline]
    pub fn get(&self, variable: VariableId) -> &Arc<Shape> {
        self.assigned.get(variable).and_then(Option::as_ref).unwrap_or(&self.declared[variable])
    }

    /// Changes the shape of a dynamic variable.
    #[inline]
    pub fn set(&mut self, variable: VariableId, shape: &Arc<Shape>) {
        if !Arc::ptr_eq(self.get(variable), shape) {
            self.assigned.resize(self.declared.len(), None);
            self.assigned[variable] = Some(shape.clone());
        }
    }

    /// Returns whether the variables still have these shapes.
    #[inline]
    pub fn satisfy(&self, dependencies: &Dependencies) -> bool {
        // `Arc` compares the addresses first.
        dependencies.iter().all(|(variable, shape)| self.get(*variable) == shape)
    }
}
