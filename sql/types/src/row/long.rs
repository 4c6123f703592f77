//! Long values: the values of a row that are stored under keys of their own, and their stored form.
//!
//! ```text
//!   digest | encoding | length of the image | CRC | image, perhaps compressed      image = value | offsets of jsonb
//! ```
//! `docs/formats/row.md` specifies it.

use std::cell::RefCell;
use std::io::Cursor;
use std::sync::LazyLock;

use cairn_base::limits::ROW_BYTES_MAX;
use lz4_flex::block as lz4;
use sha2::{Digest as _, Sha256};
use zstd::zstd_safe::{CCtx, DCtx, compress_bound};

use super::field::Field;
pub use super::tail::{Attachment, Digest, Reference, Tail};
use crate::functions::json::offsets;
use crate::kernel::EvalContext;
use crate::large::{Call, Callee, check_memory};
use crate::{Datum, SqlError, SqlState, Type, TypeId};

/// The longest value that stays in its row.
const INLINE_BYTES_MAX: usize = 2 << 10;
/// Longer values are packed off the core. This many bytes take about a millisecond.
const ON_CORE_BYTES_MAX: usize = 256 << 10;
/// The bytes before the image.
const HEAD: usize = size_of::<Digest>() + 1 + 4 + 4;
const UNCOMPRESSED: u8 = 0;
const ZSTD: u8 = 1;
const LZ4: u8 = 2;
const ZSTD_LEVEL: i32 = 1;

