//! Runs the commands of the README.

use crate::{
    http::{await_webhook, fund, sell_lamp, send},
    process::{CURRENT, Site, port_after},
};

const README: &str = include_str!("../../README.md");

fn commands(block: usize) -> impl Iterator<Item = &'static str> {
    let block =
        README.split("```console\n").nth(block + 1).and_then(|rest| rest.split("```").next());
    block.expect("the block exists").lines().map(|line| line.strip_prefix("$ ").expect(line))
}

/// Sells an item, which needs both effects and the timer.
fn sell(fronts: [u16; 2], mock: u16) {
    fund(fronts[0], "buyer", 500);
    await_webhook(mock, &sell_lamp(fronts), 1);
}

#[test]
fn one_command_runs_everything_and_survives_a_crash() {
    let [line] = commands(0).collect::<Vec<_>>()[..] else { panic!("there is one command") };
    let site = Site::new(0);
    let mut all = site.spawn(CURRENT, line.strip_prefix("cargo run -p auction").expect(line));
    let port = port_after(&all, "Auctions: ");
    // The first replica starts as the primary.
    let crash =
        send(port_after(&all, "Live page:  "), "POST /do", "", "crash 0").expect("it listens");
    assert_eq!(crash, (200, "done".into()));
    sell([port, port], port_after(&all, "webhooks: "));
    assert!(all.output().contains("no login"));
    all.stop();
}

#[test]
fn the_same_binary_runs_as_three_servers_and_two_front_ends() {
    let site = Site::new(3);
    let mut ports = vec![(3100, site.mock), (3001, site.fronts[0]), (3002, site.fronts[1])];
    for (id, own) in (0..).zip(&site.ports) {
        ports.extend([(7400 + id, own.peers), (7500 + id, own.clients), (8400 + id, own.admin)]);
    }
    let (mut variables, mut processes) = (String::new(), Vec::new());
    for line in commands(1) {
        let replace = |line: String, (old, new): &(u16, u16)| {
            line.replace(&format!(":{old}"), &format!(":{new}"))
        };
        let line = ports.iter().fold(line.to_owned(), replace);
        if let Some(more) = line.strip_prefix("export") {
            variables += more;
        } else {
            let arguments =
                line.strip_prefix("auction ").and_then(|it| it.strip_suffix(" &")).expect(&line);
            // A front end waits only ten seconds for its servers, which a busy machine may exceed.
            if arguments.starts_with("front") {
                (0..3).for_each(|id| _ = site.await_ready(id));
            }
            processes.push(site.spawn(CURRENT, &format!("{variables} {arguments}")));
        }
    }
    processes.remove(1).kill();
    sell(site.fronts, site.mock);
    let show = README
        .split('`')
        .find_map(|code| code.strip_prefix("auction actors "))
        .expect("it is shown");
    let show =
        show.replace("NAME", "seller").replace(":8402", &format!(":{}", site.ports[2].admin));
    assert!(site.run(&format!("actors {show}")).contains("\"cents\": 200"));
    for mut process in processes.into_iter().rev() {
        assert!(!process.output().contains("is not a setting"), "{}", process.output());
        process.stop();
    }
}
