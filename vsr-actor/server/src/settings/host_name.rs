//! Takes the id of a replica from the ordinal in its host name, as a StatefulSet assigns it.

use super::OptionsError;
use std::env;

pub(crate) fn name() -> Option<String> {
    env::var("HOSTNAME").ok().or_else(of_system)
}

pub(super) fn id() -> Result<u32, OptionsError> {
    let name = name().unwrap_or_default();
    ordinal(&name).ok_or(OptionsError::HostName { name })
}

#[cfg(unix)]
fn of_system() -> Option<String> {
    nix::unistd::gethostname().ok()?.into_string().ok()
}

#[cfg(not(unix))]
fn of_system() -> Option<String> {
    env::var("COMPUTERNAME").ok()
}

fn ordinal(name: &str) -> Option<u32> {
    name.split('.').next()?.rsplit_once('-')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::ordinal;

    #[test]
    fn the_id_is_the_number_after_the_last_hyphen_of_the_first_label() {
        for (name, id) in [("db-2", 2), ("my-db-1-10", 10), ("db-0.db-7.svc", 0)] {
            assert_eq!(ordinal(name), Some(id), "{name}");
        }
        // The name of a container may end with digits by chance.
        for name in ["", "db", "4f2a9c01", "db-", "db-2a", "db.zone-1", "db-99999999999"] {
            assert_eq!(ordinal(name), None, "{name}");
        }
    }
}
