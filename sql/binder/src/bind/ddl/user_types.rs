//! CREATE, ALTER and DROP of types and domains. The binder computes the complete new definition, and execution assigns
//! OIDs to its new parts.

use std::sync::Arc;

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::user::{Attribute, Domain, Form, Label, Labels, UserKind, UserType};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::column_options::collation_for_type;
use super::create_table::check_writable_schema;
use super::domain::{alter_domain, bind_domain};
use super::grant::alter_owner;
use crate::bind::namespace::creation_schema;
use crate::bind::types::{base_type, find_user_type, get_user_type, resolve_type};
use crate::bind::{Binder, type_name};
use crate::ddl::{Ddl, TypeDdl};
use cairn_sql_parser::ast::user_types::{AlterAttribute, AlterType, AttributeDefinition, TypeStatement};
use cairn_sql_parser::ast::{Name, ObjectName};

/// The maximum length of an enum label, in bytes.
const LABEL_BYTES_MAX: usize = 63;

pub(super) fn bind_type_statement(binder: &mut Binder<'_>, statement: &TypeStatement) -> Result<Ddl, SqlError> {
    Ok(match statement {
        TypeStatement::CreateEnum { name, labels } => {
            let form = Form::Enum(new_labels(labels)?);
            Ddl::Type(TypeDdl::Create(new_type(binder, name, UserKind::Enum, form)?))
        }
        TypeStatement::CreateComposite { name, attributes } => {
            let mut bound: Vec<Attribute> = Vec::with_capacity(attributes.len());
            for definition in attributes {
                if bound.iter().any(|known| *known.name == *definition.name.text) {
                    let message = format!("column \"{}\" specified more than once", definition.name.text);
                    return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                }
                bound.push(new_attribute(binder, definition)?);
            }
            let ty = new_type(binder, name, UserKind::Composite, Form::Composite(bound))?;
            if binder.catalog.relation(Oid(ty.schema), &ty.name).is_some() {
                let message = format!("relation \"{}\" already exists", ty.name);
                return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
            }
            Ddl::Type(TypeDdl::Create(ty))
        }
        TypeStatement::CreateRange { name, options } => super::defined_object::create_range(binder, name, options)?,
        TypeStatement::CreateDomain(domain) => {
            let form = Form::Domain(bind_domain(binder, domain)?);
            Ddl::Type(TypeDdl::Create(new_type(binder, &domain.name, UserKind::Domain, form)?))
        }
        TypeStatement::Alter { name, domain, action } => alter_type(binder, name, *domain, action)?,
        TypeStatement::Drop { names, domain, if_exists, cascade } => {
            drop_types(binder, names, *domain, *if_exists, *cascade)?
        }
    })
}

/// Defines a new type. Its OID is assigned at execution.
pub(super) fn new_type(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    kind: UserKind,
    form: Form,
) -> Result<UserType, SqlError> {
    let schema = creation_schema(binder, name)?;
    check_writable_schema(schema)?;
    check_free_type(binder, schema, name.last())?;
    let id = TypeId::user(kind, 0).ok_or_else(|| SqlError::internal("could not create a placeholder type OID"))?;
    Ok(UserType { id, schema: schema.0, name: name.last().into(), form })
}

/// Raises 42710 `type "t" already exists`.
fn check_free_type(binder: &Binder<'_>, schema: Oid, name: &str) -> Result<(), SqlError> {
    match binder.catalog.type_by_name(schema, name) {
        // An array type gives up its name to a new type.
        Some(taken) if taken.element().is_none() => {
            Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")))
        }
        _ => Ok(()),
    }
}

