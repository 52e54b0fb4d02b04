//! The command `archive`.

use super::{
    LineChoice, Source,
    source::Opened,
    summary::{describe, keys_of},
};
use crate::{
    actors::{
        inquiry::{self, Inquiry},
        write,
    },
    machine::App,
    offline::confirm,
    program::print,
};
use clap::{Args, Subcommand};
use std::{collections::BTreeSet, error::Error, path::PathBuf, sync::Arc};
use vsr_actor::archive::{self, Catalog, Line};

type Outcome = Result<(), Box<dyn Error>>;

/// Lists, verifies, searches or deletes what an archive has. It needs no running replica.
#[derive(Args)]
pub(crate) struct ArchiveCommand {
    #[command(subcommand)]
    action: Action,
    /// The archive's directory or URL. Default: the setting `archive` of `serve`, from the environment or --config.
    #[arg(long, alias = "archive", global = true, value_name = "ARCHIVE")]
    from: Option<PathBuf>,
    #[command(flatten)]
    source: Source,
}

#[derive(Subcommand)]
enum Action {
    /// Lists the lines, with the operations that can be restored and the gaps.
    List(LineChoice),
    /// Reads everything back, and checks every hash. It needs no disk, and fails if anything is damaged.
    Verify(LineChoice),
    #[command(flatten)]
    Inquiry(Inquiry),
    /// Deletes a line permanently. The replicas prune only their own, so those of earlier groups stay until then.
    Forget {
        /// A line of `archive list`.
        line: Line,
        /// Does not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn archive(app: Arc<App>, command: ArchiveCommand) -> Outcome {
    let ArchiveCommand { action, from, source } = command;
    if matches!(action, Action::Inquiry(_)) && app.program.actors.is_none() {
        return Err(
            "only actors have histories and effects: use `restore --until` to see an earlier state"
                .into(),
        );
    }

    let opened = source.open(from, &app.program).await?;
    match action {
        Action::List(choice) => list(&opened, choice).await,
        Action::Verify(choice) => verify(&opened, choice).await,
        Action::Inquiry(inquiry) => {
            let catalog = opened.catalog(inquiry.line()).await?;
            inquiry::answer(inquiry, &opened.archive, &catalog, &opened.meter).await
        }
        Action::Forget { line, yes } => forget(&opened, line, yes).await,
    }
}

async fn list(opened: &Opened, choice: LineChoice) -> Outcome {
    let catalogs = opened.catalogs(choice).await?;
    let mut text: String = catalogs.iter().map(describe).collect();

    // Only a listing of all lines shows that no object has a key.
    if choice.line.is_none() {
        let used: BTreeSet<_> = catalogs.iter().flat_map(keys_of).collect();
        let later_keys = opened.archive.keys().ids().zip(1..).skip(1);
        for (id, number) in later_keys.filter(|(id, _)| !used.contains(id)) {
            text += &format!(
                "No object has key {number} of the key file ({id}).
"
            );
        }
    }
    opened.meter.suspend(|| write(&text))?;
    Ok(())
}

async fn verify(opened: &Opened, choice: LineChoice) -> Outcome {
    let catalogs = opened.catalogs(choice).await?;
    let mut faults = Vec::new();

    for catalog in &catalogs {
        let found =
            archive::verify(&opened.archive, catalog).await.unwrap_or_else(|error| vec![error]);
        let verdict = if found.is_empty() { "intact" } else { "not intact, or not readable" };
        let text = format!("{}  {:<13}{verdict}\n", describe(catalog), "read back");
        opened.meter.suspend(|| write(&text))?;
        faults.extend(found.iter().map(|fault| format!("line {}: {fault}", catalog.line)));
    }

    if catalogs.iter().all(|catalog| catalog.bases.is_empty()) {
        faults.push("nothing can be restored yet: the log of the primary says why".into());
    }
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n       ").into()) }
}

async fn forget(opened: &Opened, line: Line, yes: bool) -> Outcome {
    opened.lines(LineChoice { line: Some(line) })?;
    let catalog = Catalog::read(&opened.archive, line).await?;

    opened.meter.suspend(|| {
        print(&describe(&catalog));
        print("This deletes the line permanently. Do not delete that of a running group, which could not be restored until its next base.\n");
        if yes { Ok(()) } else { confirm() }
    })?;

    archive::forget(&opened.archive, line).await?;
    opened.meter.suspend(|| print(&format!("line {line} is deleted\n")));
    Ok(())
}
