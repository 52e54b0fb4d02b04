//! The commands `actors indexes`, `actors find` and `actors query`.

use super::{
    json,
    plain::Plain,
    protocol::{Answer, Outcome, Question, Request, Search, check_type},
    table::{self, Row},
};
use serde_json::Value;
use vsr_actor::actors::{
    ActorSystem, PAGE_MAX, Stats,
    reads::{Cursor, IndexStats, KeyPart, TextRange},
};

pub(super) fn indexes(stats: &Stats, as_json: bool) -> String {
    let rows = stats.indexes.iter().map(|index| index_row(index, stats)).collect();
    table::page_text(&["type", "index", "key", "entries", "status", "queries"], rows, as_json)
}

fn index_row(index: &IndexStats, stats: &Stats) -> Row {
    let key = Vec::from_iter(index.key.iter().map(KeyPart::to_string)).join(", ");
    let queries = stats.queries.get(&index.actor_type).cloned().unwrap_or_default();
    let type_name = &index.actor_type;
    let status = status(index, stats);

    let json = serde_json::json!({
        "type": type_name,
        "index": index.name,
        "key": key,
        "entries": index.entries,
        "status": status,
        "queries": queries,
    });
    let cells = vec![
        json::word(type_name),
        json::word(&index.name),
        key,
        index.entries.to_string(),
        status,
        queries.join(", "),
    ];
    Row { cells, json: json.to_string() }
}

fn status(index: &IndexStats, stats: &Stats) -> String {
    let actors = stats.actors.get(&index.actor_type).copied().unwrap_or_default();
    match (index.is_ready, index.failed_actors, index.visited) {
        (false, _, visited) => {
            format!("filling: {} of {actors} actors", visited.unwrap_or_default())
        }
        (true, 0, None) => "ready".into(),
        (true, 0, Some(visited)) => format!("ready, checking: {visited} of {actors} actors"),
        (true, failed, _) => format!("failed for {failed} of {actors} actors"),
    }
}

pub(super) async fn page(system: &ActorSystem, stats: &Stats, search: Search) -> Outcome {
    check_type(stats, &search.type_name)?;

    let mut range = TextRange::default();
    range.equals = search.equals.clone();
    range.prefix = search.prefix.clone();
    range.from = search.from.clone();
    range.below = search.below.clone();

    let listing = system
        .find_by_name(&search.type_name, &search.index, range)
        .limit(search.limit.unwrap_or(PAGE_MAX).min(PAGE_MAX))
        .after(search.after.as_deref().map(str::parse::<Cursor>).transpose()?);
    let (rows, next): (Vec<_>, _) = if let Some(query) = &search.query {
        let page =
            listing.query_by_name(query, Plain(&argument(search.argument.as_deref())?)).await?;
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
    let rest = next.filter(|_| limit != Some(0)).map(|cursor| Search {
        after: Some(cursor.to_string()),
        limit,
        ..search
    });
    Ok(Answer { output, note: None, next: rest.map(Request::Find) })
}

pub(super) async fn query(
    system: &ActorSystem,
    stats: &Stats,
    question: Question,
) -> Outcome<String> {
    check_type(stats, &question.type_name)?;
    let argument = argument(question.argument.as_deref())?;

    let answer = system
        .query_by_name(&question.type_name, &question.key, &question.query, Plain(&argument))
        .await?;
    Ok(json::value(&answer))
}

fn argument(text: Option<&str>) -> Result<Value, String> {
    serde_json::from_str(text.unwrap_or("null"))
        .map_err(|error| format!("the query's argument is not JSON: {error}"))
}
