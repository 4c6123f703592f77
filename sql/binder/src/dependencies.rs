//! The relations that a view's stored query depends on, and its text after they or their columns have changed.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Oid, Relation, ViewRead, ViewSource};
use cairn_sql_parser::ast::tables::{positional_tables, tables, tables_as};
use cairn_sql_parser::ast::{Alias, ObjectName, Statement};
use cairn_sql_parser::grammar::NAME_BYTES_MAX;
use cairn_sql_parser::lexer::token::{Pos, Token, TokenKind};
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;

use crate::bind::stored_text::{Edit, apply_rewrites, token_end};

/// Returns the distinct (schema, name) pairs of the relations in a view's text. Stored view texts qualify all user
/// relations, so unqualified names are CTEs or system relations and are skipped.
pub fn relations_named(query: &str) -> Result<Vec<(String, String)>, SqlError> {
    let parsed = cairn_sql_parser::grammar::parse_statements(query)?;
    let mut found: Vec<(String, String)> = Vec::new();
    for located in &parsed {
        let Statement::Query(query) = &located.statement else { continue };
        tables(query, &mut |name| {
            if let [.., schema, table] = name.parts.as_slice() {
                let pair = (schema.text.to_string(), table.text.to_string());
                if !found.contains(&pair) {
                    found.push(pair);
                }
            }
            true
        });
    }
    Ok(found)
}

/// Returns a view's text with current relation names and with `columns` as its output names.
///
/// If `t` was renamed to `u` and its columns `a` and `b` were renamed too, `FROM public.t` becomes `FROM public.u t(a,
/// b)`. The aliases keep the rest of the text valid.
pub fn view_text(source: &ViewSource, columns: &[Arc<str>], catalog: &Catalog) -> Result<String, SqlError> {
    crate::labels::labelled(with_current_names(source, catalog)?, columns)
}

/// Returns a stored query with current relation names.
pub(crate) fn with_current_names(source: &ViewSource, catalog: &Catalog) -> Result<String, SqlError> {
    let parsed = cairn_sql_parser::grammar::parse_statements(&source.text)?;
    let mut renamer = Renamer::new(&source.text, &source.reads, catalog)?;
    for located in &parsed {
        let Statement::Query(query) = &located.statement else { continue };
        let positional = positional_tables(query);
        tables_as(query, &mut |name, alias| {
            if !positional.contains(&name.pos()) || renamer.keep_positions(name, alias).is_none() {
                renamer.relation(name, alias, false);
            }
            true
        });
    }
    Ok(renamer.finish())
}

/// The position and name of each column.
pub(crate) type Columns = Vec<(usize, Arc<str>)>;

/// Edits the relation names of a stored text for a changed catalog. Aliases preserve the names that the rest of the text
/// uses, and hide new columns that would capture one of them.
pub(crate) struct Renamer<'a> {
    text: &'a str,
    tokens: Vec<Token>,
    /// The relations as the text knows them.
    reads: &'a [ViewRead],
    catalog: &'a Catalog,
    /// The aliases that have been chosen for new columns.
    hidden: Vec<Arc<str>>,
    pub(crate) edits: Vec<Edit>,
}

impl<'a> Renamer<'a> {
    pub(crate) fn new(text: &'a str, reads: &'a [ViewRead], catalog: &'a Catalog) -> Result<Self, SqlError> {
        Ok(Self { text, tokens: tokenize(text)?, reads, catalog, hidden: Vec::new(), edits: Vec::new() })
    }

    /// Returns the edited text.
    pub(crate) fn finish(self) -> String {
        apply_rewrites(self.text, (0, self.text.len() as Pos), self.edits)
    }

