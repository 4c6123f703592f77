//! The variables of the blocks that are running.

use cairn_sql_binder::Variables;
use cairn_sql_parser::plpgsql::Target;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

/// A variable.
#[derive(Clone, Debug)]
pub(crate) struct Variable {
    pub(crate) name: String,
    pub(crate) value: Value,
    pub(crate) constant: bool,
    pub(crate) not_null: bool,
    /// The variable's domain, if any. Assigned values are cast to it, which checks them.
    pub(crate) domain: Option<String>,
}

/// What a variable holds.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Plain(Type, Datum),
    Row(Row),
}

/// The names, types and values of a row's columns.
type Fields = Vec<(String, Type, Datum)>;

/// The value of a record variable.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// The type of the whole row.
    ty: TypeId,
    /// A variable of type RECORD has no fields until it is assigned.
    pub(crate) fields: Fields,
    /// The row itself is NULL, which differs from a row of NULLs. Its fields can still be read, and are NULL.
    is_null: bool,
    /// The variable was declared as RECORD, so it takes the type of each row that is assigned to it.
    is_generic: bool,
}

impl Row {
    /// Stores a row of a query's result.
    pub(crate) fn set_fields(&mut self, fields: Fields) {
        (self.fields, self.is_null) = (fields, false);
        if self.is_generic {
            self.ty = TypeId::RECORD;
        }
    }

    /// Stores NULL, or a composite value of the row's own type. Returns `false` for any other value.
    pub(crate) fn set_value(&mut self, ty: TypeId, value: &Datum) -> bool {
        match value {
            Datum::Null => self.fields.iter_mut().for_each(|(.., value)| *value = Datum::Null),
            Datum::Record(record) if ty == self.ty && ty != TypeId::RECORD => {
                self.fields.iter_mut().zip(record.iter()).for_each(|((.., value), new)| *value = new.clone());
            }
            _ => return false,
        }
        self.is_null = value.is_null();
        true
    }
}

impl Value {
    /// A row of this type.
    pub(crate) fn row(ty: TypeId, fields: Fields) -> Self {
        Self::Row(Row { ty, fields, is_null: false, is_generic: ty == TypeId::RECORD })
    }

    /// NULL of a row type with these columns.
    pub(crate) fn null_row(ty: TypeId, columns: impl IntoIterator<Item = (String, Type)>) -> Self {
        let fields = columns.into_iter().map(|(name, ty)| (name, ty, Datum::Null)).collect();
        Self::Row(Row { ty, fields, is_null: true, is_generic: ty == TypeId::RECORD })
    }

    /// Returns whether the value is NULL. A row of NULLs is not.
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Plain(_, Datum::Null) | Self::Row(Row { is_null: true, .. }))
    }

    /// Converts the value to a single datum.
    pub(crate) fn into_datum(self) -> Datum {
        match self {
            Self::Plain(_, value) => value,
            Self::Row(Row { is_null: true, .. }) => Datum::Null,
            Self::Row(Row { fields, .. }) => {
                let types: Vec<TypeId> = fields.iter().map(|(_, ty, _)| ty.id).collect();
                Datum::record(types, fields.into_iter().map(|(.., value)| value).collect())
            }
        }
    }
}

impl Variable {
    pub(crate) fn plain(name: &str, ty: TypeId, value: Datum) -> Self {
        Self::new(name, Value::Plain(ty.into(), value))
    }

    pub(crate) fn new(name: &str, value: Value) -> Self {
        Self { name: name.to_owned(), value, constant: false, not_null: false, domain: None }
    }
}

/// Variables, innermost block last.
#[derive(Debug)]
pub(crate) struct Scope(Vec<Variable>);

impl Default for Scope {
    /// Creates a scope that contains only FOUND.
    fn default() -> Self {
        Self(vec![Variable::plain("found", TypeId::BOOL, Datum::Bool(false))])
    }
}

impl Scope {
    pub(crate) fn declare(&mut self, variable: Variable) {
        self.0.push(variable);
    }

