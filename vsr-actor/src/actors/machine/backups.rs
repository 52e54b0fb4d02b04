//! Reads the backup of actors one record at a time, because it may be larger than the memory.

use super::Actors;
use crate::{
    Backup, ReplicaError,
    actors::{
        handler::type_list::ActorTypes,
        model::{ActorId, Encoded},
        state::State,
    },
    encoding::on_disk::Failed,
};
use std::{io::Read, path::Path};
use vsr_disk::Stream;
use vsr_replica::internal::stream_backup;

type VisitWorkflow<'a> = &'a mut dyn FnMut(&ActorId, &Encoded);

#[cfg(feature = "json")]
type Records<'a> = &'a mut dyn Iterator<Item = Result<(ActorId, Encoded), Failed>>;

impl<T: ActorTypes, const VERSION: u32> Actors<T, VERSION> {
    /// Checks a backup as [`Backup::load`] does, without keeping its actors. Returns it with the
    /// [digest](crate::Snapshot::digest) of its state. `progress` gets the bytes that are done, and their total.
    ///
    /// # Errors
    /// Those of [`Backup::load`].
    pub fn verify_backup(
        file: impl AsRef<Path>,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<(Backup, u128), ReplicaError> {
        let (backup, loaded) =
            Self::default().visit_backup(file.as_ref(), false, &mut progress, &mut |_, _| ())?;
        Ok((backup, loaded.state.digest.into()))
    }

    pub(in crate::actors) fn active_version(&self) -> u32 {
        self.state.head.version
    }

    /// Returns the backup and its state, which may lack the actors.
    pub(in crate::actors) fn visit_backup(
        mut self,
        file: &Path,
        tries_migration: bool,
        progress: &mut dyn FnMut(u64, u64),
        visit: VisitWorkflow<'_>,
    ) -> Result<(Backup, Self), ReplicaError> {
        let backup = stream_backup::<Self>(file, progress, &mut |from| {
            self.visit_state(from, tries_migration, visit)
        })?;
        Ok((backup, self))
    }

    fn visit_state(
        &mut self,
        from: &mut dyn Read,
        tries_migration: bool,
        visit: VisitWorkflow<'_>,
    ) -> Result<(), Failed> {
        let start = read_start(from)?;
        let from = &mut start.chain(from);
        if start != Stream::MAGIC {
            // Its replica had all of it in memory too.
            self.replace_state(from)?;
            self.visit_workflows(visit);
            return if tries_migration { self.try_migration() } else { Ok(()) };
        }

        let stream = Stream::read(from)?;
        self.state = State::read(&mut &stream.head[..])?;
        self.check_streamed(
            tries_migration,
            &mut State::actors_in(stream).inspect(|next| {
                if let Ok((actor, record)) = next
                    && self.state.head.workflows.contains_key(&actor.type_name)
                {
                    visit(actor, record);
                }
            }),
        )
    }

    /// Passes the state of a backup and all its actors to `visit`, without a check that this binary can decode them.
    #[cfg(feature = "json")]
    pub(in crate::actors) fn visit_records(
        file: &Path,
        progress: &mut dyn FnMut(u64, u64),
        visit: &mut dyn FnMut(&State, Records<'_>) -> Result<(), Failed>,
    ) -> Result<Backup, ReplicaError> {
        stream_backup::<Self>(file, progress, &mut |from| {
            let start = read_start(from)?;
            let from = &mut start.chain(from);
            if start == Stream::MAGIC {
                let stream = Stream::read(from)?;
                let head = State::read(&mut &stream.head[..])?;
                return visit(&head, &mut State::actors_in(stream));
            }

            // Its replica had all of it in memory too.
            let mut state = State::read(from)?;
            state.finish_restore()?;
            let tables = state.store.types.iter();
            let mut records = tables.flat_map(|(type_name, actors)| {
                actors.iter().map(move |(key, slot)| {
                    let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
                    Ok((actor, slot.record.clone()))
                })
            });
            visit(&state, &mut records)
        })
    }

    /// # Panics
    /// If the actors are on a disk that fails.
    pub(in crate::actors) fn visit_workflows(&self, visit: VisitWorkflow<'_>) {
        for name in self.state.head.workflows.keys() {
            for key in self.state.actor_keys(name.clone(), None, usize::MAX).expect() {
                let actor = ActorId { key, type_name: name.clone() };
                if let Some(record) = self.state.record(&actor).expect() {
                    visit(&actor, &record);
                }
            }
        }
    }
}

/// Reads the bytes that tell a stream of records from a plain snapshot.
fn read_start(from: &mut dyn Read) -> std::io::Result<Vec<u8>> {
    let mut start = Vec::new();
    from.take(Stream::MAGIC.len() as u64).read_to_end(&mut start)?;
    Ok(start)
}
