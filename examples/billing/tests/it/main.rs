//! The billing service as processes, and its server inside this one.

#[path = "../../src/domain.rs"]
#[expect(unreachable_pub, reason = "it is written for readers of the guide")]
mod domain;
mod in_process;
mod invoice;
mod processes;
mod site;
