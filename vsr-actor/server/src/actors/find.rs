//! The commands `actors indexes`, `actors find` and `actors query`.

use super::{
    json,
    route::{self, Answer, Outcome, check_type},
    table::{self, Row},
};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;
use vsr_actor::actors::{
    ActorSystem, PAGE_MAX, Stats,
    reads::{Cursor, IndexStats, KeyPart, TextRange},
};

#[derive(Debug, Default, Serialize, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Search {
    /// The name of an actor type.
    #[arg(value_name = "TYPE")]
    type_name: String,
    /// The name of one of its indexes.
    index: String,
    /// The values of the first parts of the index's key. The flags apply to the next part.
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    equals: Vec<String>,
    /// The lowest value. A time is written as 2027-01-31T12:00:00Z.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    from: Option<String>,
    /// All values are lower than this.
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    below: Option<String>,
    /// The start of a text.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Also prints each actor's answer to this query.
    #[arg(long, value_name = "NAME")]
    query: Option<String>,
    /// The argument of the query, if it has one.
    #[arg(long, value_name = "JSON", requires = "query", allow_negative_numbers = true)]
    argument: Option<String>,
    /// Stops after this many rows.
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Prints one JSON object per line.
    #[arg(long)]
    json: bool,
    #[arg(skip)]
    after: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, clap::Args)]
#[serde(deny_unknown_fields)]
pub(super) struct Question {
    /// The name of the actor's type.
    #[arg(value_name = "TYPE")]
    type_name: String,
    /// The actor's key. Put -- before a key that starts with a hyphen.
    key: String,
    /// The name of the query.
    query: String,
    /// Its argument as JSON, if it has one.
    #[arg(allow_negative_numbers = true)]
    argument: Option<String>,
}

pub(super) fn indexes(stats: &Stats, as_json: bool) -> String {
    let row = |it: &IndexStats| {
        let key = Vec::from_iter(it.key.iter().map(KeyPart::to_string)).join(", ");
        let queries = stats.queries.get(&it.actor_type).cloned().unwrap_or_default();
        let (type_name, status) = (&it.actor_type, status(it, stats));
        let json = serde_json::json!({
            "type": type_name, "index": it.name, "key": key, "entries": it.entries, "status": status, "queries": queries,
        });
        let cells = vec![
            json::word(type_name),
            json::word(&it.name),
            key,
            it.entries.to_string(),
            status,
            queries.join(", "),
        ];
        Row { cells, json: json.to_string() }
    };
    table::page_text(
        &["type", "index", "key", "entries", "status", "queries"],
        stats.indexes.iter().map(row).collect(),
        as_json,
    )
}

fn status(index: &IndexStats, stats: &Stats) -> String {
    let actors = stats.actors.get(&index.actor_type).copied().unwrap_or_default();
    match (index.is_ready, index.failed_actors, index.visited) {
        (false, _, visited) => format!("filling: {} of {actors} actors", visited.unwrap_or_default()),
        (true, 0, None) => "ready".into(),
        (true, 0, Some(visited)) => format!("ready, checking: {visited} of {actors} actors"),
        (true, failed, _) => format!("failed for {failed} of {actors} actors"),
    }
}

pub(super) async fn page(system: &ActorSystem, stats: &Stats, search: Search) -> Outcome {
    check_type(stats, &search.type_name)?;
    let mut range = TextRange::default();
    (range.equals, range.prefix) = (search.equals.clone(), search.prefix.clone());
    (range.from, range.below) = (search.from.clone(), search.below.clone());
    let listing = system
        .find_by_name(&search.type_name, &search.index, range)
        .limit(search.limit.unwrap_or(PAGE_MAX).min(PAGE_MAX))
        .after(search.after.as_deref().map(str::parse::<Cursor>).transpose()?);
    let (rows, next): (Vec<_>, _) = if let Some(query) = &search.query {
        let page = listing.query_by_name(query, Plain(&argument(search.argument.as_deref())?)).await?;
        let rows = page.rows.iter().map(|(key, value)| Row {
            cells: vec![json::word(key), json::value(value)],
            json: json::object(&[("key", json::string(key)), ("value", json::value(value))]),
        });
        (rows.collect(), page.next)
    } else {
        let page = listing.keys().await?;
        (page.rows.iter().map(|key| table::key(key)).collect(), page.next)
    };
    let limit = search.limit.map(|limit| limit - rows.len());
    let output = table::page_text(&[], rows, search.json);
    let rest =
        next.filter(|_| limit != Some(0)).map(|it| Search { after: Some(it.to_string()), limit, ..search });
    Ok(Answer { output, note: None, next: rest.map(route::Request::Find) })
}

pub(super) async fn query(system: &ActorSystem, stats: &Stats, it: Question) -> Outcome<String> {
    check_type(stats, &it.type_name)?;
    let argument = argument(it.argument.as_deref())?;
    Ok(json::value(&system.query_by_name(&it.type_name, &it.key, &it.query, Plain(&argument)).await?))
}

fn argument(text: Option<&str>) -> Result<Value, String> {
    serde_json::from_str(text.unwrap_or("null"))
        .map_err(|error| format!("the query's argument is not JSON: {error}"))
}

/// Writes numbers as numbers, which a `Value` does not if any crate enables `arbitrary_precision`.
struct Plain<'a>(&'a Value);

impl Serialize for Plain<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(items) => to.collect_seq(items.iter().map(Plain)),
            Value::Object(fields) => to.collect_map(fields.iter().map(|(name, value)| (name, Plain(value)))),
            Value::Number(number) => match (number.as_u64(), number.as_i64()) {
                (Some(number), _) => to.serialize_u64(number),
                (_, Some(number)) => to.serialize_i64(number),
                _ => number.as_f64().serialize(to),
            },
            other => other.serialize(to),
        }
    }
}
