//! Tests of how flags, the environment and the configuration file are merged.

use super::{
    loading::{flags as definitions, from_variables, is_unknown},
    *,
};
use crate::Program;
use clap::FromArgMatches as _;
use std::{path::PathBuf, time::Duration};
use vsr_actor::Config;

fn flags(line: &str) -> Settings {
    let matches =
        definitions::<Settings>().try_get_matches_from(line.split_whitespace()).expect(line);
    Settings::from_arg_matches(&matches).expect(line)
}

fn file(text: &str) -> Settings {
    toml::from_str(text).expect("a good file")
}

fn variables(all: &[(&str, &str)]) -> Result<Settings, String> {
    let get = |name: &str| all.iter().find(|(it, _)| *it == name).map(|(_, value)| value.into());
    from_variables(&Program::new("my-bank"), &get).map_err(|error| error.to_string())
}

#[test]
fn a_flag_wins_over_the_file_and_the_peers_are_one_setting() {
    let both = flags("--id 2 --peer 2=x:9").over(file("id = 1\npeer = [\"1=b:1\"]\ndata = \"d\""));
    let options = both.options(Config::default()).expect("complete");
    assert_eq!((options.id.0, options.peers.len(), options.data), (2, 1, PathBuf::from("d")));
}

#[test]
fn flags_beat_the_environment_which_beats_the_file() {
    let environment =
        [("MY_BANK_ID", "1"), ("MY_BANK_PEER", "0=a:1, 1=b:1"), ("MY_BANK_LEAD", "false")];
    let in_file = file("id = 2\npeer = ['2=c:1']\nlead = true\ndeadline = '2s'");
    let all = flags("--id 0").over(variables(&environment).expect("valid")).over(in_file);
    assert_eq!(all, flags("--id 0 --peer 0=a:1 --peer 1=b:1 --lead=false --deadline 2s"));
    assert_eq!(flags("--id-from-hostname").over(file("id = 1")).id, None, "both set the id");
}

#[test]
fn every_flag_is_a_key_of_the_file_and_survives_a_merge() {
    let values = ["true", "1", "1s", "0=a:1", "sync"];
    for long in definitions::<Settings>().get_arguments().filter_map(|flag| flag.get_long()) {
        let name = format!("MY_BANK_{}", long.replace('-', "_").to_uppercase());
        let (value, given) =
            values.iter().find_map(|it| Some((it, variables(&[(&name, it)]).ok()?))).expect(long);
        assert_eq!(given, flags(&format!("--{long}={value}")));
        assert_eq!(Settings::default().over(given.clone()), given, "{long}");
        let forms = [
            format!("{long} = {value}"),
            format!("{long} = '{value}'"),
            format!("{long} = ['{value}']"),
        ];
        let in_file = forms.iter().find_map(|text| toml::from_str::<Settings>(text).ok());
        assert_eq!(in_file, (long != "config").then_some(given), "{long}");
    }
}

#[test]
fn no_variable_has_a_name_that_kubernetes_gives_to_a_service() {
    for long in definitions::<Settings>().get_arguments().filter_map(|flag| flag.get_long()) {
        assert!(long.split('-').all(|word| !["port", "host", "service"].contains(&word)), "{long}");
    }
    let injected =
        [("MY_BANK_PORT", "tcp://10.0.0.1:7400"), ("MY_BANK_ADMIN_PORT", "tcp://10.0.0.1:8400")];
    assert_eq!(variables(&injected), Ok(Settings::default()));
}

/// Settings of an application, with names that Kubernetes and Docker also use.
#[derive(Debug, Default, PartialEq, serde::Deserialize, clap::Args)]
struct Own {
    #[arg(long)]
    http_port: Option<u16>,
    #[arg(long)]
    http_service_host: Option<String>,
    #[arg(long)]
    http_service_port: Option<u16>,
    #[arg(long)]
    http_service_port_tls: Option<u16>,
    #[arg(long)]
    http_name: Option<String>,
}

