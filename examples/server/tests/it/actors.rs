//! The commands, metrics and page data of a server with durable actors.

use crate::{
    commands::start_dev,
    process::{Ports, Process, SHOP, Site, TALLY, await_output},
    shop::{Order, OrderMessage, Shop, Stock, StockMessage},
};
use serde_json::{Value, json};
use std::fs;
use tokio::{runtime::Runtime, task::JoinSet};
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorSystem, PAGE_MAX},
};
use vsr_test_support::until;

/// A remote client of the shop.
pub(crate) struct Customer {
    system: ActorSystem,
    runtime: Runtime,
}

impl Customer {
    pub(crate) fn of(replica: &Process) -> Self {
        let runtime = Runtime::new().expect("threads");
        let client = RemoteClient::<Shop>::connect([&replica.clients], ClientSecurity::none());
        Self { system: ActorSystem::remote(runtime.block_on(client).expect("it listens")), runtime }
    }

    pub(crate) fn order(&self, key: &str, item: &str) {
        let order = self.system.actor::<Order>(key);
        self.runtime
            .block_on(order.request(OrderMessage::Place { item: item.into() }))
            .expect("it is ready");
    }

    pub(crate) fn stock(&self, item: &str, added: u64) -> u64 {
        let stock = self.system.actor::<Stock>(item);
        self.runtime.block_on(stock.request(StockMessage::Add(added))).expect("it is ready")
    }
}

/// Runs commands against one admin port.
struct Operator<'a>(&'a Site, Ports);

impl Operator<'_> {
    fn line(&self, line: &str) -> String {
        format!("SHOP_ADMIN={} {line}", self.1.admin_address())
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.0.ok(&self.line(line))
    }

    #[track_caller]
    fn fails(&self, line: &str, code: i32, message: &str) {
        self.0.fails(&self.line(line), code, message);
    }

    /// Returns the JSON values on standard output. `last` are arguments that may contain anything.
    fn json(&self, line: &str, last: &[&str]) -> Vec<Value> {
        let output = vsr_test_support::command(SHOP.path, &self.line(line), &self.0.directory)
            .args(last)
            .output()
            .expect("it starts");
        assert!(output.status.success(), "{line} {last:?}: {output:?}");
        serde_json::Deserializer::from_slice(&output.stdout)
            .into_iter()
            .map(|it| it.expect("JSON"))
            .collect()
    }

    /// Waits until the effects have these statuses, and returns their ids.
    fn await_effects<const N: usize>(&self, statuses: [&str; N]) -> [String; N] {
        until(|| {
            let effects = self.json("effects list --json", &[]);
            if !effects.iter().map(|effect| &effect["status"]).eq(&statuses) {
                return Err(format!("not {statuses:?}: {effects:?}"));
            }
            Ok(std::array::from_fn(|index| effects[index]["id"].as_str().expect("text").to_owned()))
        })
    }
}

fn receipts(site: &Site) -> Vec<String> {
    let files = fs::read_dir(site.directory.join("receipts")).expect("it exists");
    files.map(|file| fs::read_to_string(file.expect("readable").path()).expect("text")).collect()
}

#[test]
fn any_key_is_listed_and_shown() {
    let site = Site::new(SHOP);
    let dev = start_dev(&site);
    let (customer, operator) = (Customer::of(&dev), Operator(&site, dev.ports));
    let keys = [
        "plain",
        "",
        "a b/../%2F?x#",
        "\"it's\" \\ `dev`",
        "-x",
        "Zoë 🦀",
        "\n\u{1b}[2J\u{9b}\u{202e}",
    ];
    for key in keys {
        customer.order(key, key);
        let [order] = &operator.json("actors show order --", &[key])[..] else {
            panic!("one value")
        };
        assert_eq!((&order["key"], &order["state"]), (&json!(key), &json!({ "item": key })));
        let timer = &order["timers"][0];
        assert_eq!((&timer["name"], &timer["message"]), (&json!("archive"), &json!("Archive")));
    }
    customer.order("nul\0", "pen");
    assert_eq!(operator.ok("actors list"), "type   actors\norder  8\nstock  0\n");
    let list = operator.ok("actors list order");
    assert!(list.lines().count() == 8 && list.lines().any(|line| line == "plain"), "{list}");
    for quoted in list.lines().filter(|line| line.starts_with('"')) {
        assert_eq!(operator.json("actors show --quoted order", &[quoted])[0]["type"], "order");
    }
    let all = list + &operator.ok("dead-letters list") + &operator.ok("effects list");
    assert!(!all.contains(['\0', '\u{1b}', '\u{9b}', '\u{202e}']), "{all:?}");
}

