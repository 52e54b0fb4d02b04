//! Brings the events of one actor type into a database, each exactly once.
//!
//! Apply each [batch](FeedBatch) in one transaction that also moves the stored cursor:
//!
//! ```no_run,standalone_crate
//! use vsr_actor::actors::{doc_example::Account, feed::*, prelude::*};
//!
//! # async fn load_cursor() -> String { String::new() }
//! # async fn apply(_: FeedBatch<Account>) -> bool { true }
//! async fn run(system: ActorSystem) -> Result<(), Box<dyn std::error::Error>> {
//!     loop {
//!         let mut feed = system.feed::<Account>(load_cursor().await.parse()?);
//!         // `apply` starts with `UPDATE cursor SET at = $to WHERE at = $from`. If that matches no row, another
//!         // feeder was faster, so it rolls back and returns false.
//!         while apply(feed.next().await?).await {}
//!     }
//! }
//! ```

use super::{
    client::{
        ActorSystem,
        connection::{Commits, READ_INTERVAL, is_temporary},
        watch::feed::read_events,
    },
    model::{ActorError, Position, Publish, bugs::Bug, command::Command, limits::PAGE_MAX},
    reads::Page,
    state::{
        events::{Batch, Event, Filter},
        keys,
    },
    wire::{
        range::{Cursor, InvalidCursor},
        read::Read,
    },
};
use std::{
    fmt,
    str::FromStr,
    time::{Duration, SystemTime},
};
use tokio::time::Instant;

/// How often a feed without events moves its cursor, or tries to reach the group again.
const INTERVAL: Duration = Duration::from_secs(1);

/// How far a database has followed a feed. Store its text form, which has only digits, letters, `-` and `.`.
///
/// The default, whose text is empty, starts with the first event, or with a copy if there were actors before that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedCursor {
    position: Position,
    /// During a copy, its last actor. The database has all actors up to that one as of `position`.
    copied: Option<Cursor>,
    /// Whether it is from before the type's first event. Until then, actors may change without a trace in the feed.
    is_early: bool,
}

/// Ends the text of an early cursor.
const EARLY: &str = "-early";

/// What a group has recorded about the events of one type.
#[derive(Clone, Copy)]
struct Beginning {
    /// Whether the group will record the first event, which has not come yet.
    is_ahead: bool,
    /// Whether the type may have had actors before that event.
    has_earlier_actors: bool,
}

/// One transaction of a feed. It may have no items, and then only keeps the cursor from becoming too old.
///
/// It never ends between the events of one handler, or of one [`Transaction`](super::Transaction) of actors. During
/// a copy, it has only the events of the actors that were already copied.
#[non_exhaustive]
pub struct FeedBatch<A: Publish> {
    /// The cursor that the database must have before.
    pub from: FeedCursor,
    /// The cursor that it has afterwards.
    pub to: FeedCursor,
    /// The items, in order.
    pub items: Vec<FeedItem<A, A::Event>>,
}

/// One change for the database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FeedItem<A, E> {
    /// An actor has published an event.
    #[non_exhaustive]
    Event {
        /// The actor's key.
        key: String,
        /// The event.
        event: E,
        /// It is unique, also across restores.
        position: Position,
        /// See [`Watch::time`](super::Watch::time).
        time: Option<SystemTime>,
    },
    /// Events are missing, because they have expired, the group was restored, or the actors are older than their events. A
    /// copy of all actors follows, so delete all rows, or mark them as stale.
    ///
    /// Keep the rows of workflows, and replace them by key: the copy lacks those that have expired.
    Reset,
    /// The state of an actor, which replaces its rows. Exactly the events that it does not contain will follow.
    #[non_exhaustive]
    Actor {
        /// The actor's key.
        key: String,
        /// Its state.
        state: A,
    },
    /// The copy is complete. Delete the rows that are still stale.
    Copied,
    /// An actor was deleted. A later message may create it again. Workflows have no such item.
    #[non_exhaustive]
    Deleted {
        /// The actor's key.
        key: String,
        /// It is unique, also across restores.
        position: Position,
        /// See [`Watch::time`](super::Watch::time).
        time: Option<SystemTime>,
    },
}

