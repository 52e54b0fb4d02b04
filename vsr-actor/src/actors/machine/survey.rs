//! Checks that this binary can read what is stored, and tries the migration to its version. The replica decides when, and what follows from that.
//!
//! Values that a higher version has written are exempt. They exist after a rollback, and fail one message each until
//! that version returns.

use super::Actors;
use crate::{
    actors::{
        handler::{
            catalog::{Catalog, TryEffect},
            failed::{Failed, guarded},
            sites,
            type_list::ActorTypes,
            types::Find,
        },
        model::{ActorId, Encoded, Failure, ask::AskHeader, command::EARLY_RESULT},
        state::{
            State,
            effects::Kind,
            indexes::FAILED,
            key_tables,
            record::ActorRecord,
            resident::shortened,
            scans::{Need, actors},
            versions::Versions,
        },
    },
    encoding::{
        on_disk,
        results::{Findings, Guarded, Inspection},
    },
    guard::{self, Code, Guard},
};
use smol_str::SmolStr;
use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use vsr_disk::ReadError;

/// The actors that a sample has at most, of all types together.
const SAMPLE_MAX: usize = 50_000;

/// The actors of one job of a survey. The replica copies what it changes meanwhile.
const JOB_MAX: usize = 4096;

/// The most unreadable values that are named.
const REASONS_MAX: usize = 10;

const ADVICE: &str = "Keep the types and variants that are in use, or remove what is no longer needed with `actors \
    delete`. Give a renamed field `#[serde(alias = \"its old name\")]`, and `#[serde(default)]` only to a new one, or to \
    one that a later binary has removed";

impl<T: ActorTypes, const VERSION: u32> Guarded for Actors<T, VERSION> {
    fn set_guard(&mut self, guard: Arc<Guard>) {
        self.guard = Some(guard);
    }

    fn has_effects(&self) -> bool {
        self.state.head.effects.pending.len() > 0
    }

    fn is_migrating(&self) -> bool {
        let head = &self.state.head;
        let is_about_to =
            || head.version == VERSION && head.result_version.is_some_and(|last| last < VERSION);
        VERSION > 0 && (head.indexes.migrating().next().is_some() || is_about_to())
    }

    fn take_new_types(&mut self) -> bool {
        self.catalog.has_new_effects.swap(false, Relaxed)
    }

    fn sample(&self) -> Inspection {
        let survey = self.survey_from(Findings::default());
        Box::new(|| survey.sample())
    }

    fn survey(&self, so_far: Findings) -> Inspection {
        let survey = self.survey_from(so_far);
        Box::new(|| survey.advance(JOB_MAX))
    }

    fn set_findings(&mut self, findings: Findings) {
        self.catalog.repeats_migration.store(findings.has_outdated, Relaxed);
        self.catalog.has_compared_keys.store(true, Relaxed);
        if findings.has_stale_keys {
            tracing::warn!(target: "vsr::actors", "an index has changed without a higher REVISION, so a pass will correct its keys");
            self.catalog.repeats_pass.store(true, Relaxed);
        }
        self.findings = findings;
    }
}

impl<T: ActorTypes, const VERSION: u32> Actors<T, VERSION> {
    fn survey_from(&self, findings: Findings) -> Survey {
        self.survey_with(findings, self.guard.is_some())
    }

    fn survey_with(&self, findings: Findings, is_thorough: bool) -> Survey {
        let upgrades = self.state.has_results() && is_thorough;
        // Other definitions cause a pass anyway.
        let compares_keys = upgrades
            && self.guard.is_some()
            && !self.catalog.has_compared_keys.load(Relaxed)
            && !self.catalog.redefines(&self.state.head);
        Survey {
            catalog: compares_keys.then(|| self.catalog.clone()),
            effects: self.catalog.effects().clone(),
            state: self.state.clone(),
            find: Self::BINARY.find,
            versions: self.versions(),
            upgrades,
            findings,
        }
    }

