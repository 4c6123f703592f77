//! The privileges that each DDL command requires.

use std::sync::Arc;

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_parser::ast::defined_object::{AlterObject, ObjectStatement};
use cairn_sql_parser::ast::text_search::TextSearchAction;
use cairn_sql_types::Type;
use cairn_sql_types::{SqlError, SqlState};

use super::object::{
    Change, Object, has_on_database, lookup_relation, lookup_type, named_object, named_relation, named_schema_object,
    named_type, owns_database, parent_relation, relation_object, require_change, require_create,
    require_create_in_database, require_membership, require_type, type_object,
};
use super::{Checked, ignore_not_found, require_privilege};
use crate::bind::Binder;
use crate::bind::access::{check_access, check_execute, check_schema, check_type_usage, insufficient_privilege};
use crate::bind::ddl::collation::names_default_collation;
use crate::bind::ddl::columns::serial_type;
use crate::bind::ddl::create_table::relation_creation_schema;
use crate::bind::ddl::grant::resolve_role;
use crate::bind::ddl::object_address::find_role;
use crate::bind::ddl::routine::column_type;
use crate::bind::namespace::{creation_schema, find_schema};
use crate::bind::routine::find_routines;
use crate::bind::row_security::check_truncate_of_members;
use cairn_sql_parser::ast::collation::{AlterCollation, CollationStatement};
use cairn_sql_parser::ast::ddl::AlterIndex;
use cairn_sql_parser::ast::ddl::{
    AlterAction, AlterStatistics, Constraint, ConstraintKind, CreateTable, Ddl, ObjectKind, Persistence, ReindexWhat,
    SequenceOption, TriggerName,
};
use cairn_sql_parser::ast::object::{CommentOn, GrantOn, ObjectSpec};
use cairn_sql_parser::ast::partition::PartitionAction;
use cairn_sql_parser::ast::routine::{AlterRoutine, CreateRoutine, Mode, RoutineOptions, RoutineType};
use cairn_sql_parser::ast::user_types::{AlterAttribute, AlterType, TypeStatement};
use cairn_sql_parser::ast::{Name, ObjectName};

/// Extensions that only a superuser may create.
const UNTRUSTED_EXTENSIONS: [&str; 4] = ["bloom", "earthdistance", "moddatetime", "pg_stat_statements"];

