//! The application through its own command line.

use crate::site::{Application, Site, peers};
use std::{io::Write, net::TcpStream, sync::mpsc, thread};
use vsr_test_support::{PATIENCE, until};

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

/// Tops up 10 cents and invoices 3. As a load balancer would, it repeats a request at the next process.
fn bill(site: &Site, number: usize) {
    let mut servers = site.ports.iter().cycle().skip(number);
    let mut post = |path: &str, json| {
        until(|| servers.next().unwrap().post(path, &number.to_string(), json));
    };
    post("/api/customer/top-up?key=ada", r#"{"cents": 10}"#);
    post(&format!("/api/invoice/start?key={number}"), r#"{"customer": "ada", "cents": 3}"#);
}

fn await_invoice(site: &Site, number: usize) {
    until(|| match site.ports[0].get(&format!("/api/invoice/result?key={number}")) {
        result if result == "null" => Ok(()),
        other => Err(other),
    });
}

#[test]
fn three_processes_keep_every_cent_through_kills_and_a_rolling_restart() {
    let site = &Site::new(3);
    let start = |id| site.spawn(&site.web_command(id));
    let await_all = || site.ports.iter().for_each(|ports| ports.await_ready());
    let mut servers = [0, 1, 2].map(start);
    await_all();

    let invoices = thread::scope(|scope| {
        let (report, billed) = mpsc::channel();
        let load = scope.spawn(move || {
            let last = (0..).find(|number| {
                bill(site, *number);
                report.send(()).is_err()
            });
            last.unwrap() + 1
        });

        for (id, is_graceful) in
            [0, 1, 2, 0, 1, 2].into_iter().zip([false, false, false, true, true, true])
        {
            if is_graceful {
                servers[id].stop()
            } else {
                servers[id].kill()
            }

            // The other two keep serving.
            billed.try_iter().for_each(drop);
            (0..3).for_each(|_| billed.recv_timeout(PATIENCE).unwrap());
            servers[id] = start(id);
            await_all();
        }

        servers.iter_mut().for_each(|server| server.kill());
        servers = [0, 1, 2].map(start);
        drop(billed);
        load.join().unwrap()
    });

    (0..invoices).for_each(|number| await_invoice(site, number));
    for ports in &site.ports {
        assert_eq!(ports.get("/balance/ada"), format!("{} cents", 7 * invoices));
    }
}

#[test]
fn a_backup_is_restored_and_started_with_the_advised_command() {
    let site = Site::new(1);
    let ports = site.ports[0];
    let operator = |line: &str| site.run(0, &format!("{line} --admin 127.0.0.1:{}", ports.admin));
    let mut server = site.spawn(&site.web_command(0));
    bill(&site, 0);
    await_invoice(&site, 0);

    operator("backup --to monday");
    assert_has(&operator(r#"actors send customer ada {"TopUp":{"cents":1}}"#), r#""Ok": 8"#);
    assert_has(&site.run(0, "workflows check monday"), "continues all");
    server.kill();

    let advice =
        site.run(0, &format!("restore --from monday --data new --peer {}", peers(&site.ports)));
    assert_has(&advice, "with --replica-join.");
    let start = advice.split('`').nth(1).and_then(|line| line.strip_prefix("billing ")).unwrap();
    let mut server = site.spawn(&format!("{} {}", start.replace('\'', ""), ports.web_flags()));
    assert_eq!(ports.get("/balance/ada"), "7 cents");

    operator("effects resume");
    operator("workflows release");
    bill(&site, 1);
    await_invoice(&site, 1);
    server.stop();
}

#[test]
fn a_hold_is_a_flag_or_a_variable_and_the_variables_of_the_application_are_left_alone() {
    let site = Site::new(1);
    let web = site.web_command(0);
    for line in [
        format!("{web} --replica-hold-effects"),
        format!("BILLING_HOLD_EFFECTS=true {web}"),
        format!("BILLING_HOLD_EFFECTS=false BILLING_REPLICA_HOLD_EFFECTS=true {web}"),
    ] {
        let server = site.spawn(&format!("BILLING_DATABASE=a BILLING_REPLICA_HOLT=b {line}"));
        until(|| {
            server.output().find("this start has held effects").ok_or_else(|| server.output())
        });

        assert_has(
            &server.output(),
            "BILLING_REPLICA_HOLT is not a setting, and is ignored: see `billing web --help`",
        );
        assert!(!server.output().contains("BILLING_DATABASE"));
    }
}

#[test]
fn help_and_errors_name_the_commands_and_flags_of_the_application() {
    let site = Site::new(1);
    let help = site.run(0, "--help");
    for command in ["web", "backup", "restore", "members", "workflows"] {
        assert_has(&help, &format!("\n  {command} "));
    }
    for command in ["serve", "dev"] {
        assert_has(&site.run(2, command), "unrecognized subcommand");
    }

    assert_has(&site.run(0, "help backup"), "Usage: billing backup");
    assert_has(&site.run(0, "--version"), "state machine version 0");
    assert_has(&site.run(0, "web --help"), "Like --replica-hold-effects,");
    assert_has(&site.run(2, "web --listen 127.0.0.1:0"), "give --replica-id,");

    let refusal = site.run(78, &format!("{} --replica-no-new-group", site.web_command(0)));
    assert_has(&refusal, "instead of --replica-peer, and run `billing members replace 0 0`");
}

#[test]
fn a_stalled_client_does_not_prevent_a_graceful_stop() {
    let site = Site::new(1);
    let mut server = site.spawn(&site.web_command(0));
    site.ports[0].await_ready();

    let mut stalled = TcpStream::connect(("127.0.0.1", site.ports[0].http)).unwrap();
    stalled.write_all(b"GET /balance/ada HTTP/1.1\r\n").unwrap();
    assert_eq!(site.ports[0].get("/balance/ada"), "0 cents");
    server.stop();
}
