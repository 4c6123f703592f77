//! Lookup of user-defined types by OID and by name. Row types of tables and views are not stored, but derived from the
//! relation on demand.

use std::borrow::Cow;
use std::sync::Arc;

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::user::{Attribute, Form, Label, Labels, MARK, UserKind, UserType, with_names};
use cairn_sql_types::{Type, TypeId};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::schema::{Column, Oid, Relation, Table};
use crate::snapshot::Catalog;

/// All user-defined types of a catalog. Catalog versions share it until one of them changes a type.
#[derive(Clone, Debug, Default)]
pub(crate) struct UserTypes {
    pub(crate) by_object: FxHashMap<Oid, Arc<UserType>>,
    names: FxHashMap<(Oid, Arc<str>), Oid>,
}

/// Returns the OID under which the catalog stores a type.
fn object_of(ty: &UserType) -> Oid {
    Oid(ty.id.object().expect("a user's type belongs to an object"))
}

impl Catalog {
    /// Returns a user-defined type, or the row type of a table or view.
    pub fn user_type(&self, ty: TypeId) -> Option<Arc<UserType>> {
        let kind = ty.user_kind()?;
        let object = Oid(ty.object()?);
        match self.types.by_object.get(&object) {
            Some(found) => (found.id == ty).then(|| found.clone()),
            None if kind == UserKind::Composite => row_type(self, self.relation_by_oid(object)?).map(Arc::new),
            None => None,
        }
    }

    /// Returns all types created by CREATE TYPE and CREATE DOMAIN, in no particular order.
    pub fn user_types(&self) -> impl Iterator<Item = &Arc<UserType>> {
        self.types.by_object.values()
    }

    /// Makes newly added enum labels usable, after the transaction that added them has committed.
    pub fn commit_labels(&mut self) {
        let is_fresh = |ty: &&Arc<UserType>| ty.labels().is_some_and(|labels| labels.iter().any(|label| label.fresh));
        let changed: Vec<UserType> = self.user_types().filter(is_fresh).map(|ty| (**ty).clone()).collect();
        for mut ty in changed {
            if let Form::Enum(labels) = &mut ty.form {
                *labels = Labels::new(labels.iter().map(|label| Label { fresh: false, ..label.clone() }).collect());
            }
            self.add_type(Arc::new(ty));
        }
    }

    /// Returns whether a user-defined or extension type exists. Stored SQL refers to such types by OID.
    pub fn has_named_type(&self, ty: TypeId) -> bool {
        let element = ty.element().unwrap_or(ty);
        match element.extension() {
            Some(extension) => self.has_extension(Some(extension)),
            None => self.user_type(element).is_some(),
        }
    }

    /// Looks up a type that is not built in: a user-defined type, an extension type or a row type. `_name` denotes the
    /// array type.
    pub fn type_by_name(&self, schema: Oid, name: &str) -> Option<TypeId> {
        declared_type(self, schema, name).or_else(|| {
            let prefix = Some(underscores(name)).filter(|prefix| *prefix > 0)?;
            let (element, _) = array_prefixes(self, schema, &name[prefix..])
                .take(prefix + 1)
                .flatten()
                .find(|(_, own)| *own == prefix)?;
            declared_type(self, schema, &name[prefix - element..])?.array()
        })
    }

    /// Returns the quoted name of a user-defined type, schema-qualified if it is not visible on this search path.
    pub fn type_name(&self, ty: TypeId, path: &[Oid]) -> Option<String> {
        let element = ty.element().unwrap_or(ty);
        let plain = match element.extension() {
            Some(_) => element.internal_name()?,
            None => self.user_type(element)?.name.to_string(),
        };
        let mut name = quote_ident(&plain);
        let leads_to = path.iter().find_map(|schema| self.type_by_name(*schema, &plain));
        if leads_to != Some(element) {
            let schema = self.schema_by_oid(self.type_schema(element))?;
            name = format!("{}.{name}", quote_ident(&schema.name));
        }
        Some(if element == ty { name } else { format!("{name}[]") })
    }

