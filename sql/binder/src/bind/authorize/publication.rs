//! The privileges that CREATE PUBLICATION and ALTER PUBLICATION require of a role that is not a superuser.

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::comment::class;
use cairn_sql_parser::ast::publication::{PublicationAction, PublicationObject, PublicationStatement};

use super::Checked;
use super::object::{Change, Object, named_relation, require_change, require_create_in_database};
use crate::bind::Binder;
use crate::bind::access::{insufficient_privilege, privilege_denied};
use crate::bind::ddl::grant::resolve_role;

pub(super) fn authorize_publication(binder: &Binder<'_>, statement: &PublicationStatement) -> Checked {
    let superuser_only = |what: &str| Err(insufficient_privilege(format!("must be superuser to {what}")));
    let publication = cairn_sql_catalog::publication::named(binder.catalog, &statement.name.text).ok();
    let existing = publication.as_ref().map(|own| {
        let owner = binder.catalog.owner(class::PUBLICATION, Oid(own.oid));
        Object { kind: "publication", name: own.name.clone(), owner, schema: None }
    });
    let adding_schemas = match &statement.action {
        PublicationAction::Create { all_tables } => {
            require_create_in_database(binder)?;
            if *all_tables {
                return superuser_only("create FOR ALL TABLES publication");
            }
            "create FOR TABLES IN SCHEMA publication"
        }
        PublicationAction::Add | PublicationAction::Set => {
            require_change(binder, existing.as_ref(), Change::Alter)?;
            "add or set schemas"
        }
        PublicationAction::SetOptions if statement.options.iter().any(|(name, _)| &*name.text == "ddl") => {
            return superuser_only("change the publication parameter \"ddl\"");
        }
        PublicationAction::Label => return superuser_only("change the security label of a publication"),
        PublicationAction::Drop | PublicationAction::SetOptions | PublicationAction::Rename(_) => {
            return require_change(binder, existing.as_ref(), Change::Alter);
        }
        PublicationAction::Owner(owner) => {
            require_change(binder, existing.as_ref(), Change::SetOwner(owner))?;
            let owner = binder.identity_of(resolve_role(binder, owner)?);
            let held = binder.catalog.held_on_database(&binder.settings.shared, &owner, Privileges::CREATE).0;
            if held.is_empty() {
                return Err(privilege_denied("database", &binder.settings.database));
            }
            let kind = match publication
                .filter(|_| !owner.superuser && existing.as_ref().is_some_and(|own| own.owner != owner.role))
            {
                Some(own) if own.all_tables => "FOR ALL TABLES",
                Some(own) if !own.schemas.is_empty() => "FOR TABLES IN SCHEMA",
                _ => return Ok(()),
            };
            let message = format!("permission denied to change owner of publication \"{}\"", statement.name.text);
            return Err(
                insufficient_privilege(message).hint(format!("The owner of a {kind} publication must be a superuser."))
            );
        }
    };
    statement.objects.iter().try_for_each(|object| match object {
        PublicationObject::Table { name, .. } => {
            require_change(binder, named_relation(binder, name)?.as_ref(), Change::Alter)
        }
        PublicationObject::Schema(_) => superuser_only(adding_schemas),
    })
}
