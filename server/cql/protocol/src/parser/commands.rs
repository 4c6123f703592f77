//! DDL, roles and `DESCRIBE`.

use serde_json::Value as Json;

use super::{Parser, Token};
use crate::ast::{
    Alteration, ColumnDeclaration, Command, Ddl, Describe, Expr, Literal, Options, Resource, RoleCommand, RoleOptions,
    TableDeclaration,
};
use crate::error::{Error, Result};
use crate::invalid;

const UNSUPPORTED_OBJECTS: [&str; 7] = [
    "MATERIALIZED VIEW",
    "FUNCTION",
    "AGGREGATE",
    "OR REPLACE FUNCTION",
    "OR REPLACE AGGREGATE",
    "TRIGGER",
    "CUSTOM INDEX",
];
const PERMISSIONS: [&str; 9] =
    ["ALL", "SELECT", "MODIFY", "CREATE", "ALTER", "DROP", "AUTHORIZE", "DESCRIBE", "EXECUTE"];
const PLURALS: [(&str, &str); 6] = [
    ("KEYSPACES", "keyspace"),
    ("TABLES", "table"),
    ("COLUMNFAMILIES", "table"),
    ("TYPES", "type"),
    ("FUNCTIONS", "function"),
    ("AGGREGATES", "aggregate"),
];

