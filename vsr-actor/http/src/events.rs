//! Server-sent events. The id of an event is its position, so a client can resume at any gateway.

use crate::{
    Gateway, Problem,
    parameters::{ACCESS_TOKEN, KEY, Kind, Parameter},
    request::Call,
    response::Answer,
    route::Route,
    shutdown,
};
use axum::{
    http::StatusCode,
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures_util::{Stream, StreamExt, stream};
use schemars::JsonSchema;
use serde::Serialize;
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    time::{Duration, SystemTime},
};
use tokio::time::{Instant, timeout_at};
use vsr_actor::actors::{ActorError, Position, Publish, Watch, Watched};

/// How often the caller of a stream is authorized again.
const RECHECK: Duration = Duration::from_secs(60);
const RECONNECT: Duration = Duration::from_secs(1);

const AFTER: Parameter = Parameter {
    name: "after",
    kind: Kind::Text,
    description: "The position of a state, a page or an event. By default the stream starts now.",
};
const LAST_ID: Parameter = Parameter {
    name: "Last-Event-ID",
    kind: Kind::Header,
    description: "Resumes a stream, and overrides `after`.",
};

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{E}Event")]
struct Data<E> {
    key: String,
    event: E,
    /// When it was committed, in RFC 3339.
    time: Option<String>,
}

impl Gateway {
    /// Adds two streams of server-sent events: `GET /TYPE/events` for one actor, and
    /// `/TYPE/all-events`, which takes no actor key and reveals the events of all.
    ///
    /// Each event's data is `{key, event, time}`. The deletion of an actor is not an event. A
    /// stream also has these named events:
    ///
    /// | Name | Meaning |
    /// |---|---|
    /// | `start` | No event from now on will be missed. |
    /// | `reset` | Events were missed, or one could not be read. Read the state again. |
    /// | `problem` | The stream ends, because of an outage or a revoked token. |
    ///
    /// # Start and resume
    ///
    /// `?after=POSITION` starts a stream after the position of a read. Without `after`, the stream
    /// starts now, and confirms that with the event `start`.
    ///
    /// After a disconnect, a browser resumes by itself, at any replica. Other clients send the last
    /// id in the header `Last-Event-ID`, which overrides `after`. A browser gives up after an error
    /// status, such as a proxy's 502. Then open a new stream, with the last id as `after`.
    ///
    /// # Tokens
    ///
    /// A browser's `EventSource` cannot send headers, so streams, and only streams, accept
    /// `?access_token=`. Proxies log URLs, so use a token that can do nothing else.
    pub fn events<A: Publish<Event: JsonSchema>>(self) -> Self {
        self.with_all(streams::<A, _>(|_, event| event))
    }
}

pub(crate) fn streams<A: Publish, E: Serialize + JsonSchema + 'static>(
    show: fn(&Call, A::Event) -> E,
) -> [Route; 2] {
    let route = |name: &str, summary: &str, parameters: &'static [Parameter]| {
        let description =
            "Each message has JSON as in `x-data`. After the event `reset`, read the state again.";
        Route::new([A::NAME, name], summary, parameters, move |call| open::<A, E>(call, show))
            .stream()
            .returns::<Data<E>>(200, description)
    };

    [
        route("events", "Streams the events of one actor.", &[KEY, AFTER, ACCESS_TOKEN, LAST_ID]),
        route(
            "all-events",
            "Streams the events of all actors of this type.",
            &[AFTER, ACCESS_TOKEN, LAST_ID],
        ),
    ]
}

