//! Durability modes.

/// Defines when a record counts as durable, and therefore which failures an acknowledged transaction survives.
///
/// | survives                        | `Sync` | `Os` | `None` |
/// |---------------------------------|--------|------|--------|
/// | the process being killed        | yes    | yes  | no     |
/// | the system crashing, power loss | yes    | no   | no     |
/// | the medium failing              | no     | no   | no     |
///
/// In every mode, recovery finds a prefix of the appended records, in order and without gaps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Durability {
    /// A record is durable when `fdatasync` has returned after its write.
    #[default]
    Sync,
    /// A record is durable once the OS has accepted the write, before it is synced.
    Os,
    /// Nothing is written, and a record is reported as durable as soon as it is submitted. Existing segments are
    /// replayed and not modified.
    None,
}

impl std::str::FromStr for Durability {
    type Err = UnknownDurability;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "sync" => Ok(Self::Sync),
            "os" => Ok(Self::Os),
            "none" => Ok(Self::None),
            _ => Err(UnknownDurability(text.to_owned())),
        }
    }
}

/// An invalid name of a durability mode.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown durability \"{0}\": valid values are sync, os and none")]
pub struct UnknownDurability(String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_parse() {
        assert_eq!("sync".parse(), Ok(Durability::Sync));
        assert_eq!("os".parse(), Ok(Durability::Os));
        assert_eq!("none".parse(), Ok(Durability::None));
        let error = "Sync".parse::<Durability>().expect_err("names are lower case");
        assert_eq!(error.to_string(), "unknown durability \"Sync\": valid values are sync, os and none");
    }
}