thread_local! {
    // Creating a context takes longer than a small value does.
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// Returns the length of the longest value that stays in its row. In a build with debug assertions, the variable
/// `TEST_INLINE_BYTES` replaces it, so that ordinary tests cover long values.
pub fn inline_bytes_max() -> usize {
    static TESTED: LazyLock<Option<usize>> = LazyLock::new(|| std::env::var("TEST_INLINE_BYTES").ok()?.parse().ok());
    if cfg!(debug_assertions) { TESTED.unwrap_or(INLINE_BYTES_MAX) } else { INLINE_BYTES_MAX }
}

/// Returns whether values of a type can be stored outside their rows.
pub fn can_be_long(ty: Type) -> bool {
    match ty.id {
        // A character has at most four bytes.
        TypeId::VARCHAR | TypeId::BPCHAR => {
            usize::try_from(ty.modifier - 4).map_or(true, |characters| 4 * characters > inline_bytes_max())
        }
        TypeId::NAME | TypeId::CHAR => false,
        TypeId::TSVECTOR | TypeId::HSTORE => true,
        other => matches!(Field::of(other), Field::Text | Field::Bytea | Field::Array),
    }
}

/// Returns the digest of a value.
pub fn digest(value: &[u8]) -> Digest {
    *Sha256::digest(value).first_chunk().expect("SHA-256 has 32 bytes")
}

/// How the values of a column are stored.
#[derive(Clone, Copy, Debug)]
pub struct Packing {
    /// Whether they are `jsonb`, and get offsets. Reading one member costs little beside decompression, so they use LZ4.
    pub is_jsonb: bool,
    /// Whether they are compressed, if that saves a quarter.
    pub compresses: bool,
}

impl Packing {
    /// Returns the digest of a value, and its stored form unless the digest is `known`. The host may offload the work.
    pub fn pack(
        self,
        value: &[u8],
        known: Option<Digest>,
        context: &EvalContext<'_>,
    ) -> Result<(Digest, Option<Vec<u8>>), SqlError> {
        if value.len() <= ON_CORE_BYTES_MAX {
            let digest = digest(value);
            return Ok((digest, (known != Some(digest)).then(|| self.stored_form(value, digest))));
        }
        let args = vec![Datum::Bytea(value.into()), Datum::Bool(self.is_jsonb), Datum::Bool(self.compresses)];
        let packed = context.host.compute(context, Call { callee: Callee::Scalar(pack_kernel), args })?;
        let Datum::Bytea(stored) = packed else { return Err(SqlError::internal("long value was not packed")) };
        let digest: Digest = *stored.first_chunk().expect("the stored form starts with the digest");
        Ok((digest, (known != Some(digest)).then(|| stored.to_vec())))
    }

    fn stored_form(self, value: &[u8], digest: Digest) -> Vec<u8> {
        let with_offsets = self.is_jsonb.then(|| offsets::with_offsets(value));
        let image = with_offsets.as_deref().unwrap_or(value);
        let mut stored = Vec::with_capacity(HEAD + compress_bound(image.len()));
        stored.extend_from_slice(&digest);
        stored.push(if self.is_jsonb { LZ4 } else { ZSTD });
        stored.extend_from_slice(&(image.len() as u32).to_le_bytes());
        stored.resize(HEAD, 0);
        let compressed = match (self.compresses, self.is_jsonb) {
            (false, _) => None,
            (true, true) => {
                stored.resize(HEAD + lz4::get_maximum_output_size(image.len()), 0);
                lz4::compress_into(image, &mut stored[HEAD..]).ok().inspect(|length| stored.truncate(HEAD + length))
            }
            (true, false) => {
                COMPRESSOR.with_borrow_mut(|own| own.compress(&mut after(&mut stored), image, ZSTD_LEVEL).ok())
            }
        };
        if compressed.is_none_or(|length| length > image.len() - image.len() / 4) {
            stored.truncate(HEAD);
            stored[size_of::<Digest>()] = UNCOMPRESSED;
            stored.extend_from_slice(image);
        }
        let checksum = crc32c::crc32c(&stored[HEAD..]);
        stored[HEAD - 4..HEAD].copy_from_slice(&checksum.to_le_bytes());
        stored
    }
}

fn pack_kernel(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let &[Datum::Bytea(ref value), Datum::Bool(is_jsonb), Datum::Bool(compresses)] = args else {
        return Err(SqlError::internal("wrong arguments for packing a long value"));
    };
    Ok(Datum::Bytea(Packing { is_jsonb, compresses }.stored_form(value, digest(value)).into()))
}

/// Returns a writer to the spare capacity of a buffer.
fn after(buffer: &mut Vec<u8>) -> Cursor<&mut Vec<u8>> {
    let end = buffer.len() as u64;
    let mut cursor = Cursor::new(buffer);
    cursor.set_position(end);
    cursor
}

impl Reference {
    /// Attaches the value to the row that ends `row`, given its stored form. Fails with XX001 if that is damaged.
    pub fn attach(&self, stored: &[u8], row: &mut Vec<u8>) -> Result<(), SqlError> {
        let Some((&[.., encoding, a, b, c, d, e, f, g, h], body)) = stored.split_first_chunk::<HEAD>() else {
            return Err(self.damaged());
        };
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        let is_intact = stored.starts_with(&self.digest) && crc32c::crc32c(body) == u32::from_le_bytes([e, f, g, h]);
        if !is_intact || !(self.length..=2 * ROW_BYTES_MAX).contains(&length) {
            return Err(self.damaged());
        }
        check_memory(length)?;
        Attachment::Value.append(self.column, row, |out| {
            let end = out.len() + length;
            out.reserve(length);
            match encoding {
                UNCOMPRESSED => out.extend_from_slice(body),
                ZSTD if DECOMPRESSOR.with_borrow_mut(|own| own.decompress(&mut after(out), body)).is_ok() => {}
                LZ4 => {
                    out.resize(end, 0);
                    let written = lz4::decompress_into(body, &mut out[end - length..]).map_err(|_| self.damaged())?;
                    out.truncate(end - length + written);
                }
                _ => return Err(self.damaged()),
            }
            if out.len() == end { Ok(()) } else { Err(self.damaged()) }
        })
    }

    /// Returns whether an attached image has the digest, and the offsets that its value should have.
    pub fn is_intact(&self, image: &[u8]) -> bool {
        image.split_at_checked(self.length).is_some_and(|(value, offsets)| {
            digest(value) == self.digest && (offsets.is_empty() || offsets::with_offsets(value) == image)
        })
    }

    /// Returns the error for a value that is missing or damaged.
    pub fn damaged(&self) -> SqlError {
        SqlError::new(
            SqlState::DATA_CORRUPTED,
            format!("long value of column {} is missing or damaged", self.column + 1),
        )
        .hint("CHECK TABLE counts such values. Assign a new value to the column, or delete the row.")
    }
}
