//! `archive history` and `archive effects`: what an archive knows about actors.

mod effects;
mod history;

use super::client::{Format, parse_key, write};
use crate::archive::{
    LineChoice, Meter,
    moment::{parse_cut, parse_start},
};
use clap::Subcommand;
use std::error::Error;
use tokio::sync::watch;
use vsr_actor::archive::{Archive, Catalog, Cut};

type Outcome = Result<(), Box<dyn Error>>;

#[derive(Subcommand)]
pub(crate) enum Inquiry {
    /// Prints each version of one actor, with its operation and its time.
    ///
    /// A queued message appears with its sender. A call shows only its idempotency key, because the log has results
    /// and not requests. A workflow shows its status and its state.
    History {
        /// The name of the actor's type.
        #[arg(value_name = "TYPE")]
        type_name: String,
        /// The actor's key. Put -- before a key that starts with a hyphen.
        key: String,
        /// Reads KEY as a JSON string, such as '"line\nbreak"'.
        #[arg(long)]
        quoted: bool,
        /// Begins with the version at this operation, this time, or this age, such as 1h. Default: the beginning
        /// of the archive.
        #[arg(long, value_name = "TIME|OP|AGE", value_parser = parse_start)]
        since: Option<Cut>,
        #[command(flatten)]
        line: LineChoice,
        #[command(flatten)]
        format: Format,
    },
    /// Lists the effects and steps that may have reached their receivers after an operation, with their keys.
    ///
    /// A group that is restored to that operation repeats those that were pending, with the same keys. It knows
    /// nothing of the others.
    Effects {
        /// What `restore` was given in --until. Default: the end of the archive.
        #[arg(long, value_name = "TIME|OP", value_parser = parse_cut)]
        after: Option<Cut>,
        #[command(flatten)]
        line: LineChoice,
        #[command(flatten)]
        format: Format,
    },
}

impl Inquiry {
    pub(crate) fn line(&self) -> LineChoice {
        let (Self::History { line, .. } | Self::Effects { line, .. }) = self;
        *line
    }
}

pub(crate) async fn answer(
    inquiry: Inquiry,
    archive: &Archive,
    catalog: &Catalog,
    meter: &Meter,
) -> Outcome {
    let (ended, mut has_ended) = watch::channel(None);
    let output = |format: Format| Output {
        meter: meter.clone(),
        is_json: format.json,
        ended: ended.clone(),
    };

    let answering = async {
        match inquiry {
            Inquiry::History { type_name, key, quoted, since, format, .. } => {
                let key = parse_key(&key, quoted)?;
                history::print(archive, catalog, (&type_name, &key), since, output(format)).await
            }
            Inquiry::Effects { after, format, .. } => {
                effects::print(archive, catalog, after, output(format)).await
            }
        }
    };
    tokio::select! {
        answered = answering => answered?,
        _ = has_ended.wait_for(Option::is_some) => {}
    }
    Ok(ended.borrow().clone().unwrap_or(Ok(()))?)
}

/// Prints rows as they are found, because there may be millions.
#[derive(Clone)]
struct Output {
    meter: Meter,
    is_json: bool,
    /// Set once the reader has gone, or a write has failed.
    ended: watch::Sender<Option<Result<(), String>>>,
}

impl Output {
    fn row(&self, text: &str) {
        let written = self.meter.suspend(|| write(&format!("{text}\n")));
        if written != Ok(true) {
            self.ended.send_replace(Some(written.map(drop)));
        }
    }

    /// Prints a remark that is no row.
    fn note(&self, text: &str) {
        self.meter.suspend(|| eprintln!("{text}"));
    }
}
