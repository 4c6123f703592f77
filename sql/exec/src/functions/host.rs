//! [`Host`] implementations, which evaluate functions that need the session or the catalog: sequences, settings and
//! identity.

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::run_as;
use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::functions::{self as catalog_functions, FOR_SUPERUSERS, Facts, OWNER};
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::schema::{Relation, Sequence};
use cairn_sql_catalog::sequence::{Exhausted, Position, Sequences};
use cairn_sql_catalog::system::monitoring::pg_stat_statements;
use cairn_sql_catalog::system::session::{SETTINGS, Setting, TIME_ZONES, time_zones};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::functions::row_address::CURSOR_PLACES;
use cairn_sql_types::functions::{PG_STAT_STATEMENTS, is_of_large_objects, procedure};
use cairn_sql_types::kernel::{EvalContext, Function, Host, ScalarFn, Volatility};
use cairn_sql_types::large::{self, LARGE_BYTES};
use cairn_sql_types::memory_quota::MemoryQuota;
use cairn_sql_types::user::UserType;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use rustc_hash::FxHashMap;

use crate::auth::current_role::role_switch_error;
use crate::auth::parameters::check_parameter;
use crate::backend::Backend;
use crate::core::Core;
use crate::core::dirty_bytes::DirtyBytes;
use crate::execute::nested_calls::CALL_AS_ROLE;
use crate::execute::offload::OffloadPolicy;
use crate::functions::domains::Domains;
use crate::functions::facts::LazyFacts;
use crate::functions::set_config::{PendingSettings, SettingChange, SharedSettingChanges};
use crate::functions::side_effects::SideEffects;
use crate::settings::table::{Definition, definition, definitions};
use crate::transaction::two_phase::PreparedTransactions;

const PREPARED: &str = "pg_prepared_xacts";

/// The time after which a pure routine's call leaves the core.
const PURE_CALL_TIME_MAX: Duration = Duration::from_millis(1);

/// A session's sequence state, for `currval` and `lastval`.
#[derive(Debug, Default)]
pub(crate) struct SessionSequences {
    last_of: FxHashMap<Oid, i64>,
    last_used: Option<Oid>,
    /// The values that the current attempt of the statement has allocated.
    allocations: Vec<Allocation>,
}

/// The undo record of one `nextval` call.
#[derive(Debug)]
struct Allocation {
    sequence: Oid,
    counter: Oid,
    before: Position,
    after: Position,
    /// The session's previous `currval` of this sequence.
    last: Option<i64>,
    last_used: Option<Oid>,
}

impl SessionSequences {
    /// Returns whether the statement has allocated any value.
    #[inline]
    pub(crate) fn has_allocations(&self) -> bool {
        !self.allocations.is_empty()
    }

    /// Makes the allocations so far permanent.
    pub(crate) fn keep_allocations(&mut self) {
        self.allocations.clear();
    }

    /// Undoes the statement's allocations for a restart, so that it gets the same values unless another session has
    /// allocated since.
    pub(crate) fn undo_allocations(&mut self, sequences: &mut Sequences) {
        for allocation in self.allocations.drain(..).rev() {
            sequences.take_back(allocation.counter, allocation.before, allocation.after);
            match allocation.last {
                Some(last) => self.last_of.insert(allocation.sequence, last),
                None => self.last_of.remove(&allocation.sequence),
            };
            self.last_used = allocation.last_used;
        }
    }
}

/// The host on the core's thread.
pub(crate) struct SessionHost<'a> {
    /// The backend's core.
    pub(crate) core: &'a Core,
    /// The catalog that the statement sees.
    pub(crate) catalog: &'a Catalog,
    /// The session information for catalog functions.
    pub(crate) facts: LazyFacts<'a>,
    /// The session's sequence state.
    pub(crate) sequences: &'a RefCell<SessionSequences>,
    /// The statement's `set_config` calls, applied when it ends.
    pub(crate) set_config: &'a RefCell<PendingSettings>,
    /// The statement's deferred side effects.
    pub(crate) side_effects: &'a SideEffects,
    /// How expensive calls are handled.
    pub(crate) offload_policy: OffloadPolicy<'a>,
}

