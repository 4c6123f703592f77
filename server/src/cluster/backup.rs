//! `cairn backup`: everything that a database has at one moment, as data directories of its own. Writes go on meanwhile.
//!
//! ```text
//!   one cluster         its image ---------------------------------------------> monday
//!   several             an archive, until it has one moment of all -- restore -> monday, monday/tiers/hot-1, ...
//! ```

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::seam::RealDisk;
use cairn_config::Config;
use cairn_storage::DataDir;

use super::archive::{Keeping, Together, follow_all, run, take, until_restorable};
use super::greeting::{Answer, Wish};
use super::image::{self, Received};
use super::marks::has_others;
use super::recover::wall_time;
use super::staging::{Staging, cannot_write};
use super::{Credentials, ask};
use crate::engines::{Home, Registration, open_all};

/// Fetches it from whoever leads the clusters of the database that `peer` belongs to.
pub(crate) fn backup(
    config: &Config,
    registrations: &[Registration],
    peer: &str,
    into: &Path,
) -> Result<String, String> {
    let staging = Staging::new(into)?;
    std::fs::create_dir_all(staging.path()).map_err(|error| cannot_write(into, error))?;
    let data = staging.path().join("data");
    let held = run(async {
        match of_one(config, registrations, peer, &data).await? {
            Some(held) => Ok(held),
            None => of_several(config, registrations, peer, &staging.path().join("archive"), &data).await,
        }
    })?;
    staging.publish(&data)?;
    Ok(format!("{} holds {held}. Open it with cairn run --data-dir.", into.display()))
}

/// Where no other cluster has rows, an image is all. `None`: some have, or a table has gone meanwhile, and the image lacks its rows.
async fn of_one(
    config: &Config,
    registrations: &[Registration],
    peer: &str,
    into: &Path,
) -> Result<Option<String>, String> {
    let credentials = Credentials::read(config)?;
    if has_others(peer, &credentials).await? {
        return Ok(None);
    }
    // An instance of another tier would send its own.
    let (_, Answer::Status(status)) = ask(peer, &credentials, || Wish::Status).await? else {
        return Err(format!("{peer} does not say how things are"));
    };
    let leader = status.leads_at().unwrap_or(peer);
    let received = fetch(config, registrations, &credentials, leader, into).await?;
    if received.whole > received.base.index || has_others(peer, &credentials).await? {
        std::fs::remove_dir_all(into).map_err(|error| cannot_write(into, error))?;
        return Ok(None);
    }
    let at = wall_time(received.at);
    let at = at.map_or_else(String::new, |at| at.format(" by %Y-%m-%d %H:%M:%S%.3f UTC").to_string());
    Ok(Some(format!("everything that was committed{at}")))
}

async fn of_several(
    config: &Config,
    registrations: &[Registration],
    peer: &str,
    archive: &Path,
    into: &Path,
) -> Result<String, String> {
    let keeping = Keeping {
        config: config.clone(),
        engines: registrations.to_vec(),
        peer: peer.to_owned(),
        archive: archive.to_owned(),
        chapter: Duration::MAX,
        is_patient: false,
    };
    let together = Rc::new(Together::default());
    tokio::select! {
        Err(reason) = follow_all(Rc::new(keeping), together.clone()) => return Err(reason),
        () = until_restorable(&together) => {}
    }
    take(config, registrations, archive, into)
}

/// Makes a data directory of all rows that the cluster of `peer` has now.
pub(super) async fn fetch(
    config: &Config,
    registrations: &[Registration],
    credentials: &Credentials,
    peer: &str,
    into: &Path,
) -> Result<Received, String> {
    let staging = Staging::new(into)?;
    let (mut stream, answer) = ask(peer, credentials, || Wish::Image).await?;
    let Answer::Welcome = answer else { return Err(format!("{peer} sends no data")) };
    let dir = DataDir::open(Arc::new(RealDisk), staging.path()).map_err(|error| error.to_string())?;
    let home = Home { disk: dir.disk.clone(), directory: dir.path.clone(), persistent: true };
    let engines = open_all(config, &home, registrations)?;
    let received = image::receive(&mut stream, staging.path(), engines).await?;
    drop(dir);
    unlock(staging.path())?;
    staging.publish(staging.path())?;
    Ok(received)
}

/// A directory that nobody has opened yet has no file for its lock.
pub(super) fn unlock(dir: &Path) -> Result<(), String> {
    std::fs::remove_file(dir.join("LOCK")).map_err(|error| cannot_write(dir, error))
}
