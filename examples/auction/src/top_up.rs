//! Money enters the site through a saga, which asks an operator if the outcome of a charge stays unknown.

use crate::{
    domain::{SAGAS_SINCE, TopUp, Wallet, WalletMessage},
    effects::Receiver,
};
use serde_json::json;
use vsr_actor::actors::workflows::saga::call;
use vsr_server::prelude::*;

#[saga(name = "top-up")]
impl TopUp {
    const SINCE: u32 = SAGAS_SINCE;

    async fn run(self, mut cx: Saga<Self>, provider: Receiver) -> Result<(), Aborted> {
        let Self { wallet, cents } = self;
        let decline = call::<Wallet>(&wallet, WalletMessage::Declined);
        cx.after_abort(|_| decline);

        // After a restore, the reference tells which sagas the provider has heard from.
        let body = json!({ "wallet": wallet, "cents": cents, "reference": cx.key() });
        cx.irreversible(step("charge", cents, |_cents, attempt| provider.charge(attempt, body)))
            .await?;
        cx.irreversible(call::<Wallet>(wallet, WalletMessage::Credit(cents))).await
    }
}
