//! A single Redis, either in memory or with an append-only file that is fsynced before each reply.

use super::members::Members;
use crate::processes::{Program, flags, free_ports};
use std::path::Path;

pub(super) async fn start(durable: bool, directory: &Path) -> Result<Members, String> {
    let port = free_ports(1)?[0];
    let arguments = flags([
        ("--port", port.to_string()),
        ("--bind", "127.0.0.1".into()),
        ("--dir", directory.display().to_string()),
        ("--save", String::new()),
        ("--appendonly", if durable { "yes" } else { "no" }.into()),
        ("--appendfsync", "always".into()),
    ]);
    let server =
        Program { path: "redis-server".into(), arguments, output: directory.join("output") };
    Members::start(vec![server], &[port])?.writable("Redis").await
}
