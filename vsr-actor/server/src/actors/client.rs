//! The commands' side of the route `/actors`: sends requests, and prints answers.

use super::{
    json,
    protocol::{Answer, Doomed, INVALID_REQUEST, PATH, Request},
};
use crate::{
    AdminClient, Program,
    process::{self, Level},
    program::print,
};
use clap::Args;
use std::{
    error::Error,
    io::{self, IsTerminal, Write},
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
    send_after_asking(program, client, None, requests)
}

/// Like [`send`]. At a terminal, it first counts what would be lost, and asks. Scripts rely on getting no question.
pub(super) fn send_after_asking(
    program: &Program,
    client: &AdminClient,
    doomed: Option<Doomed>,
    requests: Vec<Request>,
) -> ExitCode {
    process::run(program, Level::WARN, async {
        if let Some(doomed) = doomed.filter(|_| has_terminal()) {
            confirm_loss(program, client, doomed).await?;
        }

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

async fn confirm_loss(
    program: &Program,
    client: &AdminClient,
    doomed: Doomed,
) -> Result<(), Box<dyn Error>> {
    let counts = match ask(program, client, &Request::Count(doomed)).await {
        Ok(answer) => answer.output,
        // A replica of an earlier release cannot count, and must still take the command.
        Err(error) if error.to_string().contains(INVALID_REQUEST) => {
            "This cannot be undone.\n".into()
        }
        Err(error) => return Err(error),
    };

    print(&counts);
    if counts.is_empty() { Ok(()) } else { confirm() }
}

fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

pub(super) fn confirm() -> Result<(), Box<dyn Error>> {
    if !has_terminal() {
        return Err("nothing was changed, because there is no terminal on which to ask: give --yes to confirm".into());
    }

    print("Type `yes` to continue: ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if answer.trim() == "yes" {
        Ok(())
    } else {
        Err("nothing was changed, because the answer was not `yes`".into())
    }
}

pub(super) async fn ask(
    program: &Program,
    client: &AdminClient,
    request: &Request,
) -> Result<Answer, Box<dyn Error>> {
    let text = client.call(program, PATH, serde_json::to_string(request)?).await?;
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
