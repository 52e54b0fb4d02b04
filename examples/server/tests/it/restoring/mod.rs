//! `--restore-from`: servers without data become one restored group, or refuse and say why.

mod command;
mod disagreements;
mod effects;
mod founding;
mod group;
mod interruptions;
mod later_losses;
mod phases;
mod sources;
mod staging;
