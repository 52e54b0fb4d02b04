//! The lost part of a saga's runs, as an operator reads it.

use super::{
    journal::{MILLISECOND, entries},
    lost_run::{Fate, LostRun},
    timeline::{Reader, instant},
    timeline_entry::{TimelineEntry, TimelineStatus},
};

impl LostRun {
    /// Returns the operations that were open at the cut or have changed since, the input since then, and the end.
    pub(in crate::actors) fn lines(&self) -> Vec<TimelineEntry> {
        let mut reader = Reader::with_seed(self.seed);
        let read = |reader: &mut Reader, part| {
            for (time, entry) in entries(part).flatten() {
                reader.read((self.started_at + time) * MILLISECOND, entry);
            }
        };

        let (shared, lost) = self.parts();
        read(&mut reader, shared);
        let at_cut = reader.lines.clone();
        read(&mut reader, lost);

        // A step that was stopped or given up has ended, but may still get an outcome.
        let is_same = |(before, after): (&TimelineEntry, &TimelineEntry)| {
            before.ended_at.is_some() && before == after
        };
        let was_final: Vec<_> = at_cut.iter().zip(&reader.lines).map(is_same).collect();
        reader.add_roles();
        reader.mark_ended_waits();

        let is_lost = |(index, _): &(usize, _)| was_final.get(*index) != Some(&true);
        let lines = reader.lines.into_iter().enumerate().filter(is_lost);
        lines.map(|(_, line)| line).chain(self.last_line()).collect()
    }

    fn last_line(&self) -> Option<TimelineEntry> {
        let Fate::Ended(time, outcome) = &self.fate else { return None };
        let time = time * MILLISECOND;
        Some(match outcome {
            Ok(output) => instant("end as completed", time, Some(output.clone())),
            Err(error) => TimelineEntry {
                status: TimelineStatus::Failed,
                has_failed: true,
                error: Some(error.to_string()),
                ..instant("end as failed", time, None)
            },
        })
    }
}
