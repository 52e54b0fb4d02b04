//! Tests of how flags and the configuration file are merged and validated.

use super::{settings::RedisSettings, *};
use clap::Parser;
use std::time::Duration;
use tokio::runtime;
use vsr_actor::{ReplicaId, vsr_core::ClusterId};
use vsr_server::settings::Layer;
use vsr_test_support::Directory;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

fn flags(line: &str) -> Flags {
    Line::try_parse_from(format!("serve {line}").split_whitespace()).expect(line).flags
}

fn file(text: &str) -> Flags {
    toml::from_str(text).expect("a good file")
}

/// Completes empty flags from a configuration file with this text.
fn parse_file(text: &str) -> Result<(vsr_server::Settings, RedisSettings), OptionsError> {
    let (directory, mut settings) = (Directory::default(), vsr_server::Settings::default());
    settings.config = Some(directory.write("settings.toml", text));
    settings.load_with(RedisSettings::default(), app::server().program())
}

const GROUP: &str = "--peer 0=a:1 --peer 1=b:1 --peer 2=c:1";

#[test]
fn flags_and_file_have_the_same_names_and_mean_the_same() {
    let line = "--id 1 --peer 0=a:1 --peer 1=b:1 --listen 0.0.0.0:1 --redis [::]:6400 --admin 127.0.0.1:0 --data d \
            --durability interval=100ms --snapshot-interval 9 --threads 4 --cluster-id 7 --requirepass hunter2 --heartbeat-interval 20ms \
            --heartbeat-timeout 100ms --lease 80ms --deadline 2s";
    let text = r#"
            id = 1
            peer = ["0=a:1", "1=b:1"]
            listen = "0.0.0.0:1"
            redis = "[::]:6400"
            admin = "127.0.0.1:0"
            data = "d"
            durability = "interval=100ms"
            snapshot-interval = 9
            threads = 4
            cluster-id = 7
            requirepass = "hunter2"
            heartbeat-interval = "20ms"
            heartbeat-timeout = "100ms"
            lease = "80ms"
            deadline = "2s"
        "#;
    assert_eq!(flags(line), file(text));
    assert!(!format!("{:?}", flags(line)).contains("hunter2"), "a password is not shown");
    let options = flags(line).complete().expect("complete");
    assert_eq!((options.id, options.config.cluster), (ReplicaId(1), ClusterId(7)));
    assert_eq!(options.config.heartbeat_timeout, Duration::from_millis(100));
    assert_eq!(options.config.replicated.lease_ms, 80);
    assert_eq!(options.config.client.deadline, Duration::from_secs(2));
    assert_eq!(options.listen, "0.0.0.0:1");
    assert_eq!(options.threads.get(), 4);
}

#[test]
fn secrets_are_in_files_that_flags_and_file_name_alike() {
    let line = "--requirepass-file a --reader b=c --tls-cert-file d --tls-key-file e --tls-ca-cert-file f --admin-token-file g \
            --peer-secret-file h --peer-cert-file i --peer-key-file j --peer-ca-cert-file k --peer-crl-file l --peer-security-optional";
    let text = r#"
            requirepass-file = "a"
            reader = ["b=c"]
            tls-cert-file = "d"
            tls-key-file = "e"
            tls-ca-cert-file = "f"
            admin-token-file = "g"
            peer-secret-file = "h"
            peer-cert-file = "i"
            peer-key-file = "j"
            peer-ca-cert-file = "k"
            peer-crl-file = "l"
            peer-security-optional = true
        "#;
    assert_eq!(flags(line), file(text));
    let (_, redis) = parse_file(text).expect("a good file");
    assert_eq!(
        (&redis.requirepass_file, &redis.reader),
        (&file(text).requirepass_file, &file(text).reader)
    );
    let password = RedisSettings { requirepass: Some("p".to_owned().into()), ..Default::default() }
        .over(redis);
    assert!(password.requirepass.is_some() && password.requirepass_file.is_none());
}