pub(super) fn authorize_ddl(binder: &mut Binder<'_>, ddl: &Ddl) -> Checked {
    match ddl {
        // REFERENCES for a foreign key and SELECT for LIKE or AS are checked during name resolution.
        Ddl::CreateTable(table) => {
            // PostgreSQL reports a position for this command only.
            require_new_table(binder, table).map_err(|error| error.at(table.name.pos() + 1))?;
            table.inherits.iter().try_for_each(|parent| require_on_relation(binder, parent, Change::Alter))?;
            table.of_type.iter().try_for_each(|of| require_type(binder, &of.name))?;
            table.partition_of.iter().try_for_each(|of| require_on_relation(binder, &of.parent, Change::Alter))?;
            table.columns.iter().try_for_each(|column| require_type(binder, &column.ty))
        }
        Ddl::CreateTableAs { table, .. } | Ddl::CreateMaterialized { table, .. } => require_new_table(binder, table),
        Ddl::CreateView(view) => {
            require_create(binder, &view.name, view.temporary)?;
            let schema = ignore_not_found(relation_creation_schema(binder, &view.name, view.temporary))?
                .filter(|_| view.or_replace);
            let replaced = schema.and_then(|schema| binder.catalog.relation(schema, view.name.last()));
            require_change(binder, replaced.map(|relation| relation_object(binder, relation)).as_ref(), Change::Alter)
        }
        Ddl::CreateSequence { name, temporary, options, .. } => {
            require_create(binder, name, *temporary)?;
            require_linked_table(binder, options)
        }
        Ddl::CreateSchema { owner, .. } => {
            require_create_in_database(binder)?;
            owner.iter().try_for_each(|owner| require_membership(binder, owner))
        }
        Ddl::CreateExtension { name, .. } => authorize_extension(binder, &name.text),
        Ddl::CreateIndex(index) => require_on_relation(binder, &index.table, Change::AddName),
        Ddl::CreateStatistics(statistics) => {
            statistics.tables.iter().try_for_each(|table| require_on_relation(binder, table, Change::Alter))?;
            require_create(binder, &statistics.name, false)
        }
        Ddl::CreateTrigger(trigger) => {
            require_privilege(binder, &trigger.table, Privileges::TRIGGER)?;
            if let Some(Relation::Table(table)) = lookup_relation(binder, &trigger.table)?.filter(|_| trigger.row) {
                for partition in binder.catalog.descendants(&table) {
                    check_access(binder, &Relation::Table(partition.clone()), Privileges::TRIGGER)?;
                }
            }
            let mut candidates = find_routines(binder, &trigger.function).into_iter();
            match candidates.find(|routine| routine.signature().is_empty()) {
                Some(routine) => check_execute(binder, &routine, &trigger.function.display(), false),
                None => Ok(()),
            }
        }
        Ddl::CreateRoutine(routine) => authorize_create_routine(binder, routine),
        Ddl::AlterTable { kind: ObjectKind::Schema, name, actions, .. } => {
            let schema = named_schema_object(binder, name.last());
            require_change(binder, schema.as_ref(), Change::Alter)?;
            for action in actions {
                if let AlterAction::Owner(owner) = action
                    && schema
                        .as_ref()
                        .is_some_and(|schema| resolve_role(binder, owner).is_ok_and(|new| new != schema.owner))
                {
                    require_membership(binder, owner)?;
                    require_create_in_database(binder)?;
                }
            }
            Ok(())
        }
        Ddl::AlterTable { name, actions, .. } => {
            let Some(relation) = lookup_relation(binder, name)? else { return Ok(()) };
            require_change(binder, Some(&relation_object(binder, &relation)), Change::Alter)?;
            actions.iter().try_for_each(|action| authorize_alter_action(binder, &relation, action))
        }
        Ddl::Rename { kind: ObjectKind::Schema, name, .. } => {
            let Some(schema) = named_schema_object(binder, name.last()) else { return Ok(()) };
            require_change(binder, Some(&schema), Change::Alter)?;
            require_create_in_database(binder)
        }
        Ddl::Rename { name, .. } => require_on_relation(binder, name, Change::AddName),
        Ddl::SetSchema { name, to, .. } => require_on_relation(binder, name, Change::SetSchema(to)),
        Ddl::AlterSequence { name, options, .. } => {
            require_on_relation(binder, name, Change::Alter)?;
            require_linked_table(binder, options)
        }
        Ddl::AlterIndex { name, action: AlterIndex::Attach(attached), .. } => {
            [name, attached].into_iter().try_for_each(|name| require_on_relation(binder, name, Change::Alter))
        }
        Ddl::AlterIndex { name, .. }
        | Ddl::Refresh { name, .. }
        | Ddl::RenameTrigger { table: name, .. }
        | Ddl::Cluster { table: Some(name), .. } => require_on_relation(binder, name, Change::Alter),
        Ddl::Publication(statement) => super::publication::authorize_publication(binder, statement),
        Ddl::Policy(policy) => require_on_relation(binder, &policy.table, Change::Alter),
        // Changes nothing.
        Ddl::Cluster { table: None, .. } => Ok(()),
        Ddl::AlterStatistics { name, action, .. } => {
            let change = match action {
                AlterStatistics::Rename(_) => Change::AddName,
                AlterStatistics::Owner(owner) => Change::SetOwner(owner),
                AlterStatistics::Schema(schema) => Change::SetSchema(schema),
                AlterStatistics::Target(_) => Change::Alter,
            };
            require_on_object(binder, &ObjectSpec::Named("statistics object", name.clone()), change)
        }
        Ddl::AlterRoutine { kind, name, args, action } => {
            let routine = ObjectSpec::Routine { kind, name: name.clone(), args: args.clone() };
            match action {
                AlterRoutine::Rename(_) => require_on_object(binder, &routine, Change::AddName),
                AlterRoutine::Owner(owner) => require_on_object(binder, &routine, Change::SetOwner(owner)),
                AlterRoutine::Schema(schema) => require_on_object(binder, &routine, Change::SetSchema(schema)),
                AlterRoutine::Options(options) => {
                    require_on_object(binder, &routine, Change::Alter)?;
                    authorize_routine_options(options)
                }
            }
        }
        Ddl::Reindex(reindex) => match reindex.what {
            ReindexWhat::Index | ReindexWhat::Table => require_on_relation(binder, &reindex.name, Change::Alter),
            ReindexWhat::Schema => {
                require_change(binder, named_schema_object(binder, reindex.name.last()).as_ref(), Change::Alter)
            }
            ReindexWhat::Database | ReindexWhat::System => match owns_database(binder) {
                true => Ok(()),
                false => Err(insufficient_privilege(format!("must be owner of database {}", binder.settings.database))),
            },
        },
        Ddl::Truncate { tables, restart_identity, cascade } => {
            authorize_truncate(binder, tables, *restart_identity, *cascade)
        }
        Ddl::Drop { kind: ObjectKind::Schema, names, .. } => names.iter().try_for_each(|name| {
            require_change(binder, named_schema_object(binder, name.last()).as_ref(), Change::Drop)
        }),
        Ddl::Drop { names, .. } => names.iter().try_for_each(|name| require_on_relation(binder, name, Change::Drop)),
        Ddl::DropObjects { specs, .. } => {
            specs.iter().try_for_each(|spec| require_on_object(binder, spec, Change::Drop))
        }
        Ddl::SetExtensionSchema { name, schema } => {
            find_schema(binder, &schema.text)
                .map_or(Ok(()), |schema| check_schema(binder, schema, Privileges::CREATE))?;
            require_on_object(binder, &ObjectSpec::Named("extension", unqualified(name)), Change::Alter)
        }
        Ddl::DropExtensions { names, .. } => names.iter().try_for_each(|name| {
            require_on_object(binder, &ObjectSpec::Named("extension", unqualified(name)), Change::Drop)
        }),
        Ddl::Comment { on, .. } => authorize_comment(binder, on),
        Ddl::Grant(grant) => match &grant.on {
            GrantOn::Defaults { of, .. } => of.iter().try_for_each(|role| require_membership(binder, role)),
            // Execution grants only those privileges for which the current user has the grant option.
            GrantOn::Objects(specs) => specs.iter().try_for_each(|spec| named_object(binder, spec).map(drop)),
            GrantOn::AllIn(_, schemas) => schemas.iter().try_for_each(|name| match find_schema(binder, &name.text) {
                Some(schema) => check_schema(binder, schema, Privileges::USAGE),
                None => Ok(()),
            }),
            GrantOn::Relations(_)
            | GrantOn::Sequences(_)
            | GrantOn::Schemas(_)
            | GrantOn::Types(_)
            | GrantOn::LargeObjects(_) => Ok(()),
        },
        // Execution checks the owner of a large object, which is stored in a row.
        Ddl::LargeObjectOwner(..) => Ok(()),
        Ddl::Object(statement) => authorize_object(binder, statement),
        Ddl::Type(statement) => authorize_type(binder, statement),
        Ddl::Collation(CollationStatement::Create { name, .. }) if names_default_collation(name) => {
            // A default collation never changes, so repeating its definition needs no privilege.
            match binder.catalog.default_collation().is_some() || owns_database(binder) {
                true => Ok(()),
                false => {
                    let message = format!("must be owner of database {}", binder.settings.database);
                    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
                }
            }
        }
        Ddl::Collation(CollationStatement::Create { name, .. }) => require_create(binder, name, false),
        Ddl::Collation(CollationStatement::Alter { name, action }) => {
            let change = match action {
                AlterCollation::Rename(_) => Change::AddName,
                AlterCollation::Owner(owner) => Change::SetOwner(owner),
                AlterCollation::Schema(schema) => Change::SetSchema(schema),
                AlterCollation::RefreshVersion => Change::Alter,
            };
            require_on_object(binder, &ObjectSpec::Named("collation", name.clone()), change)
        }
    }
}

