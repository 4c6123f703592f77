//! Large objects: byte strings of up to 4 TB, identified by OID and accessed in pieces.
//!
//! ```text
//!   lo_open -> descriptor (object, position) -> loread, lowrite, lo_lseek, lo_truncate -> rows of pg_largeobject
//!
//!   pg_largeobject   (17001, 0) 2048 bytes   (17001, 1) 2048 bytes   (17001, 9) 100 bytes      pages 2 to 8 are zeros
//! ```
//! The pages are rows of an ordinary table, so transactions, dumps and queries need no special handling.
//!
//! Clients call the functions through the FunctionCall protocol or from any statement (see `NestedCallLog`).

pub(crate) mod pages;
pub(crate) mod privileges;

use std::time::Instant;

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::{Oid, large_objects};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::{Failure, catalog_error};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::transaction::descriptors::{self, READ, WRITE};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::internal;
use crate::large_object::pages::{BYTES_MAX, check_offset};
use crate::large_object::privileges::{Need, check_large_object};

const EXISTS: &str = "SELECT 1 FROM pg_catalog.pg_largeobject_metadata WHERE oid OPERATOR(pg_catalog.=) $1";

const CREATE: &str = "INSERT INTO pg_catalog.pg_largeobject_metadata (oid, lomowner) VALUES ($1, $2)";

const UNLINK: &str = "DELETE FROM pg_catalog.pg_largeobject_metadata WHERE oid OPERATOR(pg_catalog.=) $1";

/// Returns whether the function writes, and so is rejected in a READ ONLY transaction.
fn is_write_function(name: &str) -> bool {
    let words = ["lo_creat", "lo_create", "lo_from_bytea", "lo_put", "lo_unlink", "lo_truncate", "lo_truncate64"];
    name == "lowrite" || words.contains(&name)
}

fn missing_object_error(object: u32) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("large object {object} does not exist"))
}

pub(crate) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message.into())
}

/// Converts an offset for a function that returns `int4`.
fn offset_as_int4(value: i64, function: &str, descriptor: i32) -> Result<Datum, SqlError> {
    i32::try_from(value).map(Datum::Int4).map_err(|_| {
        let message = format!("{function} result out of range for large-object descriptor {descriptor}");
        SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
    })
}

/// Executes a large-object function as part of the calling statement.
pub async fn call_large_object_function(
    backend: &mut Backend,
    name: &str,
    args: &[Datum],
    deadline: Option<Instant>,
) -> Result<Datum, Failure> {
    call_large_object_function_future(backend, name, args, deadline).await
}

