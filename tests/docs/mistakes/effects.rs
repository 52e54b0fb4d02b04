//! Mistakes for which the compiler must give our own explanation. `.ci/mistakes` compiles this file, and looks
//! for the text after each `//~` in the errors of that line.
use vsr_actor::actors::{
    EffectConfig,
    doc_example::{Account, Mail, Message},
    prelude::*,
};

fn message_in_the_tuple(_: Cluster<Actors<(Account, Message)>>) {} //~ Message)` is not an actor type, or a tuple of actor types: each type in this list must implement `Actor`

fn array_instead_of_a_tuple(_: Cluster<Actors<[Account; 2]>>) {} //~ is not an actor type, or a tuple of actor types

fn call_to_an_effect(system: ActorSystem) {
    system.actor::<Mail>("ada"); //~ `vsr_actor::actors::doc_example::Mail` is not an actor type
}

fn wrong_output() -> Effects {
    async fn run(_: Mail, _: Attempt) -> Result<bool, EffectError> {
        Ok(true)
    }
    Effects::new().on(run) //~ this function cannot run the effect `vsr_actor::actors::doc_example::Mail`
}

fn not_async() -> Effects {
    Effects::new().on(|_: Mail, _| Ok::<(), EffectError>(())) //~ this function cannot run the effect `vsr_actor::actors::doc_example::Mail`
}

fn by_reference() -> Effects {
    async fn run(_: &Mail, _: Attempt) -> Result<(), EffectError> {
        Ok(())
    }
    Effects::new().on_with(EffectConfig::new(), run) //~ this function cannot run the effect `&vsr_actor::actors::doc_example::Mail`
}

fn another_error_type() -> Effects {
    async fn run(_: Mail, _: Attempt) -> std::io::Result<()> {
        Ok(())
    }
    Effects::new().on(run) //~ this function cannot run the effect `vsr_actor::actors::doc_example::Mail`
}

/// No mistake: the bounds of release 34a88bf are still enough.
fn forward<E, F>(run: impl Fn(E, Attempt) -> F + Clone + Send + Sync + 'static) -> [Effects; 2]
where
    E: Effect,
    F: Future<Output = Result<E::Output, EffectError>> + Send + 'static,
{
    [Effects::new().on::<E, F>(run.clone()), Effects::new().on_with(EffectConfig::new(), run)]
}
