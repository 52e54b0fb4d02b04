//! Checks that the built-in transports pass the conformance suite, and that faulty transports fail it.

mod bad;
mod bytes;
mod in_process;
mod proxy;
mod replies;
mod tcp;
