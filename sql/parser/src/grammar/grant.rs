//! GRANT and REVOKE, of privileges on objects and of roles; ALTER DEFAULT PRIVILEGES.

use super::object::Form;
use super::{Parsed, Parser};
use crate::ast::ddl::{Ddl, Utility};
use crate::ast::object::{Grant, GrantOn};
use crate::ast::{Name, Statement};
use crate::utility::{PlainUtility, RoleCommand};

impl Parser<'_> {
    /// `GRANT privileges ON objects TO roles`, `REVOKE ... FROM roles`, `GRANT role TO role`
    pub(super) fn grant(&mut self) -> Parsed<Statement> {
        let revoke = self.is_word("revoke");
        self.skip(1);
        let option =
            revoke && (self.eat_words(&["grant", "option", "for"]) || self.eat_words(&["admin", "option", "for"]));
        let privileges = self.privileges()?;
        if !self.eat_word("on") {
            return self.grant_roles(revoke, option, privileges);
        }
        let on = self.grant_on()?;
        let mut grant = self.grant_to(revoke, option, privileges, on)?;
        grant.tag = if revoke { "REVOKE" } else { "GRANT" };
        Ok(Statement::Ddl(Box::new(Ddl::Grant(Box::new(grant)))))
    }

    /// Privileges and roles look alike: names, some with columns.
    fn privileges(&mut self) -> Parsed<Vec<(Name, Vec<Name>)>> {
        self.list(|parser| {
            let mut name = parser.label()?;
            if name.text.eq_ignore_ascii_case("all") {
                parser.eat_word("privileges");
            }
            if &*name.text == "alter" && parser.eat_word("system") {
                name.text = "alter system".into();
            }
            let columns = if parser.is('(') { parser.parenthesized(Self::name)? } else { Vec::new() };
            Ok((name, columns))
        })
    }

    fn role_list(&mut self) -> Parsed<Vec<Name>> {
        self.list(|parser| {
            parser.eat_word("group");
            parser.label()
        })
    }

    /// What follows the objects.
    fn grant_to(
        &mut self,
        revoke: bool,
        option: bool,
        privileges: Vec<(Name, Vec<Name>)>,
        on: GrantOn,
    ) -> Parsed<Grant> {
        self.expect_word(if revoke { "from" } else { "to" })?;
        let roles = self.role_list()?;
        let option = option || !revoke && self.eat_words(&["with", "grant", "option"]);
        let by = if self.eat_words(&["granted", "by"]) { Some(self.label()?) } else { None };
        let cascade = revoke && self.cascade();
        Ok(Grant { revoke, option, privileges, on, roles, by, cascade, tag: "" })
    }

    /// `GRANT role TO role [WITH ADMIN OPTION]`
    fn grant_roles(&mut self, revoke: bool, option: bool, roles: Vec<(Name, Vec<Name>)>) -> Parsed<Statement> {
        let text = |name: Name| name.text.into_string();
        let roles = roles.into_iter().map(|(name, _)| text(name)).collect();
        self.expect_word(if revoke { "from" } else { "to" })?;
        let members = self.role_list()?.into_iter().map(text).collect();
        let admin = option || !revoke && self.eat_words(&["with", "admin", "option"]);
        let by = if self.eat_words(&["granted", "by"]) { Some(text(self.label()?)) } else { None };
        if revoke {
            self.cascade();
        }
        let command = RoleCommand::Grant { revoke, roles, members, admin, by };
        Ok(Statement::Utility(Box::new(Utility::Plain(PlainUtility::Role(command)))))
    }

    fn grant_on(&mut self) -> Parsed<GrantOn> {
        if self.eat_word("all") {
            // ALL TABLES IN SCHEMA s
            let kind = self.label()?;
            self.expect_words(&["in", "schema"])?;
            return Ok(GrantOn::AllIn(kind, self.list(Self::name)?));
        }
        if self.eat_word("schema") {
            return Ok(GrantOn::Schemas(self.list(Self::name)?));
        }
        if self.eat_word("type") || self.eat_word("domain") {
            return Ok(GrantOn::Types(self.list(Self::type_name)?));
        }
        if self.eat_word("sequence") {
            return Ok(GrantOn::Sequences(self.list(Self::object_name)?));
        }
        if self.eat_word("parameter") {
            self.list(|parser| parser.object_name().map(drop))?;
            return Ok(GrantOn::Things(Vec::new()));
        }
        if self.eat_words(&["large", "object"]) {
            return Ok(GrantOn::LargeObjects(self.list(Self::signed_integer)?));
        }
        if self.eat_words(&["foreign", "server"]) {
            return Ok(GrantOn::Things(self.list(|parser| parser.thing("server", Form::Named))?));
        }
        // A table may be called like a kind; then no name follows it.
        let is_table =
            matches!(self.word_ahead(1), Some("to" | "from")) || self.is_ahead(1, ',') || self.is_ahead(1, '.');
        match if is_table { None } else { self.kind_of_thing() } {
            Some((kind, _, form)) => Ok(GrantOn::Things(self.list(|parser| parser.thing(kind, form))?)),
            None => {
                self.eat_word("table");
                Ok(GrantOn::Relations(self.list(Self::object_name)?))
            }
        }
    }

    /// `ALTER DEFAULT PRIVILEGES ... GRANT | REVOKE ...`, behind ALTER
    pub(super) fn default_privileges(&mut self) -> Parsed<Ddl> {
        self.expect_words(&["default", "privileges"])?;
        let mut of = Vec::new();
        let mut schemas = Vec::new();
        loop {
            if self.eat_words(&["for", "role"]) || self.eat_words(&["for", "user"]) {
                of.extend(self.list(Self::label)?);
            } else if self.eat_words(&["in", "schema"]) {
                schemas.extend(self.list(Self::name)?);
            } else {
                break;
            }
        }
        let revoke = self.is_word("revoke");
        if !revoke && !self.is_word("grant") {
            return Err(self.unexpected());
        }
        self.skip(1);
        let option = revoke && self.eat_words(&["grant", "option", "for"]);
        let privileges = self.privileges()?;
        self.expect_word("on")?;
        let kinds = ["tables", "sequences", "functions", "routines", "types", "schemas"];
        let Some(kind) = kinds.into_iter().find(|word| self.eat_word(word)) else { return Err(self.unexpected()) };
        let mut grant = self.grant_to(revoke, option, privileges, GrantOn::Defaults { kind, of, schemas })?;
        grant.tag = "ALTER DEFAULT PRIVILEGES";
        Ok(Ddl::Grant(Box::new(grant)))
    }
}
