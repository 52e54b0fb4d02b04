//! Executes committed operations and replies to the clients that wait at this host.

use super::{Heard, Host, Outbox, Watch};
use crate::{checkers::Violation, subject::RESULT_MARK, trace::describe_executed};
use bytes::Bytes;
use vsr_core::{Answer, Asked, Entry, Input, Origin, checksum};

impl Host {
    pub(super) fn commit(
        &mut self,
        entry: &Entry,
        range: std::ops::Range<usize>,
        out: &mut Outbox,
        watch: &mut Watch<'_>,
    ) -> Result<(), Violation> {
        let id = self.id();
        watch.trace.fold(entry.hash().0 as u64 ^ range.start as u64);
        let first = entry.op(range.start);
        self.enter_version(first);
        let version = self.core.as_ref().map_or(0, |core| core.version_at(first));
        let has_results = self.core.as_ref().is_some_and(|core| core.logs_results_at(first));
        let (mut replies, mut ends) = (Vec::new(), Vec::new());
        for index in range {
            let op = entry.op(index);
            if op <= self.applied {
                return Err(Violation::new(
                    "J2 prefix",
                    format!("{id} executes {op} after {}", self.applied),
                ));
            }
            self.applied = op;
            let origin = entry.origin(index);
            let asked = match origin {
                Origin::Request { session, request, .. } => Some(Asked::Request(session, request)),
                Origin::Tick => None,
                Origin::Register { .. } | Origin::Change => {
                    return Err(Violation::new(
                        "J2 prefix",
                        format!("{id}: a protocol operation was passed to the state machine"),
                    ));
                }
            };
            if has_results && entry.operation(index).first() != Some(&RESULT_MARK) {
                return Err(Violation::new(
                    "L results",
                    format!("{id}: {op} is a request among results"),
                ));
            }
            let machine = &mut self.machine;
            let reply = machine.apply(entry, index)?;
            watch.trace.fold(checksum(&reply));
            watch.trace.tell(|| {
                let operation = describe_executed(&**machine, entry, index);
                let reply = asked
                    .map_or(String::new(), |_| format!(" = {}", machine.describe_reply(&reply)));
                format!("  {id} executes {op} {operation}{reply}")
            });
            let reply = if self.bewitched { Bytes::from_static(b"bewitched") } else { reply };
            if !self.bewitched {
                watch.checkers.on_apply(
                    self.index,
                    (entry, index, version),
                    &reply,
                    &*self.machine,
                )?;
            }
            replies.extend_from_slice(&reply);
            ends.push(replies.len());
            if let Some((client, _)) = asked.and_then(|asked| self.waiters.remove(&asked)) {
                out.answers.push((
                    client,
                    asked.expect("it was removed"),
                    Heard::Executed(op, reply.clone()),
                ));
            }
            if self.observed {
                self.history.push((op, entry.operation(index)));
                out.commits.push((entry.clone(), index, reply));
            }
        }
        if let Some(core) = &mut self.core {
            core.applied_packed(first, &replies, &ends);
        }
        Ok(())
    }

    /// After a snapshot no commit will answer those it covers (P17).
    pub(super) fn resolve_waiters(&mut self, out: &mut Outbox) {
        let Some(core) = &self.core else { return };
        self.waiters.retain(|of, (client, checksum)| {
            let answer = match *of {
                Asked::Register(client) => core.session_of(client).map(Answer::Registered),
                Asked::Request(session, request) => core.answer_for(session, request, *checksum),
            };
            let answered = answer.is_some();
            out.answers.extend(answer.map(|answer| (*client, *of, Heard::Told(answer))));
            !answered
        });
    }

    /// Tells the core what the machine wants of time, when that changed (P16).
    pub(super) fn report_alarm(&mut self) -> Result<(), Violation> {
        let wanted = self.machine.next_tick()?;
        if wanted != self.next_tick {
            self.next_tick = wanted;
            self.follow_ups.push(Input::NextTick(wanted));
        }
        Ok(())
    }
}
