//! Command-line options of the pgbench workload.

use std::path::Path;

use clap::{Args, ValueEnum};

use super::tables::Tables;
use super::{Case, invariants, ycsb};
use crate::error::BenchError;
use crate::server::Transport;

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Scripts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "select-only,simple-update,tpcb-like")]
    pub scripts: Vec<Script>,
    /// Query protocols.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "prepared,extended,simple")]
    pub modes: Vec<Mode>,
    /// Numbers of clients. pgbench drives them from one thread.
    #[arg(long, value_delimiter = ',', default_value = "1,8,32")]
    pub clients: Vec<u32>,
    /// Transports between client and server.
    #[arg(long = "through", value_enum, value_delimiter = ',', default_value = "tcp")]
    pub ways: Vec<Transport>,
    /// Servers to measure: `postgres` or the name of a Cairn engine. The suffixes `-serializable`, `-repeatable-read`
    /// and `-read-committed` override the server's default isolation level.
    #[arg(long, value_delimiter = ',', default_value = "memtx,vinyl,postgres,postgres-serializable")]
    pub subjects: Vec<String>,
    /// Scale factor. One unit is 100,000 pgbench accounts, 100,000 YCSB rows or 10,000 bank accounts.
    #[arg(long, default_value_t = 10)]
    pub scale: u32,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Seconds per sample.
    #[arg(long, default_value_t = 5)]
    pub seconds: u32,
    /// Count syncs and system calls in a separate short run. Requires permission to use `perf`.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set)]
    pub count: bool,
    /// Random seed for pgbench.
    #[arg(long, default_value_t = 42)]
    pub seed: u64,
}

impl Options {
    /// Returns all combinations of the options, grouped by script.
    pub(super) fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for &script in &self.scripts {
            for &mode in &self.modes {
                for &clients in &self.clients {
                    cases.extend(self.ways.iter().map(|&transport| Case { script, mode, clients, transport }));
                }
            }
        }
        cases
    }
}

/// A pgbench script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Script {
    /// Built in: reads one row by key.
    SelectOnly,
    /// Built in: updates and reads an account, and appends to the history.
    SimpleUpdate,
    /// Built in: five statements, including updates of the hot teller and branch rows.
    TpcbLike,
    /// Reads one row by key over a new connection.
    Connect,
    /// YCSB A: half reads, half updates.
    YcsbA,
    /// YCSB B: 95 % reads, 5 % updates.
    YcsbB,
    /// YCSB C: reads.
    YcsbC,
    /// YCSB D: 95 % reads of the latest inserts, 5 % inserts.
    YcsbD,
    /// YCSB E: 95 % scans of up to 100 rows, 5 % inserts.
    YcsbE,
    /// YCSB F: half reads, half read-modify-write.
    YcsbF,
    /// YCSB B, and one transaction in a hundred that reads, holds its snapshot for 200 ms, and reads again.
    LongReaders,
    /// All clients increment the same row.
    HotRow,
    /// Transfers money between tables in two engines.
    BankAcross,
    /// Transactions that are correct only at SERIALIZABLE.
    WriteSkew,
}

impl Script {
    /// Returns the name used in result cases.
    pub fn name(self) -> &'static str {
        match self {
            Self::SelectOnly => "select-only",
            Self::SimpleUpdate => "simple-update",
            Self::TpcbLike => "tpcb-like",
            Self::Connect => "connect",
            Self::YcsbA => "ycsb-a",
            Self::YcsbB => "ycsb-b",
            Self::YcsbC => "ycsb-c",
            Self::YcsbD => "ycsb-d",
            Self::YcsbE => "ycsb-e",
            Self::YcsbF => "ycsb-f",
            Self::LongReaders => "long-readers",
            Self::HotRow => "hot-row",
            Self::BankAcross => "bank-across",
            Self::WriteSkew => "write-skew",
        }
    }

    /// Returns the letter of the YCSB workload, or `l` for the variant with long readers.
    fn ycsb(self) -> Option<char> {
        match self {
            Self::YcsbA => Some('a'),
            Self::YcsbB => Some('b'),
            Self::YcsbC => Some('c'),
            Self::YcsbD => Some('d'),
            Self::YcsbE => Some('e'),
            Self::YcsbF => Some('f'),
            Self::LongReaders => Some('l'),
            _ => None,
        }
    }

    /// Returns the tables that the script needs.
    pub(super) fn tables(self) -> Tables {
        match self {
            Self::SelectOnly | Self::SimpleUpdate | Self::TpcbLike | Self::Connect => Tables::Pgbench,
            Self::HotRow | Self::BankAcross | Self::WriteSkew => Tables::Invariants,
            Self::YcsbA | Self::YcsbB | Self::YcsbC | Self::YcsbD | Self::YcsbE | Self::YcsbF | Self::LongReaders => {
                Tables::Ycsb
            }
        }
    }

    /// Returns whether the script is read-only, in which case the isolation level does not matter.
    pub(super) fn only_reads(self) -> bool {
        matches!(self, Self::SelectOnly | Self::Connect | Self::YcsbC)
    }

    /// Returns whether the script is so fast that logging every transaction would slow the client down.
    pub(super) fn is_fast(self) -> bool {
        matches!(self, Self::SelectOnly | Self::YcsbB | Self::YcsbC | Self::YcsbD | Self::LongReaders)
    }

    /// Returns the pgbench arguments that run the script. Custom scripts are written into `directory`.
    pub(super) fn arguments(self, scale: u32, directory: &Path) -> Result<Vec<String>, BenchError> {
        match (self.tables(), self.ycsb()) {
            (_, Some(workload)) => ycsb::arguments(workload, scale, directory),
            (Tables::Invariants, None) => invariants::arguments(self, scale, directory),
            _ if self == Self::Connect => Ok(["-C", "-b", "select-only"].map(str::to_owned).to_vec()),
            _ => Ok(vec!["-b".to_owned(), self.name().to_owned()]),
        }
    }
}

/// A query protocol, as in `pgbench -M`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// The simple query protocol.
    Simple,
    /// The extended protocol, parsing each statement every time.
    Extended,
    /// The extended protocol with prepared statements.
    Prepared,
}

impl Mode {
    /// Returns pgbench's name for the mode.
    pub fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Extended => "extended",
            Self::Prepared => "prepared",
        }
    }
}
