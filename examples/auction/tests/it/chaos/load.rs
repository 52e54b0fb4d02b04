//! The users of the site: a seller, bidders and watchers. They use only the HTTP API.

use super::Random;
use crate::http::{Events, Frame, HOSTILE, post};
use serde_json::{Value, json};
use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    thread::sleep,
    time::{Duration, Instant},
};
use vsr_test_support::PATIENCE;

pub(super) const BIDDERS: u64 = 6;

/// The id of the auction that opens after all others have closed. Watchers stop when it closes.
pub(super) const LAST: &str = "last";

pub(super) fn wallet(index: u64) -> String {
    format!("{index}{HOSTILE}")
}

/// What the users share.
#[derive(Default)]
pub(super) struct Load {
    pub(super) fronts: [u16; 2],
    /// Makes users retry with a new key, and watchers reconnect without `Last-Event-ID`. The checker must
    /// detect both mistakes.
    pub(super) is_careless: bool,
    /// The path and the body of each request that succeeded.
    pub(super) acknowledged: Mutex<Vec<(&'static str, Value)>>,
    /// The id and a plausible next price of each auction.
    pub(super) auctions: Mutex<Vec<(String, u64)>>,
    /// Requests that reached a front end and got no answer, or status 503.
    pub(super) interrupted: AtomicU64,
    pub(super) may_give: AtomicBool,
    pub(super) is_over: AtomicBool,
    /// Stops all users, because the test has ended or failed.
    pub(super) is_aborted: AtomicBool,
}

/// What one watcher received.
#[derive(Clone, Default)]
pub(super) struct Watched {
    pub(super) events: Vec<Frame>,
    pub(super) resets: u64,
    pub(super) connections: u64,
}

impl Load {
    pub(super) fn count(&self, path: &str) -> usize {
        self.acknowledged.lock().expect("no panic").iter().filter(|(it, _)| *it == path).count()
    }

    fn is_running(&self) -> bool {
        !self.is_over.load(SeqCst) && !self.is_aborted.load(SeqCst)
    }

    /// Repeats a request at alternating front ends until it has an answer. Returns whether it succeeded.
    pub(super) fn request(
        &self,
        random: &mut Random,
        path: &'static str,
        key: &str,
        body: Value,
    ) -> bool {
        let (began, first) = (Instant::now(), random.below(2));
        // Kills rarely hit the moment between a commit and its answer, so some answers are dropped as well.
        let mut drops_answer = random.below(20) == 0;
        for attempt in (first..).take_while(|_| !self.is_aborted.load(SeqCst)) {
            let is_fresh = self.is_careless && path != "auctions";
            let key = if is_fresh { format!("{key}-{attempt}") } else { key.to_owned() };
            let answer = post(self.fronts[attempt as usize % 2], path, &key, &body);
            assert!(began.elapsed() < PATIENCE, "{path} {body}: {answer:?}");
            match answer {
                Ok((201 | 202 | 409, _)) if drops_answer => drops_answer = false,
                Ok((201 | 202, _)) => {
                    self.acknowledged.lock().expect("no panic").push((path, body));
                    return true;
                }
                Ok((409, _)) => break,
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => sleep(PAUSE),
                Ok((503, _)) | Err(_) => _ = self.interrupted.fetch_add(1, SeqCst),
                Ok(answer) => panic!("{path} {body}: {answer:?}"),
            }
        }
        false
    }

    pub(super) fn open(&self, random: &mut Random, id: &str, seconds: u64) {
        let (title, seller) = (format!("{id}{HOSTILE}"), wallet(random.below(BIDDERS)));
        let body = json!({ "id": id, "title": title, "seller": seller, "seconds": seconds });
        if self.request(random, "auctions", id, body) {
            self.auctions.lock().expect("no panic").push((id.to_owned(), 10));
        }
    }

    pub(super) fn sell(&self, mut random: Random) {
        for number in (0..).take_while(|_| self.is_running()) {
            let seconds = 1 + random.below(3);
            self.open(&mut random, &format!("lot {number}/?#"), seconds);
            sleep(Duration::from_millis(250));
        }
    }

    pub(super) fn bid(&self, mut random: Random, index: u64) {
        let me = wallet(index);
        for number in (0..).take_while(|_| self.is_running()) {
            let (path, body) = match random.below(20) {
                0 => {
                    // The mock declines the large amount.
                    let cents =
                        if random.below(8) == 0 { 200_000 } else { 200 + random.below(800) };
                    ("top-ups", json!({ "wallet": me, "cents": cents }))
                }
                1 | 2 if self.may_give.load(SeqCst) => {
                    let to = wallet(random.below(BIDDERS));
                    ("gifts", json!({ "wallet": me, "to": to, "cents": 1 + random.below(50) }))
                }
                _ => {
                    // The older auctions have closed, and some amounts are too low.
                    let mut auctions = self.auctions.lock().expect("no panic");
                    let latest = if random.below(5) == 0 { 16 } else { 3 };
                    let back = random.below(latest.min(auctions.len() as u64)) as usize;
                    let (id, price) =
                        auctions.iter_mut().nth_back(back).expect("one was opened first");
                    *price += 3;
                    (
                        "bids",
                        json!({ "auction": id, "wallet": me, "cents": *price - random.below(6) }),
                    )
                }
            };
            self.request(&mut random, path, &number.to_string(), body);
            sleep(PAUSE);
        }
    }

    /// Follows all auctions from `start` until the last one closes, and changes front ends when cut off.
    pub(super) fn watch(&self, first: usize, start: &str, resumes: bool) -> Watched {
        let (mut watched, mut last) = (Watched::default(), start.to_owned());
        let is_end = |auction: &Value| auction["id"] == LAST && auction["is_open"] == false;
        for attempt in (first..).take_while(|_| !self.is_aborted.load(SeqCst)) {
            let last_id = (resumes || watched.connections == 0).then_some(last.as_str());
            if let Ok(mut events) = Events::open(self.fronts[attempt % 2], "", last_id) {
                watched.connections += 1;
                while let (Ok(frame), false) = (events.next(), self.is_aborted.load(SeqCst)) {
                    last = frame.id.clone().unwrap_or(last);
                    let has_ended = is_end(&frame.data["auction"])
                        || frame.data.as_array().is_some_and(|all| all.iter().any(is_end));
                    match frame.name.as_str() {
                        "auction" => watched.events.push(frame),
                        "reset" => watched.resets += 1,
                        _ => {}
                    }
                    if has_ended {
                        return watched;
                    }
                }
            }
            // A browser waits too, so there are events to catch up with.
            sleep(Duration::from_millis(200));
        }
        watched
    }
}

/// The time between two requests of one user, which leaves processor time for other tests.
const PAUSE: Duration = Duration::from_millis(15);
