//! Checks that every scenario passes, and that every mutant makes its scenario fail.

use vsr_core::{Mutation, Mutations, RuleSwitch};
use vsr_test::{
    disk::StorageMutation,
    mutants::trials,
    scenario::{self, crashes},
};

#[test]
fn scenarios_pass() {
    let directory = scenario::directory();
    let names = scenario::names(&directory).expect("the scenarios are there");
    assert!(names.len() >= 20, "the scenarios are found");
    let failures: Vec<_> = names
        .iter()
        .filter_map(|name| scenario::check(&directory.join(name).with_extension("txt")).err())
        .collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
fn mutants_fail_their_scenarios() {
    let outcomes =
        trials().map(|it| (it.switch, it.scenario, it.hunt().expect("the scenario is there")));
    let wrong: Vec<_> = outcomes.filter(|(.., outcome)| !outcome.is_killed()).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_mutation_has_a_scenario() {
    #[expect(deprecated, reason = "these two have no effect, so no scenario can detect them")]
    let retired = [Mutation::DeferWhatIsAwaited, Mutation::DeferInFullLog];
    let mutations = Mutation::ALL.iter().filter(|it| !retired.contains(it));
    let core = mutations.map(|it| it.name()).chain(RuleSwitch::ALL.iter().map(|it| it.name()));
    for name in core.chain(StorageMutation::ALL.iter().map(|it| it.name())) {
        assert!(trials().any(|it| it.switch == name), "{name} is in no scenario");
    }
}

#[test]
fn a_crash_before_any_effect_is_survived() {
    for replica in 0..3 {
        let effects = crashes::everywhere(crashes::STORY, replica)
            .unwrap_or_else(|failure| panic!("{failure}"));
        assert!(effects > 100, "R{replica} does something in the story: {effects} effects");
    }
}

/// Release `ba03735` closes a connection on a message of format 6, and would miss the notice that stops it.
#[test]
fn a_forced_replica_sends_no_membership_before_it_knows_the_receiver() {
    let story = "cluster 3\nclients c1\ncrash R1\ncrash R2\nforce R0\nhold R0->R1 Bootstrap\nrestart R0\nrun 1s\nexpect not sent R0->R1 Bootstrap\n\
                 restart R1\nrun 1s\nexpect sent R0->R1 Bootstrap\nrelease\nsettle\nexpect R1 stopped Removed\n";
    scenario::run(story, Mutations::default()).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn a_jump_of_time_is_found_in_a_group_that_logs_results() {
    let story = "cluster 3 can_log_results=yes\nclients c1\nrequest R0 c1 put x 1\nsettle\n\
                 clock R0 86400s\nrun 2s\nrequest R0 c1 put x 2\nsettle\n";
    scenario::run(story, Mutations::default()).unwrap_or_else(|failure| panic!("{failure}"));

    let failure =
        scenario::run(story, Mutations::default().with(Mutation::FollowAnyClock)).unwrap_err();
    assert!(failure.to_string().contains("B8 steady time"), "{failure}");
}