    /// Checks a restored state at once, unless a replica surveys it. In format 1, a replica that cannot read an actor
    /// would diverge.
    pub(in crate::actors) fn check_restored(&self) -> Result<(), on_disk::Failed> {
        if self.state.has_results() && self.guard.is_some() {
            return Ok(());
        }

        let findings = self.survey_from(Findings::default()).advance(usize::MAX)?;
        self.check_findings(findings)
    }

    /// Checks a state in memory as a replica would before it activates this version.
    pub(super) fn try_migration(&self) -> Result<(), on_disk::Failed> {
        self.check_findings(self.survey_with(Findings::default(), true).advance(usize::MAX)?)
    }

    /// Like [`check_restored`](Self::check_restored), for a state that has only its head, and these actors.
    pub(in crate::actors) fn check_streamed(
        &self,
        tries_migration: bool,
        actors: &mut dyn Iterator<Item = Result<(ActorId, Encoded), on_disk::Failed>>,
    ) -> Result<(), on_disk::Failed> {
        let mut survey = self.survey_with(Findings::default(), tries_migration);
        for next in actors {
            let (actor, record) = next?;
            let is_kept_key = key_tables::type_of(&actor.type_name).is_some();
            if !is_kept_key && !survey.is_retired_workflow(&actor.type_name) {
                survey.check_actor(&actor, &ActorRecord::of(&record));
            }
        }

        survey.check_pending();
        self.check_findings(survey.findings)
    }

    /// Decides whether unreadable values fail a restore, or are only logged.
    fn check_findings(&self, findings: Findings) -> Result<(), on_disk::Failed> {
        let Some(reason) = findings.reasons.into_iter().next() else { return Ok(()) };
        // A backup must stay usable for the binary that has written it. One that knows none of its types is another program.
        let names = self.state.store.totals.actors.keys();
        let mut types = names.map(|name| key_tables::type_of(name).unwrap_or(name));
        let is_own = types.len() == 0 || types.any(|name| (Self::BINARY.find)(name).is_ok());
        if self.state.has_results() && VERSION <= self.state.head.version && is_own {
            tracing::error!(target: "vsr::actors", count = findings.unreadable, "{reason}");
            return Ok(());
        }
        Err(reason.into())
    }
}

struct Survey {
    /// `None` unless the keys of the indexes are compared.
    catalog: Option<Arc<Catalog>>,
    effects: BTreeMap<Kind, TryEffect>,
    state: State,
    find: Find,
    versions: Versions,
    /// Whether actors are also brought up to the active version, and on trial to that of this binary.
    upgrades: bool,
    findings: Findings,
}

impl Survey {
    fn type_names(&self) -> Vec<SmolStr> {
        // A kept output that no longer fits its type counts as gone, so no deploy can make a kept key unreadable.
        let names = self.state.store.totals.actors.keys();
        names.filter(|name| key_tables::type_of(name).is_none()).cloned().collect()
    }

    fn sample(mut self) -> Result<Findings, ReadError> {
        let names = self.type_names();
        for name in &names {
            // A migration has not reached the actors behind its pass yet.
            let after =
                self.state.head.indexes.passes.get(name).and_then(|pass| pass.after.clone());
            self.check_actors(name, after, &mut (SAMPLE_MAX / names.len()))?;
        }
        self.check_pending();
        Ok(self.findings)
    }

    /// Checks up to `count` more actors, and the messages and effects after the last.
    fn advance(mut self, mut count: usize) -> Result<Findings, ReadError> {
        let (first, after) = self.findings.place.take().unwrap_or_default();
        for name in self.type_names().into_iter().filter(|name| *name >= first) {
            let after = if name == first { after.clone() } else { None };
            let last = self.check_actors(&name, after, &mut count)?;
            if count == 0 {
                return Ok(Findings { place: Some((name, last)), ..self.findings });
            }
        }
        self.check_pending();
        Ok(self.findings)
    }

