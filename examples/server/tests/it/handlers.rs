//! Recovering from handlers and effects that end the process or never return.

use crate::process::{ALARM, Process, Site, TALLY, await_output};
use vsr_test_support::until;

/// Sends a message until it is answered, and returns the reply.
fn send(replica: &Process, message: &str) -> String {
    until(|| {
        let answer = replica.post("/alarm", "", message);
        let reply =
            answer.split_once("\r\n\r\n").filter(|(head, _)| head.starts_with("HTTP/1.1 200"));
        reply.map(|(_, reply)| reply.to_owned()).ok_or(answer.clone())
    })
}

#[test]
fn held_deliveries_are_the_way_back_from_a_timer_that_aborts_the_process() {
    let site = Site::new(ALARM);
    // The hold keeps the timer from firing before its call is answered.
    let replica = site.start_alone_with("ALARM_HOLD_DELIVERIES=true", "").ready();
    send(&replica, "later abort");
    replica.stop();
    for _ in 0..2 {
        let (code, output) = site.start_alone("").ended();
        assert_eq!(code, -1, "every start ends with a signal: {output}");
    }

    let replica = site.start_alone("--hold-deliveries").ready();
    await_output(&[&replica], "deliveries are held");
    replica.await_page("/metrics", r#"vsr_actor_deliveries_paused{group="0",replica="0"} 1"#);
    send(&replica, "ring");
    replica.await_page("/live", r#"["timers","1"]"#);
    send(&replica, "cancel");
    replica.await_page("/live", r#"["timers","0"]"#);
    replica.stop();

    let replica = site.start_alone("").ready();
    send(&replica, "later ring");
    until(|| {
        Some(send(&replica, "")).filter(|reply| reply.ends_with("2 rings")).ok_or("no timer".into())
    });
    assert!(!replica.output().contains("deliveries are held"));
}

#[test]
fn an_effect_that_aborts_the_process_can_be_held_at_the_start_and_is_set_aside() {
    let site = Site::new(ALARM);
    site.fails(
        "serve --hold-effect-type horn",
        2,
        "there is no effect type \"horn\": use one of siren",
    );
    let replica = site.start_alone_with("ALARM_HOLD_EFFECTS=true", "").ready();
    send(&replica, "effect abort");
    let admin = format!("--admin {}", replica.ports.admin_address());
    await_output(&[&replica], "this start has held effects");
    replica.stop();

    let replica = site.start_alone("").ready();
    assert!(site.ok(&format!("effects list {admin}")).contains("held"));
    site.run(&format!("effects resume {admin}"));
    assert_eq!(replica.ended().0, -1);
    // The first crash starts the notes, and two more blame the effect.
    for _ in 0..2 {
        assert_eq!(site.start_alone("").ended().0, -1);
    }

    let replica = site.start_alone("").ready();
    await_output(&[&replica], "it is set aside");
    assert!(send(&replica, "ring").ends_with("1 rings"));
}

#[test]
fn an_effect_that_blocks_lets_its_server_answer_and_a_shutdown_waits_for_it() {
    let site = Site::new(ALARM);
    let replica = site.start_alone("").ready();
    send(&replica, "effect done");
    await_output(&[&replica], "the siren starts");
    assert!(send(&replica, "ring").ends_with("1 rings"));
    replica.process.signal(&["TERM"]);
    until(|| {
        replica
            .http("GET /readyz HTTP/1.0\r\n\r\n", None)
            .ok()
            .filter(|it| it.contains(" 503 "))
            .ok_or("ready".into())
    });
    site.directory.write("done", "");
    assert_eq!(replica.ended().0, 0);

    let replica = site.start_alone("").ready();
    assert!(
        send(&replica, "").ends_with("2 rings") && !replica.output().contains("the siren starts")
    );
}

#[test]
fn a_handler_that_hangs_fails_after_the_timeout() {
    let site = Site::new(ALARM);
    site.directory.write("alarm.toml", "handler-timeout = '300ms'");
    // With the default timeout, the deadline of the call would come first.
    let replica = site.start_alone("--config alarm.toml --deadline 4s").ready();
    let answer = replica.post("/alarm", "", "hang");
    assert!(answer.starts_with("HTTP/1.1 409") && answer.contains("300ms"), "{answer}");
    assert!(send(&replica, "ring").ends_with("1 rings"));
}

#[test]
fn paused_code_is_shown_until_an_operator_resumes_it() {
    let site = Site::new(ALARM);
    let replica = site.start_alone("--handler-timeout 1s").ready();
    for _ in 0..3 {
        replica.post("/alarm", "", "hang");
    }

    let admin = format!("--admin {}", replica.ports.admin_address());
    replica.await_page("/live", "Code is paused");
    assert!(site.ok(&format!("actors resume {admin}")).contains("ended pauses: 1"));
    assert!(site.ok(&format!("actors resume {admin}")).contains("ended pauses: 0"));
    assert!(send(&replica, "ring").ends_with("1 rings"));
}

#[test]
fn only_a_server_of_actors_has_the_settings_for_handlers() {
    let site = Site::new(TALLY);
    for flag in ["--hold-deliveries", "--handler-timeout=1s"] {
        site.fails(&format!("serve {flag}"), 2, "unexpected argument");
    }
    site.directory.write("tally.toml", "hold-deliveries = true");
    site.fails("serve --config tally.toml", 2, "unknown field `hold-deliveries`");
}
