//! The nodes of the [typed tree](crate::tree) that implement [linguistic collations](cairn_sql_types::collation).
//!
//! These calls are never folded. Deparsing prints their operands, and binding that text adds the calls again.

use std::sync::Arc;

use cairn_sql_catalog::collation::{C, DEFAULT};
use cairn_sql_types::collation::{GROUPING_KEY, IN_LOCALE, KEY_VALUE, LOSSLESS_SORT_KEY, NONDETERMINISTIC, SORT_KEY};
use cairn_sql_types::functions::by_oid;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{Datum, Type, TypeId};

use crate::tree::Expr;

/// Returns the type of the sort keys of a type.
pub fn key_type(value: TypeId) -> TypeId {
    cairn_sql_types::collation::key_type(value)
}

/// Returns whether a function computes a sort key or extracts the value from one.
pub(crate) fn is_key_function(function: &Function) -> bool {
    [&SORT_KEY, &GROUPING_KEY, &LOSSLESS_SORT_KEY, &KEY_VALUE].into_iter().any(|own| std::ptr::eq(own, function))
}

fn locale_constant(locale: &Arc<str>) -> Expr {
    Expr::Const(Datum::Text(locale.clone()), TypeId::TEXT.into())
}

impl Expr {
    /// Builds the sort key of a string, or of a value that contains strings.
    #[must_use]
    pub fn sort_key(self, locale: &Arc<str>) -> Self {
        self.key_call(&SORT_KEY, locale)
    }

    /// Builds a sort key from which [`Self::key_value`] restores the exact value.
    pub(crate) fn lossless_sort_key(self, locale: &Arc<str>) -> Self {
        let ty = self.ty().id.element().unwrap_or(self.ty().id);
        let is_normalized = matches!(ty, TypeId::BPCHAR | TypeId::CITEXT | TypeId::JSONB)
            || ty.is_record()
            || locale.starts_with(NONDETERMINISTIC);
        self.key_call(if is_normalized { &LOSSLESS_SORT_KEY } else { &SORT_KEY }, locale)
    }

    /// Builds the key by which a value of a nondeterministic collation is grouped.
    pub(crate) fn grouping_key(self, locale: &Arc<str>) -> Self {
        self.key_call(&GROUPING_KEY, locale)
    }

    fn key_call(self, function: &'static Function, locale: &Arc<str>) -> Self {
        let id = self.ty().id;
        // Comparisons relabel `varchar`. Doing so everywhere lets one indexed expression match all uses.
        let value = if id == TypeId::VARCHAR { Expr::Relabel(Box::new(self), TypeId::TEXT.into()) } else { self };
        // The collation keeps a key from getting a key of its own, also if it is a row.
        let ty = Type::plain(key_type(id)).collated(Collated::Implicit(C));
        Expr::Call { function, args: vec![value, locale_constant(locale)], ty }
    }

    /// Builds the value of type `ty` that this sort key contains.
    pub(crate) fn key_value(self, mut ty: Type) -> Self {
        // The result must not derive the collation "C" from its operand.
        if ty.said.collation == Collated::Derived && TypeInfo::of(ty.id).is_some_and(|info| info.collation != 0) {
            ty = ty.collated(Collated::Implicit(DEFAULT));
        }
        Expr::Call { function: &KEY_VALUE, args: vec![self, Expr::Const(Datum::Oid(ty.id.0), TypeId::OID.into())], ty }
    }

    /// Reverses [`Self::sort_key`]: returns the value and the locale.
    pub fn as_sort_key(&self) -> Option<(&Expr, &Arc<str>)> {
        let Expr::Call { function, args, .. } = self else { return None };
        let [value, Expr::Const(Datum::Text(locale), _)] = args.as_slice() else { return None };
        std::ptr::eq(*function, &raw const SORT_KEY).then_some((value, locale))
    }

    /// Builds a call that converts case or matches a pattern under a locale.
    pub(crate) fn call_in_locale(function: &Function, args: Vec<Expr>, ty: Type, locale: &Arc<str>) -> Self {
        let leading = [Expr::Const(Datum::Oid(function.oid), TypeId::OID.into()), locale_constant(locale)];
        Expr::Call { function: &IN_LOCALE, args: leading.into_iter().chain(args).collect(), ty }
    }

    /// Returns the function and the arguments of a call, looking through [`IN_LOCALE`].
    pub fn as_written_call(&self) -> Option<(&'static Function, &[Expr])> {
        let Expr::Call { function, args, .. } = self else { return None };
        match args.as_slice() {
            [Expr::Const(Datum::Oid(oid), _), _, args @ ..] if std::ptr::eq(*function, &raw const IN_LOCALE) => {
                Some((by_oid(*oid)?, args))
            }
            args => Some((*function, args)),
        }
    }

    /// Returns whether this node is a call that applies a locale.
    pub(crate) fn applies_locale(&self) -> bool {
        let Expr::Call { function, .. } = self else { return false };
        is_key_function(function) || std::ptr::eq(*function, &raw const IN_LOCALE)
    }
}
