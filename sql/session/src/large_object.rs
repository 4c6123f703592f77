//! Large objects: byte strings of up to 4 TB, identified by OID and accessed in pieces.
//!
//! ```text
//!   lo_open -> descriptor (object, position) -> loread, lowrite, lo_lseek, lo_truncate -> rows of pg_largeobject
//!
//!   pg_largeobject   (17001, 0) 2048 bytes   (17001, 1) 2048 bytes   (17001, 9) 100 bytes      pages 2 to 8 are zeros
//! ```
//! The pages are rows of an ordinary table, so transactions, dumps and queries need no special handling.
//!
//! Clients call the functions through the FunctionCall protocol or from any statement (see `StatementCalls`).

mod descriptors;
mod pages;

use std::time::Instant;

use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::{Oid, large_objects};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

pub(crate) use self::descriptors::Descriptors;
use self::descriptors::{READ, WRITE};
use self::pages::check_place;
use crate::failure::{Failure, catalog_error};
use crate::session::Session;

const EXISTS: &str = "SELECT 1 FROM pg_catalog.pg_largeobject_metadata WHERE oid = $1";
const CREATE: &str = "INSERT INTO pg_catalog.pg_largeobject_metadata (oid, lomowner) VALUES ($1, 10)";
const UNLINK: &str = "DELETE FROM pg_catalog.pg_largeobject_metadata WHERE oid = $1";

/// Returns whether the function writes, and so is rejected in a READ ONLY transaction.
fn writes(name: &str) -> bool {
    let words = ["lo_creat", "lo_create", "lo_from_bytea", "lo_put", "lo_unlink", "lo_truncate", "lo_truncate64"];
    name == "lowrite" || words.contains(&name)
}

fn missing(object: u32) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("large object {object} does not exist"))
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message.into())
}

/// Converts an offset for a function that returns `int4`.
fn narrow(value: i64, function: &str, descriptor: i32) -> Result<Datum, SqlError> {
    i32::try_from(value).map(Datum::Int4).map_err(|_| {
        let message = format!("{function} result out of range for large-object descriptor {descriptor}");
        SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
    })
}

