//! A future that the threads of a pool poll. A tokio runtime cannot replace a worker that blocks, so it only provides
//! the timers and sockets.

use super::{Code, Fault, Site, pool::Pool, thread};
use crate::util::{
    panics::{self, caught},
    tasks::Boxed,
};
use parking_lot::Mutex;
use std::{
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};
use tokio::{runtime, sync::oneshot, task::JoinHandle};
use tracing::{Dispatch, dispatcher, instrument::WithSubscriber, subscriber::NoSubscriber};

/// Why a task has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Stopped {
    /// The application's code has failed.
    #[error("{1}")]
    At(Code, Fault),
    /// The task has panicked outside the application's code.
    #[error("panic: {0}")]
    Panicked(String),
    /// No thread could run the task.
    #[error("{0}")]
    NoThread(String),
}

/// The result of a task. Dropping it cancels the task.
#[expect(missing_debug_implementations, reason = "it is internal, and never printed")]
pub struct Running<T> {
    result: oneshot::Receiver<T>,
    place: Place,
}

enum Place {
    Pool(Arc<Task>),
    Runtime(JoinHandle<()>),
}

pub(super) struct Task {
    pool: Arc<Pool>,
    /// The site of each poll with its timeout, if the future is the application's.
    site: Option<(Site, Duration)>,
    runtime: runtime::Handle,
    /// The subscriber of the code that has spawned it.
    logs: Option<Dispatch>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None` during a poll, and at the end.
    future: Option<Boxed<'static, ()>>,
    /// Whether it is in the queue, or returns there after this poll.
    is_woken: bool,
    is_cancelled: bool,
    outcome: Option<Result<(), Stopped>>,
    waiter: Option<Waker>,
}

pub(super) fn spawn<T: Send + 'static>(
    pool: Option<Arc<Pool>>,
    site: Option<(Site, Duration)>,
    future: Boxed<'static, T>,
) -> Running<T> {
    let (sender, result) = oneshot::channel();
    let future: Boxed<'static, ()> = Box::pin(async move { _ = sender.send(future.await) });
    let place = match pool {
        Some(pool) => Place::Pool(Task::start(pool, site, future)),
        None => Place::Runtime(match current_subscriber() {
            Some(logs) => tokio::spawn(future.with_subscriber(logs)),
            None => tokio::spawn(future),
        }),
    };
    Running { result, place }
}

/// A task logs to the subscriber of the code that has spawned it.
fn current_subscriber() -> Option<Dispatch> {
    dispatcher::get_default(|logs| (!logs.is::<NoSubscriber>()).then(|| logs.clone()))
}

impl Task {
    fn start(
        pool: Arc<Pool>,
        site: Option<(Site, Duration)>,
        future: Boxed<'static, ()>,
    ) -> Arc<Self> {
        let state = match pool.check_room() {
            Ok(()) => State { future: Some(future), ..State::default() },
            Err(stopped) => State { outcome: Some(Err(stopped)), ..State::default() },
        };
        let task = Arc::new(Self {
            pool,
            site,
            runtime: runtime::Handle::current(),
            logs: current_subscriber(),
            state: Mutex::new(state),
        });
        task.wake_by_ref();
        task
    }

    /// Returns the runtime of an application's future.
    pub(super) fn own_runtime(&self) -> Option<&runtime::Handle> {
        self.site.map(|_| &self.runtime)
    }

    /// Polls the future once, or drops it if it is cancelled.
    pub(super) fn run(self: &Arc<Self>) {
        let _runtime = self.runtime.enter();
        let _logs = self.logs.as_ref().map(dispatcher::set_default);
        let mut state = self.state.lock();
        let mut future = state.future.take();
        let is_cancelled = state.is_cancelled;
        state.is_woken = false;
        drop(state);

        let waker = Waker::from(self.clone());
        let mut context = Context::from_waker(&waker);
        let polled = self.guarded(|| {
            let mut future = future.take()?;
            (!is_cancelled && future.as_mut().poll(&mut context).is_pending()).then_some(future)
        });
        // A refused site leaves its future here.
        _ = caught(|| drop(future));
        thread::end_poll(matches!(polled, Ok(None)) && !is_cancelled);

        match polled {
            Ok(Some(future)) => self.suspend(future),
            ended => self.end(ended.map(drop)),
        }
    }

    fn guarded<T>(&self, poll: impl FnOnce() -> T) -> Result<T, Stopped> {
        let Some((site, timeout)) = self.site else {
            return caught(poll).map_err(Stopped::Panicked);
        };
        thread::run_within(site, Some(timeout), poll).map_err(|fault| match fault {
            Fault::Panicked(text) => Stopped::Panicked(text),
            fault => Stopped::At(site.class.code, fault),
        })
    }

    fn suspend(self: &Arc<Self>, future: Boxed<'static, ()>) {
        let mut state = self.state.lock();
        state.future = Some(future);
        if state.is_woken {
            drop(state);
            self.pool.schedule(self.clone());
        }
    }

    /// Fails a task that is queued or blocks. It does not continue past its next await.
    pub(super) fn stop(&self, stopped: Stopped) {
        self.end(Err(stopped));
    }

    fn end(&self, outcome: Result<(), Stopped>) {
        let mut state = self.state.lock();
        state.is_cancelled = true;
        state.outcome.get_or_insert(outcome);
        let waiter = state.waiter.take();
        drop(state);

        if let Some(waiter) = waiter {
            waiter.wake();
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let mut state = self.state.lock();
        if !mem::replace(&mut state.is_woken, true) && state.future.is_some() {
            drop(state);
            self.pool.schedule(self.clone());
        }
    }
}

impl Place {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Stopped>> {
        match self {
            Self::Pool(task) => {
                let mut state = task.state.lock();
                state.waiter = Some(context.waker().clone());
                state.outcome.clone().map_or(Poll::Pending, Poll::Ready)
            }
            Self::Runtime(task) => {
                Pin::new(task).poll(context).map_err(|error| match error.try_into_panic() {
                    Ok(panic) => Stopped::Panicked(panics::message(panic)),
                    Err(_) => Stopped::NoThread("the runtime was shut down".into()),
                })
            }
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        match self {
            // The application's destructors run on the pool too.
            Self::Pool(task) => {
                task.state.lock().is_cancelled = true;
                task.wake_by_ref();
            }
            Self::Runtime(task) => task.abort(),
        }
    }
}

impl<T> Future for Running<T> {
    type Output = Result<T, Stopped>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let ended = self.place.poll(context);
        ended.map_ok(|()| self.result.try_recv().expect("a task sends its result before it ends"))
    }
}