    /// Checks the actors of a type behind a key, as long as some are `left`. Returns the last key.
    fn check_actors(
        &mut self,
        type_name: &str,
        mut after: Option<SmolStr>,
        left: &mut usize,
    ) -> Result<Option<SmolStr>, ReadError> {
        if after.is_none() {
            self.findings.culprits = 0;
        }

        while *left > 0 && !self.is_retired_workflow(type_name) {
            let from = (type_name, after.as_deref());
            let page =
                actors(&self.state.store, self.state.below.as_ref(), from, *left, Need::Optional)?;
            if page.is_empty() {
                break;
            }

            for (actor, record) in page {
                if self.findings.culprits >= sites::BACKGROUND_CULPRITS_MAX {
                    return Ok(after);
                }
                self.check_actor(&actor, &ActorRecord::of(&record));
                after = Some(actor.key);
                *left -= 1;
            }
        }
        Ok(after)
    }

    /// Whether this binary has removed a type of workflow whose runs have all ended. They expire as usual.
    fn is_retired_workflow(&self, type_name: &str) -> bool {
        let counts = self.state.head.workflows.get(type_name);
        counts.is_some_and(|counts| counts.unfinished() == 0) && (self.find)(type_name).is_err()
    }

    fn check_actor(&mut self, actor: &ActorId, record: &ActorRecord<'_>) {
        // Its handler has decoded it, and its `Drop` may be what has crashed.
        if record.writer() <= self.versions.binary && !sites::has_crashed_in_handler(actor) {
            let checked =
                guarded(sites::of_load(actor, record), || self.check_state(actor, record));
            if checked.is_err() {
                return self.note(actor, checked);
            }
            self.try_migration(actor, record);
            self.findings.has_stale_keys =
                self.findings.has_stale_keys || self.has_stale_keys(actor, record);
        }

        for timer in &record.timers {
            let checked = self.check_message(actor, &timer.message, record.writer_of(timer));
            self.note(format_args!("timer {:?} of {actor}", timer.name), checked);
        }
    }

    fn is_trial(&self) -> bool {
        self.upgrades && self.versions.binary > self.versions.active
    }

    fn try_migration(&mut self, actor: &ActorId, record: &ActorRecord<'_>) {
        if self.is_trial()
            && let Ok(actor_type) = (self.find)(&actor.type_name)
            && !actor_type.is_workflow
        {
            let tried = guarded(sites::of_trial(actor, record), || {
                (actor_type.try_migration)(record, self.versions)
            });
            self.note(format_args!("{actor}, in the trial of its migration"), tried);
        }
    }

    /// An index that fails, hangs or is being filled is left to the primary.
    fn has_stale_keys(&self, actor: &ActorId, record: &ActorRecord<'_>) -> bool {
        let stored = &self.state.head.indexes;
        let indexes =
            self.catalog.as_ref().map_or(&[][..], |catalog| catalog.indexes_of(&actor.type_name));
        let is_failing = indexes.iter().any(|index| {
            stored.counts(index.definition.id)[usize::from(FAILED)] > 0
                || guard::culprits_of(index.class()) > 0
        });
        if indexes.is_empty() || is_failing || stored.passes.contains_key(&actor.type_name) {
            return false;
        }

        let differs = guarded(sites::of_load(actor, record), || {
            let actor_type = (self.find)(&actor.type_name)?;
            let state = (actor_type.load)(record, self.versions, self.versions.binary)?;
            let mut entries = Vec::new();
            let listed = indexes
                .iter()
                .try_for_each(|index| index.try_list(actor, (&*state, record.state), &mut entries));
            Ok(listed.is_some() && entries != record.entries)
        });
        differs.unwrap_or(false)
    }

