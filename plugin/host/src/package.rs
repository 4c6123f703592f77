//! Packages: a manifest with the files that it names, from a directory, an archive, the binary or the database.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Component, Path, PathBuf};

use cairn_plugin::Plugin;
use sha2::{Digest, Sha256};

use crate::error::{Result, about, error, invalid};
use crate::manifest::{self, Manifest};
use crate::migration::Migration;
use crate::store::{from_json, to_json};
use crate::version::{Version, VersionId};

const BYTES_MAX: usize = 64 << 20;
/// The size of the rows in which a file is stored.
const PIECE_BYTES: usize = 256 << 10;

/// A plugin that is compiled into the server. It is trusted: no limit on memory or computation applies to it.
#[derive(Clone, Copy, Debug)]
pub struct LinkedPackage {
    /// The path and text of `manifest.yaml` and of each migration. A `component` in the manifest is not used.
    pub files: &'static [(&'static str, &'static str)],
    /// Registers the handlers. They run on the primary core, and must not block it.
    pub register: fn(&mut Plugin),
}

/// A checked package.
#[derive(Debug)]
pub struct Package {
    pub(crate) manifest: Manifest,
    /// Text files are stored without a byte order mark and with Unix line ends.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
}

impl LinkedPackage {
    /// Checks the files.
    pub fn package(&self) -> Result<Package> {
        let find = |path: &str| self.files.iter().find(|file| file.0 == path).map(|file| file.1.into());
        Package::assemble(false, |path| find(path).ok_or(io::ErrorKind::NotFound.into()))
    }
}

impl Package {
    /// Reads a directory or a tar archive, which may be compressed with gzip.
    pub fn read(path: &Path) -> Result<Self> {
        if path.is_dir() {
            return Self::assemble(true, |file| {
                let mut bytes = Vec::new();
                File::open(path.join(file))?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map(|_| bytes)
            });
        }
        let mut files = read_archive(path).map_err(|cause| {
            let kind = format!("a directory, or as a tar archive of up to {} MiB", BYTES_MAX >> 20);
            invalid(format!("cannot read \"{}\" as {kind}: {}", path.display(), cause.kind()))
        })?;
        let roots: Vec<PathBuf> = files.keys().filter(|file| file.ends_with(manifest::FILE)).cloned().collect();
        let [root] = roots.as_slice() else {
            return Err(invalid(format!("\"{}\" must contain exactly one {}", path.display(), manifest::FILE)));
        };
        Self::assemble(true, |file| {
            files.remove(&normalize(&root.with_file_name(file))).ok_or(io::ErrorKind::NotFound.into())
        })
    }

    pub(crate) fn assemble(with_component: bool, mut read: impl FnMut(&str) -> io::Result<Vec<u8>>) -> Result<Self> {
        let mut size = 0;
        let mut read = |path: &str| {
            let bytes =
                read(path).map_err(|cause| error(b"58P01", format!("cannot read {path} in the package: {cause}")))?;
            size += bytes.len();
            if size > BYTES_MAX {
                Err(error(b"54000", format!("the package exceeds {} MiB", BYTES_MAX >> 20)))
            } else {
                Ok(bytes)
            }
        };
        let text = decode(manifest::FILE, read(manifest::FILE)?)?;
        let mut manifest = Manifest::parse(&text)?;
        manifest.component.take_if(|_| !with_component);
        let mut files = BTreeMap::from([(manifest::FILE.to_owned(), text.into_bytes())]);
        for path in manifest.files() {
            let bytes = read(path).and_then(|bytes| match manifest.component.as_ref() == Some(path) {
                true => Ok(bytes),
                false => decode(path, bytes).and_then(|text| Migration::parse(path, &text).map(|_| text.into_bytes())),
            });
            let subject = format!("plugin \"{}\" {}", manifest.name, manifest.version);
            files.insert(path.clone(), bytes.map_err(|error| about(&subject, error))?);
        }
        Ok(Self { manifest, files })
    }

    /// Returns the path of the component that the manifest in a directory names.
    pub fn component_path(directory: &Path) -> Result<Option<PathBuf>> {
        let path = directory.join(manifest::FILE);
        let bytes =
            std::fs::read(&path).map_err(|cause| invalid(format!("cannot read {}: {cause}", path.display())))?;
        Ok(Manifest::parse(&decode(manifest::FILE, bytes)?)?.component.map(|file| directory.join(file)))
    }

    /// Returns the path and the bytes of the component.
    #[doc(hidden)]
    pub fn component(&self) -> Option<(&str, &[u8])> {
        let path = self.manifest.component.as_deref()?;
        Some((path, self.files.get(path)?.as_slice()))
    }

    /// Takes the columns `manifest`, `tiers` and `config` of a version whose package this one replaces, and returns their
    /// new values. As in an upgrade, the tiers and changed settings that still apply are kept.
    #[doc(hidden)]
    pub fn inherit(&self, columns: [String; 3]) -> Result<[String; 3]> {
        let [manifest, tiers, config] = columns.map(cairn_sql_types::Datum::text);
        let (name, version) = (self.name().to_owned(), self.version().to_owned());
        let id = VersionId { database: 0, name, version, digest: self.digest() };
        let old = Version::new(id.clone(), from_json(&manifest)?, false);
        let mut new = Version::new(id, self.manifest.clone(), false);
        new.inherit(&Version { tiers: from_json(&tiers)?, config: from_json(&config)?, ..old });
        Ok([to_json(&new.manifest), to_json(&new.tiers), to_json(&new.config)])
    }

    /// Returns the plugin's name.
    pub fn name(&self) -> &str {
        &self.manifest.name
    }

    /// Returns the plugin's version.
    pub fn version(&self) -> &str {
        &self.manifest.version
    }

    /// Returns the names of the services.
    pub fn services(&self) -> impl Iterator<Item = &str> {
        self.manifest.services.iter().map(|service| service.name.as_str())
    }

    /// Returns the path, number and bytes of each row of `cairn_plugin.files`.
    pub fn pieces(&self) -> impl Iterator<Item = (&str, i32, &[u8])> {
        self.files.iter().flat_map(|(path, bytes)| {
            bytes.chunks(PIECE_BYTES).zip(0..).map(|(piece, number)| (path.as_str(), number, piece))
        })
    }

    /// Returns a hash of all files.
    pub fn digest(&self) -> String {
        sha256(self.files.values().map(|bytes| sha256(bytes)).collect::<String>().as_bytes())
    }
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn decode(path: &str, bytes: Vec<u8>) -> Result<String> {
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| invalid(format!("{path} is not UTF-8: save it in that encoding")))?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

fn normalize(path: &Path) -> PathBuf {
    path.components().filter(|part| *part != Component::CurDir).collect()
}

/// Reads the regular files of an archive into memory.
fn read_archive(path: &Path) -> io::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let (mut file, mut plain) = (BufReader::new(File::open(path)?), Vec::new());
    let is_compressed = file.fill_buf()?.starts_with(&[0x1f, 0x8b]);
    let input: Box<dyn Read> =
        if is_compressed { Box::new(flate2::read::MultiGzDecoder::new(file)) } else { Box::new(file) };
    if input.take(BYTES_MAX as u64 + 1).read_to_end(&mut plain)? > BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(plain.as_slice()).entries()? {
        let mut entry = entry.map_err(|_| io::ErrorKind::InvalidData)?;
        if entry.header().entry_type().is_file() {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            files.insert(normalize(&entry.path()?), bytes);
        }
    }
    Ok(files)
}
