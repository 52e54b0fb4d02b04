//! Recovering from handlers that end the process or never return.

use crate::process::{ALARM, Process, Site, TALLY, await_output, until};

/// Sends a message until it is answered, and returns the reply.
fn send(replica: &Process, message: &str) -> String {
    until(|| {
        let answer = replica.post("/alarm", "", message);
        let reply = answer.split_once("\r\n\r\n").filter(|(head, _)| head.starts_with("HTTP/1.1 200"));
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
    until(|| Some(send(&replica, "")).filter(|reply| reply.ends_with("2 rings")).ok_or("no timer".into()));
    assert!(!replica.output().contains("deliveries are held"));
}

#[test]
fn a_handler_that_hangs_fails_after_the_timeout() {
    let site = Site::new(ALARM);
    site.write("alarm.toml", "handler-timeout = '300ms'");
    // With the default timeout, the deadline of the call would come first.
    let replica = site.start_alone("--config alarm.toml --deadline 4s").ready();
    let answer = replica.post("/alarm", "", "hang");
    assert!(answer.starts_with("HTTP/1.1 409") && answer.contains("300ms"), "{answer}");
    assert!(send(&replica, "ring").ends_with("1 rings"));
}

#[test]
fn only_a_server_of_actors_has_the_settings_for_handlers() {
    let site = Site::new(TALLY);
    for flag in ["--hold-deliveries", "--handler-timeout=1s"] {
        site.fails(&format!("serve {flag}"), 2, "unexpected argument");
    }
    site.write("tally.toml", "hold-deliveries = true");
    site.fails("serve --config tally.toml", 2, "unknown field `hold-deliveries`");
}