async fn open<A: Publish, E: Serialize + 'static>(
    call: Call,
    show: fn(&Call, A::Event) -> E,
) -> Answer {
    let given = call.parsed(LAST_ID)?.or(call.parsed(AFTER)?);
    let position = match start_of(&call, given).await {
        // A browser gives up after an error status, but reconnects after the end of a stream.
        Err(problem) if problem.status == StatusCode::SERVICE_UNAVAILABLE => {
            return Ok(respond(stream::iter([problem_event(&problem).retry(RECONNECT)])));
        }
        position => position?,
    };

    // Some clients skip an id that comes without data, and would start "now" again.
    let first =
        if given.is_some() { at(position) } else { at(position).event("start").data("null") };

    let stopping = shutdown::begun(call.shutdown.clone());
    let follower = Follower::<A, E> {
        watch: watch::<A>(&call, position),
        call,
        show,
        recheck_at: Instant::now() + RECHECK,
    };

    // An error ends the stream, and the client resumes it without a gap.
    let events = stream::unfold(Some(follower), async |follower| {
        let mut follower = follower?;
        Some(match follower.next().await {
            Ok(event) => (event, Some(follower)),
            Err(problem) => (problem_event(&problem), None),
        })
    });
    Ok(respond(stream::iter([first.retry(RECONNECT)]).chain(events.take_until(stopping))))
}

async fn start_of(call: &Call, given: Option<Position>) -> Result<Position, Problem> {
    call.check_may_wait()?;
    match given {
        Some(position) => Ok(position),
        None => Ok(call.system.position().await?),
    }
}

fn respond(events: impl Stream<Item = Event> + Send + 'static) -> Response {
    let events = Sse::new(events.map(Ok::<_, !>)).keep_alive(KeepAlive::default());
    // Without the header, nginx holds the events back until its buffer is full.
    ([("x-accel-buffering", "no")], events).into_response()
}

fn problem_event(problem: &Problem) -> Event {
    Event::default().event("problem").json_data(problem).expect("it has only texts")
}

fn reset(position: Position) -> Event {
    at(position).event("reset").data("null")
}

/// The state of one open stream.
struct Follower<A: Publish, E> {
    call: Call,
    watch: Watch<A::Event>,
    show: fn(&Call, A::Event) -> E,
    recheck_at: Instant,
}

impl<A: Publish, E: Serialize> Follower<A, E> {
    async fn next(&mut self) -> Result<Event, Problem> {
        loop {
            if Instant::now() >= self.recheck_at {
                (self.call.shared.authorize)(self.call.access.clone()).await?;
                self.recheck_at = Instant::now() + RECHECK;
            }

            // The timeout lets a revoked token end an idle stream too.
            if let Ok(item) = timeout_at(self.recheck_at, self.watch.next()).await {
                return self.event_for(item).await;
            }
        }
    }

    async fn event_for(
        &mut self,
        item: Option<Result<Watched<A::Event>, ActorError>>,
    ) -> Result<Event, Problem> {
        match item {
            Some(Ok(Watched::Event { key, event, position })) => {
                Ok(self.encode(key, event, position))
            }
            Some(Ok(Watched::Progress(position))) => Ok(at(position)),
            // A client that resumed before an unreadable event would never get past it.
            Some(Ok(Watched::Reset) | Err(ActorError::Unreadable(_))) | None => {
                let position = self.call.system.position().await?;
                self.watch = watch::<A>(&self.call, position);
                Ok(reset(position))
            }
            Some(Err(error)) => Err(error.into()),
        }
    }

    fn encode(&self, key: String, event: A::Event, position: Position) -> Event {
        let event = (self.show)(&self.call, event);
        let data = Data { key, event, time: self.watch.time().map(rfc3339) };

        let to_json = || serde_json::to_string(&data).map_err(Problem::no_json);
        match catch_unwind(AssertUnwindSafe(to_json)) {
            Ok(Ok(text)) => at(position).data(text),
            // Ending the stream here would keep every client from the later events.
            _ => reset(position),
        }
    }
}

fn watch<A: Publish>(call: &Call, position: Position) -> Watch<A::Event> {
    match &call.access.key {
        Some(key) => call.system.actor::<A>(key).watch(position),
        None => call.system.watch::<A>(position),
    }
}

fn at(position: Position) -> Event {
    Event::default().id(position.to_string())
}

pub(crate) fn rfc3339(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}
