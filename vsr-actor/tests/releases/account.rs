//! An actor that passes a release's `Terms` through each place where a value is stored.

use crate::SECOND;
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, marker::PhantomData, ops::RangeInclusive};
use vsr_actor::actors::prelude::*;

/// The terms that have arrived under each number, or the failure of the ask that carried them.
pub(crate) type Entries<T> = BTreeMap<u64, Result<T, String>>;

pub(crate) trait Stored: Default + Serialize + DeserializeOwned + Send + 'static {}

impl<T: Default + Serialize + DeserializeOwned + Send + 'static> Stored for T {}

/// The state of an account in one release.
pub(crate) trait Release: Stored {
    type Terms: Stored;

    fn upgrade(&mut self, _: RangeInclusive<u32>) {}
    fn deposit(&mut self, euros: u64, active: u32);
    fn set(&mut self, terms: Self::Terms);
    fn entries(&mut self) -> &mut Entries<Self::Terms>;
}

/// How terms travel to their entry.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Route {
    Call,
    Queue,
    Timer {
        seconds: u32,
    },
    /// In the question of an ask, and back in its reply.
    Reply,
    /// In the `then` of an ask.
    Then,
    Effect,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message<T> {
    Deposit(u64),
    /// Copies the terms that are set to the account's top-level fields.
    Set(T),
    /// Stores terms as a numbered entry, where their fields are nested.
    Enter(u64, Route, T),
    EnterReply(u64),
    Cancel(Position),
}

#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Account<R>(pub(crate) R);

impl<R: Release> Actor for Account<R> {
    const NAME: &str = "account";
    type Message = Message<R::Terms>;
    type Reply = ();

    fn upgrade(&mut self, versions: RangeInclusive<u32>) {
        self.0.upgrade(versions);
    }

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Self::Message) {
        match message {
            Message::Deposit(euros) => self.0.deposit(euros, cx.version()),
            Message::Set(terms) => self.0.set(terms),
            Message::Enter(number, route, terms) => self.route(cx, number, route, terms),
            Message::EnterReply(number) => {
                let reply = cx.reply::<Echo<R>>().expect("the message follows an ask");
                self.enter(number, reply.map_err(|failure| failure.to_string()));
            }
            Message::Cancel(effect) => cx.cancel_effect(effect),
        }
    }
}

impl<R: Release> Account<R> {
    fn route(&mut self, cx: &mut ActorContext<Self>, number: u64, route: Route, terms: R::Terms) {
        let key = cx.key();
        let arrival = |terms| Message::Enter(number, Route::Call, terms);

        match route {
            Route::Call => self.enter(number, Ok(terms)),
            Route::Queue => cx.send::<Self>(key, arrival(terms)),
            Route::Timer { seconds } => {
                cx.set_timer(number.to_string(), seconds * SECOND, arrival(terms))
            }
            Route::Reply => cx.ask::<Echo<R>>(key, terms, Message::EnterReply(number)),
            Route::Then => cx.ask::<Echo<R>>(key, R::Terms::default(), arrival(terms)),
            Route::Effect => cx.effect(Parcel::<R> { number, terms }),
        }
    }

    fn enter(&mut self, number: u64, entry: Result<R::Terms, String>) {
        let duplicate = |earlier: &mut _| *earlier = Err("the entry has arrived twice".to_owned());
        self.0.entries().entry(number).and_modify(duplicate).or_insert(entry);
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Echo<R>(PhantomData<R>);

impl<R: Release> Actor for Echo<R> {
    const NAME: &str = "echo";
    type Message = R::Terms;
    type Reply = R::Terms;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, terms: R::Terms) -> R::Terms {
        terms
    }
}

/// Returns its terms to the account, even if it is given up.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Parcel<R: Release> {
    number: u64,
    terms: R::Terms,
}

impl<R: Release> Effect for Parcel<R> {
    const NAME: &str = "parcel";
    type Actor = Account<R>;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<Message<R::Terms>> {
        Some(Message::Enter(self.number, Route::Call, self.terms))
    }
}

pub(crate) fn parcel_service<R: Release>() -> Effects {
    Effects::new().on(|_: Parcel<R>, _| async { Ok(()) })
}