    /// Edits one reference to a relation, and returns that relation. The target of a write cannot have column aliases.
    pub(crate) fn relation(
        &mut self,
        name: &ObjectName,
        alias: Option<&Alias>,
        is_target: bool,
    ) -> Option<&'a ViewRead> {
        let [.., schema, last] = name.parts.as_slice() else { return None };
        let (text, reads, catalog) = (self.text, self.reads, self.catalog);
        let read = reads.iter().find(|read| *read.schema == *schema.text && *read.name == *last.text)?;
        let (home, new_name, _) = catalog.relation_by_oid(read.oid)?.identity();
        let new_schema = &catalog.schema_by_oid(catalog.extension_view_schema(read.oid).unwrap_or(home))?.name;
        let is_moved = *new_schema != read.schema;
        if is_moved || new_name != read.name {
            let name = format!("{}.{}", quote_ident(new_schema), quote_ident(&new_name));
            self.edits.push((schema.pos, token_end(text, last.pos), name));
        }
        let current = current_columns(catalog, read.oid).filter(|_| !is_target);
        let list = current.and_then(|current| self.column_aliases(read.columns.clone(), &current, alias));
        if let Some(alias) = alias {
            self.edits.extend(list.map(|list| with_column_aliases(text, alias, list)));
        } else if list.is_some() || new_name != read.name {
            let (end, keyword) = (self.end_of_relation(name), if is_target { " AS" } else { "" });
            self.edits.push((end, end, format!("{keyword} {}{}", quote_ident(&read.name), list.unwrap_or_default())));
            self.remove_schema_from_columns(read);
        } else if is_moved {
            self.remove_schema_from_columns(read);
        }
        Some(read)
    }

    /// Replaces a relation that has gained or lost columns with a subquery that has the former ones. Returns `None` if
    /// that is unnecessary.
    fn keep_positions(&mut self, name: &ObjectName, alias: Option<&Alias>) -> Option<()> {
        let [.., schema, last] = name.parts.as_slice() else { return None };
        let (reads, catalog) = (self.reads, self.catalog);
        let read = reads.iter().find(|read| *read.schema == *schema.text && *read.name == *last.text)?;
        let current = current_columns(catalog, read.oid)?;
        if current.iter().map(|(at, _)| at).eq(read.columns.iter().map(|(at, _)| at)) {
            return None;
        }
        let target = |(at, old): &(usize, Arc<str>)| match current.iter().find(|(own, _)| own == at) {
            Some((_, now)) if now == old => quote_ident(old),
            Some((_, now)) => format!("{} AS {}", quote_ident(now), quote_ident(old)),
            None => format!("NULL AS {}", quote_ident(old)),
        };
        let targets = read.columns.iter().map(target).collect::<Vec<_>>().join(", ");
        let (home, new_name, _) = catalog.relation_by_oid(read.oid)?.identity();
        let relation = format!("{}.{}", quote_ident(&catalog.schema_by_oid(home)?.name), quote_ident(&new_name));
        let (start, only) = match name.only {
            true => {
                (self.tokens.iter().rfind(|token| token.start < name.pos() && is_name(token, "only"))?.start, "ONLY ")
            }
            false => (name.pos(), ""),
        };
        let label = if alias.is_some() { String::new() } else { format!(" {}", quote_ident(&read.name)) };
        self.edits.push((
            start,
            self.end_of_relation(name),
            format!("(SELECT {targets} FROM {only}{relation}){label}"),
        ));
        self.remove_schema_from_columns(read);
        Some(())
    }

    /// Returns the end of `name`, `name *` or `ONLY (name)`.
    fn end_of_relation(&self, name: &ObjectName) -> Pos {
        let first = self.tokens.partition_point(|token| token.start < name.pos());
        let next = first + 2 * name.parts.len() - 1;
        let is_enclosed = name.only && self.tokens[first - 1].kind == TokenKind::Punct('(');
        let has_star = matches!(self.tokens[next].kind, TokenKind::Operator(_));
        self.tokens[if is_enclosed || has_star { next } else { next - 1 }].end
    }

    /// Shortens `schema.table.column` to `table.column`.
    fn remove_schema_from_columns(&mut self, read: &ViewRead) {
        for tokens in self.tokens.windows(4) {
            let has_dots = [1, 3].iter().all(|at| tokens[*at].kind == TokenKind::Punct('.'));
            if has_dots && is_name(&tokens[0], &read.schema) && is_name(&tokens[2], &read.name) {
                self.edits.push((tokens[0].start, tokens[2].start, String::new()));
            }
        }
    }

    /// Returns the column aliases under which the `current` columns have the names of the `known` ones, or `None` if
    /// those of `alias` still serve.
    pub(crate) fn column_aliases(
        &mut self,
        mut known: Columns,
        current: &Columns,
        alias: Option<&Alias>,
    ) -> Option<String> {
        let written = alias.map_or(&[][..], |alias| alias.columns.as_slice());
        known.iter_mut().zip(written).for_each(|((_, name), alias)| *name = Arc::from(&*alias.text));
        let mut wanted: Vec<Arc<str>> = Vec::with_capacity(current.len());
        for (at, name) in current {
            wanted.push(match known.iter().find(|(own, _)| own == at) {
                Some((_, in_text)) => in_text.clone(),
                None if known.iter().any(|(_, other)| other == name) || self.may_capture(name) => {
                    self.unused_name(name)
                }
                None => name.clone(),
            });
        }
        let needed = current.iter().zip(&wanted).rposition(|((_, now), name)| now != name).map_or(0, |last| last + 1);
        let is_prefix = written.iter().zip(&wanted).all(|(alias, name)| *alias.text == **name);
        if is_prefix && (needed..=wanted.len()).contains(&written.len()) {
            return None;
        }
        let aliases: Vec<String> = wanted[..needed].iter().map(|name| quote_ident(name)).collect();
        Some(if aliases.is_empty() { String::new() } else { format!("({})", aliases.join(", ")) })
    }

    /// Returns whether a new column of this name could change the meaning of the text.
    fn may_capture(&self, name: &str) -> bool {
        self.tokens.windows(2).any(|pair| {
            let is_label = pair[0].kind == TokenKind::Punct('.') || is_name(&pair[0], "as");
            !is_label && (is_name(&pair[1], name) || is_name(&pair[1], "natural"))
        })
    }

    /// Returns an alias for a new column that neither the text nor any of its relations uses.
    fn unused_name(&mut self, name: &str) -> Arc<str> {
        let then = self.reads.iter().flat_map(|read| read.columns.clone());
        let now = self.reads.iter().filter_map(|read| current_columns(self.catalog, read.oid)).flatten();
        let used: Vec<Arc<str>> = then.chain(now).map(|(_, name)| name).chain(self.hidden.iter().cloned()).collect();
        let stem = &name[..name.floor_char_boundary(NAME_BYTES_MAX - 11)];
        let is_free =
            |alias: &Arc<str>| !used.contains(alias) && !self.tokens.iter().any(|token| is_name(token, alias));
        let alias = (1..u32::MAX).map(|number| Arc::<str>::from(format!("{stem}_{number}"))).find(is_free);
        self.hidden.extend(alias.clone());
        alias.unwrap_or_default()
    }
}

