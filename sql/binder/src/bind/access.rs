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

use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::redis_keyspace::is_member_view;
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{Oid, Relation, View};
use cairn_sql_catalog::system::activity::shows_sessions;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::scope::Level;
use super::{Binder, type_name};
use crate::tree::{Body, FromItem, RelId};

/// The binder's state for privilege checks.
#[derive(Default)]
pub(crate) struct Access {
    scope: Scope,
    /// FROM items without the UPDATE privilege, with the error that a row-locking clause on them raises.
    unlockable: Vec<(RelId, SqlError)>,
    /// The current user at each reference to `pg_stat_activity` or a related view.
    activity_readers: Vec<Oid>,
    /// The text belongs to a referential action. Its routines are not inlined, so the session checks each call.
    pub(super) is_action: bool,
    /// Set if the text is bound only for [`super::stored_calls`].
    pub(super) visited_types: Option<super::stored_calls::VisitedTypes>,
}

/// The roles that apply to the text being bound.
#[derive(Clone, Default)]
pub(super) struct Scope {
    /// Replaces the session's current user.
    definer: Option<Identity>,
    /// Replaces the current user in checks on relations.
    view_owner: Option<Identity>,
    /// Replaces that role in the choice of policies.
    policy_subject: Option<Identity>,
    /// Reading a row also requires the policies for UPDATE.
    pub(super) reads_for_update: bool,
    /// The text belongs to a view or a policy, and its names were resolved when that was created.
    in_view: bool,
    /// The text is only validated, not executed, so it needs no privileges.
    unchecked: bool,
    /// The tables whose policies, with subqueries, enclose the text.
    policies_of: Vec<Oid>,
}

impl Scope {
    /// Returns the scope of a policy on a table that is named in this scope. Returns `None` if the policy's subqueries
    /// lead back to itself.
    pub(super) fn of_policy(&self, table: Oid, has_subquery: bool) -> Option<Self> {
        let policies_of = [&self.policies_of[..], &[table]].concat();
        (!has_subquery || !self.policies_of.contains(&table)).then(|| Self {
            in_view: true,
            policies_of,
            reads_for_update: false,
            ..self.clone()
        })
    }

    /// Returns the scope of a generated condition, to whose tables only the policies of `subject` apply.
    pub(super) fn without_privilege_checks(&self, subject: Option<Identity>, reads_for_update: bool) -> Self {
        Self { view_owner: Some(Identity::default()), policy_subject: subject, reads_for_update, ..self.clone() }
    }
}

static SUPERUSER: LazyLock<Identity> = LazyLock::new(Identity::default);

