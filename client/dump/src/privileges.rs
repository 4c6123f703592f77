//! Converts access control lists to GRANT and REVOKE statements.

use cairn_client::scanner::{Quote, Token, tokens, unquote};
use cairn_client::{Error, Result, quote_identifier};

/// The letters of an `aclitem`.
const PRIVILEGES: [(char, &str); 11] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
];

/// An `aclitem`. The grantee PUBLIC is empty.
#[derive(Default)]
struct Grant {
    grantee: String,
    letters: String,
    grantor: String,
}

/// Parses one `grantee=letters/grantor` per line. A quoted name can contain any character.
fn parse(acl: &str) -> Vec<Grant> {
    let (mut grants, mut fields, mut field, mut end) = (Vec::new(), <[String; 3]>::default(), 0, 0);
    let mut finish = |fields: &mut [String; 3]| {
        let [grantee, letters, grantor] = std::mem::take(fields);
        grants.extend((!letters.is_empty()).then_some(Grant { grantee, letters, grantor }));
    };
    for (token, at, text) in tokens(acl) {
        // The only white space outside quotes separates the items.
        if at > end {
            finish(&mut fields);
            field = 0;
        }
        end = at + text.len();
        match token {
            Token::Symbol(b'=') => field = 1,
            Token::Symbol(b'/') => field = 2,
            Token::Quoted(Quote::Identifier) => fields[field] += &unquote(text, "\""),
            _ => fields[field] += text,
        }
    }
    finish(&mut fields);
    grants
}

/// An object's privileges.
pub(crate) struct Privileges<'a> {
    /// The text before GRANT and REVOKE.
    pub(crate) prefix: &'a str,
    /// The object, as ALTER names it.
    pub(crate) target: &'a str,
    /// The quoted name of the column, for privileges on one column.
    pub(crate) column: Option<&'a str>,
    pub(crate) acl: &'a str,
    /// The privileges of a new object. The first item's grantor is the owner.
    pub(crate) initial: &'a str,
}

impl Privileges<'_> {
    /// Returns the statements that change the initial privileges to the current ones.
    pub(crate) fn statements(&self, superuser: &str) -> Result<String> {
        let (prefix, target) = (self.prefix, self.grant_target());
        let (mut current, initial) = (parse(self.acl), parse(self.initial));
        let is_by_owner = |grant: &Grant| initial.first().is_none_or(|first| first.grantor == grant.grantor);
        let mut sql = String::new();
        // A new column has no privileges, so `initial` only names the owner.
        for old in initial.iter().filter(|_| self.column.is_none()) {
            let is_same = |new: &Grant| new.grantee == old.grantee && new.letters == old.letters && is_by_owner(new);
            match current.iter().position(is_same) {
                Some(at) => drop(current.remove(at)),
                None => sql += &format!("{prefix}REVOKE ALL ON {target} FROM {};\n", role(&old.grantee, superuser)),
            }
        }
        while !current.is_empty() {
            // A role grants only after it has received its own grant options.
            let receives_options = |name: &str| current.iter().any(|it| it.grantee == name && it.letters.contains('*'));
            let next = current.iter().position(|grant| is_by_owner(grant) || !receives_options(&grant.grantor));
            let grant = current.remove(next.unwrap_or(0));
            let mut grants = String::new();
            for (with_option, suffix) in [(false, ""), (true, " WITH GRANT OPTION")] {
                let (names, grantee) =
                    (names(&grant.letters, with_option, self.column)?, role(&grant.grantee, superuser));
                if !names.is_empty() {
                    grants += &format!("{prefix}GRANT {names} ON {target} TO {grantee}{suffix};\n");
                }
            }
            sql += &match is_by_owner(&grant) || grant.grantor == superuser {
                true => grants,
                false => format!("SET ROLE {};\n{grants}RESET ROLE;\n", quote_identifier(&grant.grantor)),
            };
        }
        Ok(sql)
    }

    fn grant_target(&self) -> String {
        if let Some(aggregate) = self.target.strip_prefix("AGGREGATE ") {
            return format!(
                "FUNCTION {}",
                aggregate.strip_suffix("*)").map_or(aggregate.into(), |it| format!("{it})"))
            );
        }
        let view = ["VIEW ", "MATERIALIZED VIEW "].iter().find_map(|kind| self.target.strip_prefix(kind));
        view.map_or(self.target.to_owned(), |view| format!("TABLE {view}"))
    }
}

/// Lists the privileges that have, or do not have, the grant option.
fn names(letters: &str, with_option: bool, column: Option<&str>) -> Result<String> {
    let selected = letters
        .char_indices()
        .filter(|(at, letter)| *letter != '*' && letters[at + letter.len_utf8()..].starts_with('*') == with_option);
    let names = selected.map(|(_, letter)| {
        let known = PRIVILEGES.iter().find(|(known, _)| *known == letter);
        known
            .map(|(_, name)| column.map_or(name.to_string(), |column| format!("{name} ({column})")))
            .ok_or_else(|| Error::new("0A000", format!("cannot dump privilege \"{letter}\"")))
    });
    Ok(names.collect::<Result<Vec<_>>>()?.join(", "))
}

/// Names a role. The bootstrap superuser's name depends on the configuration, so the restoring user takes its place.
fn role(name: &str, superuser: &str) -> String {
    match name {
        "" => "PUBLIC".to_owned(),
        _ if name == superuser => "SESSION_USER".to_owned(),
        _ => quote_identifier(name),
    }
}
