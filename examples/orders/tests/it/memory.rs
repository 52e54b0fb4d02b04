//! Three servers with their default settings stay within the memory of a small container.

use super::*;
use crate::shop::{CURRENT, Shop};
use std::{fs, ops::Range, os::unix::fs::PermissionsExt, path::PathBuf, time::Duration};
use tokio::task::JoinSet;
use vsr_actor::actors::{ActorRef, ActorSystem};
use vsr_test_support::{Process, Wait};

const MIB: u64 = 1 << 20;
const LONE_CALLS: u64 = 2_000_000;

/// The lone calls take turns among this many products.
const POPULAR: u64 = 10_000;

/// A control group in which the kernel kills a process that needs more than its limit.
struct Container(PathBuf);

impl Container {
    fn new(name: &str, bytes: u64) -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap();
        let version_1 = own.lines().find_map(|line| Some(line.split_once(":memory:")?.1));

        // In version 2, a group with processes cannot limit its children.
        let (parent, limit, swap) = match version_1 {
            Some(own) => (format!("/sys/fs/cgroup/memory{own}"), "limit_in_bytes", "swappiness"),
            None => ("/sys/fs/cgroup".to_owned(), "max", "swap.max"),
        };
        let container = Self(PathBuf::from(parent).join(name));
        fs::create_dir(&container.0).expect("this test needs root");

        fs::write(container.0.join(format!("memory.{limit}")), bytes.to_string()).unwrap();
        fs::write(container.0.join(format!("memory.{swap}")), "0").unwrap();
        container
    }

    /// Returns a program that runs the order service in this container.
    fn program(&self, shop: &Shop) -> String {
        let path = shop.directory.join(self.0.file_name().unwrap());
        let processes = self.0.join("cgroup.procs");
        let script =
            format!("#!/bin/sh\necho $$ >'{}' && exec '{CURRENT}' \"$@\"\n", processes.display());

        fs::write(&path, script).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        path.display().to_string()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        // This fails only if a process has outlived the test.
        _ = fs::remove_dir(&self.0);
    }
}

fn product(system: &ActorSystem, number: u64) -> ActorRef<Product> {
    system.actor(format!("{number:0>200}"))
}

async fn deliver(system: ActorSystem, numbers: impl Iterator<Item = u64>) {
    for number in numbers {
        product(&system, number).invoke(Add { count: 1, cents: 1 }).await.unwrap().unwrap();
    }
}

async fn stock(system: &ActorSystem, products: u64) {
    const CALLERS: u64 = 128;

    let share = |first| deliver(system.clone(), (first..products).step_by(CALLERS as usize));
    (0..CALLERS).map(share).collect::<JoinSet<_>>().join_all().await;
}

/// Kills a server, which fails if the kernel has done that already. Prints the most memory that it had.
fn kill(server: &mut Process, life: &str) {
    server.assert_running();
    let status = fs::read_to_string(format!("/proc/{}/status", server.child.id())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let kibibytes: u64 = peak.trim_end_matches("kB").trim().parse().unwrap();

    println!("{life}: {} MiB at most", kibibytes >> 10);
    server.kill();
}

fn await_all_ready(shop: &Shop, servers: &mut [Process]) {
    let mut are_ready = || {
        servers.iter_mut().for_each(Process::assert_running);
        (0..3).all(|id| shop.status(id).is_ok_and(|status| status["ready"] == true))
    };
    let wait = Wait::every(Duration::from_secs(1)).at_most(Duration::from_secs(600));
    shop.runtime.block_on(wait.until("all servers are ready", async || are_ready()));
}

fn survives_in(limit_mib: u64, products: u64) {
    let name = |id| format!("orders-{}-{limit_mib}-{id}", std::process::id());
    let containers = [0, 1, 2].map(|id| Container::new(&name(id), limit_mib * MIB));
    let shop = Shop::new(3);
    let programs = containers.each_ref().map(|container| container.program(&shop));

    // Two million fsyncs would take hours on some disks. They need no memory, and `kill -9` loses nothing without them.
    let start = |id: usize| {
        let flags = "--archive archive --durability interval=100ms --http-listen 127.0.0.1:0";
        shop.spawn(&programs[id], &format!("{} {flags}", shop.serve_line(id)))
    };
    let mut servers = [0, 1, 2].map(start);
    await_all_ready(&shop, &mut servers);

    let primary = shop.primary();
    let absent = usize::from(primary + 1) % 3;
    let system = shop.connect_to([primary, (primary + 2) % 3]);
    shop.runtime.block_on(stock(&system, products));

    let call_alone = |tenths: Range<u64>| {
        let calls = tenths.start * LONE_CALLS / 10..tenths.end * LONE_CALLS / 10;
        let delivering = deliver(system.clone(), calls.map(|call| call % POPULAR));
        shop.runtime.block_on(shop.runtime.spawn(delivering)).unwrap();
    };
    call_alone(0..2);
    kill(&mut servers[absent], "before its absence");
    call_alone(2..8);
    servers[absent] = start(absent);
    call_alone(8..10);
    await_all_ready(&shop, &mut servers);

    servers.iter_mut().for_each(|server| kill(server, "under load"));
    servers = [0, 1, 2].map(start);
    await_all_ready(&shop, &mut servers);

    let system = shop.connect();
    shop.runtime.block_on(async {
        assert_eq!(system.stats().await.unwrap().actors["product"], products);
        for number in 0..POPULAR {
            let stocked = product(&system, number).state().await.unwrap().0.stocked;
            assert_eq!(stocked, 1 + LONE_CALLS / POPULAR, "product {number}");
        }
    });
    servers.iter_mut().for_each(|server| kill(server, "after the restart"));
}

#[test]
#[ignore = "needs root and twenty minutes: run .ci/release memory"]
fn servers_live_in_512_mib() {
    survives_in(512, 200_000);
}

#[test]
#[ignore = "needs root and twenty minutes: run .ci/release memory"]
fn servers_with_ten_times_the_data_live_in_2_gib() {
    survives_in(2048, 2_000_000);
}