/// Returns the edit that replaces an alias's list of columns.
pub(crate) fn with_column_aliases(text: &str, alias: &Alias, list: String) -> Edit {
    let start = token_end(text, alias.name.pos);
    (start, alias.columns.last().map_or(start, |last| token_end(text, token_end(text, last.pos))), list)
}

fn is_name(token: &Token, name: &str) -> bool {
    matches!(&token.kind, TokenKind::Word(own) | TokenKind::Quoted(own) if **own == *name)
}

/// Returns the position and name of each column of a table or view.
pub(crate) fn current_columns(catalog: &Catalog, relation: Oid) -> Option<Columns> {
    match catalog.relation_by_oid(relation)? {
        Relation::Table(table) => Some(table.live_columns().map(|(at, column)| (at, column.name.clone())).collect()),
        Relation::View(view) => Some(view.columns.iter().map(|(name, _)| name.clone()).enumerate().collect()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::relations_named;

    #[test]
    fn subqueries_are_searched_and_with_items_are_not() {
        let query =
            "with w as (select * from s.a) select (select max(x) from s.b) from w join t.c on exists (select from s.a)";
        let pair = |schema: &str, name: &str| (schema.to_owned(), name.to_owned());
        let mut found = relations_named(query).unwrap();
        found.sort();
        assert_eq!(found, [pair("s", "a"), pair("s", "b"), pair("t", "c")]);
    }
}
