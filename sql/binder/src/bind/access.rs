//! Privileges on the objects that a query reads, writes or calls.
//!
//! These checks run during name resolution, because the role that needs a privilege depends on where the name appears:
//!
//! | name appears in | relations are checked for | functions are checked for, and run as |
//! |---|---|---|
//! | the statement, a function body | the current user | the current user |
//! | a view | the view's owner | the current user |
//! | a `security_invoker` view | the current user | the current user |
//!
//! In a SECURITY DEFINER function and in REFRESH MATERIALIZED VIEW, the current user is the object's owner. A plan is
//! therefore valid only for the role that bound it, and the session includes that role in its plan cache key. The
//! requirements of each command are in [`super::authorize`].

use std::sync::LazyLock;

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::rights::{Kind, Privileges};
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{Oid, Relation, View};
use cairn_sql_catalog::system::activity::shows_sessions;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::Binder;
use crate::syntax::ast::ObjectName;
use crate::tree::{Body, FromItem, RelId};

/// The binder's state for privilege checks.
#[derive(Default)]
pub(crate) struct Access {
    scope: Scope,
    /// FROM items without the UPDATE privilege, with the error that a row-locking clause on them raises.
    unlockable: Vec<(RelId, SqlError)>,
    /// The current user at each reference to `pg_stat_activity` or a related view.
    activity_readers: Vec<Oid>,
}

/// The roles that apply to the text being bound.
#[derive(Clone, Default)]
struct Scope {
    /// Replaces the session's current user.
    definer: Option<Identity>,
    /// Replaces the current user in checks on relations.
    view_owner: Option<Identity>,
    /// The text is a view's query, whose names were resolved when the view was created.
    in_view: bool,
    /// The text is only validated, not executed, so it needs no privileges.
    unchecked: bool,
}

static SUPERUSER: LazyLock<Identity> = LazyLock::new(Identity::default);

/// Returns a 42501 error.
pub(crate) fn insufficient(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

/// Returns 42501 `permission denied for table t`.
pub(crate) fn denied(kind: &str, name: &str) -> SqlError {
    insufficient(format!("permission denied for {kind} {name}"))
}

/// Returns the kind of a relation, as messages name it.
pub fn relation_kind(relation: &Relation) -> &'static str {
    match relation {
        Relation::Table(table) if table.materialized().is_some() => "materialized view",
        Relation::System(system) if system.view => "view",
        Relation::Table(_) | Relation::System(_) => "table",
        Relation::View(_) => "view",
        Relation::Sequence(_) => "sequence",
        Relation::Index(..) | Relation::PrimaryKey(_) => "index",
    }
}

fn is_security_invoker(view: &View) -> bool {
    let enabled = |value: &str| cairn_sql_types::io::parse_bool(value) == Some(true);
    view.options.iter().any(|(name, value)| name == "security_invoker" && enabled(value))
}