fn new_attribute(binder: &mut Binder<'_>, definition: &AttributeDefinition) -> Result<Attribute, SqlError> {
    let declared = resolve_type(binder, &definition.ty).map_err(cairn_sql_parser::position::strip)?;
    let (ty, domain) = base_type(binder, declared)?;
    let collation =
        definition.collation.as_ref().map(|name| collation_for_type(binder, &name.parts, ty.id)).transpose()?;
    let ty = binder.catalog.annotated_type(ty, domain, collation).of_domain(None);
    if matches!(ty.id, TypeId::RECORD | TypeId::VOID | TypeId::UNKNOWN) || ty.id.element() == Some(TypeId::RECORD) {
        let message = format!("column \"{}\" has pseudo-type {}", definition.name.text, type_name(ty.id));
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    Ok(Attribute { name: Arc::from(&*definition.name.text), ty, domain })
}

fn alter_type(binder: &mut Binder<'_>, name: &ObjectName, domain: bool, action: &AlterType) -> Result<Ddl, SqlError> {
    let id = existing_type(binder, name)?.ok_or_else(|| missing_type(name))?;
    let element = id.element().unwrap_or(id);
    if id != element {
        let message = format!("cannot alter array type {}", type_name(id));
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .hint(format!("You can alter type {}, which will alter the array type as well.", type_name(element))));
    }
    let old = get_user_type(binder, id)?;
    if domain && old.domain().is_none() {
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not a domain", type_name(id))));
    }
    let of_enum = matches!(action, AlterType::AddValue { .. } | AlterType::RenameValue { .. });
    if !of_enum && is_row_type(binder, &old) {
        let message = format!("{} is a table's row type", type_name(id));
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).hint("Use ALTER TABLE instead."));
    }
    let mut ty = (*old).clone();
    let mut stricter = false;
    match action {
        AlterType::Rename(to) => {
            check_free_type(binder, Oid(ty.schema), &to.text)?;
            ty.name = Arc::from(&*to.text);
        }
        AlterType::SetSchema(schema) => move_type(binder, &mut ty, schema)?,
        AlterType::Owner(owner) => {
            let tag = if domain { "ALTER DOMAIN" } else { "ALTER TYPE" };
            return alter_owner(binder, class::TYPE, Oid(id.0), owner, tag);
        }
        AlterType::AddValue { .. } | AlterType::RenameValue { .. } => {
            let Form::Enum(labels) = &ty.form else {
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not an enum", type_name(id))));
            };
            if let Some(changed) = alter_labels(binder, labels, action)? {
                ty.form = Form::Enum(changed);
            }
        }
        AlterType::RenameAttribute { .. } | AlterType::Attributes(_) => {
            let Form::Composite(attributes) = &mut ty.form else {
                let message = format!("relation \"{}\" does not exist", name.display());
                return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message));
            };
            alter_attributes(binder, &old, attributes, action)?;
        }
        _ => {
            let Form::Domain(rules) = &mut ty.form else {
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not a domain", type_name(id))));
            };
            stricter = alter_domain(binder, Oid(old.schema), &old.name, rules, action)?;
        }
    }
    Ok(Ddl::Type(TypeDdl::Alter { ty, stricter, domain }))
}

fn move_type(binder: &mut Binder<'_>, ty: &mut UserType, schema: &Name) -> Result<(), SqlError> {
    let found = binder.catalog.schema(&schema.text).map(|schema| schema.oid).ok_or_else(|| {
        let message = format!("schema \"{}\" does not exist", schema.text);
        SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
    })?;
    if found.0 != ty.schema {
        check_writable_schema(found)?;
        check_free_type(binder, found, &ty.name)?;
        ty.schema = found.0;
    }
    Ok(())
}

