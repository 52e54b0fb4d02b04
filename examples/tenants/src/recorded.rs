//! The transfers that ask after a restore, and can repeat what the archive has recorded of them.

use crate::{debit::Outgoing, transfer::Transfer};
use vsr_actor::actors::workflows::{
    Timeline, Workflow as _,
    saga::{Choice, OperatorAnswer, Role},
};
use vsr_server::prelude::*;

pub(crate) struct Recorded {
    pub(crate) key: String,
    pub(crate) transfer: Transfer,
    /// Whether the payer has paid in the restored data.
    pub(crate) is_debited: bool,
    /// Whether the lost run has begun its credit, after which nothing refunds the payer.
    pub(crate) has_committed: bool,
    question: u64,
}

impl Recorded {
    pub(crate) async fn all(system: &ActorSystem) -> Result<Vec<Self>, ActorError> {
        let mut all = Vec::new();
        let mut cursor = None;
        loop {
            let page = system.workflows_needing_operator(Transfer::NAME, cursor).await?;
            for info in page.rows {
                all.extend(Self::read(system, &info.key).await?);
            }

            cursor = page.next;
            if cursor.is_none() {
                return Ok(all);
            }
        }
    }

    async fn read(system: &ActorSystem, key: &str) -> Result<Option<Self>, ActorError> {
        let timeline = system.workflow_timeline(Transfer::NAME, key).await?;
        let Some(Timeline { input: Some(input), question: Some(question), .. }) = timeline else {
            return Ok(None);
        };
        let can_catch_up = question.choices.contains(&Choice::CatchUp);
        let Some(transfer) = input.decode().ok().filter(|_| can_catch_up) else { return Ok(None) };

        let (outgoing, _position) = system.actor::<Outgoing>(key).state().await?;
        let has_committed =
            question.recorded.iter().any(|entry| entry.role == Some(Role::Irreversible));
        Ok(Some(Self {
            key: key.into(),
            transfer,
            is_debited: outgoing.paid.is_some(),
            has_committed,
            question: question.number,
        }))
    }

    pub(crate) async fn catch_up(&self, system: &ActorSystem) -> Result<(), ActorError> {
        let answer = OperatorAnswer::new(self.question, Choice::CatchUp).with_author("reconcile");
        system.answer_saga(Transfer::NAME, &self.key, answer).await
    }
}
