//! The locale of a new database: its `LC_CTYPE` and its default collation.

use cairn_sql_binder::utility::DatabaseLocale;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::collation::Collation;
use cairn_sql_catalog::shared::ctype_name;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_types::collation::{from_icu_name, from_libc_name, has_own_case_rules, is_byte_order};
use cairn_sql_types::{SqlError, SqlState};

/// Whether a new database has the `LC_CTYPE` `C`. A copy keeps its template's, because its indexes depend on it.
pub(crate) fn ctype_of_copy(wanted: Option<bool>, template: Option<bool>) -> Result<bool, SqlError> {
    match (wanted, template) {
        (Some(wanted), Some(template)) if wanted != template => {
            let (new, old) = (ctype_name(wanted), ctype_name(template));
            let message =
                format!("new LC_CTYPE ({new}) is incompatible with the LC_CTYPE of the template database ({old})");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .hint("Use the same LC_CTYPE as in the template database, or use template0 as template."))
        }
        _ => Ok(wanted.or(template).unwrap_or(false)),
    }
}

/// Returns the default collation that a new database must store. A copy stores none, because it has its template's.
pub(crate) fn new_default_collation(
    locale: &DatabaseLocale,
    template: Option<&Catalog>,
    client: &mut impl Client,
) -> Result<Option<Collation>, SqlError> {
    let wanted = requested_collation(locale)?;
    let is_bytewise = match template.map(Catalog::default_collation) {
        None => wanted.sort_locale().is_none(),
        Some(None) => true,
        Some(Some(own)) if locale.icu().or(locale.collate()).is_some() && own.sort_locale() != wanted.sort_locale() => {
            let (new, old) = (wanted.locale_name(), own.locale_name());
            let message =
                format!("new collation ({new}) is incompatible with the collation of the template database ({old})");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .hint("Use the same collation as in the template database, or use template0 as template."));
        }
        Some(Some(_)) => false,
    };
    // Scripts may name a locale of another system, or one that their template lacks.
    let name = locale.icu().or(locale.collate()).filter(|name| !name.is_empty() && !is_byte_order(name));
    if let (Some(name), true) = (name, is_bytewise) {
        let message = format!("locale \"{name}\" has no effect on ordering: text is compared bytewise");
        client.notice(Severity::Notice, &SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }
    let has_effect = !is_bytewise || wanted.ctype_locale().is_some_and(|own| has_own_case_rules(&own));
    Ok((template.is_none() && has_effect).then_some(wanted))
}

fn requested_collation(locale: &DatabaseLocale) -> Result<Collation, SqlError> {
    let libc = |name: Option<&str>| {
        let is_known = |name: &&str| !locale.is_builtin() && (is_byte_order(name) || from_libc_name(name).is_some());
        name.filter(is_known).unwrap_or("C").to_owned()
    };
    let icu_locale = locale.icu().filter(|name| !is_byte_order(name));
    icu_locale.map(from_icu_name).transpose()?;
    let (collate, ctype, icu_locale) = (libc(locale.collate()), libc(locale.ctype()), icu_locale.map(str::to_owned));
    Ok(Collation { collate, ctype, icu_locale, ..Collation::default() }.into_default())
}
