//! Tests the data behind the HTML diagram of a run.

use serde_json::Value;
use std::{env, fs, process};
use vsr_actor::doc_example::Counter;
use vsr_test::{Simulation, disk::Switches, scenario};

fn data(text: &str) -> Value {
    read(&scenario::picture("test", text, Switches::default()).expect("a group"))
}

fn read(page: &str) -> Value {
    let (_, json) = page.split_once(r#"<script id="data" type="application/json">"#).expect("data");
    let (json, _) = json.split_once("</script>").expect("an end");
    serde_json::from_str(json).expect("JSON")
}

/// Where a message went, and the steps at which it arrived.
fn flights(data: &Value, name: &str) -> Vec<(u64, Vec<usize>)> {
    let messages = data["messages"].as_array().expect("a list").iter().enumerate();
    let named =
        messages.filter(|(_, it)| data["texts"][it[2].as_u64().expect("a text") as usize] == name);
    let moments = data["moments"].as_array().expect("a list");
    let arrivals = |number: usize| {
        let hears = |moment: &Value| {
            moment[2].as_array().is_some_and(|heard| heard.contains(&number.into()))
        };
        moments.iter().enumerate().filter(|(_, moment)| hears(moment)).map(|(at, _)| at).collect()
    };
    named.map(|(number, it)| (it[1].as_u64().expect("a replica"), arrivals(number))).collect()
}

#[test]
fn the_diagram_distinguishes_lost_and_duplicated_messages() {
    let data = data(
        "cluster 3\nclients c1\nrequest R0 c1 put x 1\nduplicate R0->R1 Prepare op2\ndeliver R0->R1 Prepare op2\n\
         drop R0->R2 Prepare op2\nsettle\nexpect R0 commit 2\n",
    );
    let prepares = flights(&data, "Prepare");
    let [.., (1, to_backup), (2, lost)] = &prepares[..] else { panic!("{prepares:?}") };
    assert_eq!(to_backup.len(), 2, "one arrow for each time");
    assert_eq!(lost, &[] as &[usize]);
    assert_eq!(data["property"], "");
}

#[test]
fn a_repeated_message_is_not_taken_for_the_lost_one() {
    let data = data("cluster 3\npartition R2 | R0 R1\ntimeout R2\nheal\ntimeout R2\nsettle\n");
    let votes = flights(&data, "StartViewChange");
    let to_first: Vec<_> =
        votes.iter().filter(|(to, _)| *to == 0).map(|(_, arrived)| arrived.len()).collect();
    assert_eq!(to_first.first(), Some(&0), "the first was sent into a partition: {votes:?}");
    assert!(to_first.contains(&1), "{votes:?}");
}

#[test]
fn the_diagram_records_the_log_changes_of_each_replica_step_by_step() {
    let data =
        data("cluster 3\nclients c1\nrequest R0 c1 put x 1\nsettle\ncrash R1\nexpect R1 op 7\n");
    let texts = &data["texts"];
    let mut held = vec![Vec::new(); 3];
    for moment in data["moments"].as_array().expect("a list") {
        let change: Vec<_> =
            moment[6].as_array().expect("a list").iter().filter_map(Value::as_u64).collect();
        if let [_, stays, new @ ..] = &change[..] {
            let log = &mut held[moment[0].as_u64().expect("a replica") as usize];
            log.retain(|(op, _)| op <= stays);
            log.extend(new.chunks(2).map(|entry| (entry[0], texts[entry[1] as usize].clone())));
        }
    }
    let log = [(1, "register c1".into()), (2, "put x 1".into())];
    assert_eq!(held, [log.clone(), log.clone(), log]);
    assert_eq!(data["property"], "claim", "what is untrue is shown as what is wrong");
    assert!(data["what"].to_string().contains("line 6"), "{}", data["what"]);
}

#[test]
fn the_diagram_shows_an_entry_in_the_log_only_after_its_flush() {
    let data = data(
        "cluster 3\nclients c1\nstorage R1 manual\nrequest R0 c1 put x 1\ndeliver R0->R1 Prepare op2\npersist R1\n",
    );
    let moments = data["moments"].as_array().expect("a list");
    let grows =
        |moment: &&Value| moment[0] == 1 && moment[6].as_array().is_some_and(|log| !log.is_empty());
    let last = moments.iter().rfind(grows).expect("it has a log");
    assert_eq!(
        last[2],
        Value::Array(Vec::new()),
        "the log grew with the message, not with the flush"
    );
}

#[test]
fn a_failure_of_a_users_machine_is_drawn_on_request() {
    let file = env::temp_dir().join(format!("vsr-picture-{}.html", process::id()));
    let small = |sum: &Counter| {
        if sum.total < 50 { Ok(()) } else { Err(format!("{} <is> too much", sum.total)) }
    };
    let simulation = || {
        Simulation::new(1, Counter::default)
            .workload(|random, _| random.below(9) as i64)
            .invariant(small)
            .readable()
    };
    let failure = simulation().picture(&file).run().expect_err("it grows");
    assert!(failure.to_string().contains(&format!("picture: {}", file.display())), "{failure}");
    let data = read(&fs::read_to_string(&file).expect("a picture"));
    fs::remove_file(&file).expect("it is there");
    assert_eq!(
        (&data["property"], &data["what"]),
        (&"invariant".into(), &failure.what.as_str().into())
    );
    let nowhere =
        simulation().picture("/no/such/directory/picture.html").run().expect_err("it grows");
    assert!(
        nowhere.to_string().contains("picture: /no/such/directory/picture.html: No such file"),
        "{nowhere}"
    );
    assert!(
        simulation().run().expect_err("it grows").to_string().contains("VSR_PICTURE=failure.html")
    );
}