/// The batches that keep a database up to date with the actors of one type.
///
/// If the feeder crashes, its rows and its cursor roll back together, and it continues from the
/// stored cursor.
///
/// # Copies
///
/// A feed sends [`Reset`](FeedItem::Reset) and a copy of all actors in these cases:
///
/// - The events after its cursor have [expired](crate::actors::DiskLimits::event_retention), as
///   when the feeder was down for more than a week.
/// - A restore has lost its position.
/// - The feed is new, and the type had actors before its first event.
///   [`without_earlier_actors`](Self::without_earlier_actors) leaves that copy out.
///
/// A copy survives crashes too. Events continue during it, but only for actors that were already
/// copied, and only those that their copied states lack.
///
/// Start a type's first feeder after the deploy that makes the type publish. A feed that has
/// started earlier makes another copy at the first event, because the actors may have changed
/// meanwhile.
pub struct EventFeed<A> {
    system: ActorSystem,
    commits: Commits,
    /// The end of the last batch, and when that was returned.
    cursor: FeedCursor,
    returned_at: Instant,
    /// There is no event of this type between the cursor and this position.
    scanned: Position,
    /// The next actors of a copy. They wait until the earlier ones have reached the same position.
    page: Option<Page<(String, A)>>,
    /// `None` before the first read.
    beginning: Option<Beginning>,
    wants_earlier_actors: bool,
}

type Items<A> = Vec<FeedItem<A, <A as Publish>::Event>>;

impl ActorSystem {
    /// Returns the [feed](crate::actors::feed) of one actor type, from a stored cursor on.
    #[must_use]
    pub fn feed<A: Publish>(&self, cursor: FeedCursor) -> EventFeed<A> {
        let commits = Commits::new(self.connection.clone());
        let scanned = cursor.position;
        EventFeed {
            system: self.clone(),
            commits,
            cursor,
            returned_at: Instant::now(),
            scanned,
            page: None,
            beginning: None,
            wants_earlier_actors: true,
        }
    }
}

impl<A: Publish> EventFeed<A> {
    /// Lets the empty cursor start with the first event, even if there were actors before it. That suits a table of
    /// events rather than of states.
    #[must_use]
    pub fn without_earlier_actors(self) -> Self {
        Self { wants_earlier_actors: false, ..self }
    }