#[inline(never)]
fn call_large_object_function_future<'a>(
    backend: &'a mut Backend,
    name: &'a str,
    args: &'a [Datum],
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<Datum, Failure>> {
    Box::pin(async move {
        use Datum::{Bytea, Int4, Int8, Oid};
        if is_write_function(name) {
            backend.check_writable(&format!("{name}()"))?;
        }
        Ok(match (name, args) {
            ("lo_creat", [_]) => Oid(create_large_object(backend, 0, deadline).await?),
            ("lo_create", [Oid(object)]) => Oid(create_large_object(backend, *object, deadline).await?),
            ("lo_from_bytea", [Oid(object), Bytea(data)]) => {
                let object = create_large_object(backend, *object, deadline).await?;
                pages::write_large_object(backend, object, 0, data, deadline).await?;
                Oid(object)
            }
            ("lo_unlink", [Oid(object)]) => {
                check_large_object(backend, *object, Need::Ownership, deadline).await?;
                drop_large_object_comment(backend, *object, deadline).await?;
                internal::run_unrestricted(backend, UNLINK, &[TypeId::OID], &[Oid(*object)], deadline).await?;
                pages::delete_pages_from(backend, *object, 0, deadline).await?;
                descriptors::large_object_descriptors(backend).close_all_of(*object);
                Int4(1)
            }
            ("lo_open", [Oid(object), Int4(flags)]) => {
                if flags & (READ | WRITE) == 0 {
                    return Err(invalid(format!("invalid flags for opening a large object: {flags}")).into());
                }
                if flags & WRITE != 0 {
                    backend.check_writable("lo_open(INV_WRITE)")?;
                }
                check_large_object(
                    backend,
                    *object,
                    Need::Privileges(if flags & WRITE == 0 { Privileges::SELECT } else { privileges::ALL }),
                    deadline,
                )
                .await?;
                Int4(descriptors::open_large_object(backend, *object, *flags))
            }
            ("lo_close", [Int4(descriptor)]) => {
                descriptors::large_object_descriptors(backend).close(*descriptor)?;
                Int4(0)
            }
            ("loread", [Int4(descriptor), Int4(length)]) => {
                let open = descriptors::large_object_descriptors(backend).readable(*descriptor)?;
                let length = i64::from((*length).max(0));
                let data = pages::read_large_object(backend, open.object, open.position, length, deadline).await?;
                descriptors::large_object_descriptors(backend).get(*descriptor)?.position += data.len() as i64;
                Bytea(data.into())
            }
            ("lowrite", [Int4(descriptor), Bytea(data)]) => {
                let open = descriptors::large_object_descriptors(backend).writable(*descriptor)?;
                pages::write_large_object(backend, open.object, open.position, data, deadline).await?;
                descriptors::large_object_descriptors(backend).get(*descriptor)?.position += data.len() as i64;
                Int4(data.len() as i32)
            }
            ("lo_lseek", [Int4(descriptor), Int4(offset), Int4(whence)]) => {
                let to = seek_large_object(backend, *descriptor, i64::from(*offset), *whence, deadline).await?;
                offset_as_int4(to, name, *descriptor)?
            }
            ("lo_lseek64", [Int4(descriptor), Int8(offset), Int4(whence)]) => {
                Int8(seek_large_object(backend, *descriptor, *offset, *whence, deadline).await?)
            }
            ("lo_tell", [Int4(descriptor)]) => offset_as_int4(
                descriptors::large_object_descriptors(backend).get(*descriptor)?.position,
                name,
                *descriptor,
            )?,
            ("lo_tell64", [Int4(descriptor)]) => {
                Int8(descriptors::large_object_descriptors(backend).get(*descriptor)?.position)
            }
            ("lo_truncate", [Int4(descriptor), Int4(length)]) => {
                pages::truncate_large_object(backend, *descriptor, i64::from(*length), deadline).await?
            }
            ("lo_truncate64", [Int4(descriptor), Int8(length)]) => {
                pages::truncate_large_object(backend, *descriptor, *length, deadline).await?
            }
            ("lo_get", [Oid(object)]) => {
                check_large_object(backend, *object, Need::Privileges(Privileges::SELECT), deadline).await?;
                Bytea(pages::read_large_object(backend, *object, 0, i64::MAX, deadline).await?.into())
            }
            ("lo_get", [Oid(object), Int8(offset), Int4(length)]) => {
                if *length < 0 {
                    return Err(invalid("requested length cannot be negative").into());
                }
                check_large_object(backend, *object, Need::Privileges(Privileges::SELECT), deadline).await?;
                let offset = check_offset(*offset)?;
                Bytea(pages::read_large_object(backend, *object, offset, i64::from(*length), deadline).await?.into())
            }
            ("lo_put", [Oid(object), Int8(offset), Bytea(data)]) => {
                check_large_object(backend, *object, Need::Privileges(privileges::ALL), deadline).await?;
                pages::write_large_object(backend, *object, check_offset(*offset)?, data, deadline).await?;
                Datum::text("")
            }
            ("lo_import" | "lo_export", _) if !backend.session_identity().identity.superuser => {
                return Err(SqlError::new(
                    SqlState::INSUFFICIENT_PRIVILEGE,
                    format!("permission denied for function {name}"),
                )
                .into());
            }
            ("lo_import" | "lo_export", _) => {
                let error = SqlError::unsupported(format!("server-side {name}()"));
                let hint = "Use the client-side functions, such as psql's \\lo_import and \\lo_export.";
                return Err(error.hint(hint).into());
            }
            _ => return Err(SqlError::internal(format!("unexpected argument types for {name}")).into()),
        })
    })
}

/// Creates a large object with this OID, or with a new one if `object` is 0.
async fn create_large_object(
    backend: &mut Backend,
    mut object: u32,
    deadline: Option<Instant>,
) -> Result<u32, Failure> {
    if object == 0 {
        loop {
            let core = backend.core.clone();
            object = core.with_shard(large_objects::new_number).map_err(catalog_error)?;
            if internal::run_unrestricted(backend, EXISTS, &[TypeId::OID], &[Datum::Oid(object)], deadline)
                .await?
                .is_empty()
            {
                break;
            }
        }
    }
    let row = [object, backend.session_identity().identity.role.0].map(Datum::Oid);
    internal::run_unrestricted(backend, CREATE, &[TypeId::OID; 2], &row, deadline).await?;
    Ok(object)
}

async fn drop_large_object_comment(
    backend: &mut Backend,
    object: u32,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let subject = Subject { class: class::LARGE_OBJECT, object: Oid(object), part: 0 };
    if backend.catalog().comment(subject).is_some() {
        internal::run_unrestricted(backend, &format!("COMMENT ON LARGE OBJECT {object} IS NULL"), &[], &[], deadline)
            .await?;
    }
    Ok(())
}

/// Sets a descriptor's position. `whence` is `SEEK_SET`, `SEEK_CUR` or `SEEK_END`.
async fn seek_large_object(
    backend: &mut Backend,
    descriptor: i32,
    offset: i64,
    whence: i32,
    deadline: Option<Instant>,
) -> Result<i64, Failure> {
    let open = *descriptors::large_object_descriptors(backend).get(descriptor)?;
    let from = match whence {
        0 => 0,
        1 => open.position,
        2 => pages::large_object_length(backend, open.object, deadline).await?,
        _ => return Err(invalid(format!("invalid whence setting: {whence}")).into()),
    };
    let to = check_offset(from.saturating_add(offset).min(BYTES_MAX + 1))?;
    descriptors::large_object_descriptors(backend).get(descriptor)?.position = to;
    Ok(to)
}
