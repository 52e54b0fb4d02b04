//! Adds settings to `serve` without breaking an application that already uses one of their names.

use super::{Layer, loading::flags};
use clap::{ArgMatches, Args, Command, FromArgMatches};
use serde::{Deserialize, Deserializer};
use std::marker::PhantomData;

/// The settings `Added` beside an application's own, `S`. If those have one of the names, it keeps its meaning, and the
/// server has none of `Added`.
pub(crate) struct Beside<Added, S>(pub(crate) Added, PhantomData<S>);

impl<Added: Layer, S: Args> Beside<Added, S> {
    fn has_clash() -> bool {
        let theirs = flags::<S>();
        flags::<Added>().get_arguments().any(|own| has_flag_like(&theirs, own))
    }

    fn unless_clash<E>(parse: impl FnOnce() -> Result<Added, E>) -> Result<Self, E> {
        if Self::has_clash() { Ok(Self::default()) } else { Ok(Self(parse()?, PhantomData)) }
    }
}

pub(super) fn has_flag_like(command: &Command, own: &clap::Arg) -> bool {
    let is_like = |other: &clap::Arg| {
        let mut names =
            other.get_all_aliases().unwrap_or_default().into_iter().chain(other.get_long());
        other.get_id() == own.get_id() || names.any(|name| Some(name) == own.get_long())
    };
    command.get_arguments().any(is_like)
}

impl<Added: Default, S> Default for Beside<Added, S> {
    fn default() -> Self {
        Self(Added::default(), PhantomData)
    }
}

impl<Added: Layer, S: Args> Layer for Beside<Added, S> {
    fn over(self, lower: Self) -> Self {
        Self(self.0.over(lower.0), PhantomData)
    }
}

impl<Added: Layer, S: Args> Args for Beside<Added, S> {
    fn augment_args(command: Command) -> Command {
        if Self::has_clash() { command } else { Added::augment_args(command) }
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<Added: Layer, S: Args> FromArgMatches for Beside<Added, S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Self::unless_clash(|| Added::from_arg_matches(matches))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?.over(std::mem::take(self));
        Ok(())
    }
}

impl<'de, Added: Layer, S: Args> Deserialize<'de> for Beside<Added, S> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::unless_clash(|| Added::deserialize(deserializer))
    }
}