impl Parser<'_> {
    pub(super) fn command(&mut self) -> Result<Command> {
        let verbs = ["USE", "TRUNCATE", "DESCRIBE", "DESC", "GRANT", "REVOKE", "LIST", "CREATE", "ALTER", "DROP"];
        Ok(match self.eat_any(&verbs).ok_or_else(|| self.expected("a statement"))? {
            "USE" => Command::Use(self.identifier()?),
            "TRUNCATE" => {
                self.eat_any(&["TABLE", "COLUMNFAMILY"]);
                Command::Truncate(self.name()?)
            }
            "DESCRIBE" | "DESC" => {
                let describe = self.describe()?;
                self.eat("WITH INTERNALS");
                Command::Describe(describe)
            }
            verb @ ("GRANT" | "REVOKE") => {
                Command::Role { command: self.grant(verb == "GRANT")?, is_conditional: false }
            }
            "LIST" => {
                let kind = self.eat_any(&["ROLES", "USERS"]).ok_or_else(|| Error::unsupported("LIST PERMISSIONS"))?;
                let command = RoleCommand::List { of: self.clause("OF", Self::role)?, only_users: kind == "USERS" };
                self.refuse("LIST ROLES with ", &["NORECURSIVE"])?;
                Command::Role { command, is_conditional: false }
            }
            verb => self.definition(verb)?,
        })
    }

    fn definition(&mut self, verb: &str) -> Result<Command> {
        self.refuse(&format!("{verb} "), &UNSUPPORTED_OBJECTS)?;
        let object = self.eat_any(&["KEYSPACE", "SCHEMA", "TABLE", "COLUMNFAMILY", "TYPE", "INDEX", "ROLE", "USER"]);
        let is_conditional = verb == "CREATE" && self.eat("IF NOT EXISTS") || verb == "DROP" && self.eat("IF EXISTS");
        let ddl = match (verb, object.unwrap_or_default()) {
            ("CREATE", "KEYSPACE" | "SCHEMA") => Ddl::CreateKeyspace(self.identifier()?, self.options()?),
            ("ALTER", "KEYSPACE" | "SCHEMA") => Ddl::AlterKeyspace(self.identifier()?, self.options()?),
            ("DROP", "KEYSPACE" | "SCHEMA") => Ddl::DropKeyspace(self.identifier()?),
            ("CREATE", "TABLE" | "COLUMNFAMILY") => Ddl::CreateTable(self.name()?, self.table()?),
            ("ALTER", "TABLE" | "COLUMNFAMILY") => Ddl::AlterTable(self.name()?, self.alteration()?),
            ("DROP", "TABLE" | "COLUMNFAMILY") => Ddl::DropTable(self.name()?),
            ("CREATE", "TYPE") => Ddl::CreateType(self.name()?, self.declarations(Self::column)?),
            ("ALTER", "TYPE") => Ddl::AlterType(self.name()?, self.alteration()?),
            ("DROP", "TYPE") => Ddl::DropType(self.name()?),
            ("CREATE", "INDEX") => self.index()?,
            ("DROP", "INDEX") => Ddl::DropIndex(self.name()?),
            (_, object @ ("ROLE" | "USER")) => {
                let command = match verb {
                    "CREATE" => RoleCommand::Create(self.role()?, self.role_options(Some(object == "USER"))?),
                    "ALTER" => RoleCommand::Alter(self.role()?, self.role_options(None)?),
                    _ => RoleCommand::Drop(self.role()?),
                };
                return Ok(Command::Role { command, is_conditional });
            }
            _ => return Err(self.expected("KEYSPACE, TABLE, TYPE or ROLE")),
        };
        Ok(Command::Ddl { ddl, is_conditional })
    }

    /// Parses items in parentheses. A comma may follow the last one.
    fn declarations<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect("(")?;
        let mut items = vec![item(self)?];
        while self.eat_any(&[")", ", )"]).is_none() {
            self.expect(",")?;
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses one item, or several in parentheses.
    fn one_or_more<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if self.is_ahead(0, "(") { self.declarations(item) } else { Ok(vec![item(self)?]) }
    }

    fn column(&mut self) -> Result<ColumnDeclaration> {
        Ok(ColumnDeclaration { name: self.identifier()?, ty: self.type_name()?, is_static: self.eat("STATIC") })
    }

    fn table(&mut self) -> Result<TableDeclaration> {
        let (mut table, mut keys) = (TableDeclaration::default(), Vec::new());
        self.declarations(|parser| {
            if parser.eat("PRIMARY KEY (") {
                let partition = parser.one_or_more(Self::identifier)?;
                keys.push((
                    partition,
                    parser.clause(",", |parser| parser.separated(",", Self::identifier))?.unwrap_or_default(),
                ));
                return parser.expect(")");
            }
            let column = parser.column()?;
            if parser.eat("PRIMARY KEY") {
                keys.push((vec![column.name.clone()], Vec::new()));
            }
            table.columns.push(column);
            Ok(())
        })?;
        if keys.len() != 1 {
            invalid!("A table needs exactly one PRIMARY KEY, but {} are specified", keys.len());
        }
        (table.partition_key, table.clustering_key) = keys.remove(0);
        if self.eat("WITH") {
            self.separated("AND", |parser| {
                parser.refuse("", &["COMPACT STORAGE"])?;
                if !parser.eat("CLUSTERING ORDER BY (") {
                    return parser.option(&mut table.options);
                }
                table.clustering_order = parser.ordering()?;
                parser.expect(")")
            })?;
        }
        Ok(table)
    }

    fn options(&mut self) -> Result<Options> {
        let mut options = Options::new();
        self.expect("WITH")?;
        self.separated("AND", |parser| parser.option(&mut options))?;
        Ok(options)
    }

    fn option(&mut self, options: &mut Options) -> Result<()> {
        let name = self.identifier()?;
        self.expect("=")?;
        let text = |expr: Expr| match expr {
            Expr::Literal(_, text) | Expr::Column(text) => Ok(text),
            _ => Err(Error::Syntax(format!("Invalid value for property '{name}'"))),
        };
        let value = match self.expr()? {
            Expr::Set(items) if items.is_empty() => Json::Object(Default::default()),
            Expr::Map(entries) => {
                let members = entries.into_iter().map(|(key, value)| Ok((text(key)?, Json::String(text(value)?))));
                Json::Object(members.collect::<Result<_>>()?)
            }
            expr => Json::String(text(expr)?),
        };
        match options.insert(name.clone(), value) {
            Some(_) => Err(Error::Syntax(format!("Multiple definitions for property '{name}'"))),
            None => Ok(()),
        }
    }

    fn alteration(&mut self) -> Result<Alteration> {
        self.refuse("changing a type with ", &["ALTER"])?;
        Ok(match self.eat_any(&["ADD", "DROP", "RENAME"]) {
            Some("ADD") => Alteration::Add(self.separated(",", |parser| parser.one_or_more(Self::column))?.concat()),
            Some("DROP") => Alteration::Drop(self.one_or_more(Self::identifier)?),
            Some(_) => Alteration::Rename(self.separated("AND", |parser| {
                Ok((parser.identifier()?, parser.expect("TO").and_then(|()| parser.identifier())?))
            })?),
            None => Alteration::Options(self.options()?),
        })
    }

    fn index(&mut self) -> Result<Ddl> {
        let name = if self.is_ahead(0, "ON") { None } else { Some(self.identifier()?) };
        self.expect("ON")?;
        let table = self.name()?;
        self.expect("(")?;
        let part = self.eat_any(&["keys (", "values (", "entries (", "full ("]);
        let column = self.identifier()?;
        self.expect(if part.is_some() { ") )" } else { ")" })?;
        self.refuse("CREATE INDEX with ", &["USING"])?;
        Ok(Ddl::CreateIndex { name, table, column, part: part.map(|part| part.replace(" (", "")) })
    }

    fn string(&mut self) -> Option<String> {
        let Token::Literal(Literal::String, text) = self.peek(0).clone() else { return None };
        if text.contains('\0') {
            return None;
        }
        self.position += 1;
        Some(text)
    }

    fn role(&mut self) -> Result<String> {
        self.string().map_or_else(|| self.identifier(), Ok)
    }

    fn role_options(&mut self, can_log_in: Option<bool>) -> Result<RoleOptions> {
        let mut options = RoleOptions { can_log_in, ..RoleOptions::default() };
        loop {
            let needs_option = self.eat_any(&["WITH", "AND"]).is_some();
            self.refuse("the role option ", &["OPTIONS", "ACCESS TO", "HASHED PASSWORD"])?;
            if self.eat_any(&["PASSWORD =", "PASSWORD"]).is_some() {
                options.password = Some(self.string().ok_or_else(|| self.expected("a string"))?);
            } else if let Some(option) = self.eat_any(&["LOGIN = true", "LOGIN = false"]) {
                options.can_log_in = Some(option.ends_with("true"));
            } else if self.eat_any(&["SUPERUSER = false", "NOSUPERUSER"]).is_some() {
                options.is_superuser = Some(false);
            } else if self.eat_any(&["SUPERUSER = true", "SUPERUSER"]).is_some() {
                options.is_superuser = Some(true);
            } else {
                return if needs_option { Err(self.expected("a role option")) } else { Ok(options) };
            }
        }
    }

    fn grant(&mut self, is_grant: bool) -> Result<RoleCommand> {
        let grantee =
            |parser: &mut Self| parser.expect(if is_grant { "TO" } else { "FROM" }).and_then(|()| parser.role());
        let Some(permission) = self.eat_any(&PERMISSIONS) else {
            return Ok(RoleCommand::Membership { is_grant, role: self.role()?, member: grantee(self)? });
        };
        self.eat_any(&["PERMISSION", "PERMISSIONS"]);
        self.expect("ON")?;
        self.refuse("a permission on ", &["ALL ROLES", "ROLE", "ALL FUNCTIONS", "FUNCTION", "ALL MBEANS", "MBEAN"])?;
        let resource = match self.eat_any(&["ALL KEYSPACES", "KEYSPACE", "TABLE"]) {
            Some("ALL KEYSPACES") => Resource::AllKeyspaces,
            Some("KEYSPACE") => Resource::Keyspace(self.identifier()?),
            _ => Resource::Table(self.name()?),
        };
        Ok(RoleCommand::Privilege { is_grant, permission: permission.to_owned(), resource, role: grantee(self)? })
    }

    fn describe(&mut self) -> Result<Describe> {
        self.refuse("DESCRIBE ", &UNSUPPORTED_OBJECTS)?;
        if let Some((_, kind)) = PLURALS.into_iter().find(|plural| self.eat(plural.0)) {
            return Ok(Describe::Names(kind));
        }
        let kinds =
            ["cluster", "schema", "full schema", "keyspace", "only keyspace", "columnfamily", "table", "type", "index"];
        Ok(match self.eat_any(&kinds) {
            Some("cluster") => Describe::Cluster,
            Some(kind @ ("schema" | "full schema")) => Describe::Schema { includes_system: kind != "schema" },
            Some(kind @ ("keyspace" | "only keyspace")) => {
                Describe::Keyspace { name: self.identifier().ok(), includes_contents: kind == "keyspace" }
            }
            Some("columnfamily") => Describe::Object(Some("table"), self.name()?),
            kind => Describe::Object(kind, self.name()?),
        })
    }
}
