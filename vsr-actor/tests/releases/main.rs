//! Deploys and rollbacks between releases whose types differ, on disk and in virtual time.
//!
//! Each `Actors<..>` compiles a whole replica, so all tests share the binaries that are listed here.

mod account;
mod asks;
mod customers;
mod early_results;
mod effect_limits;
mod format_switch;
mod group;
mod lazy_client;
mod migrations;
mod planned_stops;
mod profiles;
mod retired_workflows;
mod rollbacks;
mod schemas;
mod seeded;
mod starts;

use account::{Account, Echo};
use asks::{Order, Receipt, ReceiptWithBalance, Wallet};
use customers::{NewCart, NewCustomer, NewTill, OldCart, OldCustomer, OldTill};
use effect_limits::Invoice;
use format_switch::Savings;
use group::Binary;
use profiles::{NewProfile, OldProfile};
use retired_workflows::Export;
use schemas::{v1, v2, v3, v4};
use starts::{Card, Coupon, Import};
use std::time::Duration;
use vsr_actor::actors::workflows::Run;

const SECOND: Duration = Duration::from_secs(1);

type Types1 = (
    Account<v1::State>,
    Echo<v1::State>,
    Order<Receipt>,
    Wallet<Receipt>,
    Savings<false>,
    Card,
    Coupon,
    Run<Import>,
    OldProfile,
    (Invoice, early_results::OldPayee),
    Run<Export>,
    (OldCart, OldCustomer, OldTill),
);
type Types2 = (
    Account<v2::State>,
    Echo<v2::State>,
    Order<ReceiptWithBalance>,
    Wallet<ReceiptWithBalance>,
    Savings<true>,
    early_results::Payee,
    NewProfile,
    (NewCart, NewCustomer, NewTill),
);
type Types3 = (Account<v3::State>, Echo<v3::State>);
type Types4 = (Account<v4::State>, Echo<v4::State>);

const V1: Binary = Binary::of::<Types1, 1>();
const V2: Binary = Binary::of::<Types2, 2>();
const V3: Binary = Binary::of::<Types3, 3>();
const V4: Binary = Binary::of::<Types4, 4>();

/// The code of release 2 with the version of release 1.
const UNRAISED: Binary = Binary::of::<Types2, 1>();

/// The last release before the switch from format 1.
const V0: Binary = Binary::of::<Savings<false>, 0>();
