//! The cluster secret, which all instances share and use to authenticate each other.

use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use cairn_config::Config;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::Error;

/// Minimum length of a secret.
const BYTES_MIN: usize = 16;

/// The secret. It is empty if none is configured.
#[derive(Clone, Default)]
pub(crate) struct Secret(pub(crate) Vec<u8>);

/// Creates the secret file if the configuration names one that does not exist.
pub(crate) fn make(config: &Config) -> Result<(), Error> {
    let Some(file) = config.cluster_secret_file.as_deref().filter(|file| !file.exists()) else { return Ok(()) };
    let secret: [u8; 32] = rand::random();
    let digits = hex::encode(secret);
    match write_new(file, &digits) {
        Ok(()) => {
            tracing::info!(file = %file.display(), "created the cluster secret file: copy it to the other instances")
        }
        // Another instance on this machine was faster.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => {
            return Err(Error::failed(format!("cannot create cluster secret file {}", file.display()), error));
        }
    }
    Ok(())
}

/// Creates the file atomically, with mode 0600 from the start. Fails if it exists.
fn write_new(file: &Path, text: &str) -> std::io::Result<()> {
    let temporary = file.with_extension(format!("new{}", std::process::id()));
    let mut options = std::fs::OpenOptions::new();
    let mut written = options.write(true).create_new(true).mode(0o600).open(&temporary)?;
    let linked = written.write_all(text.as_bytes()).and_then(|()| written.write_all(b"\n"));
    let linked = linked.and_then(|()| written.sync_all()).and_then(|()| std::fs::hard_link(&temporary, file));
    std::fs::remove_file(&temporary)?;
    linked
}

impl Secret {
    /// Reads the file that the configuration names.
    pub(crate) fn read(config: &Config) -> Result<Self, Error> {
        let Some(file) = &config.cluster_secret_file else { return Ok(Self::default()) };
        let name = file.display();
        let failed = |error: std::io::Error| match error.kind() {
            ErrorKind::NotFound => Error::Config(format!(
                "cluster secret file {name} does not exist: copy it from the instance that founded the cluster"
            )),
            _ => Error::failed(format!("cannot read cluster secret file {name}"), error),
        };
        let metadata = std::fs::metadata(file).map_err(failed)?;
        // As with PostgreSQL's key files, a file that root owns may be readable by its group.
        let forbidden = if metadata.uid() == 0 { 0o037 } else { 0o077 };
        if metadata.mode() & forbidden != 0 {
            return Err(Error::Config(format!(
                "cluster secret file {name} is accessible to other users: run chmod 600 {name}"
            )));
        }
        let secret = std::fs::read(file).map_err(failed)?.trim_ascii().to_vec();
        if secret.len() < BYTES_MIN {
            return Err(Error::Config(format!(
                "cluster secret in {name} is too short: it needs at least {BYTES_MIN} bytes"
            )));
        }
        Ok(Self(secret))
    }

    /// Returns the HMAC-SHA-256 of `role` and the length-prefixed `parts` in hexadecimal, or an empty string without a
    /// secret.
    pub(crate) fn prove(&self, role: &str, parts: &[&[u8]]) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC accepts a key of any length");
        mac.update(role.as_bytes());
        for part in parts {
            mac.update(&(part.len() as u64).to_le_bytes());
            mac.update(part);
        }
        hex::encode(mac.finalize().into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::Secret;

    /// The expected values were computed with Python's `hmac` module. The second key is longer than a SHA-256 block.
    #[test]
    fn proofs_match_the_released_protocol() {
        let prove = |key: &[u8]| Secret(key.to_vec()).prove("connects", &[b"challenge", b"nonce"]);
        assert_eq!(prove(&[b'k'; 16]), "75fbf2f9d367bbfb0d8847202d19b4269ab9b58cd6df679900206f7c94ab84b8");
        assert_eq!(prove(&[b'k'; 65]), "3868d660e2e3583ee756460b612e946bf74c1ccb08c1e2ba99632d4665029199");
        assert_eq!(prove(&[]), "");
    }
}
