//! The file `HISTORY`, in which a data directory remembers its history limits. Programs with different defaults open the
//! same directory, and none may discard history unless it is configured to.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::{Error, Options};

/// The retention of a directory that has history but predates the file. It is the library's default.
const UNRECORDED_SECONDS: u64 = 3600;

/// What applies if the configuration's `history_seconds` is 0.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DefaultHistory {
    /// The 0 is explicit, and turns history off.
    Off,
    /// The directory's retention, or else these seconds, which the directory then remembers.
    Seconds(u64),
    /// The directory's retention, or else all the history that it has. This suits a command that only reads.
    Unchanged,
}

/// Puts the limits that apply into the configuration, and stores them if there is a data directory.
pub(crate) fn resolve(options: &mut Options, directory: Option<&Path>) -> Result<(), Error> {
    let (config, file) = (&mut options.config, directory.map(|directory| directory.join("HISTORY")));
    let failed = |error| Error::io(format!("cannot read {}", config.data_dir.join("HISTORY").display()), error);
    let text = match file.as_ref().map(std::fs::read_to_string) {
        Some(Err(error)) if error.kind() == ErrorKind::NotFound => None,
        read => read.transpose().map_err(failed)?,
    };
    let stored = match text.as_deref() {
        None | Some("") => None,
        Some(text) => Some(parse(text).ok_or_else(|| failed(io::Error::from(ErrorKind::InvalidData)))?),
    };
    let memory = config.history_memory;
    let limits = match (config.history_seconds, options.default_history, stored) {
        (1.., _, _) | (_, DefaultHistory::Off, _) => Some((config.history_seconds, memory)),
        (_, _, Some((seconds, bytes))) => Some((seconds, if memory == 0 { bytes } else { memory })),
        (_, DefaultHistory::Unchanged, None) => {
            config.history_seconds = 36_500 * 86_400;
            return Ok(());
        }
        (_, DefaultHistory::Seconds(0), None) => {
            (text.is_none() && directory.is_some_and(has_history)).then_some((UNRECORDED_SECONDS, memory))
        }
        (_, DefaultHistory::Seconds(seconds), None) => Some((seconds, memory)),
    };
    (config.history_seconds, config.history_memory) = limits.unwrap_or((0, memory));
    let new = limits.map(|(seconds, bytes)| format!("seconds {seconds}\nmemory {bytes}\n")).unwrap_or_default();
    if let Some(file) = file.filter(|_| text.as_ref() != Some(&new))
        && let Err(error) = cairn_cluster::os::write_file(&file, new.as_bytes())
    {
        // A server must start on a full disk.
        tracing::warn!(%error, "cannot store the history retention in the data directory");
    }
    Ok(())
}

fn parse(text: &str) -> Option<(u64, u64)> {
    let (seconds, bytes) = text.strip_prefix("seconds ")?.trim_end().split_once("\nmemory ")?;
    Some((seconds.parse::<u32>().ok()?.into(), bytes.parse().ok()?))
}

/// Returns whether a standalone node wrote its last checkpoint with history on.
fn has_history(directory: &Path) -> bool {
    let mut files = std::fs::read_dir(directory.join("memtx")).into_iter().flatten().flatten();
    files.any(|file| file.path().extension().is_some_and(|extension| extension == "history"))
}