impl Layer for Own {
    fn over(self, _: Self) -> Self {
        self
    }
}

fn own(lines: &[&str]) -> Own {
    let get = |name: &str| {
        let prefix = format!("{}=", name.strip_prefix("MY_BANK_HTTP_")?);
        lines
            .iter()
            .flat_map(|line| line.split(' '))
            .find_map(|it| Some(it.strip_prefix(&prefix)?.into()))
    };
    from_variables(&Program::new("my-bank"), &get).expect("valid")
}

#[test]
fn the_variables_of_a_service_are_not_settings() {
    let service = "PORT=tcp://192.0.2.1:80 PORT_80_TCP=tcp://192.0.2.1:80 PORT_443_TCP=tcp://192.0.2.1:443 \
                   SERVICE_HOST=192.0.2.1 SERVICE_PORT=80 SERVICE_PORT_TLS=443 NAME=/web/my-bank-http";
    assert_eq!(own(&[service]), Own::default());
    assert_eq!(own(&["PORT=udp://[2001:db8::1]:53"]), Own::default());
    // The variables of a container override those of a service one by one.
    assert_eq!(own(&["PORT=81", service]), Own { http_port: Some(81), ..Own::default() });
    let given = "PORT=81 SERVICE_HOST=192.0.2.2 SERVICE_PORT=82 SERVICE_PORT_TLS=83 NAME=/a/b";
    let expected = Own {
        http_port: Some(81),
        http_service_host: Some("192.0.2.2".into()),
        http_service_port: Some(82),
        http_service_port_tls: Some(83),
        http_name: Some("/a/b".into()),
    };
    assert_eq!(own(&[given, service]), expected);
    assert_eq!(own(&[given]), expected);
    assert_eq!(
        own(&["NAME="]).http_name.as_deref(),
        Some(""),
        "an application may accept empty text"
    );
}

#[test]
fn an_invalid_variable_is_named() {
    for (name, value, reason) in [
        ("MY_BANK_ID", "two", "invalid digit"),
        ("MY_BANK_PEER", "0=a:1,b", "`b` is not a peer"),
        ("MY_BANK_AUTO_REPLACE", "1", "true or false"),
        ("MY_BANK_PEER_SECRET_FILE", "", "or remove the variable"),
    ] {
        let error = variables(&[(name, value)]).expect_err(name);
        assert!(error.contains(name) && error.contains(reason), "{error}");
    }
}

#[test]
fn the_configuration_of_the_application_applies_unless_a_setting_is_given() {
    let mut config = Config::default();
    (config.replicated.lease_ms, config.client.deadline) = (50, Duration::from_secs(3));
    let options =
        flags("--id 0 --peer 0=a:1 --data d --deadline 1s").options(config).expect("complete");
    assert_eq!(
        (options.config.replicated.lease_ms, options.config.client.deadline.as_secs()),
        (50, 1)
    );
    assert_eq!(options.config.cluster, cluster_of(&options.peers));
}

#[test]
fn auto_replace_is_refused_where_it_cannot_tell_a_lost_disk_from_a_first_start() {
    let options =
        |more| flags(&format!("--id 0 --data d --auto-replace {more}")).options(Config::default());
    assert!(matches!(options("--peer 0=a:1"), Err(OptionsError::NobodyToAsk)));
    assert!(
        options("--peer 0=a:1 --peer 1=b:1").is_ok() && options("--join b:1 --listen a:1").is_ok()
    );
}

#[test]
fn peer_and_join_override_each_other_between_layers_only() {
    let (peer, join) = (("MY_BANK_PEER", "0=a:1"), ("MY_BANK_JOIN", "b:1"));
    let environment = |all: &[_]| variables(all).expect("valid");
    assert_eq!(flags("--peer 0=c:1").over(environment(&[join])), flags("--peer 0=c:1"));
    assert_eq!(flags("--join c:1").over(environment(&[peer])), flags("--join c:1"));
    assert_eq!(environment(&[peer]).over(file("join = ['b:1']")), flags("--peer 0=a:1"));
    assert_eq!(environment(&[peer, join]), flags("--peer 0=a:1 --join b:1"));
}