impl Binder<'_> {
    /// Returns `current_user` for the text being bound.
    pub(crate) fn current_user(&self) -> &Identity {
        self.access.scope.definer.as_ref().unwrap_or(&self.settings.identity)
    }

    /// Returns the name that replaces `$user` in the search path.
    pub(crate) fn current_user_name(&self) -> &str {
        match self.definer().filter(|role| *role != self.settings.identity.role) {
            Some(role) => self.settings.shared.role_by_oid(role).map_or(&self.settings.owner, |role| &role.name),
            None => &self.settings.user,
        }
    }

    /// Returns the role that replaces the session's current user for the text being bound.
    pub(crate) fn definer(&self) -> Option<Oid> {
        self.access.scope.definer.as_ref().map(|definer| definer.role)
    }

    /// Returns the role that needs privileges on the relations named in the text being bound.
    pub(crate) fn asking(&self) -> &Identity {
        match &self.access.scope {
            Scope { unchecked: true, .. } => &SUPERUSER,
            Scope { view_owner: Some(owner), .. } => owner,
            _ => self.current_user(),
        }
    }

    pub(crate) fn identity_of(&self, role: Oid) -> Identity {
        self.settings.shared.identity(role, self.catalog.home.database)
    }

    fn in_scope<T>(&mut self, scope: Scope, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.access.scope, scope);
        let result = bind(self);
        self.access.scope = outer;
        result
    }

    /// Returns the scope for a view or function that the current text refers to. CREATE VIEW does not execute those, so
    /// it does not check their privileges.
    fn nested_scope(&self) -> Scope {
        let Scope { definer, unchecked, .. } = &self.access.scope;
        Scope { definer: definer.clone(), unchecked: *unchecked || self.rewrites.is_some(), ..Scope::default() }
    }

    /// Binds a view's query.
    pub(crate) fn in_view<T>(&mut self, view: &View, bind: impl FnOnce(&mut Self) -> T) -> T {
        let owner = || self.identity_of(self.catalog.owner(class::RELATION, view.oid));
        // Temporary views record no owner.
        let view_owner = (!is_security_invoker(view) && !view.schema.is_temporary_schema()).then(owner);
        self.in_scope(Scope { view_owner, in_view: true, ..self.nested_scope() }, bind)
    }

    /// Binds a materialized view's query for REFRESH.
    pub(crate) fn in_materialized_view<T>(&mut self, view: Oid, bind: impl FnOnce(&mut Self) -> T) -> T {
        let definer = Some(self.identity_of(self.catalog.owner(class::RELATION, view)));
        self.in_scope(Scope { definer, in_view: true, ..self.nested_scope() }, bind)
    }

    /// Binds a function's body. `definer` is the owner of a SECURITY DEFINER function.
    pub(crate) fn in_function<T>(&mut self, definer: Option<Oid>, bind: impl FnOnce(&mut Self) -> T) -> T {
        let mut scope = self.nested_scope();
        scope.definer = definer.map(|role| self.identity_of(role)).or(scope.definer);
        self.in_scope(scope, bind)
    }

    /// Binds a definition that is validated but not executed.
    pub(crate) fn unchecked<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        self.in_scope(Scope { unchecked: true, ..Scope::default() }, bind)
    }

    /// Requires all of these privileges on a relation.
    pub(crate) fn check_access(&self, relation: &Relation, wanted: Privileges) -> Result<(), SqlError> {
        let who = self.asking();
        if who.superuser || self.rewrites.is_some() {
            return Ok(());
        }
        let (_, name, oid) = relation.identity();
        let kind = if matches!(relation, Relation::Sequence(_)) { Kind::Sequence } else { Kind::Relation };
        match self.catalog.may(who, kind, oid, wanted) {
            true => Ok(()),
            false => Err(denied(relation_kind(relation), &name)),
        }
    }

    /// Requires privileges on the target of a write and, if that is an updatable view, on its base relations.
    pub(super) fn check_target(&mut self, relation: &Relation, wanted: Privileges) -> Result<(), SqlError> {
        self.stack.check()?;
        self.check_access(relation, wanted)?;
        let Relation::View(view) = relation else { return Ok(()) };
        // FROM is bound first, and an updatable view has one FROM item.
        let base = view.source.as_ref().and_then(|source| self.catalog.relation_by_oid(source.reads.first()?.oid));
        match base.cloned() {
            Some(base) => self.in_view(view, |this| this.check_target(&base, wanted)),
            None => Ok(()),
        }
    }

    /// Requires SELECT on the target of a write that also reads it.
    pub(super) fn check_reads(&self, name: &ObjectName) -> Result<(), SqlError> {
        if self.asking().superuser {
            return Ok(());
        }
        self.check_access(self.relation(name)?, Privileges::SELECT)
    }

    /// Records what later checks need to know about a relation in FROM.
    pub(super) fn note_read(&mut self, relation: &Relation, item: &FromItem) {
        match (relation, item) {
            (Relation::System(system), _) if shows_sessions(system) => {
                let reader = self.current_user().role;
                self.access.activity_readers.push(reader);
            }
            (_, FromItem::Table { rel, .. } | FromItem::Subquery { rel, .. }) => {
                if let Err(error) = self.check_access(relation, Privileges::UPDATE) {
                    self.access.unlockable.push((*rel, error));
                }
            }
            _ => {}
        }
    }

    /// Requires UPDATE on each relation that FOR UPDATE or FOR SHARE locks, including those in subqueries and views.
    /// `only` lists the items that OF names; if it is empty, the clause applies to all items.
    pub(super) fn check_lockable_item(&self, item: &FromItem, only: &[RelId]) -> Result<(), SqlError> {
        let (rel, inner) = match item {
            FromItem::Join { left, right, .. } => {
                self.check_lockable_item(left, only)?;
                return self.check_lockable_item(right, only);
            }
            FromItem::Table { rel, .. } => (rel, &[][..]),
            FromItem::Subquery { rel, subquery, .. } => match &subquery.query.body {
                Body::Select(select) => (rel, &select.from[..]),
                _ => (rel, &[][..]),
            },
            _ => return Ok(()),
        };
        if !only.is_empty() && !only.contains(rel) {
            return Ok(());
        }
        if let Some((_, error)) = self.access.unlockable.iter().find(|(unlockable, _)| unlockable == rel) {
            return Err(error.clone());
        }
        inner.iter().try_for_each(|item| self.check_lockable_item(item, &[]))
    }

    /// Returns the role whose privileges decide what `pg_stat_activity` shows, if all references agree on one that is
    /// not the session's current user.
    pub(super) fn activity_reader(&self) -> Option<Oid> {
        let (first, rest) = self.access.activity_readers.split_first()?;
        (*first != self.settings.identity.role && rest.iter().all(|other| other == first)).then_some(*first)
    }

    /// Requires the privileges to call a user-defined function.
    pub(crate) fn check_execute(&self, routine: &Routine, name: &str) -> Result<(), SqlError> {
        if !self.access.scope.in_view {
            self.check_schema(Oid(routine.schema), Privileges::USAGE)?;
        }
        let executed = !self.access.scope.unchecked && self.rewrites.is_none();
        match executed && !self.catalog.may(self.current_user(), Kind::Function, routine.oid(), Privileges::EXECUTE) {
            true => Err(denied("function", name)),
            false => Ok(()),
        }
    }

    /// Requires a privilege on a schema.
    pub(crate) fn check_schema(&self, schema: Oid, wanted: Privileges) -> Result<(), SqlError> {
        self.check_schema_for(self.asking(), schema, wanted)
    }

    /// Requires that a given role has a privilege on a schema.
    pub(crate) fn check_schema_for(&self, who: &Identity, schema: Oid, wanted: Privileges) -> Result<(), SqlError> {
        if self.catalog.may(who, Kind::Schema, schema, wanted) {
            return Ok(());
        }
        let name = self.catalog.schema_by_oid(schema).map(|schema| schema.name.clone()).unwrap_or_default();
        Err(denied("schema", &name))
    }

    /// Requires USAGE on a type that a new object depends on.
    pub(crate) fn check_type_usage(&self, ty: Type) -> Result<(), SqlError> {
        let ty = ty.said.domain.unwrap_or(ty.id);
        let ty = ty.element().filter(|element| element.is_users()).unwrap_or(ty);
        if !ty.is_users() || self.catalog.may(self.asking(), Kind::Type, Oid(ty.0), Privileges::USAGE) {
            return Ok(());
        }
        Err(denied("type", &self.visible_type_name(ty)))
    }

    /// Returns a type's name, qualified with its schema unless the search path finds it.
    pub(crate) fn visible_type_name(&self, ty: TypeId) -> String {
        self.catalog.type_name(ty, &self.search_path()).unwrap_or_else(|| super::type_name(ty))
    }

    /// Requires membership in the predefined role that grants access to server files.
    pub(crate) fn check_files(&self, role: Oid, what: &str) -> Result<(), SqlError> {
        if self.asking().has(role) {
            return Ok(());
        }
        let name = if what.contains("from") { "pg_read_server_files" } else { "pg_write_server_files" };
        Err(insufficient(format!("must be superuser or have privileges of the {name} role to {what}"))
            .hint("Anyone can COPY to stdout or from stdin. psql's \\copy command also works for anyone."))
    }
}
