//! A double-entry ledger. Each line is an actor, so an account stays small however long its history is.

use vsr_server::prelude::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Refused {
    /// Another entry has this id.
    IdTaken,
    Unbalanced,
    NoSuchAccount,
    NotCovered,
    Overflow,
}

/// What an entry adds to one account. A negative amount takes money from it.
#[derive(PartialEq, Serialize, Deserialize)]
struct Leg {
    account: String,
    cents: i64,
}

/// One movement of money. Its key is its id, such as the number of an invoice.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Entry {
    legs: Vec<Leg>,
}

#[actor(name = "entry")]
impl Entry {
    #[transaction]
    fn post(&mut self, tx: &mut Transaction<Self>, legs: Vec<Leg>) -> Result<(), Refused> {
        if !self.legs.is_empty() {
            return if self.legs == legs { Ok(()) } else { Err(Refused::IdTaken) };
        }

        let sum: i128 = legs.iter().map(|leg| i128::from(leg.cents)).sum();
        if legs.len() < 2 || sum != 0 {
            return Err(Refused::Unbalanced);
        }

        for leg in &legs {
            tx.invoke(&leg.account, Book { entry: tx.key().into(), cents: leg.cents })?;
        }
        self.legs = legs;
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    /// The lowest balance that is allowed, or `None` until the account is opened.
    floor: Option<i64>,
    balance: i64,
    lines: u64,
}

#[actor(name = "account")]
impl Account {
    /// Opens the account. A repeat changes nothing.
    #[message]
    fn open(&mut self, floor: i64) {
        self.floor.get_or_insert(floor);
    }

    #[transaction]
    fn book(
        &mut self,
        tx: &mut Transaction<Self>,
        entry: String,
        cents: i64,
    ) -> Result<(), Refused> {
        let floor = self.floor.ok_or(Refused::NoSuchAccount)?;
        self.balance = self.balance.checked_add(cents).ok_or(Refused::Overflow)?;
        if cents < 0 && self.balance < floor {
            return Err(Refused::NotCovered);
        }

        self.lines += 1;
        let line = Line { entry, cents, balance: self.balance };
        tx.invoke(format!("{}/{}", tx.key(), self.lines), Record { line });
        Ok(())
    }
}

/// One line of an account's statement, with a key such as `ada/17`.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Line {
    entry: String,
    cents: i64,
    /// The account's balance after this line.
    balance: i64,
}

#[actor(name = "line")]
impl Line {
    #[message]
    fn record(&mut self, line: Line) {
        *self = line;
    }

    /// Lists the lines of each account in order.
    #[index]
    fn statement(&self, key: &str) -> Option<(String, u64)> {
        let (account, number) = key.rsplit_once('/')?;
        Some((account.into(), number.parse().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failover::Group;

    fn post(legs: &[(&str, i64)]) -> Post {
        let legs = legs.iter().map(|&(account, cents)| Leg { account: account.into(), cents });
        Post { legs: legs.collect() }
    }

    fn entry_with_accounts() -> TestActor<Entry> {
        let mut entry = TestActor::new("17");
        for (key, balance) in [("ada", 100), ("bob", 0), ("full", i64::MAX)] {
            entry.with_actor(key, Account { floor: Some(0), balance, lines: 0 });
        }
        entry
    }

    #[test]
    fn a_refused_entry_leaves_no_trace() {
        for (method, refusal) in [
            (post(&[]), Refused::Unbalanced),
            (post(&[("ada", -5), ("bob", 6)]), Refused::Unbalanced),
            (post(&[("ada", i64::MIN), ("bob", i64::MIN)]), Refused::Unbalanced),
            (post(&[("ada", -5), ("eve", 5)]), Refused::NoSuchAccount),
            (post(&[("ada", 5), ("bob", -5)]), Refused::NotCovered),
            (post(&[("ada", -5), ("full", 5)]), Refused::Overflow),
        ] {
            let mut entry = entry_with_accounts();
            assert_eq!(entry.invoke(method), Ok(Err(refusal)));

            assert_eq!(entry.actor::<Account>("ada").state().balance, 100);
            assert!(!entry.actor::<Line>("ada/1").exists());
            assert!(!entry.exists());
        }
    }

    #[test]
    fn an_entry_is_posted_once_and_may_name_an_account_twice() {
        let mut entry = entry_with_accounts();
        let legs = [("ada", -30), ("ada", -1), ("bob", 31)];
        assert_eq!(entry.invoke(post(&legs)), Ok(Ok(())));
        assert_eq!(entry.invoke(post(&legs)), Ok(Ok(())));
        assert_eq!(entry.invoke(post(&[("ada", -2), ("bob", 2)])), Ok(Err(Refused::IdTaken)));

        let balance_after = |line| entry.actor::<Line>(line).state().balance;
        assert_eq!(["ada/1", "ada/2", "bob/1"].map(balance_after), [70, 69, 31]);
        assert_eq!(entry.actor::<Account>("ada").state().balance, 69);
    }

    #[test]
    fn an_account_below_its_floor_can_receive_money() {
        let mut entry = entry_with_accounts();
        entry.with_actor("reserve", Account { floor: Some(100), balance: 0, lines: 0 });
        assert_eq!(entry.invoke(post(&[("ada", -50), ("reserve", 50)])), Ok(Ok(())));
    }

    #[test]
    fn an_entry_has_at_most_500_legs() {
        let mut entry = entry_with_accounts();
        let too_long = entry.invoke(post(&[("ada", 0); 501]));

        assert!(matches!(too_long, Err(Failure::TooLarge { .. })), "{too_long:?}");
        assert_eq!(entry.invoke(post(&[("ada", 0); 500])), Ok(Ok(())));
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_entries_stop_at_the_floor_and_are_booked_once_in_a_failover() {
        let group = Group::start().await;
        let system = &group.system;
        for key in ["ada", "bob"] {
            system.actor::<Account>(key).invoke(Open { floor: -300 }).await.unwrap();
        }

        let pay = async |number: u32| {
            let entry = system.actor::<Entry>(number.to_string());
            entry.invoke(post(&[("bob", 10), ("ada", -10)])).await.unwrap()
        };
        let replies = group.fail_over_during(40, pay).await;
        let refusals: Vec<_> = replies.into_iter().filter_map(Result::err).collect();
        assert_eq!(refusals, [const { Refused::NotCovered }; 10]);

        for (key, cents) in [("ada", -10), ("bob", 10)] {
            let page = system.find_equal::<Statement>(key).states().await.unwrap();
            let balances: Vec<_> = page.rows.iter().map(|(_key, line)| line.balance).collect();

            assert_eq!(balances, Vec::from_iter((1..=30).map(|lines| lines * cents)));
            assert_eq!(system.actor::<Account>(key).state().await.unwrap().0.balance, 30 * cents);
        }
    }
}
