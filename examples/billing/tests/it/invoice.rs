//! One invoice with a mocked mail service.

use crate::domain::{App, Customer, Invoice};
use serde_json::{from_value, json};
use std::{sync::Arc, time::Duration};
use vsr_server::{prelude::*, vsr_actor::actors::workflows::WorkflowCode};

fn app() -> Arc<App> {
    Arc::new(App { sender: String::new() })
}

#[test]
fn a_paid_invoice_completes_although_its_receipt_fails() {
    let invoice: Invoice = from_value(json!({ "customer": "ada", "cents": 5 })).unwrap();
    let customer: Customer = from_value(json!({ "cents": 5 })).unwrap();
    let mut test = TestWorkflow::start("17", invoice, |invoice, cx| invoice.code(cx, app()));
    test.with_actor("ada", customer);
    test.on_step("receipt", |_| Err::<(), _>("the mail service is down".into()));

    test.advance(Duration::from_secs(3600));
    assert_eq!(test.result(), Some(Ok(())));
}
