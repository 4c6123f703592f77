//! Case conversion and pattern matching under a collation's locale, instead of the database's `LC_CTYPE`.

use std::borrow::Cow;

use icu_casemap::CaseMapper;

use super::locale::{self, Rules};
use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::declare::{Row, typed};
use crate::functions::{by_oid, call};
use crate::kernel::{Body, EvalContext, EvalSettings, Function};
use crate::ty::TypeId;

/// `(function, locale, arguments...)`: calls the strict built-in function with this OID under a locale.
pub static IN_LOCALE: Function =
    Row::new(0, "in_locale", &[TypeId::OID, TypeId::TEXT, TypeId::ANY], TypeId::ANYELEMENT, typed(in_locale))
        .variadic()
        .0;

/// Returns whether a function can have another result under this locale than under the database's `LC_CTYPE`.
pub fn depends_on_locale(function: &Function, locale: &str, ascii_ctype: bool) -> bool {
    match function.name {
        _ if !function.strict || matches!(function.body, Body::Set(..)) => false,
        "lower" | "upper" | "initcap" | "casefold" => true,
        "substring" => ascii_ctype && function.args.get(1) == Some(&TypeId::TEXT),
        name if is_ilike(name) => ascii_ctype || has_dotless_i(locale.split('-').next().unwrap_or_default()),
        name => ascii_ctype && name.contains("regex"),
    }
}

/// Returns whether a locale converts case otherwise than the `LC_CTYPE` `C.UTF-8`.
pub fn has_own_case_rules(locale: &str) -> bool {
    !locale::is_libc(locale) || has_dotless_i(locale.split('-').next().unwrap_or_default())
}

fn is_ilike(function: &str) -> bool {
    function.ends_with("iclike") || function.ends_with("icnlike")
}

fn has_dotless_i(language: &str) -> bool {
    matches!(language, "tr" | "az")
}

fn in_locale(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let invalid = || SqlError::internal("invalid arguments to in_locale");
    let ([_, _, types @ ..], [Datum::Oid(function), Datum::Text(locale), args @ ..]) = (types, args) else {
        return Err(invalid());
    };
    let (function, rules) = (by_oid(*function).ok_or_else(invalid)?, locale::load(locale)?);
    let settings = EvalSettings { ascii_ctype: false, ..context.settings.clone() };
    let context = EvalContext { settings: &settings, host: context.host };
    match (function.name, args) {
        ("casefold", [Datum::Text(text)]) if !rules.is_libc => Ok(Datum::text(&*CaseMapper::new().fold_string(text))),
        ("lower" | "casefold", [Datum::Text(text)]) => Ok(Datum::text(&*rules.lower(text))),
        ("upper", [Datum::Text(text)]) => Ok(Datum::text(&*rules.upper(text))),
        ("initcap", [Datum::Text(text)]) => Ok(Datum::text(rules.initcap(text))),
        (name, [Datum::Text(text), Datum::Text(pattern)]) if is_ilike(name) => {
            call(function, &context, types, &[text, pattern].map(|text| Datum::text(&*rules.lower(text))))
        }
        _ => call(function, &context, types, args),
    }
}

impl Rules {
    fn lower<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let simple = |c| match c {
            'I' if has_dotless_i(self.language.language.as_str()) => 'ı',
            c => CaseMapper::new().simple_lowercase(c),
        };
        match self.is_libc {
            true => text.chars().map(simple).collect(),
            false => CaseMapper::new().lowercase_to_string(text, &self.language),
        }
    }

    fn upper<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let simple = |c| match c {
            'i' if has_dotless_i(self.language.language.as_str()) => 'İ',
            c => CaseMapper::new().simple_uppercase(c),
        };
        match self.is_libc {
            true => text.chars().map(simple).collect(),
            false => CaseMapper::new().uppercase_to_string(text, &self.language),
        }
    }

    fn initcap(&self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        if self.is_libc {
            for word in text.split_inclusive(|c: char| !c.is_alphanumeric()) {
                let (first, rest) = word.split_at(word.ceil_char_boundary(1));
                out.extend([self.upper(first), self.lower(rest)]);
            }
            return out;
        }
        for word in unicode_segmentation::UnicodeSegmentation::split_word_bounds(text) {
            let (before, word) = word.split_at(word.find(char::is_alphanumeric).unwrap_or(0));
            let (mapper, options) = (CaseMapper::new(), Default::default());
            out.push_str(before);
            out.push_str(&match word.starts_with(char::is_numeric) {
                true => self.lower(word),
                false => mapper.titlecase_segment_with_only_case_data_to_string(word, &self.language, options),
            });
        }
        out
    }
}
