//! A gateway shows no default in place of a field that the primary's binary writes under another name.

use super::*;

/// Declares one build of a card, whose query answers with this field.
macro_rules! build {
    ($module:ident, $field:ident) => {
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Card(u64);

            #[derive(Serialize, Deserialize, JsonSchema)]
            pub(super) struct Amount {
                $field: Option<u64>,
            }

            #[vsr_actor::actor(name = "card", derive(JsonSchema))]
            impl Card {
                #[message]
                pub(super) fn load(&mut self) {
                    self.0 = 500;
                }

                #[query]
                pub(super) fn offer(&self) -> Amount {
                    Amount { $field: Some(self.0) }
                }

                #[index]
                pub(super) fn by_cents(&self) -> Option<u64> {
                    Some(self.0)
                }
            }
        }
    };
}

build!(first, only);
build!(renamed, part);

#[tokio::test(start_paused = true)]
async fn a_listing_is_checked_like_a_query() {
    let cluster = Cluster::in_process(1, Actors::<first::Card>::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    system.actor::<first::Card>("a").invoke(first::Load).await.unwrap();

    let gateway = Gateway::new("cards")
        .query::<renamed::Card, renamed::Offer>()
        .find::<renamed::ByCents, renamed::Offer>();
    let router = gateway.router(system, async |_| Ok(String::new()));

    for path in ["/card/offer?key=a", "/card/by-cents"] {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let response = router.clone().oneshot(request).await.unwrap();
        assert!(response.status().is_server_error(), "{path}: {}", response.status());
    }
}
