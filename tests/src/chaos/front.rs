//! The ports through which `chaos` drives and probes a process: a subset of RESP, and a subset of HTTP.

use super::table::{Read, Value, Write};
use crate::resp_client::{Connection, Reply};
use std::io;
use tokio::{
    io::{AsyncWriteExt, BufReader},
    net::TcpListener,
};
use vsr_actor::{Outcome, RequestError};

/// A command, or the commands of a transaction.
#[derive(Debug)]
pub(super) enum Request {
    Read(Read),
    Write(Vec<Write>),
    /// The words of any other command.
    Other(Vec<String>),
}

/// One value for each command, or the text of an error.
pub(super) type Answer = Result<Vec<Value>, String>;

/// Returns the text from which the workload learns the error's outcome.
pub(super) fn error_text(error: &RequestError, outcome: Outcome) -> String {
    match (error, outcome) {
        // No fault explains these, so their text makes the run fail.
        (RequestError::Conflict | RequestError::Reply(_) | RequestError::Foreign { .. }, _) => {
            format!("ERR {error}")
        }
        (_, Outcome::NotExecuted) => format!("TRYAGAIN {error}"),
        (_, Outcome::Unknown) => format!("ERR UNKNOWNOUTCOME {error}"),
    }
}

/// Answers Redis commands until the listener fails.
pub(super) async fn serve_commands<F: Future<Output = Answer> + Send + 'static>(
    listener: TcpListener,
    answer: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) -> io::Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(converse(Connection(BufReader::new(stream)), answer.clone()));
    }
}

async fn converse<F: Future<Output = Answer>>(
    mut connection: Connection,
    answer: impl Fn(Request) -> F,
) -> io::Result<()> {
    let mut transaction: Option<Vec<Vec<String>>> = None;
    // A command has the same encoding as a reply that is an array.
    while let Reply::Array(parts) = connection.reply().await? {
        let word = |part| match part {
            Reply::Bulk(bytes) => String::from_utf8(bytes).ok(),
            _ => None,
        };
        let words: Vec<_> = parts.into_iter().filter_map(word).collect();
        let reply = match (words.first().map(String::as_str), &mut transaction) {
            (Some("MULTI"), None) => {
                transaction = Some(Vec::new());
                "+OK\r\n".to_owned()
            }
            (Some("EXEC"), Some(commands)) => {
                let (header, request) = (format!("*{}\r\n", commands.len()), parse(commands));
                transaction = None;
                encode(header, answer(request).await)
            }
            (_, Some(commands)) => {
                commands.push(words);
                "+QUEUED\r\n".to_owned()
            }
            (_, None) => encode(String::new(), answer(parse(&[words])).await),
        };
        connection.0.write_all(reply.as_bytes()).await?;
    }
    Ok(())
}

fn parse(commands: &[Vec<String>]) -> Request {
    let read = |words: &Vec<String>| match words.as_slice() {
        [name, key] if name == "GET" => Some(key.clone()),
        _ => None,
    };
    let write = |words: &Vec<String>| {
        let ([name, key], rest) = words.split_first_chunk()?;
        let key = key.clone();
        Some(match (name.as_str(), rest) {
            ("SET", [value]) => Write::Set { key, value: value.clone() },
            ("CAS", [old, new]) => Write::CompareAndSet { key, old: old.clone(), new: new.clone() },
            ("INCR", []) => Write::Increment { key },
            ("APPEND", [text]) => Write::Append { key, text: text.clone() },
            _ => return None,
        })
    };
    if let Some(keys) = commands.iter().map(read).collect() {
        return Request::Read(Read(keys));
    }
    let writes: Option<_> = commands.iter().map(write).collect();
    writes.map_or_else(|| Request::Other(commands.concat()), Request::Write)
}

fn encode(header: String, answer: Answer) -> String {
    let value = |value| match value {
        Value::Ok => "+OK\r\n".to_owned(),
        Value::Nil => "$-1\r\n".to_owned(),
        Value::Number(number) => format!(":{number}\r\n"),
        Value::Text(text) => format!("${}\r\n{text}\r\n", text.len()),
    };
    match answer {
        Ok(values) => [header].into_iter().chain(values.into_iter().map(value)).collect(),
        Err(text) => format!("-{}\r\n", text.replace(['\r', '\n'], " ")),
    }
}

/// Answers HTTP requests until the listener fails. `page` returns the body for a path, or the reason for a
/// 503.
pub(super) async fn serve_probes(
    listener: TcpListener,
    page: impl Fn(&str) -> Result<String, String> + Clone + Send + 'static,
) -> io::Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        let page = page.clone();
        tokio::spawn(async move {
            let mut connection = Connection(BufReader::new(stream));
            let request = connection.line().await?;
            // Closing a socket with unread input would reset the connection.
            while !connection.line().await?.is_empty() {}
            let response = match page(request.split(' ').nth(1).unwrap_or_default()) {
                Ok(body) => format!("HTTP/1.1 200 OK\r\n\r\n{body}"),
                Err(reason) => format!("HTTP/1.1 503 Service Unavailable\r\n\r\n{reason}"),
            };
            connection.0.write_all(response.as_bytes()).await
        });
    }
}
