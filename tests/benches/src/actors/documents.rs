//! Large actors, of which each call changes only a few bytes.

use super::accounts::{Totals, WithTotals, key};
use crate::group::said;
use serde::{Deserialize, Serialize};
use vsr_actor::actors::{Actor, ActorContext, ActorSystem, Actors};
use vsr_benches::callers::Caller;

const TEXT_BYTES: usize = 10_000;

pub(super) type Documents = Actors<Document>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Document {
    views: u64,
    /// Written by the first call.
    text: String,
}

impl Actor for Document {
    const NAME: &str = "document";
    type Message = ();
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, (): ()) -> u64 {
        if self.text.is_empty() {
            // Random, because one repeated letter would match at any offset when two records are compared.
            self.text =
                (0..TEXT_BYTES).map(|_| char::from(b'a' + (cx.random() % 26) as u8)).collect();
        }
        self.views += 1;
        self.views
    }
}

impl WithTotals for Documents {
    const NAME: &str = "documents";

    /// Counts each view as a deposit, and only the documents whose text is whole.
    fn totals(&self) -> Totals {
        let whole =
            self.iter::<Document>().filter(|(_, document)| document.text.len() == TEXT_BYTES);
        let (count, views) =
            whole.fold((0, 0), |(count, views), (_, it)| (count + 1, views + it.views));
        Totals::after_deposits(count, views)
    }
}

/// Views a random document.
#[derive(Clone)]
pub(super) struct Reader {
    pub(super) system: ActorSystem,
    pub(super) documents: u64,
}

impl Caller for Reader {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        self.system
            .actor::<Document>(key(random % self.documents))
            .request(())
            .await
            .map(drop)
            .map_err(said)
    }
}