    /// Waits for the next batch. While the group cannot be reached, it logs warnings and keeps trying. This method is
    /// cancel safe.
    ///
    /// # Errors
    /// An error that waiting does not end, such as an event that is [`Unreadable`](ActorError::Unreadable) for this
    /// binary. The feed stays where it is, and skips nothing.
    ///
    /// - A feeder that cannot decode an event cannot continue. So upgrade feeders before the
    ///   servers publish a new kind of event.
    /// - A restored group refuses the clients of the original group with
    ///   [`RequestError::Refused`](crate::RequestError::Refused). Connect again, and continue from
    ///   the stored cursor.
    pub async fn next(&mut self) -> Result<FeedBatch<A>, ActorError> {
        loop {
            match self.step().await {
                Ok(Some((items, mut to))) => {
                    to.is_early = self.wants_earlier_actors
                        && self.beginning.is_some_and(|beginning| beginning.is_ahead);
                    self.returned_at = Instant::now();
                    self.scanned = to.position;
                    let from = std::mem::replace(&mut self.cursor, to.clone());
                    return Ok(FeedBatch { from, to, items });
                }
                Ok(None) => {}
                Err(error) if is_temporary(&error) => {
                    tracing::warn!(target: "vsr::actors", %error, "a feed cannot reach the group, and keeps trying");
                    self.system.connection.timers().sleep(INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads once. Returns the items of the next batch and its end, if there is a batch yet.
    async fn step(&mut self) -> Result<Option<(Items<A>, FeedCursor)>, ActorError> {
        if self.beginning.is_none() {
            self.follow().await?;
        }

        let copied = self.cursor.copied.clone();
        if copied.is_some() && self.page.is_none() {
            self.page = Some(page_after(&self.system, copied.clone()).await?);
        }

        let batch = read_whole_results(&self.system, A::NAME, self.scanned).await?;
        let has_events = batch
            .as_ref()
            .is_some_and(|batch| batch.events.iter().any(|(_, event)| !event.is_deletion()));
        if has_events && self.beginning.is_some_and(|beginning| beginning.is_ahead) {
            self.follow().await?;
        }
        let batch = batch.filter(|_| !self.needs_copy());
        let Some(Batch { events, through, head, .. }) = batch else {
            return self.start_copy().await.map(Some);
        };

        // After a restore, the page may be from a history that this one does not continue.
        if self.page.take_if(|page| page.position.era != head.era).is_some() {
            return Ok(None);
        }

        // Events stop at a waiting page, so that all copied actors are as of one position.
        let position = self.page.as_ref().map_or(through, |page| page.position.min(through));
        let items = event_items::<A>(&self.system, &events, position, copied.as_ref())?;
        if let Some(page) = self.page.take_if(|page| page.position == position) {
            return Ok(Some(with_page(items, page)));
        }

        let is_progress_due =
            position != self.cursor.position && self.returned_at.elapsed() >= INTERVAL;
        if !items.is_empty() || is_progress_due {
            return Ok(Some((items, FeedCursor { copied, ..position.into() })));
        }

        self.scanned = position;
        if through == head {
            let timers = self.system.connection.timers();
            timers.sleep(READ_INTERVAL).await;
            timers.timeout(INTERVAL, self.commits.next()).await;
        }
        Ok(None)
    }

    async fn follow(&mut self) -> Result<(), ActorError> {
        if !A::IS_WORKFLOW {
            self.beginning = Some(follow(&self.system, A::NAME).await?);
        }
        Ok(())
    }

    /// Whether the actors may have changes that neither the database nor the events have.
    fn needs_copy(&self) -> bool {
        let Some(beginning) = self.beginning else { return false };
        let has_gap =
            self.cursor == FeedCursor::default() || self.cursor.is_early && !beginning.is_ahead;
        has_gap && self.wants_earlier_actors && beginning.has_earlier_actors
    }

    /// Returns a reset with the first page of actors.
    async fn start_copy(&mut self) -> Result<(Items<A>, FeedCursor), ActorError> {
        // A restore may have gone back to before the type was followed.
        self.follow().await?;

        self.page = None;
        let first = page_after(&self.system, None).await?;
        crate::telemetry::count_watch_reset();
        Ok(with_page(vec![FeedItem::Reset], first))
    }
}

/// Reads the next events and deletions of a type, and ends between two results, so that no transaction is cut in two.
/// A single read cannot, because one result may have more events than fit into a reply.
async fn read_whole_results(
    system: &ActorSystem,
    type_name: &str,
    mut after: Position,
) -> Result<Option<Batch>, ActorError> {
    let mut events = Vec::new();
    loop {
        let read = Read::Events { after: Some(after), filter: Filter::Type(type_name.into()) };
        let Some(batch) = read_events(&*system.connection, read).await? else { return Ok(None) };
        let mut batch = batch.with_deletions();
        events.append(&mut batch.events);

        // The result in which the read has stopped may have more events.
        let complete = events.partition_point(|(position, _)| position.op < batch.through.op);
        let may_be_cut = batch.through != batch.head && complete < events.len();
        if may_be_cut && !Bug::SplitFeedBatch.is_planted() {
            let Some((last, _)) = events[..complete].last() else {
                after = batch.through;
                continue;
            };
            batch.through = *last;
            events.truncate(complete);
        }

        batch.events = events;
        return Ok(Some(batch));
    }
}

async fn page_after<A: Publish>(
    system: &ActorSystem,
    cursor: Option<Cursor>,
) -> Result<Page<(String, A)>, ActorError> {
    system.find_all::<A>().limit(PAGE_MAX).after(cursor).states().await
}

/// Decodes the events through a position. During a copy, it skips those of the actors behind
/// `copied`, because their states will contain them.
fn event_items<A: Publish>(
    system: &ActorSystem,
    events: &[(Position, Event)],
    through: Position,
    copied: Option<&Cursor>,
) -> Result<Items<A>, ActorError> {
    let order = |key: &str| keys::of_actor(A::NAME, key);
    let last_copied = copied.map(|cursor| order(&String::from_utf8_lossy(&cursor.0)));
    let is_copied = |key: &str| last_copied.as_ref().is_none_or(|last| order(key) <= *last);

    let mut items = Vec::new();
    for (position, event) in events {
        let position = *position;
        if position > through || !is_copied(event.actor.key()) {
            continue;
        }

        let key = event.actor.key().into();
        let time = event.system_time();
        items.push(if event.is_deletion() {
            FeedItem::Deleted { key, position, time }
        } else {
            let event = system.connection.decode::<A, _>(&event.bytes)?;
            FeedItem::Event { key, event, position, time }
        });
    }
    Ok(items)
}

/// Makes a type record its deletions.
async fn follow(system: &ActorSystem, type_name: &str) -> Result<Beginning, ActorError> {
    let mut stats = system.stats().await?;
    let is_new_group = stats.position == Position::START;
    if is_new_group {
        // A group shows its format only once it has committed something in it.
        _ = system.execute(Command::Claim).await;
        stats = system.stats().await?;
    }

    if stats.format().records_deletions() && !stats.followed_types.contains_key(type_name) {
        match system.execute(Command::Follow(type_name.into())).await {
            Err(error) if is_temporary(&error) => return Err(error),
            // If this client may only read, the first event does the same.
            _ => stats = system.stats().await?,
        }
    }

    let at_first_event = stats.followed_types.get(type_name).copied();
    if at_first_event.is_none() {
        tracing::warn!(target: "vsr::actors", type_name, "this feed gets no deletions before the group has format 6 and the type has published");
    }
    let has_actors = stats.actors.get(type_name).is_some_and(|count| *count > 0);
    Ok(Beginning {
        is_ahead: stats.format().records_deletions() && at_first_event.flatten().is_none(),
        has_earlier_actors: at_first_event.flatten().unwrap_or(has_actors),
    })
}

fn with_page<A: Publish>(mut items: Items<A>, page: Page<(String, A)>) -> (Items<A>, FeedCursor) {
    items.extend(page.rows.into_iter().map(|(key, state)| FeedItem::Actor { key, state }));
    if page.next.is_none() {
        items.push(FeedItem::Copied);
    }
    (items, FeedCursor { copied: page.next, ..page.position.into() })
}

/// Starts a feed without the events up to this position.
///
/// Such a feed gets no deletions from before the type's first event or first feed.
impl From<Position> for FeedCursor {
    fn from(position: Position) -> Self {
        Self { position, ..Self::default() }
    }
}

impl fmt::Display for FeedCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let early = if self.is_early { EARLY } else { "" };
        match (self.position, &self.copied) {
            (Position::START, None) => Ok(()),
            (position, None) => write!(f, "{position}{early}"),
            (position, Some(copied)) => write!(f, "{position}.{copied}{early}"),
        }
    }
}

impl FromStr for FeedCursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        let place = text.strip_suffix(EARLY).unwrap_or(text);
        let (position, copied) =
            place.split_once('.').map_or((place, None), |(at, rest)| (at, Some(rest)));
        let cursor = Self {
            position: position.parse().unwrap_or_default(),
            copied: copied.map(str::parse).transpose()?,
            is_early: text.ends_with(EARLY),
        };
        // Databases compare the text, so another spelling would never match.
        if cursor.to_string() == text { Ok(cursor) } else { Err(InvalidCursor) }
    }
}

impl<A: Publish> fmt::Debug for FeedBatch<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FeedBatch({} items to {})", self.items.len(), self.to)
    }
}

impl<A> fmt::Debug for EventFeed<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EventFeed").field(&self.cursor).finish()
    }
}