#[test]
fn the_threads_flag_sets_the_number_of_worker_threads() {
    for (flag, workers) in [("", 1), ("--threads 1", 1), ("--threads 3", 3)] {
        let options =
            flags(&format!("--id 0 {GROUP} --data d {flag}")).complete().expect("complete");
        let runtime = options.runtime().expect("threads");
        assert_eq!(runtime.metrics().num_workers(), workers, "{flag}");
        let several = runtime.handle().runtime_flavor() == runtime::RuntimeFlavor::MultiThread;
        assert_eq!(several, workers > 1, "{flag}");
    }
    assert!(
        Line::try_parse_from(["serve", "--threads", "0"]).is_err(),
        "at least one thread is needed"
    );
}

#[test]
fn omitted_settings_have_safe_defaults() {
    let options = flags(&format!("--id 0 {GROUP} --data d")).complete().expect("complete");
    assert_eq!(options.durability.to_string(), "sync");
    assert_eq!(
        (options.redis.as_str(), options.admin.as_str()),
        ("127.0.0.1:6379", "127.0.0.1:8400")
    );
    assert_eq!(options.listen, "a:1", "its address in the list of peers");
    assert_eq!(options.config.cluster, ClusterId(1_799_563_571), "the hash of the peers");
}

#[test]
fn the_error_names_the_missing_or_invalid_setting() {
    for (line, expected) in [
        (String::from(""), "id is missing: give --id"),
        ("--id 0".into(), "peer is missing"),
        (format!("--id 0 {GROUP}"), "data is missing"),
        (format!("--id 3 {GROUP} --data d"), "the id is 3, but the peers are 0=a:1, 1=b:1, 2=c:1"),
        (format!("--id 0 {GROUP} --peer 1=d:1 --data d"), "two peers have the id 1"),
        ("--id 3 --join a --listen d:1 --data d".into(), "--join a: the address has no port"),
        (format!("--id 0 {GROUP} --data d --heartbeat-timeout 10ms"), "heartbeat_interval"),
        (
            format!("--id 0 {GROUP} --data d --peer-secret-file no/such"),
            "no/such cannot be used as a secret",
        ),
        (
            format!("--id 0 {GROUP} --data d --peer-secret-file Cargo.toml --peer-cert-file x"),
            "give one of them",
        ),
        (format!("--id 0 {GROUP} --data d --peer-cert-file x"), "peer-key-file is missing"),
        (format!("--id 0 {GROUP} --data d --peer-crl-file x"), "peer-cert-file is missing"),
        (
            format!("--id 0 {GROUP} --data d --peer-security-optional"),
            "peer-secret-file is missing",
        ),
        (format!("--id 0 {GROUP} --data d --tls-key-file x"), "tls-cert-file is missing"),
        (
            format!("--id 0 {GROUP} --data d --tls-cert-file no/such --tls-key-file x"),
            "no/such: it cannot be read",
        ),
        (
            format!("--id 0 {GROUP} --data d --reader r=Cargo.toml"),
            "--reader needs a password for full access",
        ),
        (
            format!("--id 0 {GROUP} --data d --lease 2months"),
            "at most heartbeat_timeout minus heartbeat_interval",
        ),
    ] {
        let error = flags(&line).complete().expect_err(&line).to_string();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn the_error_for_an_invalid_config_file_names_the_key_or_value() {
    for (text, expected) in [
        ("id = 0\npears = []", "pears"),
        ("config = \"other.toml\"", "config"),
        ("id = \"zero\"", "id"),
        ("peer = [\"0=a\"]", "`0=a` is not a peer such as `0=127.0.0.1:7400`"),
        ("durability = \"often\"", "`often` is not a durability mode: use `sync`"),
        ("deadline = \"soon\"", "deadline"),
        ("id = ", "TOML parse error"),
    ] {
        let error = toml::from_str::<Flags>(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    let error =
        flags("--config no/such/file.toml").complete().expect_err("there is none").to_string();
    assert!(error.contains("cannot read the --config file no/such/file.toml"), "{error}");
}

#[test]
fn the_file_can_forbid_a_new_group() {
    let forbids = |text| {
        parse_file(text).map(|(kit, _)| kit.no_new_group == Some(true)).map_err(|it| it.to_string())
    };
    assert_eq!(forbids("id = 0"), Ok(false));
    assert_eq!(forbids("id = 0\nno-new-group = true"), Ok(true));
    for (text, place) in
        [("id = 0\nno-new-group = 1", "line 2"), ("no-new-group = true\n\npears = []", "line 3")]
    {
        assert!(forbids(text).is_err_and(|error| error.contains(place)), "{:?}", forbids(text));
    }
}

#[test]
fn the_file_gives_maxmemory_as_a_number_or_with_a_unit() {
    let limit =
        |text| parse_file(text).map(|(_, more)| more.maxmemory).map_err(|it| it.to_string());
    assert_eq!(limit("id = 0"), Ok(None));
    assert_eq!(limit("maxmemory = 5"), Ok(Some(ByteCount(5))));
    assert_eq!(limit("maxmemory = '1kb'"), Ok(Some(ByteCount(1024))));
    for text in ["maxmemory = 'much'", "maxmemory = -1"] {
        assert!(limit(text).is_err_and(|error| error.contains("100mb")), "{:?}", limit(text));
    }
}

#[test]
fn an_error_in_the_file_names_the_line_and_never_shows_a_password() {
    for line in [
        "requirepass = hunter2",
        "requirepass = \"hunter2",
        "requirepass = 424242",
        "requirepass = [\"hunter2\"]",
        "requirepass: hunter2",
        "require-pass = \"hunter2\"",
        "reader = \"grafana=hunter2\"",
        "reader = [\"grafana:hunter2\"]",
    ] {
        let error = parse_file(&format!("id = 0\n{line}")).expect_err(line);
        let OptionsError::File { error, .. } = error else { panic!("{error}") };
        let shown = format!("{error} {error:?}");
        assert!(
            shown.contains("line 2") && !shown.contains("hunter2") && !shown.contains("424242"),
            "{shown}"
        );
    }
    let Err(OptionsError::File { error, .. }) = parse_file("id = \"zero\"") else {
        panic!("not a number")
    };
    assert_eq!(error.to_string().trim_end(), "line 1, column 6: expected u32 in `id`");
}

#[test]
fn a_redis_port_that_other_machines_can_reach_gets_a_warning() {
    let warning = |address: &str, more: &str| {
        let options =
            flags(&format!("--id 0 {GROUP} --data d {more}")).complete().expect("complete");
        exposure(address.parse().expect("an address"), &options)
    };
    assert_eq!(
        [warning("[::1]:2", ""), warning("127.0.0.1:1", "--requirepass secret")],
        [None, None]
    );
    for open in ["0.0.0.0:3", "10.0.0.7:4", "[::]:5", "[fe80::1]:6"] {
        for (more, expected) in [
            ("--requirepass secret", "the password and the data are sent unencrypted"),
            ("", "without a password, so anyone who reaches it can read and change the data"),
        ] {
            assert!(warning(open, more).is_some_and(|it| it.contains(expected)), "{open} {more}");
        }
    }
}

#[test]
fn the_client_port_is_off_by_default_and_cannot_bypass_the_password() {
    let clients = |address: Option<&str>, password: Option<&str>| {
        let mut settings = vsr_server::Settings::default();
        (settings.id, settings.data) = (Some(0), Some("d".into()));
        (settings.peer, settings.clients) = (flags(GROUP).peer, address.map(Into::into));
        let redis = RedisSettings {
            requirepass: password.map(|it| it.to_owned().into()),
            ..Default::default()
        };
        Options::new(settings, redis)
            .map(|it| it.into_kit().clients)
            .map_err(|error| error.to_string())
    };
    assert_eq!([clients(None, None), clients(None, Some("secret"))], [Ok(None), Ok(None)]);
    assert_eq!(clients(Some("a:2"), None), Ok(Some("a:2".into())));
    assert!(
        clients(Some("a:2"), Some("secret"))
            .is_err_and(|it| it.contains("give --client-secret-file"))
    );
}