    fn check_state(&mut self, actor: &ActorId, record: &ActorRecord<'_>) -> Result<(), Failure> {
        let actor_type = (self.find)(&actor.type_name)?;
        let versions = self.versions;
        if self.upgrades && versions.binary.saturating_sub(versions.active) > 1 {
            (actor_type.check_jump)(record, versions)?;
        }

        let decode = || (actor_type.check_state)(record.state).map_err(Failure::undecodable);
        let read = || (actor_type.load)(record, versions, versions.active).map(drop);
        if !self.upgrades || actor_type.is_workflow {
            return decode();
        }
        if !actor_type.is_outdated(record, versions) {
            // A finding has its own advice, so it prefers the decoder's bare error.
            return read().or_else(|failure| decode().and(Err(failure)));
        }
        if versions.binary > versions.active {
            return read();
        }

        (actor_type.migrate)(&mut record.clone(), versions, &mut Vec::new())?;
        self.findings.has_outdated = true;
        Ok(())
    }

    fn check_pending(&mut self) {
        self.check_messages();
        if self.is_trial() {
            self.try_effects();
        }
    }

    fn try_effects(&mut self) {
        let state = self.state.clone();
        let binary = self.versions.binary;

        for effect in state.head.effects.iter().filter(|effect| effect.writer <= binary) {
            let tried = match self.effects.get(&effect.kind()) {
                Some(trial) => {
                    guarded(sites::of_effect(Code::Message, effect), || trial(effect, binary))
                }
                None if effect.name == EARLY_RESULT => {
                    self.check_parts(&effect.actor, None, &effect.effect, effect.writer)
                }
                None => continue,
            };
            self.note(
                format_args!("the pending effect {:?} of {}", effect.name, effect.actor),
                tried,
            );
        }
    }

    fn check_messages(&mut self) {
        let state = self.state.clone();
        for (to, from, message, writer) in state.undelivered() {
            let checked = self.check_parts(to, from, message, writer);
            self.note(format_args!("a queued message or dead letter for {to}"), checked);
        }
    }

    /// Checks a message, and the `then` or the reply that it carries.
    fn check_parts(
        &self,
        to: &ActorId,
        from: Option<&ActorId>,
        message: &[u8],
        writer: u32,
    ) -> Result<(), Failed> {
        let (header, value) = AskHeader::split(message);
        self.check_message(to, value, AskHeader::writer_behind(header.as_ref(), writer))?;

        let Some((header, from)) = header.zip(from) else { return Ok(()) };
        if let Some(then) = header.then(true) {
            return self.check_message(from, then, writer);
        }
        match (header.outcome(), (self.find)(&from.type_name)) {
            (Some(Ok(reply)), Ok(asked)) if writer <= self.versions.binary => {
                let check = || (asked.check_reply)(reply).map_err(Failure::undecodable);
                guarded(sites::of_message(Code::Message, to, reply), check)
            }
            _ => Ok(()),
        }
    }

    fn check_message(&self, to: &ActorId, message: &[u8], writer: u32) -> Result<(), Failed> {
        // Decoding may be what has made its handler hang or crash.
        let is_set_aside = guard::is_culprit(sites::of_message(Code::Handler, to, message));
        if writer > self.versions.binary || self.is_retired_workflow(&to.type_name) || is_set_aside
        {
            return Ok(());
        }
        let receiver = (self.find)(&to.type_name)?;
        guarded(sites::of_message(Code::Message, to, message), || {
            (receiver.decode_message)(message)?;
            if self.is_trial() { (receiver.try_message)(message) } else { Ok(()) }
        })
    }

    fn note(&mut self, value: impl Display, checked: Result<(), Failed>) {
        let Err(failed) = checked else { return };
        self.findings.unreadable += 1;
        self.findings.culprits += usize::from(failed.is_of_culprit());
        if self.findings.reasons.len() == REASONS_MAX {
            return;
        }

        let reason = match failed.failure {
            Failure::Unencodable { reason, .. } => reason,
            _ => failed.reason(),
        };
        let reason = shortened(&reason);
        self.findings.reasons.push(format!(
            "this binary cannot decode the stored actors: {value}: {reason}. {ADVICE}"
        ));
    }
}