/// Returns the labels after ADD VALUE or RENAME VALUE, or `None` if they are unchanged.
fn alter_labels(binder: &mut Binder<'_>, labels: &Labels, action: &AlterType) -> Result<Option<Labels>, SqlError> {
    let known = |text: &str| labels.by_text(text).map(|label| label.rank);
    let missing = |text: &str| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("\"{text}\" is not an existing enum label"))
    };
    let taken = |text: &str| format!("enum label \"{text}\" already exists");
    match action {
        AlterType::AddValue { label, if_not_exists, beside } => {
            check_label(label)?;
            if known(label).is_some() {
                if !if_not_exists {
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, taken(label)));
                }
                let notice = format!("{}, skipping", taken(label));
                binder.notices.push(cairn_sql_parser::Notice::new(SqlState::DUPLICATE_OBJECT, notice));
                return Ok(None);
            }
            let count = labels.iter().len();
            let after = match beside {
                None => count.checked_sub(1),
                Some((other, before)) => {
                    let rank = known(other).ok_or_else(|| missing(other))?;
                    let at = labels.iter().take_while(|label| label.rank < rank).count();
                    if *before { at.checked_sub(1) } else { Some(at) }
                }
            };
            let rank = labels.rank_behind(after).ok_or_else(|| {
                let message = format!("cannot add enum label \"{label}\" at this position");
                SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .detail("No sort position is left between the adjacent labels.")
                    .hint("Add the label at another position, or create a new type.")
            })?;
            let new = Label { oid: 0, rank, text: Arc::from(&**label), fresh: true };
            Ok(Some(Labels::new(labels.iter().cloned().chain([new]).collect())))
        }
        AlterType::RenameValue { from, to } => {
            check_label(to)?;
            let rank = known(from).ok_or_else(|| missing(from))?;
            if known(to).is_some() {
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, taken(to)));
            }
            let renamed = |label: &Label| match label.rank == rank {
                true => Label { text: Arc::from(&**to), ..label.clone() },
                false => label.clone(),
            };
            Ok(Some(Labels::new(labels.iter().map(renamed).collect())))
        }
        _ => Ok(None),
    }
}

fn alter_attributes(
    binder: &mut Binder<'_>,
    ty: &UserType,
    attributes: &mut Vec<Attribute>,
    action: &AlterType,
) -> Result<(), SqlError> {
    let exists = |name: &str| {
        let message = format!("column \"{name}\" of relation \"{}\" already exists", ty.name);
        SqlError::new(SqlState::DUPLICATE_COLUMN, message)
    };
    let missing = |name: &str| format!("column \"{name}\" of relation \"{}\" does not exist", ty.name);
    let position = |attributes: &[Attribute], name: &Name| attributes.iter().position(|own| *own.name == *name.text);
    match action {
        AlterType::RenameAttribute { from, to } => {
            let at = position(attributes, from).ok_or_else(|| {
                SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{}\" does not exist", from.text))
            })?;
            if position(attributes, to).is_some() {
                return Err(exists(&to.text));
            }
            attributes[at].name = Arc::from(&*to.text);
        }
        AlterType::Attributes(actions) => {
            // Stored values are rewritten only for new attributes.
            if !actions.iter().all(|action| matches!(action, AlterAttribute::Add(_))) {
                check_unused(binder, ty)?;
            }
            for action in actions {
                match action {
                    AlterAttribute::Add(definition) => {
                        if position(attributes, &definition.name).is_some() {
                            return Err(exists(&definition.name.text));
                        }
                        attributes.push(new_attribute(binder, definition)?);
                    }
                    AlterAttribute::Drop { name, if_exists } => match position(attributes, name) {
                        Some(at) => {
                            attributes.remove(at);
                        }
                        None if *if_exists => binder.notice(format!("{}, skipping", missing(&name.text))),
                        None => return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, missing(&name.text))),
                    },
                    AlterAttribute::Type(definition) => {
                        let at = position(attributes, &definition.name)
                            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, missing(&definition.name.text)))?;
                        attributes[at] = new_attribute(binder, definition)?;
                    }
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Raises 0A000 `cannot alter type "c" because column "t.x" uses it`.
fn check_unused(binder: &Binder<'_>, ty: &UserType) -> Result<(), SqlError> {
    super::alter_column_type::check_no_key_of_type(binder, "type", &ty.name, ty.id)?;
    let Some((table, column)) = binder.catalog.holder_of(ty.id) else { return Ok(()) };
    let message =
        format!("cannot alter type \"{}\" because column \"{}.{}\" uses it", ty.name, table.name, column.name);
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

fn is_row_type(binder: &Binder<'_>, ty: &UserType) -> bool {
    ty.id.object().is_some_and(|object| binder.catalog.relation_by_oid(Oid(object)).is_some())
}

/// Looks up a user-defined type. A missing schema is an error.
fn existing_type(binder: &Binder<'_>, name: &ObjectName) -> Result<Option<TypeId>, SqlError> {
    find_user_type(binder, name).map_err(cairn_sql_parser::position::strip)
}

fn drop_types(
    binder: &mut Binder<'_>,
    names: &[ObjectName],
    domain: bool,
    if_exists: bool,
    cascade: bool,
) -> Result<Ddl, SqlError> {
    let mut types: Vec<TypeId> = Vec::with_capacity(names.len());
    for name in names {
        let found = match existing_type(binder, name) {
            Err(error) if if_exists && error.state() == SqlState::INVALID_SCHEMA_NAME => {
                binder.notice(format!("{}, skipping", error.fields().message));
                continue;
            }
            found => found?,
        };
        let Some(ty) = found else {
            if let Some(built_in) = TypeId::by_internal_name(name.last()) {
                let message =
                    format!("cannot drop type {} because it is required by the database system", type_name(built_in));
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
            }
            if !if_exists {
                return Err(missing_type(name));
            }
            binder.notice(format!("type \"{}\" does not exist, skipping", name.display()));
            continue;
        };
        check_droppable(binder, ty, name, domain)?;
        if !types.contains(&ty) {
            types.push(ty);
        }
    }
    Ok(Ddl::Type(TypeDdl::Drop { types, domain, cascade }))
}

fn check_droppable(binder: &Binder<'_>, ty: TypeId, name: &ObjectName, domain: bool) -> Result<(), SqlError> {
    let required = |by: String| {
        let message = format!("cannot drop type {} because {by} requires it", type_name(ty));
        Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).hint(format!("You can drop {by} instead.")))
    };
    if let Some(element) = ty.element().or(ty.range()) {
        return required(format!("type {}", type_name(element)));
    }
    let found = get_user_type(binder, ty)?;
    if is_row_type(binder, &found) {
        let view = binder.catalog.view(Oid(ty.object().unwrap_or_default())).is_some();
        return required(format!("{} {}", if view { "view" } else { "table" }, type_name(ty)));
    }
    if domain && found.domain().is_none() {
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a domain", name.display())));
    }
    Ok(())
}