fn require_on_relation(binder: &Binder<'_>, name: &ObjectName, change: Change<'_>) -> Checked {
    require_change(binder, named_relation(binder, name)?.as_ref(), change)
}

fn require_on_object(binder: &mut Binder<'_>, spec: &ObjectSpec, change: Change<'_>) -> Checked {
    let object = named_object(binder, spec)?;
    require_change(binder, object.as_ref(), change)
}

fn require_new_table(binder: &Binder<'_>, table: &CreateTable) -> Checked {
    require_create(binder, &table.name, table.persistence == Persistence::Temporary)
}

/// OWNED BY makes a sequence part of a table, so the current user must own that table.
fn require_linked_table(binder: &Binder<'_>, options: &[SequenceOption]) -> Checked {
    for option in options {
        if let SequenceOption::OwnedBy(Some(column), _) = option
            && let [table @ .., _] = column.parts.as_slice()
            && !table.is_empty()
            && let Some(table) = named_relation(binder, &ObjectName::of(table.to_vec()))?
            && !binder.current_user().has(table.owner)
        {
            let message = "sequence must have same owner as table it is linked to";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
    }
    Ok(())
}

/// Checks what a subcommand of ALTER TABLE requires in addition to ownership of the relation.
fn authorize_alter_action(binder: &mut Binder<'_>, relation: &Relation, action: &AlterAction) -> Checked {
    let object = relation_object(binder, relation);
    let require = |binder: &Binder<'_>, change: Change<'_>| require_change(binder, Some(&object), change);
    match action {
        AlterAction::Partition(name, PartitionAction::Attach(_) | PartitionAction::Inherit(true)) => {
            require_on_relation(binder, name, Change::Alter)
        }
        AlterAction::OfType(name) => name.iter().try_for_each(|name| require_type(binder, name)),
        AlterAction::Partition(..) => Ok(()),
        AlterAction::AddColumn { column, .. } => {
            require_type(binder, &column.ty)?;
            match serial_type(column).is_some() || column.constraints.iter().any(creates_relation) {
                true => require(binder, Change::AddName),
                false => Ok(()),
            }
        }
        AlterAction::AddConstraint(constraint) if creates_relation(constraint) => require(binder, Change::AddName),
        AlterAction::AddIdentity { .. } => require(binder, Change::AddName),
        AlterAction::SetType { ty, .. } => require_type(binder, ty),
        // An index keeps the owner of its table.
        AlterAction::Owner(_) if object.kind == "index" => Ok(()),
        AlterAction::Owner(owner) => require(binder, Change::SetOwner(owner)),
        AlterAction::SetTrigger(_, TriggerName::All) => {
            if let Relation::Table(table) = relation
                && !(table.foreign_keys.is_empty() && table.referenced_by.is_empty())
            {
                return Err(insufficient_privilege("permission denied: foreign keys are system triggers")
                    .hint("Use TRIGGER USER for the table's own triggers."));
            }
            Ok(())
        }
        // REFERENCES for a foreign key is checked during name resolution.
        AlterAction::AddConstraint(_)
        | AlterAction::SetTrigger(_, TriggerName::Users | TriggerName::One(_))
        | AlterAction::DropColumn { .. }
        | AlterAction::RenameColumn { .. }
        | AlterAction::SetDefault { .. }
        | AlterAction::SetNotNull { .. }
        | AlterAction::DropConstraint { .. }
        | AlterAction::RenameConstraint { .. }
        | AlterAction::SetIdentity { .. }
        | AlterAction::DropIdentity { .. }
        | AlterAction::DropExpression { .. }
        | AlterAction::SetExpression { .. }
        | AlterAction::SetOptions(_)
        | AlterAction::ResetOptions(_)
        | AlterAction::SetLogged(_)
        | AlterAction::SetEngine(_)
        | AlterAction::SetTier { .. }
        | AlterAction::ReplicaIdentity(_)
        | AlterAction::RowSecurity(_)
        | AlterAction::TuneColumn(..)
        | AlterAction::Nothing
        | AlterAction::AlterConstraint { .. }
        | AlterAction::ValidateConstraint { .. }
        | AlterAction::ClusterOn(_) => Ok(()),
    }
}

/// Requires TRUNCATE on every table that is emptied, and ownership of every sequence that is restarted.
fn authorize_truncate(binder: &Binder<'_>, names: &[ObjectName], restart_identity: bool, cascade: bool) -> Checked {
    let mut tables: Vec<Arc<Table>> = Vec::new();
    for name in names {
        if let Some(Relation::Table(table)) = lookup_relation(binder, name)?
            && table.materialized().is_none()
        {
            tables.push(table);
        }
    }
    let mut next = 0;
    while let Some(table) = tables.get(next).cloned() {
        next += 1;
        check_access(binder, &Relation::Table(table.clone()), Privileges::TRUNCATE)?;
        check_truncate_of_members(binder, &table, &tables)?;
        let inheriting = cairn_sql_catalog::inheritance::descendants(binder.catalog, table.oid);
        let children = inheriting.into_iter().chain([&table]).flat_map(|own| &own.referenced_by).filter(|_| cascade);
        for child in children.filter_map(|(child, _)| binder.catalog.table(*child)) {
            if tables.iter().all(|known| known.oid != child.oid) {
                tables.push(child.clone());
            }
        }
    }
    for table in tables.iter().filter(|_| restart_identity) {
        for (_, sequence) in binder.catalog.owned_sequences(table.oid).iter() {
            let sequence = binder.catalog.relation_by_oid(*sequence).map(|found| relation_object(binder, found));
            require_change(binder, sequence.as_ref(), Change::Alter)?;
        }
    }
    Ok(())
}

fn authorize_extension(binder: &Binder<'_>, name: &str) -> Checked {
    let installed = binder.catalog.extensions().any(|extension| *extension.name == *name);
    let hint = if installed || cairn_sql_catalog::extension::available(name).is_none() {
        return Ok(());
    } else if UNTRUSTED_EXTENSIONS.contains(&name) {
        "Must be superuser to create this extension."
    } else if has_on_database(binder, Privileges::CREATE) {
        return Ok(());
    } else {
        "Must have CREATE privilege on current database to create this extension."
    };
    Err(insufficient_privilege(format!("permission denied to create extension \"{name}\"")).hint(hint))
}

fn authorize_create_routine(binder: &mut Binder<'_>, routine: &CreateRoutine) -> Checked {
    require_create(binder, &routine.name, false)?;
    authorize_routine_options(&routine.options)?;
    let mut signature = Vec::new();
    for parameter in &routine.parameters {
        let Some(ty) = lookup_routine_type(binder, &parameter.ty)? else { return Ok(()) };
        check_type_usage(binder, ty)?;
        if matches!(parameter.mode, Mode::In | Mode::InOut) {
            signature.push(ty.id);
        }
    }
    if let Some(ty) = routine.returns.as_ref().map(|ty| lookup_routine_type(binder, ty)).transpose()?.flatten() {
        check_type_usage(binder, ty)?;
    }
    let Some(schema) = ignore_not_found(creation_schema(binder, &routine.name))?.filter(|_| routine.or_replace) else {
        return Ok(());
    };
    let replaced = binder.catalog.routines_named(schema, routine.name.last()).find(|old| old.signature() == signature);
    let replaced = replaced.filter(|old| !old.is_temporary()).map(|old| Object {
        kind: old.kind.name(),
        name: old.name.clone(),
        owner: binder.catalog.owner(class::FUNCTION, old.oid()),
        schema: Some(schema),
    });
    require_change(binder, replaced.as_ref(), Change::Alter)
}

/// USAGE on types and EXECUTE on functions are checked during name resolution.
fn authorize_object(binder: &mut Binder<'_>, statement: &ObjectStatement) -> Checked {
    match statement {
        ObjectStatement::CreateCast { source, target, method, .. } => {
            let cast = super::object::cast_object(binder, source, target)?;
            require_change(binder, cast.as_ref(), Change::Alter)?;
            if *method == 'b' {
                Err(insufficient_privilege("must be superuser to create a cast WITHOUT FUNCTION"))
            } else {
                Ok(())
            }
        }
        ObjectStatement::TextSearch(own) => match own.action {
            TextSearchAction::Create(_) => require_create(binder, &own.name, false),
            TextSearchAction::Options(_) | TextSearchAction::Mapping(..) => {
                require_on_object(binder, &ObjectSpec::Named(own.kind, own.name.clone()), Change::Alter)
            }
        },
        ObjectStatement::OperatorSet(own) => {
            Err(insufficient_privilege(format!("must be superuser to run {}", own.tag)))
        }
        ObjectStatement::CreateOperator { name, .. } => require_create(binder, name, false),
        ObjectStatement::CreateEventTrigger { name, .. } => {
            Err(insufficient_privilege(format!("permission denied to create event trigger \"{}\"", name.text))
                .hint("Must be superuser to create an event trigger."))
        }
        ObjectStatement::Alter { object, action, .. } => {
            let change = match action {
                AlterObject::Rename(_) => Change::AddName,
                AlterObject::Owner(owner) => Change::SetOwner(owner),
                AlterObject::Schema(schema) => Change::SetSchema(schema),
                AlterObject::Options(_) | AlterObject::Enable(_) => Change::Alter,
            };
            require_on_object(binder, object, change)
        }
    }
}

fn authorize_type(binder: &mut Binder<'_>, statement: &TypeStatement) -> Checked {
    match statement {
        TypeStatement::CreateEnum { name, .. } | TypeStatement::CreateRange { name, .. } => {
            require_create(binder, name, false)
        }
        TypeStatement::CreateComposite { name, attributes } => {
            require_create(binder, name, false)?;
            attributes.iter().try_for_each(|attribute| require_type(binder, &attribute.ty))
        }
        TypeStatement::CreateDomain(domain) => {
            require_create(binder, &domain.name, false)?;
            require_type(binder, &domain.ty)
        }
        TypeStatement::Drop { names, .. } => {
            names.iter().try_for_each(|name| require_change(binder, named_type(binder, name)?.as_ref(), Change::Drop))
        }
        TypeStatement::Alter { name, action, .. } => {
            let change = match action {
                AlterType::SetSchema(schema) => Change::SetSchema(schema),
                AlterType::Owner(owner) => Change::SetOwner(owner),
                AlterType::Rename(_)
                | AlterType::AddValue { .. }
                | AlterType::RenameValue { .. }
                | AlterType::RenameAttribute { .. }
                | AlterType::Attributes(_)
                | AlterType::SetDefault(_)
                | AlterType::SetNotNull(_)
                | AlterType::AddConstraint(_)
                | AlterType::DropConstraint { .. }
                | AlterType::RenameConstraint { .. }
                | AlterType::ValidateConstraint(_) => Change::Alter,
            };
            require_change(binder, named_type(binder, name)?.as_ref(), change)?;
            let AlterType::Attributes(actions) = action else { return Ok(()) };
            actions.iter().try_for_each(|action| match action {
                AlterAttribute::Add(attribute) | AlterAttribute::Type(attribute) => require_type(binder, &attribute.ty),
                AlterAttribute::Drop { .. } => Ok(()),
            })
        }
    }
}

fn authorize_comment(binder: &mut Binder<'_>, on: &CommentOn) -> Checked {
    let object = match on {
        CommentOn::Relation(_, name) => named_relation(binder, name)?,
        CommentOn::Constraint(_, table) => parent_relation(binder, table)?,
        CommentOn::Column(column) => match column.parts.as_slice() {
            [] | [_] => None,
            [parent @ .., _] => {
                let parent = ObjectName::of(parent.to_vec());
                let object = match named_relation(binder, &parent)? {
                    None => named_type(binder, &parent)?,
                    relation @ Some(_) => relation,
                };
                object.map(|object| Object { kind: "relation", ..object })
            }
        },
        CommentOn::DomainConstraint(_, ty) | CommentOn::Type(ty) => {
            lookup_type(binder, ty)?.map(|ty| type_object(binder, ty.id))
        }
        CommentOn::Schema(name) => named_schema_object(binder, &name.text),
        CommentOn::LargeObject(_) => return Ok(()),
        CommentOn::Object(ObjectSpec::Named("role", name)) => return authorize_role_comment(binder, name.last()),
        CommentOn::Object(spec) => named_object(binder, spec)?,
    };
    require_change(binder, object.as_ref(), Change::Alter)
}

fn authorize_role_comment(binder: &Binder<'_>, name: &str) -> Checked {
    let Some(role) = find_role(binder, name) else { return Ok(()) };
    if binder.settings.shared.is_superuser(role) {
        return Err(insufficient_privilege("must be superuser"));
    }
    match binder.settings.shared.role_by_oid(binder.current_user().role).is_some_and(|user| user.create_role) {
        true => Ok(()),
        false => Err(insufficient_privilege("must have CREATEROLE privilege")),
    }
}

fn lookup_routine_type(binder: &mut Binder<'_>, ty: &RoutineType) -> Result<Option<Type>, SqlError> {
    match ty {
        RoutineType::Named(name) => lookup_type(binder, name),
        RoutineType::OfColumn(name) => ignore_not_found(column_type(binder, name)),
    }
}

fn authorize_routine_options(options: &RoutineOptions) -> Checked {
    match options.leakproof {
        Some(true) => Err(insufficient_privilege("only superuser can define a leakproof function")),
        Some(false) | None => Ok(()),
    }
}

/// Returns whether a constraint creates an index or a sequence in the table's schema.
fn creates_relation(constraint: &Constraint) -> bool {
    match constraint.kind {
        ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) => constraint.options.index.is_none(),
        ConstraintKind::Exclude(_) | ConstraintKind::Identity { .. } => true,
        ConstraintKind::NotNull
        | ConstraintKind::Null
        | ConstraintKind::Default(_)
        | ConstraintKind::Check(_)
        | ConstraintKind::Foreign(_)
        | ConstraintKind::Generated(_) => false,
    }
}

fn unqualified(name: &Name) -> ObjectName {
    ObjectName::of(vec![name.clone()])
}
