//! A lazy client learns the group's version only during its first call. It uses TCP, and thus real time.

use crate::{
    SECOND, Types3, Types4,
    account::Echo,
    group::{FOUNDERS, MixedGroup},
    schemas::v3,
};
use tokio::task::JoinSet;
use vsr_actor::{ClientListener, ClientPort, ClientSecurity, RemoteClient, actors::prelude::*};
use vsr_test_support::{PATIENCE, Wait};

#[tokio::test]
async fn the_first_call_of_an_older_lazy_client_may_set_a_removed_field() {
    let group = MixedGroup::new();
    let mut tasks = JoinSet::new();
    let mut replicas = Vec::new();
    let mut listeners = Vec::new();
    for id in FOUNDERS {
        let replica = group.launch::<Actors<Types4, 4>>(id, &mut tasks).await.unwrap();
        let port = ClientPort::new(&replica);
        listeners.push(port.listen("127.0.0.1:0", ClientSecurity::none()).await.unwrap());
        replicas.push(replica);
    }

    let is_active = async || replicas.iter().all(|replica| replica.members().now.version >= 4);
    Wait::every(SECOND / 100).until("version 4 is active", is_active).await;

    let addresses = listeners.iter().map(ClientListener::local_addr);
    let client: RemoteClient<Actors<Types3, 3>> =
        RemoteClient::builder().lazy().connect(addresses, ClientSecurity::none()).await.unwrap();
    let echo = ActorSystem::remote(client).with_deadline(PATIENCE).actor::<Echo<v3::State>>("ada");

    let terms = v3::Terms { overdraft: Some(500), voucher: Some(7), ..Default::default() };
    let reply = echo.request(terms).await.expect("the active version has removed `voucher`");
    assert_eq!((reply.overdraft, reply.voucher), (Some(500), None));
}
