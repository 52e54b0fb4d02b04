//! A fault at each frame of a short exchange.

use super::{Items, Ledger, Write, config, items, network::Fault, start};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

#[tokio::test(start_paused = true)]
async fn a_cut_before_within_or_after_any_frame_loses_nothing() {
    for fault in [Fault::Cut(0), Fault::Cut(9), Fault::Cut(usize::MAX), Fault::HalfOpen] {
        for at in 0.. {
            let (cluster, network) = start(1, config(2)).await;
            let frames = Arc::new(AtomicUsize::new(0));
            let count = frames.clone();
            network.set_rule(move |_| {
                if count.fetch_add(1, Ordering::Relaxed) == at { fault } else { Fault::None }
            });
            let client = network.connect::<Ledger>().await;
            let tickets: Vec<_> =
                (0..6).map(|item| client.try_submit(Write::Add(item)).unwrap()).collect();
            for (position, ticket) in tickets.into_iter().enumerate() {
                assert_eq!(ticket.await, Ok((position, String::new())), "{fault:?} at frame {at}");
            }
            assert_eq!(
                client.query(Items).await.unwrap(),
                [0, 1, 2, 3, 4, 5],
                "{fault:?} at frame {at}"
            );
            assert_eq!(items(&cluster).await.len(), 6);
            if frames.load(Ordering::Relaxed) <= at {
                assert!(at >= 18, "the handshake, the registration, six requests and a query");
                break;
            }
        }
    }
}
