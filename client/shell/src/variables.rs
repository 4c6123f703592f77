//! The variables of `\set` and `\gset`, and their substitution as `:name`, `:'name'` and `:"name"`.

use std::collections::BTreeMap;

use cairn_client::scanner::Scanner;
use cairn_client::{Error, Result, Row, quote_identifier, quote_literal};

/// The variables that control psql. The shell has only `ON_ERROR_STOP`, which `\set` handles itself.
const SPECIAL: &str = "AUTOCOMMIT COMP_KEYWORD_CASE ECHO ECHO_HIDDEN FETCH_COUNT HIDE_TABLEAM HIDE_TOAST_COMPRESSION \
    HISTCONTROL HISTFILE HISTSIZE IGNOREEOF ON_ERROR_ROLLBACK ON_ERROR_STOP PROMPT1 PROMPT2 PROMPT3 QUIET \
    SHOW_ALL_RESULTS SHOW_CONTEXT SINGLELINE SINGLESTEP VERBOSITY";

#[derive(Default)]
pub(crate) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Sets or removes a variable.
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        if name.is_empty() || !name.chars().all(is_in_name) {
            return Err(Error::new("42602", format!("invalid variable name \"{name}\"")));
        } else if SPECIAL.split(' ').any(|special| special == name) {
            return Err(Error::new("0A000", format!("the variable {name} is not supported; use psql")));
        }
        match value {
            Some(value) => self.0.insert(name.to_owned(), value.to_owned()),
            None => self.0.remove(name),
        };
        Ok(())
    }

    /// Stores the columns of a result's only row. NULL removes a variable.
    pub(crate) fn set_from(&mut self, prefix: &str, rows: &[Row]) -> Result<()> {
        let row = match rows {
            [row] => row,
            [] => return Err(Error::new("P0002", "no rows returned for \\gset")),
            _ => return Err(Error::new("P0003", "more than one row returned for \\gset")),
        };
        let mut columns = row.columns().iter().enumerate();
        columns.try_for_each(|(at, column)| self.set(&format!("{prefix}{}", column.name()), row.text(at)))
    }

    /// Returns one line for each variable.
    pub(crate) fn list(&self) -> Vec<String> {
        self.0.iter().map(|(name, value)| format!("{name} = '{value}'")).collect()
    }

    pub(crate) fn in_statement(&self, sql: String, backslash_escapes: bool) -> String {
        if self.0.is_empty() { sql } else { self.substitute(&sql, backslash_escapes, false) }
    }

    /// A value stays within one argument, whatever it contains.
    pub(crate) fn in_arguments(&self, text: &str) -> String {
        self.substitute(text, true, true)
    }

    fn substitute(&self, mut rest: &str, backslash_escapes: bool, is_argument: bool) -> String {
        let (mut result, mut scanner) = (String::with_capacity(rest.len()), Scanner::default());
        while !rest.is_empty() {
            let length = scanner.scan(rest, backslash_escapes).1 + usize::from(rest.starts_with("::"));
            match rest.strip_prefix(':').and_then(|after| self.reference(after)) {
                Some((value, after)) => {
                    result += &match is_argument {
                        true => as_argument(&value, result.ends_with('\''), after.starts_with('\'')),
                        false => value,
                    };
                    rest = after;
                }
                None => {
                    result += &rest[..length];
                    rest = &rest[length..];
                }
            }
        }
        result
    }

    /// Returns the replacement of the reference at the start of `text`, and the text after it.
    fn reference<'a>(&self, text: &'a str) -> Option<(String, &'a str)> {
        let (quote, text) = text.split_at(usize::from(text.starts_with(['\'', '"'])));
        let (name, after) = text.split_at(text.find(|c: char| !is_in_name(c)).unwrap_or(text.len()));
        let value = self.0.get(name)?;
        let value = match quote {
            "'" => quote_literal(value),
            "\"" => quote_identifier(value),
            _ => value.clone(),
        };
        Some((value, after.strip_prefix(quote)?))
    }
}

/// Quotes a value. Empty double quotes separate it from an adjacent single quote, which would count as doubled.
fn as_argument(value: &str, follows_quote: bool, precedes_quote: bool) -> String {
    let [before, after] = [follows_quote, precedes_quote].map(|is_adjacent| if is_adjacent { "\"\"" } else { "" });
    format!("{before}'{}'{after}", value.replace('\\', "\\\\").replace('\'', "\\'"))
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}
