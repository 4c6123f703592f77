//! `cairn backup`: an online, consistent copy of a database as new data directories.
//!
//! A database with one replica set is copied with one snapshot. With several, the backup runs a temporary archive until
//! that contains a backup point, and restores it into `DIR` and `DIR/tiers/hot-1`, and so on.

use std::path::Path;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::LogIndex;
use cairn_base::seam::RealDisk;
use cairn_cluster::backup_points::has_others;
use cairn_cluster::handshake::{Answer, Request};
use cairn_cluster::snapshot::{self, Received};
use cairn_cluster::{Credentials, LocalStorage, ask, block_on, wall_time};
use cairn_config::Config;
use cairn_engine_api::Persisted;
use cairn_storage::{DataDir, Registered};

use crate::archive::ArchiveOptions;
use crate::archiver::{Shared, follow_all, until_restorable};
use crate::restore::restore_in_place;
use crate::staging::{Staging, cannot_write};
use crate::{Error, detach};

/// Backs up the database that `peer` belongs to into the directory `into`. Returns a summary for the operator.
pub fn backup(config: &Config, storage: Rc<dyn LocalStorage>, peer: &str, into: &Path) -> Result<String, Error> {
    backup_until(config, storage, peer, into, std::future::pending())
}

/// Like [`backup`], but fails and leaves no files if `canceled` completes first.
pub fn backup_until(
    config: &Config,
    storage: Rc<dyn LocalStorage>,
    peer: &str,
    into: &Path,
    canceled: impl Future<Output = ()>,
) -> Result<String, Error> {
    write_backup(config, storage, peer, into, pin!(canceled))
}

/// Not generic, so that only this crate compiles it.
#[inline(never)]
fn write_backup(
    config: &Config,
    storage: Rc<dyn LocalStorage>,
    peer: &str,
    into: &Path,
    canceled: Pin<&mut dyn Future<Output = ()>>,
) -> Result<String, Error> {
    let staging = Staging::new(into)?;
    std::fs::create_dir_all(staging.path()).map_err(|error| cannot_write(into, error))?;
    let data = staging.path().join("data");
    let copy = async {
        match from_snapshot(config, &*storage, peer, &data).await? {
            Some(held) => Ok(held),
            None => from_archive(config, storage.clone(), peer, &staging.path().join("archive"), &data).await,
        }
    };
    let held = block_on(async {
        tokio::select! {
            held = copy => held,
            () = canceled => Err(Error::Canceled),
        }
    })?;
    staging.publish(&data)?;
    Ok(format!("{} holds {held}. Open it with cairn run --data-dir.", into.display()))
}

/// Backs up with one snapshot. Returns `None` if that is not enough: other replica sets store rows, or a table was
/// dropped during the transfer and the snapshot lacks its rows.
async fn from_snapshot(
    config: &Config,
    storage: &dyn LocalStorage,
    peer: &str,
    into: &Path,
) -> Result<Option<String>, Error> {
    let credentials = Credentials::read(config)?;
    if has_others(peer, &credentials).await? {
        return Ok(None);
    }
    // Finds the primary leader first, because an instance of a tier would send a snapshot of its own replica set.
    let (_, Answer::Status(status)) = ask(peer, &credentials, || Request::Status).await? else {
        return Err(Error::Source(format!("invalid answer to a status request from {peer}")));
    };
    let leader = status.leader_address().unwrap_or(peer);
    let received = fetch(storage, &credentials, leader, into, detach::checkpointed_slots).await?;
    if received.whole > received.base.index || has_others(peer, &credentials).await? {
        std::fs::remove_dir_all(into).map_err(|error| cannot_write(into, error))?;
        return Ok(None);
    }
    let at = wall_time(received.at);
    let at = at.map_or_else(String::new, |at| at.format(" by %Y-%m-%d %H:%M:%S%.3f UTC").to_string());
    Ok(Some(format!("everything that was committed{at}")))
}

async fn from_archive(
    config: &Config,
    storage: Rc<dyn LocalStorage>,
    peer: &str,
    archive: &Path,
    into: &Path,
) -> Result<String, Error> {
    let options = ArchiveOptions {
        config: config.clone(),
        storage: storage.clone(),
        peer: peer.to_owned(),
        archive: archive.to_owned(),
        generation_age_max: Duration::MAX,
        report: |_| {},
    };
    let shared = Rc::new(Shared::new(false));
    tokio::select! {
        Err(reason) = follow_all(Rc::new(options), shared.clone()) => return Err(reason),
        () = until_restorable(&shared) => {}
    }
    restore_in_place(&*storage, archive, into)
}

/// Creates a data directory from a snapshot of the replica set that `peer` belongs to. `finish` may change it.
pub(crate) async fn fetch(
    storage: &dyn LocalStorage,
    credentials: &Credentials,
    peer: &str,
    into: &Path,
    finish: fn(&[Registered], Persisted) -> Result<(), Error>,
) -> Result<Received, Error> {
    let staging = Staging::new(into)?;
    let (mut stream, answer) = ask(peer, credentials, || Request::Snapshot).await?;
    let Answer::Welcome = answer else {
        return Err(Error::Source(format!("invalid answer to a snapshot request from {peer}")));
    };
    let dir = DataDir::open(Arc::new(RealDisk), staging.path())?;
    let engines = storage.open_engines(&dir.path).map_err(Error::Storage)?;
    let received = snapshot::receive(&mut stream, staging.path(), engines.clone()).await?;
    finish(&engines, Persisted { index: LogIndex(received.base.index), at: received.at })?;
    drop((engines, dir));
    unlock(staging.path())?;
    staging.publish(staging.path())?;
    Ok(received)
}

/// Removes the lock file, so that the directory looks as if no server has opened it.
pub(crate) fn unlock(dir: &Path) -> Result<(), Error> {
    std::fs::remove_file(dir.join("LOCK")).map_err(|error| cannot_write(dir, error))
}