/// The role that a call runs as.
#[derive(Clone, Copy)]
struct Caller<'a> {
    /// The role that replaces the session's current user: see [`run_as`].
    definer: Option<Oid>,
    /// `None` for a superuser.
    non_superuser: Option<&'a Identity>,
}

impl Caller<'_> {
    /// The session's facts with this role as the current user.
    fn facts<'f>(self, catalog: &Catalog, facts: &'f Facts) -> Cow<'f, Facts> {
        let Some(role) = self.definer else { return Cow::Borrowed(facts) };
        let identity = facts.shared.identity(role, catalog.home.database);
        Cow::Owned(Facts { user: facts.role_name(role).unwrap_or_default(), identity, ..facts.clone() })
    }

    /// `set_config` takes effect later, when the current user may be another role, so the call itself is checked too.
    fn check_set_config(self, name: &str, participant: bool) -> Result<(), SqlError> {
        let is_role = ["role", "session_authorization"].iter().any(|role| name.eq_ignore_ascii_case(role));
        if is_role && self.definer.is_some() {
            return Err(role_switch_error(name, false));
        }
        check_parameter(name, participant, || self.non_superuser.is_none())
    }
}

impl SessionHost<'_> {
    /// Evaluates a call that runs no nested statements.
    fn evaluate(
        &self,
        caller: Caller<'_>,
        function: &'static Function,
        context: &EvalContext<'_>,
        args: &[Datum],
    ) -> Result<Datum, SqlError> {
        match function.name {
            "nextval" => self.next_value(caller, args),
            "currval" => self.current_value(caller, args),
            "lastval" => self.last_value(caller),
            "setval" => self.set_value(caller, args),
            "set_config" => self.set_config(caller, args),
            "transition_rows" => self.facts.activity.transition_rows(args),
            "pg_stat_get_dirty_bytes" => Ok(self.count_bytes(DirtyBytes::get)),
            "cairn_committed_bytes" => Ok(self.count_bytes(DirtyBytes::committed)),
            "cairn_tx" => Ok(Datum::Int8(self.core.transaction_boundary())),
            "cairn_mark_dumped" => self.mark_dumped(caller, args),
            "pg_export_snapshot" => self.facts.snapshot().map(Datum::text).ok_or_else(|| {
                SqlError::unsupported("pg_export_snapshot() outside a query or in a transaction in the past")
            }),
            "pg_sequence_last_value" => {
                let sequence = self.sequence(args.first())?;
                self.check_sequence(caller, &sequence, Privileges::USAGE.and(Privileges::SELECT))?;
                let position = self.core.sequences.borrow().position(&sequence);
                Ok(if position.called { Datum::Int8(position.last) } else { Datum::Null })
            }
            "pg_session_memory_usage" => Ok(self.side_effects.memory_usage(caller.non_superuser, args)),
            "pg_notification_queue_usage" => Ok(Datum::Float8(self.core.notifications.borrow().usage())),
            name => match self.side_effects.call(name, args, self.core.now()) {
                Some(result) => result,
                None => {
                    let facts = caller.facts(self.catalog, self.facts.get());
                    catalog_functions::call(self.catalog, &facts, function, context, args)
                }
            },
        }
    }

    fn count_bytes(&self, count: fn(&DirtyBytes) -> u64) -> Datum {
        Datum::Int8(self.core.services.dirty_bytes().map_or(0, count).cast_signed())
    }

    fn mark_dumped(&self, caller: Caller<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        if caller.non_superuser.is_some() {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "permission denied for function cairn_mark_dumped",
            ));
        }
        if let (Some(dirty), [Datum::Int8(position)]) = (self.core.services.dirty_bytes(), args) {
            dirty.mark_dumped(u64::try_from(*position).unwrap_or(0));
        }
        Ok(Datum::text(""))
    }

    fn sequence(&self, arg: Option<&Datum>) -> Result<Arc<Sequence>, SqlError> {
        let oid = match arg {
            Some(Datum::Oid(oid)) => Oid(*oid),
            _ => return Err(SqlError::internal("a sequence function was called without a regclass")),
        };
        match self.catalog.relation_by_oid(oid) {
            Some(Relation::Sequence(sequence)) => Ok(sequence.clone()),
            Some(other) => {
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a sequence", other.identity().1)))
            }
            None => {
                Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {} does not exist", oid.0)))
            }
        }
    }

    /// Fails with 42501 unless the caller has one of these privileges.
    fn check_sequence(&self, caller: Caller<'_>, sequence: &Sequence, wanted: Privileges) -> Result<(), SqlError> {
        if caller
            .non_superuser
            .is_none_or(|who| !self.catalog.held(who, Kind::Sequence, sequence.oid, wanted).0.is_empty())
        {
            return Ok(());
        }
        let message = format!("permission denied for sequence {}", sequence.name);
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// Fails with 25006 for a non-temporary sequence in a READ ONLY transaction.
    fn check_sequence_writable(&self, sequence: &Sequence, function: &str) -> Result<(), SqlError> {
        if !self.facts.is_read_only() || sequence.schema.is_temporary_schema() {
            return Ok(());
        }
        let message = format!("cannot execute {function}() in a read-only transaction");
        Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
    }

    fn next_value(&self, caller: Caller<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        let sequence = self.sequence(args.first())?;
        self.check_sequence(caller, &sequence, Privileges::USAGE.and(Privileges::UPDATE))?;
        self.check_sequence_writable(&sequence, "nextval")?;
        let mut sequences = self.core.sequences.borrow_mut();
        let before = sequences.position(&sequence);
        let value = sequences.next(&sequence).map_err(|end| sequence_exhausted_error(&sequence, end))?;
        let mut session = self.sequences.borrow_mut();
        let last = session.last_of.insert(sequence.oid, value);
        let last_used = session.last_used.replace(sequence.oid);
        let after = sequences.position(&sequence);
        session.allocations.push(Allocation {
            sequence: sequence.oid,
            counter: sequence.place,
            before,
            after,
            last,
            last_used,
        });
        Ok(Datum::Int8(value))
    }

    fn current_value(&self, caller: Caller<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        let sequence = self.sequence(args.first())?;
        self.check_sequence(caller, &sequence, Privileges::USAGE.and(Privileges::SELECT))?;
        let session = self.sequences.borrow();
        session.last_of.get(&sequence.oid).map(|value| Datum::Int8(*value)).ok_or_else(|| {
            let message = format!("currval of sequence \"{}\" is not yet defined in this session", sequence.name);
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }

    fn last_value(&self, caller: Caller<'_>) -> Result<Datum, SqlError> {
        let session = self.sequences.borrow();
        let last = session.last_used.and_then(|oid| self.catalog.sequence(oid));
        if let Some(sequence) = last {
            self.check_sequence(caller, sequence, Privileges::USAGE.and(Privileges::SELECT))?;
        }
        last.and_then(|sequence| session.last_of.get(&sequence.oid)).map(|value| Datum::Int8(*value)).ok_or_else(|| {
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "lastval is not yet defined in this session")
        })
    }

    fn set_value(&self, caller: Caller<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        let sequence = self.sequence(args.first())?;
        self.check_sequence(caller, &sequence, Privileges::UPDATE)?;
        self.check_sequence_writable(&sequence, "setval")?;
        let (value, called) = match args {
            [_, Datum::Int8(value)] => (*value, true),
            [_, Datum::Int8(value), Datum::Bool(called)] => (*value, *called),
            _ => return Err(SqlError::internal("unexpected argument types for setval")),
        };
        if !(sequence.min..=sequence.max).contains(&value) {
            let message = format!(
                "setval: value {value} is out of bounds for sequence \"{}\" ({}..{})",
                sequence.name, sequence.min, sequence.max
            );
            return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        self.core.sequences.borrow_mut().set(sequence.place, Position { last: value, called });
        if called {
            self.sequences.borrow_mut().last_of.insert(sequence.oid, value);
        }
        Ok(Datum::Int8(value))
    }

    fn set_config(&self, caller: Caller<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        let change = parse_set_config(args)?;
        caller.check_set_config(&change.0, self.facts.is_participant())?;
        let canonical = self.facts.settings().canonical_value(&change.0, change.1.as_deref())?;
        self.set_config.borrow_mut().add([change]);
        Ok(Datum::text(canonical))
    }
}

/// Returns the canonical form of a setting's value, independent of the session's current value.
fn canonical_setting(name: &str, value: Option<&str>) -> Result<String, SqlError> {
    match (definition(name), value) {
        (Some(definition), Some(value)) => definition.check(value),
        (Some(definition), None) => Ok(definition.default.to_owned()),
        (None, value) => Ok(value.unwrap_or_default().to_owned()),
    }
}

fn parse_set_config(args: &[Datum]) -> Result<SettingChange, SqlError> {
    let [Datum::Text(name), value, local] = args else {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"));
    };
    let value = match value {
        Datum::Text(value) => Some(value.to_string()),
        _ => None,
    };
    Ok((name.to_string(), value, matches!(local, Datum::Bool(true))))
}

fn sequence_exhausted_error(sequence: &Sequence, end: Exhausted) -> SqlError {
    let which = if end.maximum { "maximum" } else { "minimum" };
    SqlError::new(
        SqlState::of(b"2200H"),
        format!("nextval: reached {which} value of sequence \"{}\" ({})", sequence.name, end.bound),
    )
}

/// Checks the privilege to call functions that affect the server or other sessions. `who` is `None` for a superuser.
fn check_call(who: Option<&Identity>, side_effects: &SideEffects, name: &str, args: &[Datum]) -> Result<(), SqlError> {
    let Some(who) = who else { return Ok(()) };
    if is_of_large_objects(name) {
        return Err(SqlError::unsupported("large object access by non-superusers"));
    }
    match FOR_SUPERUSERS.contains(&name) {
        true => Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for function {name}"))),
        false => side_effects.check_signal_privilege(who, name, args),
    }
}

impl Host for SessionHost<'_> {
    fn call(&self, function: &'static Function, context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        let (definer, call_args) = run_as::split(function, args);
        // Identity columns allocate each value as the bootstrap superuser, so that case avoids the lookup.
        let identity = definer.filter(|role| *role != OWNER);
        let identity = identity.map(|role| self.facts.get().shared.identity(role, self.catalog.home.database));
        let non_superuser = match definer {
            Some(_) => identity.as_ref().filter(|who| !who.superuser),
            None => self.facts.non_superuser(),
        };
        let caller = Caller { definer, non_superuser };
        check_call(non_superuser, self.side_effects, function.name, call_args)?;
        let name = function.name;
        let suspends = is_of_large_objects(name) || procedure::is_call(name);
        match self.offload_policy {
            OffloadPolicy::Offload(offloaded) if definer.is_some() && procedure::is_call(name) => {
                offloaded.calls.replay_or_suspend(CALL_AS_ROLE, args)
            }
            OffloadPolicy::Offload(offloaded) if suspends => offloaded.calls.replay_or_suspend(name, call_args),
            _ if suspends => Err(SqlError::unsupported(format!("calling {name}() in this context"))),
            OffloadPolicy::Offload(offloaded) if function.volatility == Volatility::Volatile => {
                offloaded.calls.replay_or_evaluate(name, args, || self.evaluate(caller, function, context, call_args))
            }
            _ => self.evaluate(caller, function, context, call_args),
        }
    }

    fn draw(
        &self,
        name: &'static str,
        kernel: ScalarFn,
        context: &EvalContext<'_>,
        args: &[Datum],
    ) -> Result<Datum, SqlError> {
        match self.offload_policy {
            OffloadPolicy::Offload(offloaded) => {
                offloaded.calls.replay_or_evaluate(name, args, || kernel(context, args))
            }
            OffloadPolicy::Inline | OffloadPolicy::Reject => kernel(context, args),
        }
    }

    fn grow(&self, bytes: usize) -> Result<(), SqlError> {
        match self.offload_policy {
            OffloadPolicy::Reject | OffloadPolicy::Offload(_) if bytes > LARGE_BYTES => Err(large::offloaded()),
            _ => large::check_memory(bytes),
        }
    }

    fn compute(&self, context: &EvalContext<'_>, call: large::Call) -> Result<Datum, SqlError> {
        match self.offload_policy {
            OffloadPolicy::Inline => call.run(context),
            OffloadPolicy::Reject => Err(large::offloaded()),
            OffloadPolicy::Offload(offloaded) => offloaded.compute(context, call),
        }
    }

    fn check_long_call(&self, started: &mut Option<Instant>, may_offload: bool) -> Result<(), SqlError> {
        let now = self.core.instant();
        let elapsed = now - *started.get_or_insert(now);
        match may_offload && !matches!(self.offload_policy, OffloadPolicy::Inline) && elapsed > PURE_CALL_TIME_MAX {
            true => Err(large::offloaded()),
            false => large::check_inline_time(elapsed),
        }
    }

    fn reg_out(&self, ty: TypeId, oid: u32) -> Option<String> {
        catalog_functions::reg_out(self.catalog, self.facts.get(), ty, oid)
    }

    fn reg_in(&self, ty: TypeId, name: &str) -> Result<u32, SqlError> {
        catalog_functions::reg_in(self.catalog, self.facts.get(), ty, name)
    }

    fn user_type(&self, ty: TypeId) -> Option<Arc<UserType>> {
        self.catalog.user_type(ty)
    }

    fn check_domain(&self, domain: TypeId, value: Datum, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        self.core.domains.check(self.catalog, domain, value, context)
    }

    fn session_rows(&self, relation: &str) -> Vec<Vec<Datum>> {
        match relation {
            SETTINGS | TIME_ZONES | PREPARED | PG_STAT_STATEMENTS => {
                session_view_rows(relation, self.catalog, self.facts.get(), &self.core.prepared, self.core.now())
            }
            "pg_listening_channels" => {
                channel_rows(&self.core.notifications.borrow().channels(self.side_effects.process))
            }
            CURSOR_PLACES => {
                self.side_effects.activity.as_ref().map(|snapshot| snapshot.rows(relation)).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    fn clock(&self) -> i64 {
        self.core.now()
    }

    fn random(&self) -> u64 {
        self.core.next_random()
    }
}

/// The host on the analytics pool. It evaluates catalog functions, but not sequence functions.
#[derive(Debug)]
pub(crate) struct PoolHost {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) facts: Arc<Facts>,
    pub(crate) side_effects: SideEffects,
    /// The channels that the session listens on.
    pub(crate) channels: Vec<String>,
    pub(crate) prepared: PreparedTransactions,
    /// Positions of sequences, for a statement that reads them.
    pub(crate) positions: FxHashMap<Oid, (Position, i64)>,
    /// The wall-clock time at the start of the statement. It does not advance.
    pub(crate) clock: i64,
    pub(crate) seed: std::sync::atomic::AtomicU64,
    pub(crate) set_config: SharedSettingChanges,
    pub(crate) domains: Arc<Domains>,
    pub(crate) memory: MemoryQuota,
    /// Dead once the session no longer waits for the work.
    pub(crate) awaited: std::sync::Weak<()>,
}

impl PoolHost {
    /// Returns a sequence's `last_value`, `log_cnt` and `is_called`.
    fn sequence_row(&self, place: Oid) -> Vec<Datum> {
        let found = self.positions.get(&place).copied();
        let (position, left) = found.unwrap_or((Position { last: self.start_of(place), called: false }, 0));
        vec![Datum::Int8(position.last), Datum::Int8(left), Datum::Bool(position.called)]
    }

    fn start_of(&self, place: Oid) -> i64 {
        let sequences = self.catalog.relations().filter_map(|relation| match relation {
            Relation::Sequence(sequence) if sequence.place == place => Some(sequence.start),
            _ => None,
        });
        { sequences }.next().unwrap_or(1)
    }
}

impl Host for PoolHost {
    fn call(&self, function: &'static Function, context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        let (definer, args) = run_as::split(function, args);
        let identity = definer.map(|role| self.facts.shared.identity(role, self.catalog.home.database));
        let non_superuser = Some(identity.as_ref().unwrap_or(&self.facts.identity)).filter(|who| !who.superuser);
        let caller = Caller { definer, non_superuser };
        check_call(non_superuser, &self.side_effects, function.name, args)?;
        match function.name {
            "nextval" | "currval" | "lastval" | "setval" => {
                let what = format!("{}() in a query that needs the analytics executor", function.name);
                Err(SqlError::unsupported(what).hint("Call it in a separate statement, or in a column default."))
            }
            name if is_of_large_objects(name) || procedure::is_call(name) => {
                let name =
                    if procedure::is_call(name) { "a PL/pgSQL function".to_owned() } else { format!("{name}()") };
                let error = SqlError::unsupported(format!("{name} in a query that needs the analytics executor"));
                Err(error.hint("Call it in the select list of a simpler query."))
            }
            "set_config" => {
                let change = parse_set_config(args)?;
                // The session checks the parameters of participants when it applies the change.
                caller.check_set_config(&change.0, true)?;
                let canonical = canonical_setting(&change.0, change.1.as_deref())?;
                if let Ok(mut side_effects) = self.set_config.lock() {
                    side_effects.push(change);
                }
                Ok(Datum::text(canonical))
            }
            "pg_session_memory_usage" => Ok(self.side_effects.memory_usage(caller.non_superuser, args)),
            name => match self.side_effects.call(name, args, self.clock) {
                Some(result) => {
                    // Apply unlocks now, because a cursor's query may outlive its statement.
                    self.side_effects.apply_unlocks();
                    result
                }
                None => {
                    let facts = caller.facts(&self.catalog, &self.facts);
                    catalog_functions::call(&self.catalog, &facts, function, context, args)
                }
            },
        }
    }

    fn grow(&self, bytes: usize) -> Result<(), SqlError> {
        self.memory.check(bytes)?;
        large::check_memory(bytes)
    }

    fn check_long_call(&self, _: &mut Option<Instant>, _: bool) -> Result<(), SqlError> {
        match self.awaited.strong_count() {
            0 => Err(SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")),
            _ => large::check_low_memory(),
        }
    }

    fn reg_out(&self, ty: TypeId, oid: u32) -> Option<String> {
        catalog_functions::reg_out(&self.catalog, &self.facts, ty, oid)
    }

    fn reg_in(&self, ty: TypeId, name: &str) -> Result<u32, SqlError> {
        catalog_functions::reg_in(&self.catalog, &self.facts, ty, name)
    }

    fn session_rows(&self, relation: &str) -> Vec<Vec<Datum>> {
        match relation {
            SETTINGS | TIME_ZONES | PREPARED | PG_STAT_STATEMENTS => {
                session_view_rows(relation, &self.catalog, &self.facts, &self.prepared, self.clock)
            }
            "pg_listening_channels" => channel_rows(&self.channels),
            other => match other.strip_prefix("sequence ").and_then(|place| place.parse().ok()) {
                Some(place) => vec![self.sequence_row(Oid(place))],
                None => self.side_effects.activity.as_ref().map(|snapshot| snapshot.rows(other)).unwrap_or_default(),
            },
        }
    }

    fn user_type(&self, ty: TypeId) -> Option<Arc<UserType>> {
        self.catalog.user_type(ty)
    }

    fn check_domain(&self, domain: TypeId, value: Datum, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        self.domains.check(&self.catalog, domain, value, context)
    }

    fn clock(&self) -> i64 {
        self.clock
    }

    fn random(&self) -> u64 {
        // SplitMix64 (Steele et al., 2014) hashes a counter, so threads share only one atomic.
        let counter = self.seed.fetch_add(0x9E37_79B9_7F4A_7C15, std::sync::atomic::Ordering::Relaxed);
        let mixed = (counter ^ (counter >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }
}

fn channel_rows(channels: &[String]) -> Vec<Vec<Datum>> {
    channels.iter().map(|name| vec![Datum::text(name.as_str())]).collect()
}

/// Returns the rows of the session views that both executors can read.
fn session_view_rows(
    relation: &str,
    catalog: &Catalog,
    facts: &Facts,
    prepared: &PreparedTransactions,
    clock: i64,
) -> Vec<Vec<Datum>> {
    match relation {
        SETTINGS => setting_rows(facts),
        TIME_ZONES => time_zones(clock),
        PG_STAT_STATEMENTS => pg_stat_statements(facts),
        _ => prepared.rows(catalog, facts),
    }
}

fn setting_rows(facts: &Facts) -> Vec<Vec<Datum>> {
    let values = &facts.settings;
    let row = |definition: &Definition| {
        let (kind, words) = definition.type_and_values();
        let (unit, range) = definition.range();
        let value = definition.without_unit(values.get(definition.name).map_or(definition.default, String::as_str));
        let default = definition.without_unit(definition.default);
        let Definition { name, description, category, context, .. } = *definition;
        Setting { name, value: &value, default: &default, description, category, context, kind, words, unit, range }
            .row_with_source(facts.setting_sources.get(name).copied())
    };
    definitions().filter(|definition| !definition.hidden).map(row).collect()
}

impl Backend {
    /// Runs `work` in an evaluation context outside a statement, as for parameters and the arguments of EXECUTE.
    pub fn with_eval_context<T>(
        &self,
        work: impl FnOnce(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        self.with_offload_policy(OffloadPolicy::Inline, work)
    }

    /// Runs `work` in the binder's evaluation context, which folds only cheap constants.
    pub fn with_fold_context<T>(
        &self,
        work: impl FnOnce(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        self.with_offload_policy(OffloadPolicy::Reject, work)
    }

    fn with_offload_policy<T>(
        &self,
        policy: OffloadPolicy<'_>,
        work: impl FnOnce(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let catalog = self.catalog();
        let host = SessionHost {
            core: &self.core,
            catalog: &catalog,
            facts: self.session_facts(&catalog),
            sequences: &self.sequences,
            set_config: &self.set_config,
            side_effects: &self.side_effects,
            offload_policy: policy,
        };
        work(&EvalContext { settings: &self.settings.decoded().eval, host: &host })
    }

    /// Forgets the values of `currval` and `lastval`, for DISCARD SEQUENCES.
    pub fn discard_sequence_state(&self) {
        self.sequences.take();
    }

    /// Returns the session information for catalog functions.
    #[inline]
    pub fn session_facts<'a>(&'a self, catalog: &'a Catalog) -> LazyFacts<'a> {
        LazyFacts::new(
            &self.core,
            catalog,
            &self.settings,
            &self.activity,
            self.transaction_modes(),
            self.uncommitted_shared(),
        )
    }
}
