//! The driver for openraft 0.10 (alpha). Unlike in 0.9, entries are read and applied as streams, the state
//! machine sends the replies, and replication is a stream of requests.
//!
//! Replies use `OneshotResponder`, as in openraft's own benchmark. Each request of a replication stream is
//! one call, in order.

use super::openraft::group;
use crate::{
    openraft::v0_10::{Log, Machine, Types},
    workload::Table,
};
use openraft_0_10::{
    OptionalSend, Raft, RaftNetworkV2,
    alias::{SnapshotOf, VoteOf},
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};
use std::{error::Error, future::Future};

group!(openraft_0_10, Raft<Types, Machine>);

impl Way {
    fn reach(&self) -> Result<&Raft<Types, Machine>, Unreachable<Types>> {
        self.replica().map_err(|error| unreachable(&error))
    }
}

fn unreachable(error: &(impl Error + 'static)) -> Unreachable<Types> {
    Unreachable::new(error)
}

impl RaftNetworkV2<Types> for Way {
    type SnapshotData = Table;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        Ok(self.reach()?.append_entries(rpc).await.map_err(|error| unreachable(&error))?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.reach()?.vote(rpc).await.map_err(|error| unreachable(&error))?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Table>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let installed = self.reach()?.install_full_snapshot(vote, snapshot).await;
        Ok(installed.map_err(|error| unreachable(&error))?)
    }
}
