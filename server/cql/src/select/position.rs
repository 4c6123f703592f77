//! The paging state. It holds no server resources, so any instance can continue a query.
//!
//! The checksum is not secret. It detects damaged states and those of other tables; a crafted state can only move the
//! start of a query within the rows that the client may read.

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_cql_protocol::frame::Reader;
use cairn_sql_types::Datum;
use cairn_sql_types::key::{decode_key, encode_key};

use super::Select;
use crate::{Error, Result, digest};

const STATE_BYTES_MAX: usize = 16 << 10;

/// How far a query has advanced.
#[derive(Clone, Default)]
pub(super) struct Position {
    /// The stored key of the last row that was used, or only its partition key. Empty at the start.
    pub(super) key: Vec<Datum>,
    /// The token of that row, if partitions are read in token order.
    pub(super) token: i64,
    pub(super) returned: usize,
    pub(super) returned_in_partition: usize,
}

/// Scans have their own checksum, because an earlier release would continue one in key order.
fn checksum(select: &Select, payload: &[u8]) -> [u8; 8] {
    let parts = [select.table.rows.name.as_bytes(), payload, b"token order"];
    (digest(if select.restrictions.prefix_len == 0 { &parts } else { &parts[..2] }) as u64).to_be_bytes()
}

impl Position {
    pub(super) fn encode(&self, select: &Select) -> Result<Vec<u8>> {
        let mut state =
            [self.token, self.returned as i64, self.returned_in_partition as i64].map(i64::to_be_bytes).concat();
        for (datum, field) in self.key.iter().zip(select.table.rows.key_fields()) {
            encode_key(datum, field.ty, KeyOrder::ASC, &mut KeyWriter::new(&mut state))?;
        }
        state.extend(checksum(select, &state));
        Ok(state)
    }

    pub(super) fn decode(state: &[u8], select: &Select) -> Result<Self> {
        Self::try_decode(state, select).ok_or_else(|| Error::Protocol("Invalid value for the paging state".to_owned()))
    }

    fn try_decode(state: &[u8], select: &Select) -> Option<Self> {
        let (payload, sum) = state.split_last_chunk::<8>()?;
        if state.len() > STATE_BYTES_MAX || *sum != checksum(select, payload) {
            return None;
        }
        let (table, mut input) = (&select.table, Reader(payload));
        let token = input.long().ok()?;
        let mut count = || usize::try_from(input.long().ok()?).ok();
        let (returned, returned_in_partition) = (count()?, count()?);
        let (mut input, mut key) = (KeyReader::new(input.0), Vec::new());
        while !input.is_empty() {
            key.push(decode_key(table.rows.key_fields().get(key.len())?.ty, KeyOrder::ASC, &mut input).ok()?);
        }
        [table.partition_len, table.key_len].contains(&key.len()).then_some(Self {
            key,
            token,
            returned,
            returned_in_partition,
        })
    }
}
