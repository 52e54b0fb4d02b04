//! The commands' side of the route `/actors`: sends requests, and prints answers.

use super::{
    json,
    protocol::{Answer, PATH, Request},
};
use crate::{
    AdminClient, Program,
    auth::Operator,
    process::{self, Level},
};
use clap::Args;
use std::{
    error::Error,
    io::{self, Write},
    process::ExitCode,
};

#[derive(Args)]
#[command(about = None, long_about = None)]
pub(crate) struct Format {
    /// Prints one JSON object per line, and shortens nothing.
    #[arg(long)]
    pub(super) json: bool,
}

/// Prints an error if a key is not the JSON string that it should be.
pub(super) fn unquoted(key: String, is_quoted: bool) -> Option<String> {
    parse_key(&key, is_quoted).inspect_err(|error| eprintln!("error: {error}")).ok()
}

pub(super) fn parse_key(key: &str, is_quoted: bool) -> Result<String, &'static str> {
    if !is_quoted {
        return Ok(key.into());
    }
    serde_json::from_str(key)
        .map_err(|_| "the key is not a JSON string: keep its double quotes, or omit --quoted")
}

/// Sends the requests in order, and prints all pages of their answers.
pub(super) fn send(program: &Program, client: &AdminClient, requests: Vec<Request>) -> ExitCode {
    process::run(program, Level::WARN, async {
        let mut notes = Vec::new();
        for request in requests {
            let mut page = Some(request);
            while let Some(request) = page {
                let Answer { output, note, next } = ask(program, client, &request).await?;
                if let Some(note) = note
                    && !notes.contains(&note)
                {
                    notes.push(note);
                }

                let is_value =
                    matches!(request, Request::Show { .. } | Request::Send(_) | Request::Query(_));
                let output = if is_value { json::indented(&output) + "\n" } else { output };
                // Without a reader, the pages end here, but the further requests still make their changes.
                page = if write(&output)? { next } else { None };
            }
        }

        for note in notes {
            eprintln!("{note}");
        }
        Ok(())
    })
}

pub(super) async fn ask(
    program: &Program,
    client: &AdminClient,
    request: &Request,
) -> Result<Answer, Box<dyn Error>> {
    let path = format!("{PATH}?{}", Operator::own_query());
    let text = client.call(program, &path, serde_json::to_string(request)?).await?;
    serde_json::from_str(&text).map_err(|error| {
        format!("the answer is invalid ({error}): use the binary that the replica runs").into()
    })
}

/// Writes to standard output. Returns `false` if the reader, such as `head`, has closed it.
pub(crate) fn write(output: &str) -> Result<bool, String> {
    match io::stdout().write_all(output.as_bytes()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(format!("cannot write to standard output: {error}")),
    }
}