/// Returns a 42501 error.
pub(super) fn insufficient_privilege(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

/// Returns 42501 `permission denied for table t`.
pub(super) fn privilege_denied(kind: &str, name: &str) -> SqlError {
    insufficient_privilege(format!("permission denied for {kind} {name}"))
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

/// Returns whether a view has this Boolean option, such as `security_barrier`.
pub(super) fn has_view_option(view: &View, option: &str) -> bool {
    let enabled = |value: &str| cairn_sql_types::io::parse_bool(value) == Some(true);
    view.options.iter().any(|(name, value)| name == option && enabled(value))
}

impl Binder<'_> {
    /// Binds the checks and defaults of a referential action, which runs as `role` if that is given.
    #[doc(hidden)]
    #[must_use]
    pub fn for_action(mut self, role: Option<Oid>) -> Self {
        self.access.scope.definer = role.map(|role| Identity { role, ..Identity::default() });
        self.access.is_action = role.is_some();
        self
    }

    /// Checks the relations and schemas that the statement itself names for `caller`, if that is given.
    #[doc(hidden)]
    #[must_use]
    pub fn on_behalf_of(mut self, caller: Option<Identity>) -> Self {
        self.access.scope.view_owner = caller;
        self
    }

    /// Returns `current_user` for the text being bound.
    pub(super) fn current_user(&self) -> &Identity {
        self.access.scope.definer.as_ref().unwrap_or(&self.settings.identity)
    }

    /// Returns the name that replaces `$user` in the search path.
    pub(super) fn current_user_name(&self) -> &str {
        match self.definer().filter(|role| *role != self.settings.identity.role) {
            Some(role) => self.settings.shared.role_by_oid(role).map_or(&self.settings.owner, |role| &role.name),
            None => &self.settings.user,
        }
    }

    /// Returns the role that replaces the session's current user for the text being bound.
    pub(super) fn definer(&self) -> Option<Oid> {
        self.access.scope.definer.as_ref().map(|definer| definer.role)
    }

    /// Returns the role that needs privileges on the relations named in the text being bound.
    pub(super) fn checked_role(&self) -> &Identity {
        match &self.access.scope {
            Scope { unchecked: true, .. } => &SUPERUSER,
            Scope { view_owner: Some(owner), .. } => owner,
            _ => self.current_user(),
        }
    }

    /// Returns the role whose policies apply to the tables named in the text being bound.
    pub(super) fn policy_subject(&self) -> &Identity {
        let Scope { policy_subject, unchecked, .. } = &self.access.scope;
        policy_subject.as_ref().filter(|_| !unchecked).unwrap_or_else(|| self.checked_role())
    }

    pub(super) fn identity_of(&self, role: Oid) -> Identity {
        self.settings.shared.identity(role, self.catalog.home.database)
    }

    /// Returns the roles that apply to the text being bound.
    pub(super) fn access_scope(&self) -> Scope {
        self.access.scope.clone()
    }

    pub(super) fn in_scope<T>(&mut self, scope: Scope, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.access.scope, scope);
        let result = bind(self);
        self.access.scope = outer;
        result
    }

    /// Returns the scope for a view or function that the current text refers to. CREATE VIEW does not execute those, so
    /// it does not check their privileges.
    fn nested_scope(&self) -> Scope {
        let Scope { definer, unchecked, .. } = &self.access.scope;
        Scope { definer: definer.clone(), unchecked: *unchecked || self.view_edits.is_some(), ..Scope::default() }
    }

    /// Binds a view's query.
    pub(super) fn in_view<T>(&mut self, view: &View, bind: impl FnOnce(&mut Self) -> T) -> T {
        let owner = || self.identity_of(self.catalog.owner(class::RELATION, view.oid));
        // Temporary views record no owner.
        let view_owner = (!has_view_option(view, "security_invoker") && !view.schema.is_temporary_schema()).then(owner);
        let policies_of = self.access.scope.policies_of.clone();
        // The server's views of Redis members lend their owner's privileges, but not its exemption from policies.
        let is_keyspace =
            view_owner.as_ref().is_some_and(|owner| owner.superuser) && is_member_view(self.catalog, view);
        let policy_subject = is_keyspace.then(|| self.policy_subject().clone());
        self.in_scope(Scope { view_owner, policy_subject, in_view: true, policies_of, ..self.nested_scope() }, bind)
    }

    /// Binds a materialized view's query for REFRESH.
    pub(super) fn in_materialized_view<T>(&mut self, view: Oid, bind: impl FnOnce(&mut Self) -> T) -> T {
        let mut scope = Scope { in_view: true, ..self.nested_scope() };
        // A temporary one records no owner.
        if self.catalog.table(view).is_none_or(|table| !table.schema.is_temporary_schema()) {
            scope.definer = Some(self.identity_of(self.catalog.owner(class::RELATION, view)));
        }
        self.in_scope(scope, bind)
    }

    /// Binds a function's body. `definer` is the owner of a SECURITY DEFINER function.
    pub(super) fn in_function<T>(&mut self, definer: Option<Oid>, bind: impl FnOnce(&mut Self) -> T) -> T {
        let mut scope = self.nested_scope();
        scope.definer = definer.map(|role| self.identity_of(role)).or(scope.definer);
        self.in_scope(scope, bind)
    }

    /// Returns whether the text being bound is only validated.
    pub(super) fn is_unchecked(&self) -> bool {
        self.access.scope.unchecked
    }

    /// Binds a definition that is validated but not executed.
    pub(super) fn unchecked<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        self.in_scope(Scope { unchecked: true, ..Scope::default() }, bind)
    }
}

/// Requires all of these privileges on a relation.
pub(super) fn check_access(binder: &Binder<'_>, relation: &Relation, wanted: Privileges) -> Result<(), SqlError> {
    let role_identity = binder.checked_role();
    if role_identity.superuser || binder.view_edits.is_some() {
        return Ok(());
    }
    let (_, name, oid) = relation.identity();
    let kind = if matches!(relation, Relation::Sequence(_)) { Kind::Sequence } else { Kind::Relation };
    match binder.catalog.may(role_identity, kind, oid, wanted) {
        true => Ok(()),
        false => Err(privilege_denied(relation_kind(relation), &name)),
    }
}

