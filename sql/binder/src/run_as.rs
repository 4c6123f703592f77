//! Calls that run as a role other than the session's current user.
//!
//! The binder inlines SQL functions, so the executor does not know that a call came from a SECURITY DEFINER function.
//! The binder therefore replaces each call that depends on the current user with a variant of the same function that
//! takes the role as an extra last argument. The variants are not in the function catalog, so SQL cannot name them.

use std::collections::HashMap;
use std::sync::LazyLock;

use cairn_sql_catalog::functions::FOR_SUPERUSERS;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::{self, is_of_large_objects, procedure, replication};
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, Type, TypeId};

use crate::tree::Expr;

/// The OID of every variant.
const VARIANT: u32 = u32::MAX;

/// The variants, by the name and OID of the original function.
static VARIANTS: LazyLock<HashMap<(&'static str, u32), Function>> = LazyLock::new(|| {
    let originals = functions::all().chain([
        &procedure::CALL,
        &procedure::CALL_STABLE,
        &procedure::CALL_IMMUTABLE,
        &replication::SLOT_CALL,
    ]);
    let originals = originals.filter(|original| matches!(original.body, Body::Host) && depends_on_user(original.name));
    let variant = |original: &'static Function| {
        ((original.name, original.oid), Function { oid: VARIANT, body: Body::Host, ..*original })
    };
    originals.map(variant).collect()
});

/// Returns whether a function returns the current user, checks that user's privileges, or runs statements as that user.
fn depends_on_user(function: &str) -> bool {
    matches!(
        function,
        "current_user"
            | "getpgusername"
            | "nextval"
            | "currval"
            | "lastval"
            | "setval"
            | "pg_sequence_last_value"
            | "set_config"
            | "pg_has_role"
            | "row_security_active"
            | "pg_cancel_backend"
            | "pg_terminate_backend"
    ) || function.starts_with("has_")
        || FOR_SUPERUSERS.contains(&function)
        || is_of_large_objects(function)
        || procedure::is_call(function)
        || replication::is_call(function)
}

/// Builds a call that runs as `role`, or as the session's current user if that is `None`.
pub(crate) fn call(function: &'static Function, mut args: Vec<Expr>, ty: Type, role: Option<Oid>) -> Expr {
    match role.and_then(|role| Some((role, VARIANTS.get(&(function.name, function.oid))?))) {
        Some((role, variant)) => {
            args.push(Expr::Const(Datum::Oid(role.0), Type::plain(TypeId::OID)));
            Expr::Call { function: variant, args, ty }
        }
        None => Expr::Call { function, args, ty },
    }
}

/// Splits a call's arguments into the role that it runs as, if it has one, and the function's own arguments.
pub fn split<'a>(function: &Function, args: &'a [Datum]) -> (Option<Oid>, &'a [Datum]) {
    match args {
        [own @ .., Datum::Oid(role)] if function.oid == VARIANT => (Some(Oid(*role)), own),
        _ => (None, args),
    }
}