    /// Replaces the type and label references in a message or stored definition by their names. See
    /// [`cairn_sql_types::user::MARK`].
    pub fn with_type_names<'t>(&self, text: &'t str, path: &[Oid]) -> Cow<'t, str> {
        with_names(text, &|ty, rank| match rank {
            None => self.type_name(ty, path),
            Some(rank) => {
                let ty = self.user_type(ty)?;
                Some(ty.labels()?.by_rank(rank)?.text.replace('\'', "''"))
            }
        })
    }

    /// Returns whether a value of type `outer` can contain one of type `inner`.
    pub fn holds(&self, outer: TypeId, inner: TypeId) -> bool {
        nested_types(self, [outer]).any(|ty| ty == inner)
    }

    /// Returns the first table column whose values can contain this type.
    pub fn holder_of(&self, ty: TypeId) -> Option<(&Arc<Table>, &Column)> {
        let holding = |table| {
            let table: &Arc<Table> = table;
            let columns = || table.live_columns().map(|(_, column)| column);
            nested_types(self, columns().map(|column| column.ty.id)).find(|nested| *nested == ty)?;
            Some((table, columns().find(|column| self.holds(column.ty.id, ty))?))
        };
        self.tables_with_types().into_iter().find_map(holding)
    }

    /// Returns a type's name in `pg_type`, such as `mood` or `_mood`.
    pub fn internal_type_name(&self, ty: TypeId) -> Option<String> {
        if !ty.is_user_defined() {
            return ty.internal_name();
        }
        let (schema, name) = schema_and_name(self, ty.element().unwrap_or(ty))?;
        Some(if ty.element().is_some() { array_name(self, schema, &name) } else { name.to_string() })
    }

    /// Returns the schema of a type.
    pub fn type_schema(&self, ty: TypeId) -> Oid {
        let element = ty.element().unwrap_or(ty);
        if let Some(schema) = self.extension_schema(element.extension()).filter(|_| element.extension().is_some()) {
            return schema;
        }
        self.user_type(element).map_or(Oid::PG_CATALOG, |found| Oid(found.schema))
    }

    pub(crate) fn add_type(&mut self, ty: Arc<UserType>) {
        let object = object_of(&ty);
        self.remove_type(object);
        let types = Arc::make_mut(&mut self.types);
        types.names.insert((Oid(ty.schema), ty.name.clone()), object);
        types.by_object.insert(object, ty);
    }

    pub(crate) fn remove_type(&mut self, object: Oid) {
        if !self.types.by_object.contains_key(&object) {
            return;
        }
        let types = Arc::make_mut(&mut self.types);
        if let Some(old) = types.by_object.remove(&object) {
            types.names.remove(&(Oid(old.schema), old.name.clone()));
        }
    }
}

/// Returns some types and those of their attributes at any depth, with elements in place of arrays. Each
/// occurs once, because a type can be reached along exponentially many paths.
#[doc(hidden)]
pub fn nested_types(catalog: &Catalog, outer: impl IntoIterator<Item = TypeId>) -> impl Iterator<Item = TypeId> {
    let (mut pending, mut seen) = (Vec::from_iter(outer), FxHashSet::default());
    std::iter::from_fn(move || {
        let elements = std::iter::from_fn(|| pending.pop()).map(|ty| ty.element().unwrap_or(ty));
        let next = { elements }.find(|ty| seen.insert(*ty))?;
        if let Some(ty) = catalog.user_type(next) {
            pending.extend(ty.attributes().unwrap_or_default().iter().map(|own| own.ty.id));
            pending.extend(ty.domain().map(|domain| domain.base.id));
        }
        Some(next)
    })
}

/// Returns the schema and name of a [`Catalog::user_type`], without building the attributes of a row type.
fn schema_and_name(catalog: &Catalog, ty: TypeId) -> Option<(Oid, Arc<str>)> {
    let (kind, object) = (ty.user_kind()?, Oid(ty.object()?));
    if let Some(found) = catalog.types.by_object.get(&object) {
        return (found.id == ty).then(|| (Oid(found.schema), found.name.clone()));
    }
    let relation = catalog.relation_by_oid(object).filter(|own| kind == UserKind::Composite && has_row_type(own))?;
    let (schema, name, _) = relation.identity();
    Some((schema, name))
}

