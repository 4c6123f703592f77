//! The privileges that each DDL command requires.

use std::sync::Arc;

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::rights::Privileges;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_types::{SqlError, SqlState};

use super::object::{Change, Object};
use super::{Checked, resolved};
use crate::bind::Binder;
use crate::bind::access::insufficient;
use crate::bind::ddl::serial_type;
use crate::syntax::ast::{Name, ObjectName};
use crate::syntax::collation::{AlterCollation, CollationStatement};
use crate::syntax::ddl::{
    AlterAction, AlterStatistics, Constraint, ConstraintKind, CreateTable, Ddl, ObjectKind, Persistence, ReindexWhat,
    SequenceOption, TriggerName,
};
use crate::syntax::routine::{AlterRoutine, CreateRoutine, Mode, RoutineOptions};
use crate::syntax::thing::{CommentOn, GrantOn, Thing};
use crate::syntax::user_types::{AlterAttribute, AlterType, TypeStatement};

/// Extensions that only a superuser may create.
const UNTRUSTED_EXTENSIONS: [&str; 1] = ["bloom"];

impl Binder<'_> {
    pub(super) fn authorize_ddl(&mut self, ddl: &Ddl) -> Checked {
        match ddl {
            // REFERENCES for a foreign key and SELECT for LIKE or AS are checked during name resolution.
            Ddl::CreateTable(table) => {
                // PostgreSQL reports a position for this command only.
                self.require_new_table(table).map_err(|error| error.at(table.name.pos() + 1))?;
                table.columns.iter().try_for_each(|column| self.require_type(&column.ty))
            }
            Ddl::CreateTableAs { table, .. } | Ddl::CreateMaterialized { table, .. } => self.require_new_table(table),
            Ddl::CreateView(view) => {
                self.require_create(&view.name, view.temporary)?;
                let schema = resolved(self.schema_for(&view.name, view.temporary))?.filter(|_| view.or_replace);
                let replaced = schema.and_then(|schema| self.catalog.relation(schema, view.name.last()));
                self.require(replaced.map(|relation| self.relation_object(relation)).as_ref(), Change::Alter)
            }
            Ddl::CreateSequence { name, temporary, options, .. } => {
                self.require_create(name, *temporary)?;
                self.require_linked_table(options)
            }
            Ddl::CreateSchema { owner, .. } => {
                self.require_create_in_database()?;
                owner.iter().try_for_each(|owner| self.require_membership(owner))
            }
            Ddl::CreateExtension { name, .. } => self.authorize_extension(&name.text),
            Ddl::CreateIndex(index) => self.require_on_relation(&index.table, Change::AddName),
            Ddl::CreateStatistics(statistics) => {
                statistics.tables.iter().try_for_each(|table| self.require_on_relation(table, Change::Alter))?;
                self.require_create(&statistics.name, false)
            }
            Ddl::CreateTrigger(trigger) => {
                self.require_privilege(&trigger.table, Privileges::TRIGGER)?;
                let mut candidates = self.routines_called(&trigger.function).into_iter();
                match candidates.find(|routine| routine.signature().is_empty()) {
                    Some(routine) => self.check_execute(&routine, &trigger.function.display()),
                    None => Ok(()),
                }
            }
            Ddl::CreateRoutine(routine) => self.authorize_create_routine(routine),
            Ddl::AlterTable { kind: ObjectKind::Schema, name, actions, .. } => {
                let schema = self.named_schema_object(name.last());
                self.require(schema.as_ref(), Change::Alter)?;
                for action in actions {
                    if let AlterAction::Owner(owner) = action
                        && schema
                            .as_ref()
                            .is_some_and(|schema| self.role_of(owner).is_ok_and(|new| new != schema.owner))
                    {
                        self.require_membership(owner)?;
                        self.require_create_in_database()?;
                    }
                }
                Ok(())
            }
            Ddl::AlterTable { name, actions, .. } => {
                let Some(relation) = self.lookup(name)? else { return Ok(()) };
                self.require(Some(&self.relation_object(&relation)), Change::Alter)?;
                actions.iter().try_for_each(|action| self.authorize_alter_action(&relation, action))
            }
            Ddl::Rename { kind: ObjectKind::Schema, name, .. } => {
                let Some(schema) = self.named_schema_object(name.last()) else { return Ok(()) };
                self.require(Some(&schema), Change::Alter)?;
                self.require_create_in_database()
            }
            Ddl::Rename { name, .. } => self.require_on_relation(name, Change::AddName),
            Ddl::SetSchema { name, to, .. } => self.require_on_relation(name, Change::SetSchema(to)),
            Ddl::AlterSequence { name, options, .. } => {
                self.require_on_relation(name, Change::Alter)?;
                self.require_linked_table(options)
            }
            Ddl::AlterIndex { name, .. }
            | Ddl::Refresh { name, .. }
            | Ddl::RenameTrigger { table: name, .. }
            | Ddl::Cluster { table: Some(name), .. } => self.require_on_relation(name, Change::Alter),
            // Changes nothing.
            Ddl::Cluster { table: None, .. } => Ok(()),
            Ddl::AlterStatistics { name, action, .. } => {
                let change = match action {
                    AlterStatistics::Rename(_) => Change::AddName,
                    AlterStatistics::Owner(owner) => Change::SetOwner(owner),
                    AlterStatistics::Schema(schema) => Change::SetSchema(schema),
                    AlterStatistics::Target(_) => Change::Alter,
                };
                self.require_on_thing(&Thing::Named("statistics object", name.clone()), change)
            }
            Ddl::AlterRoutine { kind, name, args, action } => {
                let routine = Thing::Routine { kind, name: name.clone(), args: args.clone() };
                match action {
                    AlterRoutine::Rename(_) => self.require_on_thing(&routine, Change::AddName),
                    AlterRoutine::Owner(owner) => self.require_on_thing(&routine, Change::SetOwner(owner)),
                    AlterRoutine::Schema(schema) => self.require_on_thing(&routine, Change::SetSchema(schema)),
                    AlterRoutine::Options(options) => {
                        self.require_on_thing(&routine, Change::Alter)?;
                        authorize_routine_options(options)
                    }
                }
            }
            Ddl::Reindex(reindex) => match reindex.what {
                ReindexWhat::Index | ReindexWhat::Table => self.require_on_relation(&reindex.name, Change::Alter),
                ReindexWhat::Schema => {
                    self.require(self.named_schema_object(reindex.name.last()).as_ref(), Change::Alter)
                }
                ReindexWhat::Database | ReindexWhat::System => match self.owns_database() {
                    true => Ok(()),
                    false => Err(insufficient(format!("must be owner of database {}", self.settings.database))),
                },
            },
            Ddl::Truncate { tables, restart_identity, cascade } => {
                self.authorize_truncate(tables, *restart_identity, *cascade)
            }
            Ddl::Drop { kind: ObjectKind::Schema, names, .. } => names
                .iter()
                .try_for_each(|name| self.require(self.named_schema_object(name.last()).as_ref(), Change::Drop)),
            Ddl::Drop { names, .. } => names.iter().try_for_each(|name| self.require_on_relation(name, Change::Drop)),
            Ddl::DropThings { things, .. } => {
                things.iter().try_for_each(|thing| self.require_on_thing(thing, Change::Drop))
            }
            Ddl::DropExtensions { names, .. } => names.iter().try_for_each(|name| {
                self.require_on_thing(&Thing::Named("extension", unqualified(name)), Change::Drop)
            }),
            Ddl::Comment { on, .. } => self.authorize_comment(on),
            Ddl::Grant(grant) => match &grant.on {
                GrantOn::Defaults { of, .. } => of.iter().try_for_each(|role| self.require_membership(role)),
                // Execution grants only those privileges for which the current user has the grant option.
                GrantOn::Things(things) => things.iter().try_for_each(|thing| self.named_thing(thing).map(drop)),
                GrantOn::AllIn(_, schemas) => schemas.iter().try_for_each(|name| match self.schema_named(&name.text) {
                    Some(schema) => self.check_schema(schema, Privileges::USAGE),
                    None => Ok(()),
                }),
                GrantOn::Relations(_)
                | GrantOn::Sequences(_)
                | GrantOn::Schemas(_)
                | GrantOn::Types(_)
                | GrantOn::LargeObjects(_) => Ok(()),
            },
            Ddl::LargeObjectOwner(number, _) => self.require(Some(&Self::large_object(*number)), Change::Alter),
            Ddl::Type(statement) => self.authorize_type(statement),
            Ddl::Collation(CollationStatement::Create { name, .. }) => self.require_create(name, false),
            Ddl::Collation(CollationStatement::Alter { name, action }) => {
                let change = match action {
                    AlterCollation::Rename(_) => Change::AddName,
                    AlterCollation::Owner(owner) => Change::SetOwner(owner),
                    AlterCollation::Schema(schema) => Change::SetSchema(schema),
                    AlterCollation::RefreshVersion => Change::Alter,
                };
                self.require_on_thing(&Thing::Named("collation", name.clone()), change)
            }
        }
    }

    fn require_on_relation(&self, name: &ObjectName, change: Change<'_>) -> Checked {
        self.require(self.named_relation(name)?.as_ref(), change)
    }

    fn require_on_thing(&mut self, thing: &Thing, change: Change<'_>) -> Checked {
        let object = self.named_thing(thing)?;
        self.require(object.as_ref(), change)
    }

    fn require_new_table(&self, table: &CreateTable) -> Checked {
        self.require_create(&table.name, table.persistence == Persistence::Temporary)
    }

    /// OWNED BY makes a sequence part of a table, so the current user must own that table.
    fn require_linked_table(&self, options: &[SequenceOption]) -> Checked {
        for option in options {
            if let SequenceOption::OwnedBy(Some(column), _) = option
                && let [table @ .., _] = column.parts.as_slice()
                && !table.is_empty()
                && let Some(table) = self.named_relation(&ObjectName { parts: table.to_vec() })?
                && !self.current_user().has(table.owner)
            {
                let message = "sequence must have same owner as table it is linked to";
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
        }
        Ok(())
    }

    /// Checks what a subcommand of ALTER TABLE requires in addition to ownership of the relation.
    fn authorize_alter_action(&mut self, relation: &Relation, action: &AlterAction) -> Checked {
        let object = self.relation_object(relation);
        let require = |this: &Self, change: Change<'_>| this.require(Some(&object), change);
        match action {
            AlterAction::AddColumn { column, .. } => {
                self.require_type(&column.ty)?;
                match serial_type(column).is_some() || column.constraints.iter().any(creates_relation) {
                    true => require(self, Change::AddName),
                    false => Ok(()),
                }
            }
            AlterAction::AddConstraint(constraint) if creates_relation(constraint) => require(self, Change::AddName),
            AlterAction::AddIdentity { .. } => require(self, Change::AddName),
            AlterAction::SetType { ty, .. } => self.require_type(ty),
            // An index keeps the owner of its table.
            AlterAction::Owner(_) if object.kind == "index" => Ok(()),
            AlterAction::Owner(owner) => require(self, Change::SetOwner(owner)),
            AlterAction::SetTrigger(_, TriggerName::All) => {
                if let Relation::Table(table) = relation
                    && !(table.foreign_keys.is_empty() && table.referenced_by.is_empty())
                {
                    return Err(insufficient("permission denied: foreign keys are system triggers")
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
            | AlterAction::SetOptions(_)
            | AlterAction::ResetOptions(_)
            | AlterAction::SetLogged(_)
            | AlterAction::SetEngine(_)
            | AlterAction::SetTier { .. }
            | AlterAction::ReplicaIdentity(_)
            | AlterAction::TuneColumn(..)
            | AlterAction::Nothing
            | AlterAction::AlterConstraint { .. }
            | AlterAction::ValidateConstraint { .. }
            | AlterAction::ClusterOn(_) => Ok(()),
        }
    }

    /// Requires TRUNCATE on every table that is emptied, and ownership of every sequence that is restarted.
    fn authorize_truncate(&self, names: &[ObjectName], restart_identity: bool, cascade: bool) -> Checked {
        let mut tables: Vec<Arc<Table>> = Vec::new();
        for name in names {
            if let Some(Relation::Table(table)) = self.lookup(name)?
                && table.materialized().is_none()
            {
                tables.push(table);
            }
        }
        let mut next = 0;
        while let Some(table) = tables.get(next).cloned() {
            next += 1;
            self.check_access(&Relation::Table(table.clone()), Privileges::TRUNCATE)?;
            let children = table.referenced_by.iter().filter(|_| cascade);
            for child in children.filter_map(|(child, _)| self.catalog.table(*child)) {
                if tables.iter().all(|known| known.oid != child.oid) {
                    tables.push(child.clone());
                }
            }
        }
        for table in tables.iter().filter(|_| restart_identity) {
            for (_, sequence) in self.catalog.owned_sequences(table.oid).iter() {
                let sequence = self.catalog.relation_by_oid(*sequence).map(|found| self.relation_object(found));
                self.require(sequence.as_ref(), Change::Alter)?;
            }
        }
        Ok(())
    }

    fn authorize_extension(&self, name: &str) -> Checked {
        let installed = self.catalog.extensions().any(|extension| *extension.name == *name);
        let hint = if installed || cairn_sql_catalog::extension::available(name).is_none() {
            return Ok(());
        } else if UNTRUSTED_EXTENSIONS.contains(&name) {
            "Must be superuser to create this extension."
        } else if self.has_on_database(Privileges::CREATE) {
            return Ok(());
        } else {
            "Must have CREATE privilege on current database to create this extension."
        };
        Err(insufficient(format!("permission denied to create extension \"{name}\"")).hint(hint))
    }

    fn authorize_create_routine(&mut self, routine: &CreateRoutine) -> Checked {
        self.require_create(&routine.name, false)?;
        authorize_routine_options(&routine.options)?;
        let mut signature = Vec::new();
        for parameter in &routine.parameters {
            let Some(ty) = self.lookup_type(&parameter.ty)? else { return Ok(()) };
            self.check_type_usage(ty)?;
            if matches!(parameter.mode, Mode::In | Mode::InOut) {
                signature.push(ty.id);
            }
        }
        routine.returns.iter().try_for_each(|ty| self.require_type(ty))?;
        let Some(schema) = resolved(self.creation_schema(&routine.name))?.filter(|_| routine.or_replace) else {
            return Ok(());
        };
        let replaced =
            self.catalog.routines_named(schema, routine.name.last()).find(|old| old.signature() == signature);
        let replaced = replaced.map(|old| Object {
            kind: "function",
            name: old.name.clone(),
            owner: self.catalog.owner(class::FUNCTION, old.oid()),
            schema: Some(schema),
        });
        self.require(replaced.as_ref(), Change::Alter)
    }

    fn authorize_type(&mut self, statement: &TypeStatement) -> Checked {
        match statement {
            TypeStatement::CreateEnum { name, .. } => self.require_create(name, false),
            TypeStatement::CreateComposite { name, attributes } => {
                self.require_create(name, false)?;
                attributes.iter().try_for_each(|attribute| self.require_type(&attribute.ty))
            }
            TypeStatement::CreateDomain(domain) => {
                self.require_create(&domain.name, false)?;
                self.require_type(&domain.ty)
            }
            TypeStatement::Drop { names, .. } => {
                names.iter().try_for_each(|name| self.require(self.named_type(name)?.as_ref(), Change::Drop))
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
                self.require(self.named_type(name)?.as_ref(), change)?;
                let AlterType::Attributes(actions) = action else { return Ok(()) };
                actions.iter().try_for_each(|action| match action {
                    AlterAttribute::Add(attribute) | AlterAttribute::Type(attribute) => {
                        self.require_type(&attribute.ty)
                    }
                    AlterAttribute::Drop { .. } => Ok(()),
                })
            }
        }
    }

    fn authorize_comment(&mut self, on: &CommentOn) -> Checked {
        let object = match on {
            CommentOn::Relation(_, name) => self.named_relation(name)?,
            CommentOn::Constraint(_, table) => self.parent_relation(table)?,
            CommentOn::Column(column) => match column.parts.as_slice() {
                [] | [_] => None,
                [parent @ .., _] => {
                    let parent = ObjectName { parts: parent.to_vec() };
                    let object = match self.named_relation(&parent)? {
                        None => self.named_type(&parent)?,
                        relation @ Some(_) => relation,
                    };
                    object.map(|object| Object { kind: "relation", ..object })
                }
            },
            CommentOn::DomainConstraint(_, ty) | CommentOn::Type(ty) => {
                self.lookup_type(ty)?.map(|ty| self.type_object(ty.id))
            }
            CommentOn::Schema(name) => self.named_schema_object(&name.text),
            CommentOn::LargeObject(number) => Some(Self::large_object(*number)),
            CommentOn::Thing(Thing::Named("role", name)) => return self.authorize_role_comment(name.last()),
            CommentOn::Thing(thing) => self.named_thing(thing)?,
        };
        self.require(object.as_ref(), Change::Alter)
    }

    fn authorize_role_comment(&self, name: &str) -> Checked {
        let Some(role) = self.role(name) else { return Ok(()) };
        if self.settings.shared.is_superuser(role) {
            return Err(insufficient("must be superuser"));
        }
        match self.settings.shared.role_by_oid(self.current_user().role).is_some_and(|user| user.create_role) {
            true => Ok(()),
            false => Err(insufficient("must have CREATEROLE privilege")),
        }
    }
}

fn authorize_routine_options(options: &RoutineOptions) -> Checked {
    match options.leakproof {
        Some(true) => Err(insufficient("only superuser can define a leakproof function")),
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
    ObjectName { parts: vec![name.clone()] }
}
