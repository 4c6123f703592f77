//! Configuration through environment variables such as `CAIRN_PG_LISTEN`.

use crate::compat;
use crate::config::{Assignment, ConfigError};
use crate::keys::KEYS;

const PREFIX: &str = "CAIRN_";

/// The documented variables of the command line, the build and the tests, without their prefix.
const OTHER_VARIABLES: &str = "TSEARCH_DATA BAKED_MUTATIONS BATCHES BIN BUGS CHURN_MINUTES COMMANDS COMPARE_PORT CONFIG_FILE CORPUS \
    CORPUS_PARTS HANDOVERS INVERTED_QUERIES \
    CORPUS_MODE CRASHES CYCLES DUMPS FAULT FAULTS FIXTURE MODEL_SECONDS MUTATIONS PAST_READS PREEMPTIONS PSQL QUERIES \
    FUNCTION_ROUNDS OLD_BIN QUICK_PACKAGES RECORD_PORT REWRITES ROUNDS ROWS SCHEMAS SEED SEEDS \
    SPREAD_QUERIES SUMS TEXTS TOOLS";

enum Variable {
    /// It sets the key with this path.
    Key(&'static str),
    /// It is probably a misspelling of this variable.
    Misspelled(&'static str),
    /// It has the prefix, but may belong to an application, as `CAIRN_URL` does.
    Unknown,
    /// It is known to belong to another program.
    Foreign,
}

impl Variable {
    fn of(name: &str, value: &str) -> Self {
        let Some(rest) = name.strip_prefix(PREFIX) else { return Self::Foreign };
        if let Some(key) = KEYS.iter().find(|key| key.env == compat::current(compat::VARIABLES, name)) {
            return Self::Key(key.path);
        }
        if OTHER_VARIABLES.split(' ').any(|other| rest == other) || is_service_link(name, value) {
            return Self::Foreign;
        }
        // With the common prefix, all names would be similar.
        let rest = rest.to_ascii_uppercase();
        let known = KEYS.iter().filter_map(|key| Some((key.env, key.env.strip_prefix(PREFIX)?)));
        let scored = known.map(|(env, own)| (env, strsim::jaro_winkler(&rest, own), strsim::osa_distance(&rest, own)));
        let close = scored.filter(|(_, similarity, edits)| *similarity >= 0.9 || *edits <= 1);
        close.max_by(|a, b| a.1.total_cmp(&b.1)).map_or(Self::Unknown, |(env, ..)| Self::Misspelled(env))
    }
}

/// Converts variables to assignments. A misspelled one is an error, because the server would run without its value.
pub(crate) fn assignments(variables: impl Iterator<Item = (String, String)>) -> Result<Vec<Assignment>, ConfigError> {
    let mut assignments = Vec::new();
    for (name, value) in variables {
        match Variable::of(&name, &value) {
            Variable::Key(path) => {
                let source = format!("environment variable {name}");
                assignments.push(Assignment { key: path.to_owned(), value, source });
            }
            Variable::Misspelled(nearest) => {
                let (nearest, source_name) = (Some(nearest.to_owned()), "the environment".to_owned());
                return Err(ConfigError::UnknownKey { nearest, key: name, source_name });
            }
            Variable::Unknown | Variable::Foreign => {}
        }
    }
    Ok(assignments)
}

/// Returns whether the configuration ignores a variable that has its prefix, so that the user should be warned.
#[doc(hidden)]
pub fn is_unknown_variable(name: &str, value: &str) -> bool {
    matches!(Variable::of(name, value), Variable::Unknown)
}

/// Returns whether Kubernetes sets such a variable for a service whose name begins with `cairn`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_protocol = |word: &str| ["tcp", "udp", "sctp"].iter().any(|known| known.eq_ignore_ascii_case(word));
    let words: Vec<&str> = name.split('_').collect();
    // CAIRN_SERVICE_HOST, CAIRN_SERVICE_PORT_PG
    words.windows(2).any(|pair| matches!(pair, ["SERVICE", "HOST" | "PORT"]))
        // CAIRN_PORT_4327_TCP_ADDR
        || words.windows(3).any(|three| three[0] == "PORT" && three[1].parse::<u16>().is_ok() && is_protocol(three[2]))
        // CAIRN_PORT=tcp://10.0.0.1:4327
        || name.ends_with("_PORT") && value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme))
}
