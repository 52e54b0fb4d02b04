//! The file in which a replica keeps the [`Description`] of its data.

use super::failed_at;
use crate::{StorageError, codec::Description};
use std::{
    fs,
    io::{self, Write},
    path::Path,
};

/// Reads a `types` file. A missing file describes nothing.
pub(crate) fn read(file: &Path) -> Result<Description, StorageError> {
    let bytes = match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Description::default()),
        read => read.map_err(|error| failed_at(&file.display(), "read", error))?,
    };
    Description::decode(&bytes).map_err(|problem| {
        let advice =
            "Copy it from another replica, or remove it if the state machine's types have not changed";
        StorageError::new(format!("{} {problem}. {advice}", file.display())).for_a_person()
    })
}

/// Replaces a `types` file atomically and durably.
pub(crate) fn write(file: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let write = || {
        let unfinished = file.with_extension("new");
        let mut options = fs::File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut new = options.write(true).create(true).truncate(true).open(&unfinished)?;
        new.write_all(bytes)?;
        new.sync_all()?;
        fs::rename(unfinished, file)?;
        let directory =
            file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
        if cfg!(unix) { fs::File::open(directory)?.sync_all() } else { Ok(()) }
    };
    write().map_err(|error| failed_at(&file.display(), "write", error))
}

/// Returns the path of another file of the same replica.
pub(crate) fn beside(types_file: &Path, name: &str) -> std::path::PathBuf {
    match types_file.file_name().filter(|own| *own != "types") {
        None => types_file.with_file_name(name),
        // A custom storage may keep the files of several replicas in one directory.
        Some(own) => types_file.with_file_name(format!("{}.{name}", own.to_string_lossy())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn an_error_of_the_file_system_has_advice() {
        let inside_a_file = Path::new("/dev/null/types");
        for error in [read(inside_a_file).map(drop), write(inside_a_file, b"")] {
            let error = error.expect_err("the path is invalid");
            assert!(error.to_string().contains("/dev/null/types (check the path)"), "{error}");
            assert!(error.needs_a_person());
        }
    }
}
