//! Conflicts between a deploy and an update in a state whose encoding does not name every field.

use super::*;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use vsr_actor::actors::reads::Reads;

trait Items: Default + Serialize + DeserializeOwned + Send + 'static {
    fn add(&mut self, item: u64);
}

impl Items for Vec<u64> {
    fn add(&mut self, item: u64) {
        self.push(item);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Sparse {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    items: Vec<u64>,
}

impl Items for Sparse {
    fn add(&mut self, item: u64) {
        self.items.push(item);
    }
}

#[derive(Serialize, Deserialize)]
struct Cart<S>(PhantomData<S>);

impl<S: Items> Workflow for Cart<S> {
    const NAME: &'static str = "cart";
    type Signal = ();
    type Output = ();

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<u64>()
    }
}

impl<S: Items> WorkflowState for Cart<S> {
    type State = S;
}

impl<S: Items> WorkflowUpdate<u64> for Cart<S> {
    const UPDATE: &'static str = "add";
    type Accepted = ();
    type Refused = ();

    fn update(items: &mut S, item: u64) -> Result<(), ()> {
        items.add(item);
        Ok(())
    }
}

fn assert_stuck_after_added_write<S: Items>() {
    let mut test = TestWorkflow::start("key", Cart::<S>(PhantomData), |_, cx| cx.sleep(DAY));
    assert_eq!(test.update(2), Ok(Ok(())));
    test.deploy(|_, cx| {
        cx.state(|items| items.add(1));
        cx.sleep(DAY)
    });

    let failure = test.update(3).expect_err("the workflow is stuck");
    assert_contains(&failure.to_string(), "stuck");
}

#[test]
fn an_added_write_conflicts_with_an_update_of_a_state_without_fields() {
    assert_stuck_after_added_write::<Vec<u64>>();
}

#[test]
fn an_added_write_conflicts_with_an_update_of_an_omitted_field() {
    assert_stuck_after_added_write::<Sparse>();
}
