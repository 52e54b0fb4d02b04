//! Load through an async client library: one task per client, all on one thread.

use super::{Figures, Keys, Load, Recorder};
use std::{cell::RefCell, rc::Rc, time::Instant};
use tokio::task::JoinSet;

/// Runs the clients until the load is over, inside `on_one_thread`. A failed request fails the run.
pub(crate) async fn run<C, F>(
    clients: Vec<C>,
    load: Load,
    ask: impl Fn(C, u64) -> F + Clone + 'static,
) -> Result<Figures, String>
where
    C: 'static,
    F: Future<Output = Result<C, String>> + 'static,
{
    let recorder = Rc::new(RefCell::new(Recorder::new(&load, Instant::now())?));
    let mut tasks = JoinSet::new();
    for (number, mut client) in clients.into_iter().enumerate() {
        let (recorder, ask) = (recorder.clone(), ask.clone());
        tasks.spawn_local(async move {
            let mut keys = Keys::new(number);
            loop {
                let asked = Instant::now();
                client = ask(client, keys.next()).await?;
                if !recorder.borrow_mut().answered(asked, Instant::now()) {
                    return Ok::<(), String>(());
                }
            }
        });
    }
    tasks.join_all().await.into_iter().try_for_each(|ended| ended)?;
    Ok(recorder.borrow().figures())
}