/// Requires a privilege on a relation or on each of these columns. Without columns, any column is enough.
pub(super) fn check_columns(
    binder: &Binder<'_>,
    relation: &Relation,
    wanted: Privileges,
    columns: &[usize],
) -> Result<(), SqlError> {
    check_columns_for(binder, binder.checked_role(), relation, wanted, columns)
}

/// Like [`check_columns`], for a given role.
pub(super) fn check_columns_for(
    binder: &Binder<'_>,
    who: &Identity,
    relation: &Relation,
    wanted: Privileges,
    columns: &[usize],
) -> Result<(), SqlError> {
    if who.superuser || binder.view_edits.is_some() {
        return Ok(());
    }
    if let Relation::Sequence(_) = relation {
        return check_access(binder, relation, wanted);
    }
    let (_, name, oid) = relation.identity();
    check_later_schema(binder, who, oid)?;
    let may_use = |column| binder.catalog.may_use_column(who, oid, column, wanted);
    let is_allowed = binder.catalog.may(who, Kind::Relation, oid, wanted)
        || may_use(None) && columns.iter().all(|column| may_use(Some(*column)));
    if is_allowed { Ok(()) } else { Err(privilege_denied(relation_kind(relation), &name)) }
}

/// Requires SELECT on the columns that a finished query level has read of its FROM items.
pub(super) fn check_columns_read(binder: &Binder<'_>, level: &Level) -> Result<(), SqlError> {
    level.partly_readable.iter().try_for_each(|(rel, relation)| {
        let used = level.uses.iter().filter(|(own, ..)| own == rel).map(|(_, column, _)| *column);
        check_columns(binder, relation, Privileges::SELECT, &used.collect::<Vec<_>>())
    })
}

/// Records what later checks need to know about a relation in FROM.
pub(super) fn record_read(binder: &mut Binder<'_>, relation: &Relation, item: &FromItem) {
    match (relation, item) {
        (Relation::System(system), _) if shows_sessions(system) => {
            let reader = binder.current_user().role;
            binder.access.activity_readers.push(reader);
        }
        (_, FromItem::Table { rel, .. } | FromItem::Subquery { rel, .. }) => {
            if check_access(binder, relation, Privileges::SELECT).is_err() {
                binder.level().partly_readable.push((*rel, relation.clone()));
            }
            if let Err(error) = check_columns(binder, relation, Privileges::UPDATE, &[]) {
                binder.access.unlockable.push((*rel, error));
            }
        }
        _ => {}
    }
}