    /// Returns the number of variables, which `leave` restores at the end of a block.
    pub(crate) fn mark(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn leave(&mut self, mark: usize) {
        self.0.truncate(mark);
    }

    pub(crate) fn set_found(&mut self, found: bool) {
        self.0[0].value = Value::Plain(TypeId::BOOL.into(), Datum::Bool(found));
    }

    /// Returns whether the text may refer to a variable, by a substring search.
    pub(crate) fn may_be_referenced(&self, text: &str) -> bool {
        let text = text.to_lowercase();
        self.0.iter().any(|variable| text.contains(&variable.name.to_lowercase()))
    }

    /// Returns all variables and record fields that a statement can refer to.
    pub(crate) fn visible_variables(&self) -> Variables {
        let mut known = Vec::new();
        for variable in &self.0 {
            match &variable.value {
                Value::Plain(ty, _) => known.push((vec![variable.name.clone()], *ty)),
                Value::Row(Row { ty: whole, fields, .. }) => {
                    known.push((vec![variable.name.clone()], Type::plain(*whole)));
                    let field =
                        |(field, ty, _): &(String, Type, Datum)| (vec![variable.name.clone(), field.clone()], *ty);
                    known.extend(fields.iter().map(field));
                }
            }
        }
        Variables::new(known)
    }

    /// Returns the values at these positions in [`Self::visible_variables`].
    pub(crate) fn values(&self, places: &[usize]) -> Vec<Datum> {
        places.iter().map(|place| self.value(*place)).collect()
    }

    fn value(&self, mut place: usize) -> Datum {
        for variable in &self.0 {
            match &variable.value {
                Value::Plain(_, value) if place == 0 => return value.clone(),
                Value::Plain(..) => place -= 1,
                row @ Value::Row(..) if place == 0 => return row.clone().into_datum(),
                Value::Row(row) if place <= row.fields.len() => return row.fields[place - 1].2.clone(),
                Value::Row(row) => place -= row.fields.len() + 1,
            }
        }
        Datum::Null
    }

    /// Returns the record's value if the text is exactly the name of a record variable.
    pub(crate) fn record(&self, text: &str) -> Option<Value> {
        let name = text.trim().to_lowercase();
        let found = self.0.iter().rev().find(|variable| variable.name == name)?;
        matches!(found.value, Value::Row(..)).then(|| found.value.clone())
    }

    /// Runs `record := record`. A variable with a declared row type retains that type.
    pub(crate) fn assign_record(&mut self, name: &str, from: Value) -> Result<(), SqlError> {
        let variable = self.find(name)?;
        match (&mut variable.value, from) {
            (Value::Row(row), Value::Row(new)) if row.is_generic => *row = Row { is_generic: true, ..new },
            (Value::Row(row), Value::Row(new))
                if row.fields.iter().map(|(_, ty, _)| ty.id).eq(new.fields.iter().map(|(_, ty, _)| ty.id)) =>
            {
                row.is_null = new.is_null;
                row.fields.iter_mut().zip(new.fields).for_each(|((.., value), (.., new))| *value = new);
            }
            (Value::Row(..), _) => return Err(SqlError::unsupported("assignment of a row of another type")),
            (Value::Plain(..), _) => return Err(SqlError::unsupported("assignment of a record to a plain variable")),
        }
        Ok(())
    }

    /// Finds a variable by name, or fails with 42601.
    pub(crate) fn find(&mut self, name: &str) -> Result<&mut Variable, SqlError> {
        let found = self.0.iter_mut().rev().find(|variable| variable.name == name);
        found.ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, format!("\"{name}\" is not a known variable")))
    }

    /// The target of an assignment: a variable or a record's field. A NULL record becomes a row of NULLs.
    pub(crate) fn target_slot(&mut self, target: &Target) -> Result<(Type, &mut Datum), SqlError> {
        let (name, field) = match target.as_slice() {
            [name] => (name, None),
            [name, field] => (name, Some(field)),
            _ => return Err(SqlError::unsupported("an assignment target with more than two name parts")),
        };
        match (&mut self.find(name)?.value, field) {
            (Value::Plain(ty, value), None) => Ok((*ty, value)),
            (Value::Row(row), Some(field)) => {
                row.is_null = false;
                let found = row.fields.iter_mut().find(|(field_name, ..)| field_name == field);
                let message = || format!("record \"{name}\" has no field \"{field}\"");
                let found = found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, message()))?;
                Ok((found.1, &mut found.2))
            }
            (Value::Row(..), None) => Err(SqlError::unsupported("assignment of this value to a whole record")),
            (Value::Plain(..), Some(_)) => Err(SqlError::unsupported("assignment to a field of a non-record variable")),
        }
    }
}