impl Session {
    /// Executes a large-object function as part of the calling statement.
    pub(crate) async fn large_object(
        &mut self,
        name: &str,
        args: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Datum, Failure> {
        use Datum::{Bytea, Int4, Int8, Oid};
        if writes(name) {
            self.check_writable(&format!("{name}()"))?;
        }
        Ok(match (name, args) {
            ("lo_creat", [_]) => Oid(self.create_object(0, deadline).await?),
            ("lo_create", [Oid(object)]) => Oid(self.create_object(*object, deadline).await?),
            ("lo_from_bytea", [Oid(object), Bytea(data)]) => {
                let object = self.create_object(*object, deadline).await?;
                self.write_object(object, 0, data, deadline).await?;
                Oid(object)
            }
            ("lo_unlink", [Oid(object)]) => {
                self.check_object(*object, deadline).await?;
                self.forget_comment(*object, deadline).await?;
                self.run_own(UNLINK, &[TypeId::OID], &[Oid(*object)], deadline).await?;
                self.cut_object(*object, 0, deadline).await?;
                self.descriptors().close_all_of(*object);
                Int4(1)
            }
            ("lo_open", [Oid(object), Int4(flags)]) => {
                if flags & (READ | WRITE) == 0 {
                    return Err(invalid(format!("invalid flags for opening a large object: {flags}")).into());
                }
                if flags & WRITE != 0 {
                    self.check_writable("lo_open(INV_WRITE)")?;
                }
                self.check_object(*object, deadline).await?;
                Int4(self.open_object(*object, *flags))
            }
            ("lo_close", [Int4(descriptor)]) => {
                self.descriptors().close(*descriptor)?;
                Int4(0)
            }
            ("loread", [Int4(descriptor), Int4(length)]) => {
                let open = self.descriptors().readable(*descriptor)?;
                let length = i64::from((*length).max(0));
                let data = self.read_object(open.object, open.position, length, deadline).await?;
                self.descriptors().get(*descriptor)?.position += data.len() as i64;
                Bytea(data.into())
            }
            ("lowrite", [Int4(descriptor), Bytea(data)]) => {
                let open = self.descriptors().writable(*descriptor)?;
                self.write_object(open.object, open.position, data, deadline).await?;
                self.descriptors().get(*descriptor)?.position += data.len() as i64;
                Int4(data.len() as i32)
            }
            ("lo_lseek", [Int4(descriptor), Int4(offset), Int4(whence)]) => {
                let to = self.seek(*descriptor, i64::from(*offset), *whence, deadline).await?;
                narrow(to, name, *descriptor)?
            }
            ("lo_lseek64", [Int4(descriptor), Int8(offset), Int4(whence)]) => {
                Int8(self.seek(*descriptor, *offset, *whence, deadline).await?)
            }
            ("lo_tell", [Int4(descriptor)]) => {
                narrow(self.descriptors().get(*descriptor)?.position, name, *descriptor)?
            }
            ("lo_tell64", [Int4(descriptor)]) => Int8(self.descriptors().get(*descriptor)?.position),
            ("lo_truncate", [Int4(descriptor), Int4(length)]) => {
                self.truncate_object(*descriptor, i64::from(*length), deadline).await?
            }
            ("lo_truncate64", [Int4(descriptor), Int8(length)]) => {
                self.truncate_object(*descriptor, *length, deadline).await?
            }
            ("lo_get", [Oid(object)]) => {
                self.check_object(*object, deadline).await?;
                Bytea(self.read_object(*object, 0, i64::MAX, deadline).await?.into())
            }
            ("lo_get", [Oid(object), Int8(offset), Int4(length)]) => {
                if *length < 0 {
                    return Err(invalid("requested length cannot be negative").into());
                }
                self.check_object(*object, deadline).await?;
                let offset = check_place(*offset)?;
                Bytea(self.read_object(*object, offset, i64::from(*length), deadline).await?.into())
            }
            ("lo_put", [Oid(object), Int8(offset), Bytea(data)]) => {
                self.check_object(*object, deadline).await?;
                self.write_object(*object, check_place(*offset)?, data, deadline).await?;
                Datum::text("")
            }
            ("lo_import" | "lo_export", _) => {
                let error = SqlError::unsupported(format!("server-side {name}()"));
                let hint = "Use the client-side functions, such as psql's \\lo_import and \\lo_export.";
                return Err(error.hint(hint).into());
            }
            _ => return Err(SqlError::internal(format!("unexpected argument types for {name}")).into()),
        })
    }

    /// Fails with 42704 if the large object does not exist.
    pub(crate) async fn check_object(&mut self, object: u32, deadline: Option<Instant>) -> Result<(), Failure> {
        match self.has_object(object, deadline).await? {
            true => Ok(()),
            false => Err(missing(object).into()),
        }
    }

    async fn has_object(&mut self, object: u32, deadline: Option<Instant>) -> Result<bool, Failure> {
        Ok(!self.run_own(EXISTS, &[TypeId::OID], &[Datum::Oid(object)], deadline).await?.is_empty())
    }

    /// Creates a large object with this OID, or with a new one if `object` is 0.
    async fn create_object(&mut self, mut object: u32, deadline: Option<Instant>) -> Result<u32, Failure> {
        if object == 0 {
            loop {
                let core = self.core.clone();
                object = core.with_shard(large_objects::new_number).map_err(catalog_error)?;
                if !self.has_object(object, deadline).await? {
                    break;
                }
            }
        }
        self.run_own(CREATE, &[TypeId::OID], &[Datum::Oid(object)], deadline).await?;
        Ok(object)
    }

    async fn forget_comment(&mut self, object: u32, deadline: Option<Instant>) -> Result<(), Failure> {
        let subject = Subject { class: class::LARGE_OBJECT, object: Oid(object), part: 0 };
        if self.catalog().comment(subject).is_some() {
            self.run_own(&format!("COMMENT ON LARGE OBJECT {object} IS NULL"), &[], &[], deadline).await?;
        }
        Ok(())
    }
}
