//! Transaction state for deferrable constraints: the SET CONSTRAINTS modes and the pending checks.
//!
//! No state is kept per row. A statement records only that a deferred constraint needs a check, and [`crate::DueCheck`]
//! later finds the affected rows in the transaction's write set. A bulk load therefore needs no extra memory, rows are
//! checked in their final state, and a savepoint only copies this small value.

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Deferral;

/// A transaction's state of deferrable constraints.
#[derive(Clone, Debug, Default)]
pub enum Deferrals {
    /// Every constraint has its declared mode, and no check is pending.
    #[default]
    Declared,
    /// The transaction ends with the current statement, so the statement checks all constraints itself.
    AtOnce,
    /// SET CONSTRAINTS was used, or a check is pending.
    Own(Box<Own>),
}

/// The contents of [`Deferrals::Own`].
#[derive(Clone, Debug, Default)]
pub struct Own {
    /// The mode from SET CONSTRAINTS ALL; `true` is DEFERRED.
    all: Option<bool>,
    /// The modes set for individual constraints since then.
    named: Vec<(Oid, bool)>,
    due: Vec<Due>,
}

/// A constraint check that is pending until commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Due {
    /// The constraint.
    pub constraint: Oid,
    /// Its declared mode.
    pub declared: Deferral,
    /// The table that was written.
    pub table: Oid,
    /// The kind of write that requires the check.
    pub why: DueReason,
}

/// The kind of write that requires a deferred check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DueReason {
    /// Rows of a referencing table were inserted or updated.
    Refers,
    /// Keys of a referenced table were deleted or changed.
    IsReferred,
    /// Entries were added to a deferrable unique or exclusion constraint.
    Unique,
}

impl Deferrals {
    /// Returns whether a constraint with this declared mode is currently deferred.
    pub fn is_deferred(&self, constraint: Oid, declared: Deferral) -> bool {
        match (declared, self) {
            (Deferral::Never, _) | (_, Deferrals::AtOnce) => false,
            (declared, Deferrals::Declared) => declared == Deferral::Deferred,
            (declared, Deferrals::Own(own)) => own.is_deferred(constraint, declared),
        }
    }

    /// Declares that the transaction ends with the next statement, so that no check needs to be deferred.
    pub fn check_at_statement_end(&mut self) {
        if matches!(self, Deferrals::Declared) {
            *self = Deferrals::AtOnce;
        }
    }

    /// Records a pending check.
    pub(crate) fn note(&mut self, due: Due) {
        let own = self.own();
        if !own.due.contains(&due) {
            own.due.push(due);
        }
    }

    /// Returns the SET CONSTRAINTS commands that lead to the current modes; `None` means ALL.
    #[doc(hidden)]
    pub fn mode_changes(&self) -> Vec<(Option<Oid>, bool)> {
        let Deferrals::Own(own) = self else { return Vec::new() };
        let named = own.named.iter().map(|(constraint, deferred)| (Some(*constraint), *deferred));
        own.all.map(|deferred| (None, deferred)).into_iter().chain(named).collect()
    }

    /// Applies SET CONSTRAINTS; `None` means ALL.
    pub fn set(&mut self, constraints: Option<&[Oid]>, deferred: bool) {
        let own = self.own();
        match constraints {
            None => {
                own.all = Some(deferred);
                own.named.clear();
            }
            Some(constraints) => {
                own.named.retain(|(known, _)| !constraints.contains(known));
                own.named.extend(constraints.iter().map(|constraint| (*constraint, deferred)));
            }
        }
    }

    /// Returns the next pending check. Unless `at_end` is set, constraints that are still deferred are skipped.
    pub fn next_due(&self, at_end: bool) -> Option<Due> {
        let Deferrals::Own(own) = self else { return None };
        own.due.iter().find(|due| at_end || !self.is_deferred(due.constraint, due.declared)).copied()
    }

    /// Removes a check that has passed.
    pub fn mark_checked(&mut self, due: &Due) {
        if let Deferrals::Own(own) = self {
            own.due.retain(|known| known != due);
        }
    }

    /// Returns whether a check is pending for this table.
    pub fn has_pending(&self, table: Oid) -> bool {
        matches!(self, Deferrals::Own(own) if own.due.iter().any(|due| due.table == table))
    }

    fn own(&mut self) -> &mut Own {
        if !matches!(self, Deferrals::Own(_)) {
            let all = if matches!(self, Deferrals::AtOnce) { Some(false) } else { None };
            *self = Deferrals::Own(Box::new(Own { all, ..Own::default() }));
        }
        match self {
            Deferrals::Own(own) => own,
            Deferrals::Declared | Deferrals::AtOnce => unreachable!("the variant was set above"),
        }
    }
}

impl Own {
    fn is_deferred(&self, constraint: Oid, declared: Deferral) -> bool {
        let named = self.named.iter().find(|(known, _)| *known == constraint).map(|(_, deferred)| *deferred);
        named.or(self.all).unwrap_or(declared == Deferral::Deferred)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_win_over_all_until_all_is_set_again() {
        let (a, b) = (Oid(1), Oid(2));
        let mut deferrals = Deferrals::default();
        assert!(deferrals.is_deferred(a, Deferral::Deferred) && !deferrals.is_deferred(a, Deferral::Immediate));
        deferrals.set(None, true);
        deferrals.set(Some(&[a]), false);
        assert!(!deferrals.is_deferred(a, Deferral::Deferred) && deferrals.is_deferred(b, Deferral::Immediate));
        assert!(!deferrals.is_deferred(b, Deferral::Never));
        deferrals.set(None, true);
        assert!(deferrals.is_deferred(a, Deferral::Immediate));
    }

    #[test]
    fn a_pending_check_is_recorded_once() {
        let due = Due { constraint: Oid(1), declared: Deferral::Deferred, table: Oid(2), why: DueReason::Refers };
        let mut deferrals = Deferrals::default();
        deferrals.note(due);
        deferrals.note(due);
        assert!(deferrals.has_pending(Oid(2)) && deferrals.next_due(false).is_none());
        deferrals.set(None, false);
        assert_eq!(deferrals.next_due(false), Some(due));
        deferrals.mark_checked(&due);
        assert!(deferrals.next_due(true).is_none() && !deferrals.has_pending(Oid(2)));
    }
}