#[test]
fn join_in_the_file_applies_despite_the_flag_peer_as_in_released_versions() {
    let directory = vsr_test_support::Directory::default();
    let path = directory.join("settings.toml");
    std::fs::write(&path, "join = ['b:1']\npeer = ['1=b:1']").expect("writable");
    let given = |line| Settings { config: Some(path.clone()), ..flags(line) };
    let program = Program::new("my-bank");
    let (served, forced) =
        (given("--peer 0=a:1").load(&program), given("--join c:1").load_own_keys(&program));
    assert_eq!(served.expect("valid"), flags("--peer 0=a:1 --join b:1"));
    assert_eq!(forced.expect("valid"), flags("--peer 1=b:1 --join c:1"), "force probes both lists");
}

#[test]
fn a_mistyped_variable_is_unknown_and_those_of_others_are_not() {
    let own = clap::Command::new("own").arg(clap::Arg::new("greeting").long("greeting"));
    let known = [definitions::<Settings>(), own];
    let program = Program { password_variable: Some("MY_BANK_AUTH"), ..Program::new("my-bank") };
    for rest in ["NO_NEW_GROUPS", "CLIENT_SECRET", "EXPORT"] {
        assert!(is_unknown(&program, &known, &format!("MY_BANK_{rest}")), "{rest}");
    }
    for rest in ["NO_NEW_GROUP", "GREETING", "AUTH", "PORT", "ADMIN_PORT_8400_TCP", "SERVICE_HOST"]
    {
        assert!(!is_unknown(&program, &known, &format!("MY_BANK_{rest}")), "{rest}");
    }
    assert!(!is_unknown(&program, &known, "MY_BANKER"));
}

#[test]
fn commas_separate_the_items_of_a_flag_and_are_refused_in_the_file() {
    assert_eq!(flags("--peer 0=h:1,1=h:2"), flags("--peer 0=h:1 --peer 1=h:2"));
    assert_eq!(flags("--join h:1,h:2"), flags("--join h:1 --join h:2"));
    assert!(toml::from_str::<Settings>("peer = ['0=h:1,1=h:2']").is_err());
    let joining = flags("--id 0 --data d --listen a:1").over(file("join = ['h:1,h:2']"));
    assert!(matches!(joining.options(Config::default()), Err(OptionsError::Join { .. })));
}

#[test]
fn two_sources_of_the_id_are_refused_in_one_layer() {
    let options = |given| flags("--peer 0=a:1 --data d").over(given).options(Config::default());
    let environment =
        variables(&[("MY_BANK_ID", "0"), ("MY_BANK_ID_FROM_HOSTNAME", "true")]).expect("valid");
    for both in
        [flags("--id 0 --id-from-hostname"), environment, file("id = 0\nid-from-hostname = true")]
    {
        assert!(matches!(options(both), Err(OptionsError::TwoIds)));
    }
    assert!(options(flags("--id 0").over(file("id-from-hostname = true"))).is_ok());
    assert!(options(flags("--id 0 --id-from-hostname=false")).is_ok());
}

#[test]
fn an_invalid_value_in_flattened_settings_is_named_by_its_line_and_key() {
    type Flattened = upgrades::WithOwn<upgrades::ActorSettings, GatewaySettings>;
    let directory = vsr_test_support::Directory::default();

    for key in ["threads", "http-connections", "handler-timeout", "hold-version"] {
        directory.write("bank.toml", format!("# A bank.\nhttp-strict = true\n{key} = 'secret'\n"));
        let settings = Settings { config: Some(directory.join("bank.toml")), ..flags("") };

        let loaded = settings.load_with(Flattened::default(), &Program::new("my-bank"));
        let error = loaded.err().expect(key).to_string();
        assert!(error.contains("line 3,") && error.contains(&format!("`{key}`")), "{error}");
        assert!(!error.contains("secret"), "{error}");
    }
}