fn missing_type(name: &ObjectName) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{}\" does not exist", name.display()))
}

fn check_label(label: &str) -> Result<(), SqlError> {
    if label.len() <= LABEL_BYTES_MAX {
        return Ok(());
    }
    Err(SqlError::new(SqlState::INVALID_NAME, format!("invalid enum label \"{label}\""))
        .detail(format!("Labels must be {LABEL_BYTES_MAX} bytes or less.")))
}

fn new_labels(texts: &[Box<str>]) -> Result<Labels, SqlError> {
    let mut labels: Vec<Label> = Vec::with_capacity(texts.len());
    let mut seen = std::collections::HashSet::with_capacity(texts.len());
    for (text, rank) in texts.iter().zip(Labels::ranks(texts.len())) {
        check_label(text)?;
        if !seen.insert(&**text) {
            let index = "pg_enum_typid_label_index";
            let message = format!("duplicate key value violates unique constraint \"{index}\"");
            let mut error = SqlError::new(SqlState::UNIQUE_VIOLATION, message)
                .detail(format!("The label \"{text}\" is listed more than once."));
            error.fields_mut().constraint = Some(index.to_owned());
            return Err(error);
        }
        labels.push(Label { oid: 0, rank, text: Arc::from(&**text), fresh: false });
    }
    Ok(Labels::new(labels))
}

/// Returns a domain without constraints or a default.
pub(super) fn plain_domain(base: cairn_sql_types::Type, parent: Option<TypeId>) -> Domain {
    Domain { base, parent, not_null: false, default: None, checks: Vec::new(), collation: 0 }
}