#[test]
fn a_list_has_all_its_pages() {
    let site = Site::new(SHOP);
    let replica = site.start_alone("").ready();
    let Customer { system, runtime } = Customer::of(&replica);
    let add = |key: usize| {
        let stock = system.actor::<Stock>(key.to_string());
        async move { stock.request(StockMessage::Add(1)).await.expect("it is ready") }
    };
    runtime.block_on(async { (0..=PAGE_MAX).map(add).collect::<JoinSet<_>>().join_all().await });
    let list = Operator(&site, replica.ports).ok("actors list stock");
    let mut keys: Vec<usize> = list.lines().map(|key| key.parse().expect(key)).collect();
    keys.sort_unstable();
    assert_eq!(keys, Vec::from_iter(0..=PAGE_MAX));
}

#[test]
fn dead_letters_and_failed_effects_are_retried_and_discarded_through_a_backup() {
    let site = Site::new(SHOP);
    let replicas = site.start_all("");
    let (customer, operator) = (Customer::of(&replicas[0]), Operator(&site, replicas[2].ports));
    for (key, item) in [("1", "pen"), ("2", "ink"), ("3", "nib")] {
        customer.order(key, item);
    }
    let [pen, ink, _] = operator.await_effects(["failed"; 3]);
    assert!(
        operator.ok("actors limits dead-letters-max=2").contains("dead_letters_max            2\n")
    );
    let list = operator.ok("dead-letters list");
    assert!(list.contains("stock pen  order 1  \"Take\"   \"panic: sold out"), "{list}");
    assert!(list.contains("no timer fires"), "{list}");
    await_output(&[&replicas[2]], "Check `shop dead-letters list`");
    for series in ["dead_letters", "failed_effects", "timers"] {
        replicas[2]
            .await_page("/metrics", &format!("vsr_actor_{series}{{group=\"0\",replica=\"2\"}} 3"));
    }
    replicas[2].await_page("/live", r#"["dead letters","3"]"#);

    customer.stock("pen", 5);
    assert_eq!(
        operator.ok("dead-letters retry 1 2"),
        "queued dead letter 1\nqueued dead letter 2\n"
    );
    assert_eq!(customer.stock("pen", 0), 4);
    operator.fails(
        "dead-letters discard 2",
        1,
        "dead letter 2 does not exist: see `shop dead-letters list`",
    );
    assert_eq!(
        operator.json("dead-letters list --json", &[])[1]["to"],
        json!({"type": "stock", "key": "ink"})
    );
    assert_eq!(operator.ok("dead-letters discard --all"), "discarded 2 dead letters\n");

    fs::create_dir(site.directory.join("receipts")).expect("writable");
    assert_eq!(operator.ok(&format!("effects discard {ink}")), format!("discarded effect {ink}\n"));
    operator.ok(&format!("effects retry {pen}"));
    operator.await_effects(["failed"]);
    assert_eq!(receipts(&site), ["pen"]);
    operator.fails(&format!("effects retry {pen}"), 1, "does not exist or has not failed");
    assert_eq!(operator.ok("effects retry --all"), "queued 1 effect\n");
    operator.await_effects([]);
    assert_eq!(receipts(&site).len(), 2);
}

#[test]
fn one_view_has_the_pending_work_of_an_actor_and_commands_select_effects_by_type() {
    let site = Site::new(SHOP);
    let replica = site.start_alone("").ready();
    let operator = Operator(&site, replica.ports);
    let order = |key| {
        operator.json(&format!("actors send order {key}"), &[r#"{"Place": {"item": "pen"}}"#])
    };
    assert_eq!(order(1), [Value::Null]);
    operator.await_effects(["failed"]);
    assert!(
        operator
            .ok("effects hold --type receipt")
            .starts_with("held the effects of type receipt\n")
    );
    order(2);
    operator.await_effects(["failed", "held"]);
    assert_eq!(operator.json("effects list --failing --type receipt --json", &[]).len(), 1);

    let effect = &operator.json("actors show order 1", &[])[0]["effects"]["first"][0];
    assert!(effect["attempts"] == 1 && effect["age_seconds"].is_u64(), "{effect}");
    assert!(effect["reason"].as_str().expect("text").contains("No such file"), "{effect}");
    let stock = &operator.json("actors show stock pen", &[])[0];
    assert_eq!((&stock["exists"], &stock["dead_letters"]["total"]), (&json!(false), &json!(2)));
    for _ in 0..2 {
        assert_eq!(operator.ok(r#"actors send stock pen {"Add":5} --idempotency-key k"#), "5\n");
    }

    assert!(operator.ok("effects retry --type receipt").starts_with("queued 1 effect\n"));
    let [first, second] = operator.await_effects(["held"; 2]);
    assert_eq!(
        operator.ok(&format!("effects delete {first}")),
        format!("deleted effect {first}\n")
    );
    assert!(operator.ok("effects discard --all").starts_with("discarded 0 effects\n"));
    let discarded = format!("discarded effect {second}\ndiscarded 1 effect\nThis includes");
    assert!(operator.ok("effects discard --type receipt").starts_with(&discarded));
    await_output(&[&replica], &format!("deleted effect {first}"));
    operator.await_effects([]);
    assert_eq!(operator.ok("effects resume --type receipt"), "resumed the effects\n");
    operator.ok("effects hold --type receipt");
    operator.ok("effects hold");
    let holds = "all effects, and separately those of type receipt";
    assert!(operator.ok("effects list").contains(&format!("An operator has held {holds}")));
    assert!(
        operator.ok("effects resume").ends_with(&format!("This has ended the hold of {holds}.\n"))
    );
}

const WAY_TO_CONTINUE: &str = "`shop recovery continue` or `shop effects resume`";

#[test]
fn effects_are_held_after_a_restore() {
    let site = Site::new(SHOP);
    let original = site.start_alone("").ready();
    let customer = Customer::of(&original);
    customer.order("1", "pen");
    site.ok(&format!("backup --to monday --admin {}", original.ports.admin_address()));
    drop(original);
    let ports = site.ports[1];
    let flags = format!("--data restored --peer 7={}", ports.peer_address());
    assert!(site.ok(&format!("restore --from monday {flags}")).contains(WAY_TO_CONTINUE));
    fs::create_dir(site.directory.join("receipts")).expect("writable");
    let restored = site.serve(ports, &format!("--id 7 {flags}")).ready();
    let (customer, operator) = (Customer::of(&restored), Operator(&site, ports));
    await_output(&[&restored], WAY_TO_CONTINUE);
    restored.await_page("/metrics", "vsr_actor_effects_held{group=\"0\",replica=\"7\"} 1");
    restored.await_page("/live", "Effects are held");

    assert!(
        operator.ok("effects discard --all").starts_with("discarded 1 effect\nEffects are held")
    );
    customer.order("2", "ink");
    operator.await_effects(["held"]);
    assert_eq!(receipts(&site), [""; 0]);
    assert_eq!(operator.ok("effects resume"), "resumed the effects\n");
    operator.await_effects([]);
    assert_eq!(receipts(&site), ["ink"]);
    assert_eq!(operator.ok("effects resume"), "effects are not held\n");
}

#[test]
fn effects_are_held_after_a_force() {
    let site = Site::new(SHOP);
    let replicas = site.start_all("");
    Customer::of(&replicas[0]).stock("pen", 1);
    replicas[0].await_page("/live", r#"["stock","1"]"#);
    drop(replicas);
    let advice = site.ok(&format!("force --data data-0 {} --yes", site.peer_flags()));
    assert!(advice.contains(WAY_TO_CONTINUE), "{advice}");
    let forced = site.start(0, "").ready();
    Customer::of(&forced).order("1", "pen");
    Operator(&site, forced.ports).await_effects(["held"]);
}

#[test]
fn mistakes_are_explained_and_change_nothing() {
    let site = Site::new(SHOP);
    site.directory.write("token", "0123456789abcdef0123456789abcdef");
    let replica = site.start_alone("--admin-token-file token").ready();
    let operator = Operator(&site, replica.ports);
    for line in
        ["actors list", "actors show order 1", "dead-letters discard --all", "effects resume"]
    {
        operator.fails(line, 1, "a token is needed");
    }
    let with_token =
        |line: &str| format!("VSR_ADMIN_TOKEN=0123456789abcdef0123456789abcdef {line}");
    let limits = operator.ok(&with_token("actors limits idempotency_retention=90m"));
    assert!(limits.contains("idempotency_retention       1h 30m\n"), "{limits}");
    for (line, code, message) in [
        ("actors list orders", 1, "there is no actor type \"orders\": use one of order, stock"),
        ("actors show order 1", 1, "no actor has this key: `shop actors list order`"),
        ("actors show order \"1\"", 1, "add --quoted if its double quotes are from the list"),
        ("actors show --quoted order 1", 2, "the key is not a JSON string"),
        ("actors limits queue_max", 2, "write NAME=VALUE"),
        ("actors limits timers_max=1 queue=1", 1, "there is no limit \"queue\""),
        ("actors limits queue_max=-1", 1, "queue_max cannot be \"-1\": give a whole number"),
        ("actors limits idempotency_retention=5", 1, "give a duration"),
        ("actors limits timers_max=1 queue_max=0", 1, "queue_max is 0, but must be from 1"),
        ("dead-letters discard", 2, "<ID|--all>"),
        ("dead-letters discard 1 --all", 2, "cannot be used with"),
        ("effects discard", 2, "<ID|--all|--type <NAME>>"),
        ("effects hold --type recipe", 1, "there is no effect type \"recipe\": use one of receipt"),
        ("effects delete 1-2-3", 1, "effect 1-2-3 has ended or does not exist"),
        ("actors send stock pen Take", 1, "the message is invalid"),
        ("actors send stock pen \"Steal\"", 1, "unknown variant `Steal`, expected `Add` or `Take`"),
        ("actors send stock pen \"Take\"", 1, "The message was not handled"),
        ("actors send stocks pen 1", 1, "there is no actor type"),
        ("effects discard 7", 2, "not the id of an effect"),
        ("effects discard 1-2-3", 1, "effect 1-2-3 has ended or does not exist"),
    ] {
        operator.fails(&with_token(line), code, message);
    }
    assert_eq!(operator.ok(&with_token("actors limits")), limits);
}

#[test]
fn a_server_without_actors_shows_nothing_of_them() {
    let site = Site::new(TALLY);
    let help = site.ok("--help");
    assert!(
        !["actors", "dead-letters", "effects"].iter().any(|name| help.contains(name)),
        "{help}"
    );
    let replica = site.start_alone("").ready();
    assert!(replica.post("/actors", "", "").contains("404 Not Found"));
    assert!(!replica.await_page("/live", "\"Tally\"").contains("Actors"));
    assert!(!replica.await_page("/metrics", "tally_total").contains("vsr_actor"));
}