/// Looks up a type that is neither built in nor an array.
fn declared_type(catalog: &Catalog, schema: Oid, name: &str) -> Option<TypeId> {
    if let Some(ty) = catalog.extension_type(schema, name) {
        return Some(ty);
    }
    if let Some(object) = catalog.types.names.get(&(schema, Arc::from(name))) {
        return catalog.types.by_object.get(object).map(|ty| ty.id);
    }
    let (_, _, oid) = catalog.relation(schema, name).filter(|relation| has_row_type(relation))?.identity();
    TypeId::user(UserKind::Composite, oid.0)
}

fn underscores(name: &str) -> usize {
    name.bytes().take_while(|byte| *byte == b'_').count()
}

/// Gives each array type the first free name with more underscores than its element type. Has one item for each of `stem`,
/// `_stem` and so on: for the name of an array, the numbers of underscores of its element and of itself.
fn array_prefixes(catalog: &Catalog, schema: Oid, stem: &str) -> impl Iterator<Item = Option<(usize, usize)>> {
    let mut unnamed = std::collections::VecDeque::new();
    (0..2 * cairn_sql_types::io::NAME_BYTES_MAX).map(move |prefix| {
        if declared_type(catalog, schema, &("_".repeat(prefix) + stem)).is_none() {
            return unnamed.pop_front().map(|element| (element, prefix));
        }
        unnamed.push_back(prefix);
        None
    })
}

/// Returns the name of the array type of a type, such as `_mood`.
pub(crate) fn array_name(catalog: &Catalog, schema: Oid, element: &str) -> String {
    let own = underscores(element);
    let found = array_prefixes(catalog, schema, &element[own..]).flatten().find(|(of, _)| *of == own);
    "_".repeat(found.map_or(own + 1, |(_, prefix)| prefix)) + &element[own..]
}

/// Returns whether a relation has a row type.
pub fn has_row_type(relation: &Relation) -> bool {
    matches!(relation, Relation::Table(_) | Relation::View(_) | Relation::System(_))
}

/// Builds the row type of a relation.
fn row_type(catalog: &Catalog, relation: &Relation) -> Option<UserType> {
    let attribute = |name: &Arc<str>, ty: Type, domain| Attribute { name: name.clone(), ty, domain };
    let attributes = match relation {
        Relation::Table(table) => {
            let ty = |column| catalog.column_type(column).of_domain(None);
            table.live_columns().map(|(_, column)| attribute(&column.name, ty(column), column.domain)).collect()
        }
        Relation::View(view) => view.columns.iter().map(|(name, ty)| attribute(name, *ty, ty.said.domain)).collect(),
        Relation::System(own) => {
            own.columns.iter().map(|(name, ty)| attribute(&(*name).into(), (*ty).into(), None)).collect()
        }
        _ => return None,
    };
    let (schema, name, oid) = relation.identity();
    let id = TypeId::user(UserKind::Composite, oid.0)?;
    Some(UserType { id, schema: schema.0, name, form: Form::Composite(attributes) })
}

impl Table {
    /// Returns whether a column, default or check of the table uses a user-defined or extension type.
    pub(crate) fn names_user_types(&self) -> bool {
        let named = |text: &str| text.contains(MARK);
        let in_column = |column: &Column| {
            column.ty.id.is_user_defined()
                || column.ty.id.extension().is_some()
                || column.domain.is_some()
                || column.default.as_deref().is_some_and(named)
        };
        self.columns.iter().any(in_column)
            || self
                .indexes
                .iter()
                .flat_map(|index| &index.columns)
                .any(|key| matches!(&key.key, crate::schema::IndexKey::Expression(own) if own.ty.id.is_record()))
            || self.checks.iter().any(|check| named(&check.expression))
    }

    /// Returns the table's row type, or `record` if its OID is too large to derive one.
    pub fn row_type(&self) -> TypeId {
        TypeId::user(UserKind::Composite, self.oid.0).unwrap_or(TypeId::RECORD)
    }
}

impl Column {
    /// Returns the type of a reference to this column, including its domain and collation.
    pub fn value(&self) -> Type {
        let collation = self.notes.collation.map_or(Collated::Derived, Collated::Implicit);
        self.ty.of_domain(self.domain).collated(collation)
    }

    /// Returns the declared type of the column: its domain, or else the type of its values.
    pub fn declared(&self) -> Type {
        match self.domain {
            Some(domain) => Type::plain(domain),
            None => self.ty,
        }
    }
}