/// Requires UPDATE on each relation that FOR UPDATE or FOR SHARE locks, including those in subqueries and views.
/// `only` lists the items that OF names; if it is empty, the clause applies to all items.
pub(super) fn check_lockable_item(binder: &Binder<'_>, item: &FromItem, only: &[RelId]) -> Result<(), SqlError> {
    let (rel, inner) = match item {
        FromItem::Join { left, right, .. } => {
            check_lockable_item(binder, left, only)?;
            return check_lockable_item(binder, right, only);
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
    if let Some((_, error)) = binder.access.unlockable.iter().find(|(unlockable, _)| unlockable == rel) {
        return Err(error.clone());
    }
    inner.iter().try_for_each(|item| check_lockable_item(binder, item, &[]))
}

/// Returns the role whose privileges decide what `pg_stat_activity` shows, if all references agree on one that is
/// not the session's current user.
pub(super) fn activity_reader(binder: &Binder<'_>) -> Option<Oid> {
    let (first, rest) = binder.access.activity_readers.split_first()?;
    (*first != binder.settings.identity.role && rest.iter().all(|other| other == first)).then_some(*first)
}

/// Requires the privileges to call a user-defined routine. `is_resolved` means that a definition stores the routine's
/// OID, so that its schema is not searched.
pub(super) fn check_execute(
    binder: &Binder<'_>,
    routine: &Routine,
    name: &str,
    is_resolved: bool,
) -> Result<(), SqlError> {
    if !binder.access.scope.in_view && !is_resolved {
        check_schema(binder, Oid(routine.schema), Privileges::USAGE)?;
        check_later_schema(binder, binder.checked_role(), routine.oid())?;
    }
    let executed = !binder.access.scope.unchecked && binder.view_edits.is_none() && binder.folding;
    match executed && !binder.catalog.may(binder.current_user(), Kind::Function, routine.oid(), Privileges::EXECUTE) {
        true => Err(privilege_denied(routine.kind.name(), name)),
        false => Ok(()),
    }
}

/// In a past query, requires USAGE on the schema to which a named object has moved since.
fn check_later_schema(binder: &Binder<'_>, who: &Identity, object: Oid) -> Result<(), SqlError> {
    match binder.catalog.later_schema(object).filter(|_| !binder.access.scope.in_view) {
        Some(schema) if !binder.catalog.may(who, Kind::Schema, schema.oid, Privileges::USAGE) => {
            Err(privilege_denied("schema", &schema.name))
        }
        _ => Ok(()),
    }
}

/// Requires a privilege on a schema.
pub(super) fn check_schema(binder: &Binder<'_>, schema: Oid, wanted: Privileges) -> Result<(), SqlError> {
    check_schema_for(binder, binder.checked_role(), schema, wanted)
}

/// The types whose input is the name of an object in a schema.
const NAME_TYPES: [TypeId; 9] = [
    TypeId::REGCLASS,
    TypeId::REGCOLLATION,
    TypeId::REGCONFIG,
    TypeId::REGDICTIONARY,
    TypeId::REGOPER,
    TypeId::REGOPERATOR,
    TypeId::REGPROC,
    TypeId::REGPROCEDURE,
    TypeId::REGTYPE,
];

impl Binder<'_> {
    /// Returns whether a constant of this type needs [`Self::check_named_schema`].
    #[doc(hidden)]
    #[inline]
    pub fn is_name_type(ty: TypeId) -> bool {
        NAME_TYPES.contains(&ty)
    }

    /// Requires USAGE on the schema that qualifies the name at the start of a text, if it has one.
    #[doc(hidden)]
    pub fn check_named_schema(&self, name: &str) -> Result<(), SqlError> {
        let tokens = tokenize(name).unwrap_or_default();
        let [first, second, ..] = &tokens[..] else { return Ok(()) };
        let (TokenKind::Word(schema) | TokenKind::Quoted(schema)) = &first.kind else { return Ok(()) };
        let schema = self.catalog.schema(schema).filter(|_| name[second.start as usize..].starts_with('.'));
        schema.map_or(Ok(()), |schema| check_schema(self, schema.oid, Privileges::USAGE))
    }
}

/// Requires that a given role has a privilege on a schema.
pub(super) fn check_schema_for(
    binder: &Binder<'_>,
    role_identity: &Identity,
    schema: Oid,
    wanted: Privileges,
) -> Result<(), SqlError> {
    if binder.catalog.may(role_identity, Kind::Schema, schema, wanted) {
        return Ok(());
    }
    let name = binder.catalog.schema_by_oid(schema).map(|schema| schema.name.clone()).unwrap_or_default();
    Err(privilege_denied("schema", &name))
}

/// Requires USAGE on a type that a new object depends on.
pub(super) fn check_type_usage(binder: &Binder<'_>, ty: Type) -> Result<(), SqlError> {
    let ty = ty.said.domain.unwrap_or(ty.id);
    let ty = ty.element().filter(|element| element.is_user_defined()).unwrap_or(ty);
    if !ty.is_user_defined() || binder.catalog.may(binder.checked_role(), Kind::Type, Oid(ty.0), Privileges::USAGE) {
        return Ok(());
    }
    Err(privilege_denied("type", &visible_type_name(binder, ty)))
}

/// Returns a type's name, qualified with its schema unless the search path finds it.
pub(super) fn visible_type_name(binder: &Binder<'_>, ty: TypeId) -> String {
    binder.catalog.type_name(ty, &binder.search_path()).unwrap_or_else(|| type_name(ty))
}

/// Requires membership in the predefined role that grants access to server files.
pub(super) fn check_file_access(binder: &Binder<'_>, role: Oid, what: &str) -> Result<(), SqlError> {
    if binder.checked_role().has(role) {
        return Ok(());
    }
    let name = if what.contains("from") { "pg_read_server_files" } else { "pg_write_server_files" };
    Err(insufficient_privilege(format!("must be superuser or have privileges of the {name} role to {what}"))
        .hint("Anyone can COPY to stdout or from stdin. psql's \\copy command also works for anyone."))
}
