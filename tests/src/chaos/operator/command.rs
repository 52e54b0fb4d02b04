//! Membership commands, and what `VSR.MEMBERS` must show once a command has returned `OK`.

use super::TIMEOUT;
use crate::resp_client::{Connection, Reply};
use std::{fmt, net::SocketAddr};
use tokio::time::timeout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Add(u32, String),
    Promote(u32),
    Remove(u32),
    Replace { old: u32, new: u32 },
    Move(u32, String),
    Lead(u32),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(id, address) => write!(f, "VSR.ADD {id} {address}"),
            Self::Promote(id) => write!(f, "VSR.PROMOTE {id}"),
            Self::Remove(id) => write!(f, "VSR.REMOVE {id}"),
            Self::Replace { old, new } => write!(f, "VSR.REPLACE {old} {new}"),
            Self::Move(id, address) => write!(f, "VSR.MOVE {id} {address}"),
            Self::Lead(id) => write!(f, "VSR.LEAD {id}"),
        }
    }
}

impl Command {
    /// Returns whether `members` shows the effect of this command.
    pub(super) fn holds_in(&self, members: &Members) -> bool {
        let votes = |id| members.get(id).is_some_and(|member| member.votes);
        match self {
            Self::Add(id, address) | Self::Move(id, address) => {
                members.get(*id).is_some_and(|member| member.address == *address)
            }
            Self::Promote(id) => votes(*id),
            Self::Remove(id) => members.get(*id).is_none(),
            Self::Replace { old, new } => {
                votes(*new) && (old == new || members.get(*old).is_none())
            }
            // A failover may follow a handover at any time.
            Self::Lead(_) => true,
        }
    }
}

/// The reply to `VSR.MEMBERS`, without the replicas that only ask to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Members {
    pub(super) epoch: i64,
    list: Vec<Member>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    id: u32,
    votes: bool,
    pub(super) address: String,
}

impl Members {
    pub(super) fn parse(reply: &Reply) -> Option<Self> {
        let (Reply::Int(epoch), Reply::Array(lines)) =
            (field(reply, "epoch")?, field(reply, "members")?)
        else {
            return None;
        };
        let mut list = Vec::new();
        for line in lines {
            let (Reply::Int(id), Reply::Bulk(role), Reply::Bulk(address)) =
                (field(line, "id")?, field(line, "role")?, field(line, "address")?)
            else {
                return None;
            };
            if role != b"outside" {
                let address = String::from_utf8_lossy(address).into_owned();
                list.push(Member {
                    id: u32::try_from(*id).ok()?,
                    votes: role == b"voter",
                    address,
                });
            }
        }
        Some(Self { epoch: *epoch, list })
    }

    pub(super) fn get(&self, id: u32) -> Option<&Member> {
        self.list.iter().find(|member| member.id == id)
    }

    /// Returns the ids of all members in ascending order, each with whether it votes.
    pub(super) fn roles(&self) -> Vec<(u32, bool)> {
        let mut roles: Vec<_> = self.list.iter().map(|member| (member.id, member.votes)).collect();
        roles.sort_unstable();
        roles
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}", self.epoch)?;
        self.list.iter().try_for_each(|Member { id, votes, address }| {
            write!(f, ", {} {id} at {address:?}", if *votes { "voter" } else { "learner" })
        })
    }
}

/// Looks a key up in a map, which RESP2 sends as an array of keys and values.
fn field<'a>(map: &'a Reply, key: &str) -> Option<&'a Reply> {
    let Reply::Array(items) = map else { return None };
    let (pairs, _) = items.as_chunks();
    pairs.iter().find(|[name, _]| *name == Reply::Bulk(key.into())).map(|[_, value]| value)
}

/// Commands that were sent on a connection of their own. Dropping this value closes the connection.
pub(super) struct InFlight {
    connection: Option<Connection>,
    count: usize,
}

impl InFlight {
    /// Sends the commands in one pipeline.
    pub(super) async fn send(address: SocketAddr, commands: &[&str]) -> Self {
        let words: Vec<Vec<_>> =
            commands.iter().map(|it| it.split(' ').map(str::to_owned).collect()).collect();
        let words: Vec<_> = words.iter().map(Vec::as_slice).collect();
        let sent = async {
            let mut connection = Connection::open(address).await.ok()?;
            connection.send(&words).await.ok().map(|()| connection)
        };
        Self { connection: timeout(TIMEOUT, sent).await.ok().flatten(), count: commands.len() }
    }

    /// Returns one reply for each command. A missing reply becomes an error.
    pub(super) async fn replies(mut self) -> Vec<Reply> {
        let mut replies = Vec::new();
        while let Some(connection) = self.connection.as_mut().filter(|_| replies.len() < self.count)
        {
            let Ok(Ok(reply)) = timeout(TIMEOUT, connection.reply()).await else { break };
            replies.push(reply);
        }
        replies.resize(self.count, Reply::Error("no reply".to_owned()));
        replies
    }
}

pub(super) async fn ask(address: SocketAddr, command: &str) -> Reply {
    InFlight::send(address, &[command]).await.replies().await.remove(0)
}

pub(super) fn is_ok(reply: &Reply) -> bool {
    matches!(reply, Reply::Text(text) if text == "OK")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_holds_only_if_the_members_show_its_effect() {
        let bulk = |text: &str| Reply::Bulk(text.into());
        let line = |id, role, address| {
            Reply::Array(vec![
                bulk("id"),
                Reply::Int(id),
                bulk("role"),
                bulk(role),
                bulk("address"),
                bulk(address),
            ])
        };
        let lines =
            vec![line(0, "voter", "a:1"), line(1, "learner", "b:1"), line(2, "outside", "c:1")];
        let reply =
            Reply::Array(vec![bulk("epoch"), Reply::Int(4), bulk("members"), Reply::Array(lines)]);
        let members = Members::parse(&reply).expect("a valid reply");
        for (command, holds) in [
            (Command::Add(1, "b:1".into()), true),
            (Command::Add(2, "c:1".into()), false),
            (Command::Move(0, "a:1".into()), true),
            (Command::Move(0, "b:1".into()), false),
            (Command::Promote(0), true),
            (Command::Promote(1), false),
            (Command::Remove(2), true),
            (Command::Remove(1), false),
            (Command::Replace { old: 7, new: 0 }, true),
            (Command::Replace { old: 1, new: 0 }, false),
            (Command::Replace { old: 7, new: 1 }, false),
        ] {
            assert_eq!(command.holds_in(&members), holds, "{command}");
        }
        assert_eq!(Members::parse(&Reply::Error("LOADING".into())), None);
    }
}
