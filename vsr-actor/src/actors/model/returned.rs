//! What each kind of method may return. These traits exist for their compile errors.

#[diagnostic::on_unimplemented(
    message = "`tell` would lose the reply `{Self}`, which may be a refusal",
    label = "use `invoke` in a workflow or a `#[transaction]`, or let the method return nothing"
)]
pub trait NoReply {}

impl NoReply for () {}

#[diagnostic::on_unimplemented(
    message = "a transaction cannot return `{Self}`",
    label = "write `-> Result<{Self}, Refused>`, whose `Err` rolls the transaction back"
)]
pub trait TransactionResult {
    fn is_refusal(&self) -> bool;
}

impl<T, E> TransactionResult for Result<T, E> {
    fn is_refusal(&self) -> bool {
        self.is_err()
    }
}

#[diagnostic::on_unimplemented(
    message = "an update cannot return `{Self}`",
    label = "write `-> Result<Accepted, Refused>`"
)]
pub trait UpdateResult {
    type Accepted;
    type Refused;
}

impl<T, E> UpdateResult for Result<T, E> {
    type Accepted = T;
    type Refused = E;
}

#[diagnostic::on_unimplemented(
    message = "a workflow cannot return `{Self}`",
    label = "write `-> Result<Output, WorkflowError>`, or `-> Result<Output, Aborted>` in a saga"
)]
pub trait RunResult {
    type Output;
}

#[diagnostic::on_unimplemented(
    message = "an index cannot return `{Self}`",
    label = "write `-> Option<{Self}>`, or a `Vec` for several keys"
)]
pub trait IndexKeys {}

#[diagnostic::do_not_recommend]
impl<I: IntoIterator> IndexKeys for I {}

pub fn index_keys<I: IndexKeys>(keys: I) -> I {
    keys
}

/// `Shape::<T>::IS_RESULT` also sees through an alias, because an inherent constant hides that of a trait.
#[derive(Debug)]
pub struct Shape<T>(std::marker::PhantomData<T>);

impl<T, E> Shape<Result<T, E>> {
    pub const IS_RESULT: bool = true;

    pub fn is_err(reply: &Result<T, E>) -> bool {
        reply.is_err()
    }
}

pub trait AnyShape {
    const IS_RESULT: bool = false;

    fn is_err<T>(_reply: &T) -> bool {
        false
    }
}

impl<T> AnyShape for Shape<T> {}
