//! Values that are nested too deeply are refused before anything depends on them.

use vsr_replica::{Config, Outcome, Payload, observe::Event, prelude::*};

const fn limit(named: bool) -> usize {
    if named { 1000 } else { 4000 }
}

/// Each link is one level. A variant with fields costs MessagePack and the stack the most.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
enum Chain {
    #[default]
    End,
    Link {
        name: String,
        numbers: Vec<u64>,
        rest: Box<Chain>,
    },
}

fn link(rest: Chain) -> Chain {
    Chain::Link { name: String::new(), numbers: Vec::new(), rest: Box::new(rest) }
}

fn chain(levels: usize) -> Chain {
    (0..levels).fold(Chain::End, |rest, _| link(rest))
}

/// Grows by one level with each operation.
#[derive(Default, Serialize, Deserialize)]
struct History<const NAMED: bool> {
    chain: Chain,
    count: usize,
}

impl<const NAMED: bool> StateMachine for History<NAMED> {
    type Operation = Chain;
    type Reply = usize;
    const NAMED_SINCE: Option<u32> = if NAMED { Some(0) } else { None };

    fn handle_commit(&mut self, _: &Commit, _: Chain) -> usize {
        self.chain = link(std::mem::take(&mut self.chain));
        self.count += 1;
        self.count
    }
}

async fn operation_is_limited<const NAMED: bool>() {
    let cluster = Cluster::in_process(3, History::<NAMED>::default).await.expect("it starts");
    let client = cluster.client();
    assert_eq!(client.request(chain(limit(NAMED))).await, Ok(1));
    for levels in [limit(NAMED) + 1, 5000] {
        let error = client.request(chain(levels)).await.expect_err("it is too deep");
        assert_eq!(error.outcome(), Outcome::NotExecuted);
        assert!(
            error.to_string().contains(&format!("more than {} levels", limit(NAMED))),
            "{error}"
        );
    }
    assert_eq!(client.request(Chain::End).await, Ok(2));
    cluster.shutdown().await.expect("no replica was poisoned");
}

#[tokio::test(start_paused = true)]
async fn an_operation_past_the_limit_is_refused() {
    operation_is_limited::<false>().await;
    operation_is_limited::<true>().await;
}

async fn state_is_limited<const NAMED: bool>() {
    let mut config = Config::default();
    (config.limits.snapshot_interval_ops, config.limits.log_keep_ops) =
        (limit(NAMED) as u64 / 4, 0);
    let (failed, mut failures) = tokio::sync::mpsc::unbounded_channel();
    let observer = move |record: &Record<'_>| {
        if let Event::SnapshotFailed { reason, .. } = record.event {
            let _ = failed.send(reason.to_string());
        }
    };
    let builder = Cluster::builder(1, History::<NAMED>::default).config(config).observer(observer);
    let cluster = builder.start().await.expect("it starts");
    let client = cluster.client();
    let last = limit(NAMED) * 13 / 10;
    for count in 1..=last {
        assert_eq!(client.request(Chain::End).await, Ok(count));
    }
    let id = cluster.ids()[0];
    cluster.crash(id).await.expect("it runs");
    cluster.restart(id).await.expect("it starts");
    assert_eq!(client.request(Chain::End).await, Ok(last + 1), "the log was kept");
    let reason = tokio::time::timeout(std::time::Duration::from_secs(60), failures.recv()).await;
    let reason = reason.ok().flatten().expect("the replica reports why");
    assert!(reason.contains(&format!("more than {} levels", limit(NAMED))), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_state_past_the_limit_does_not_replace_the_log() {
    state_is_limited::<false>().await;
    state_is_limited::<true>().await;
}

#[test]
fn the_decoder_reads_deeper_values_of_earlier_releases_up_to_its_own_limit() {
    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Maybe(Option<Box<Maybe>>);
    let decode = |levels| Maybe::decode([vec![1; levels], vec![0]].concat().into()).map(drop);
    let (deep, endless) = (decode(8192), decode(1_000_000));
    assert_eq!(deep, Ok(()));
    assert!(endless.expect_err("it is too deep").why.contains("more than 8192 levels"));
}

#[test]
fn crafted_named_bytes_do_not_overflow_the_stack() {
    #[derive(Serialize, Deserialize)]
    enum Negated {
        A(Box<Negated>),
        B,
    }
    let mut bytes = Vec::new();
    Negated::B.encode_named(&mut bytes).expect("it is shallow");
    let end = bytes.split_off(4);
    let bytes = [bytes, b"\x81\xa1A".repeat(1_000_000), end].concat();
    let error =
        Negated::decode_named(&bytes.clone().into(), 0..bytes.len()).err().expect("it is too deep");
    assert!(error.why.contains("more than 8192 levels"), "{error}");
}

#[test]
fn values_that_serde_buffers_may_reach_the_limit_too() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        End,
        Link { rest: Box<Tagged> },
    }
    let deep = (1..limit(true)).fold(Tagged::End, |rest, _| Tagged::Link { rest: Box::new(rest) });
    let mut bytes = Vec::new();
    deep.encode_named(&mut bytes).expect("it is within the limit");
    assert!(Tagged::decode_named(&bytes.clone().into(), 0..bytes.len()).is_ok());
}
