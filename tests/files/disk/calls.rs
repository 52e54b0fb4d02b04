//! Replaces the functions of glibc through which the standard library accesses files.
//!
//! Each passes its caller's pointers on to the kernel, with at most the caller's length, so it has the safety
//! requirements of the original.
#![allow(unsafe_code, reason = "`lsm-tree` has no interface for another file system")]

use super::{Kind, exempt, intercept};
use libc::{AT_FDCWD, c_char, c_int, c_long, c_void, syscall};
use std::{
    ffi::{CStr, OsStr},
    fs,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    ptr,
};

fn path_of(file: c_int) -> PathBuf {
    fs::read_link(format!("/proc/self/fd/{file}")).unwrap_or_default()
}

fn fail(code: c_int) -> c_long {
    unsafe { *libc::__errno_location() = code };
    -1
}

fn on_file(kind: Kind, file: c_int, bytes: usize, perform: impl FnOnce(usize) -> c_long) -> isize {
    intercept(kind, || path_of(file), bytes, perform).unwrap_or_else(fail) as isize
}

unsafe fn on_name(
    kind: Kind,
    parent: c_int,
    name: *const c_char,
    perform: impl FnOnce() -> c_long,
) -> c_int {
    let name = OsStr::from_bytes(unsafe { CStr::from_ptr(name) }.to_bytes());
    let path = || if parent == AT_FDCWD { name.into() } else { path_of(parent).join(name) };
    intercept(kind, path, 0, |_| perform()).unwrap_or_else(fail) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn openat64(
    parent: c_int,
    name: *const c_char,
    flags: c_int,
    mode: u32,
) -> c_int {
    let kind = if flags & libc::O_CREAT == 0 { Kind::Open } else { Kind::Create };
    unsafe { on_name(kind, parent, name, || syscall(libc::SYS_openat, parent, name, flags, mode)) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn open64(name: *const c_char, flags: c_int, mode: u32) -> c_int {
    unsafe { openat64(AT_FDCWD, name, flags, mode) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn opendir(name: *const c_char) -> *mut libc::DIR {
    let file = unsafe { open64(name, libc::O_DIRECTORY | libc::O_CLOEXEC, 0) };
    if file < 0 { ptr::null_mut() } else { unsafe { libc::fdopendir(file) } }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkdir(name: *const c_char, mode: u32) -> c_int {
    unsafe { on_name(Kind::Create, AT_FDCWD, name, || libc::mkdirat(AT_FDCWD, name, mode).into()) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn read(file: c_int, to: *mut c_void, bytes: usize) -> isize {
    on_file(Kind::Read, file, bytes, |bytes| unsafe { syscall(libc::SYS_read, file, to, bytes) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pread64(file: c_int, to: *mut c_void, bytes: usize, offset: i64) -> isize {
    on_file(Kind::ReadAt, file, bytes, |bytes| unsafe {
        syscall(libc::SYS_pread64, file, to, bytes, offset)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(file: c_int, from: *const c_void, bytes: usize) -> isize {
    on_file(Kind::Write, file, bytes, |bytes| unsafe {
        syscall(libc::SYS_write, file, from, bytes)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(
    file: c_int,
    from: *const c_void,
    bytes: usize,
    offset: i64,
) -> isize {
    on_file(Kind::Write, file, bytes, |bytes| unsafe {
        syscall(libc::SYS_pwrite64, file, from, bytes, offset)
    })
}

#[unsafe(no_mangle)]
extern "C" fn ftruncate64(file: c_int, length: i64) -> c_int {
    on_file(Kind::Write, file, 0, |_| unsafe { syscall(libc::SYS_ftruncate, file, length) })
        as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rename(from: *const c_char, to: *const c_char) -> c_int {
    unsafe {
        on_name(Kind::Rename, AT_FDCWD, to, || libc::renameat(AT_FDCWD, from, AT_FDCWD, to).into())
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlinkat(parent: c_int, name: *const c_char, flags: c_int) -> c_int {
    unsafe {
        on_name(Kind::Remove, parent, name, || syscall(libc::SYS_unlinkat, parent, name, flags))
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlink(name: *const c_char) -> c_int {
    unsafe { unlinkat(AT_FDCWD, name, 0) }
}

/// Skips the real call, which is slow and makes no difference to a copy.
#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    on_file(Kind::Fsync, file, 0, |_| 0) as c_int
}

#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    let result = fdatasync(file);
    if result == 0 {
        intercept_rename_to_current(&path_of(file));
    }
    result
}

/// `lsm-tree` syncs a temporary file and then renames it to `current` through `rustix`, which bypasses glibc. To make
/// that fail, the temporary file becomes a directory, which cannot replace a file.
fn intercept_rename_to_current(synced: &Path) {
    let current = synced.with_file_name("current");
    let is_temporary = synced.file_name().is_some_and(|name| name.as_bytes().starts_with(b".tmp"));

    if is_temporary && current.exists() && intercept(Kind::Rename, || current, 0, drop).is_err() {
        exempt(|| fs::remove_file(synced).and_then(|()| fs::create_dir(synced))).unwrap();
    }
}
